//! `cairn_health`: the verdict and the problems of `cairn status`.

use cairn_sql_types::Datum;
use serde::Serialize;

use super::cluster::Rebalancing;
use super::columns::CAIRN_HEALTH;
use super::row::Row;

/// The name of the view.
pub const VIEW: &str = CAIRN_HEALTH.name;

/// The assessment of a cluster.
#[derive(Clone, Debug)]
pub struct HealthReport {
    /// `healthy`, `degraded` or `unavailable`.
    pub state: &'static str,
    /// The reasons why it is not healthy.
    pub problems: Vec<HealthProblem>,
}

/// One problem, as `cairn status --json` prints it.
#[derive(Clone, Debug, Serialize)]
pub struct HealthProblem {
    /// A stable identifier for programs.
    pub code: &'static str,
    /// The replica set, unless the problem is that of a machine or a tier.
    pub replicaset: Option<String>,
    /// What is wrong, and the remedy.
    pub message: String,
}

impl HealthProblem {
    /// Returns the problem of a tier whose rebalancing fails.
    pub fn of_rebalancing(tier: &Rebalancing) -> Option<Self> {
        (tier.state == "failed").then(|| Self {
            code: "rebalancing_failed",
            replicaset: None,
            message: format!("Rebalancing of tier {} fails and is being retried.", tier.tier),
        })
    }
}

impl HealthReport {
    /// Assesses a standalone server. It has no peers, but its per-core shards can be rebalanced.
    pub fn of_standalone(tiers: &[Rebalancing]) -> Self {
        let problems = Vec::from_iter(tiers.iter().filter_map(HealthProblem::of_rebalancing));
        Self { state: if problems.is_empty() { "healthy" } else { "degraded" }, problems }
    }

    /// Returns a row for each problem, or one row with only the state.
    pub fn rows(&self) -> Vec<Vec<Datum>> {
        let state = || Row::of_nulls(&CAIRN_HEALTH).set("state", self.state);
        let row = |problem: &HealthProblem| {
            let replicaset = problem.replicaset.as_deref().map_or(Datum::Null, Datum::text);
            state().set("code", problem.code).set("replicaset", replicaset).set("message", &*problem.message).done()
        };
        if self.problems.is_empty() { vec![state().done()] } else { self.problems.iter().map(row).collect() }
    }
}
