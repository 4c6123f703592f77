//! Tests on the simulator of sharded clusters. They share one binary because each binary links DataFusion.

mod bugs;
mod costs;
mod held_up;
mod leaving;
mod overtaken;
mod replaced;
mod seeds;
mod stalled;
