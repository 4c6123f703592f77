//! Tests on the simulator of sharded clusters. They share one binary because each binary links DataFusion.

mod backups;
mod bucket_moves;
mod bugs;
mod commit_rules;
mod coordinators;
mod costs;
mod delayed_requests;
mod failover;
mod follower_reads;
mod late_commit_notification;
mod leases;
mod leaving;
mod migration;
mod moving_statement;
mod released_writes;
mod replaced;
mod replay;
mod seeds;
mod sick_machines;
mod size;
mod snapshot_rules;
mod stalled;
