//! Tests on the simulator of sharded clusters. They share one binary because each binary links DataFusion.

mod bugs;
mod costs;
mod delayed_requests;
mod failover;
mod late_commit_notification;
mod leaving;
mod migration;
mod moving_statement;
mod replaced;
mod seeds;
mod stalled;
