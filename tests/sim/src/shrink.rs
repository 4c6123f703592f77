//! Failure minimization. Removes steps, clients, workloads and faults as long as the same check fails.
//!
//! Removing a part changes the whole run, so each smaller configuration is also tried with nearby seeds.

use crate::run::{Failure, Plan, run};
use crate::trim::Part;

/// Number of seeds tried per configuration.
const SEEDS: u64 = 40;

/// Returns the smallest failure found, and calls `progress` with each improvement.
pub fn shrink(mut smallest: Box<Failure>, progress: &dyn Fn(&Failure)) -> Box<Failure> {
    while let Some(smaller) = smaller(&smallest) {
        progress(&smaller);
        smallest = smaller;
    }
    smallest
}

/// Finds a failure of the same check with a smaller configuration or fewer steps.
fn smaller(failure: &Failure) -> Option<Box<Failure>> {
    corners(&failure.plan).into_iter().find_map(|corner| {
        let near = (0..SEEDS).map(|offset| Plan { seed: failure.plan.seed + offset, ..corner.clone() });
        near.filter_map(|plan| run(&plan).err()).find(|found| found.violation.check == failure.violation.check)
    })
}

fn corners(plan: &Plan) -> Vec<Plan> {
    let mut corners = Vec::new();
    for (_, part) in Part::all() {
        let mut corner = plan.clone();
        if !corner.trim.without.contains(&part) {
            corner.trim.without.push(part);
            corners.push(corner);
        }
    }
    for most in 1..plan.trim.clients_max.unwrap_or(8) {
        let mut corner = plan.clone();
        corner.trim.clients_max = Some(most);
        corners.push(corner);
    }
    if plan.steps > 20 {
        corners.push(Plan { steps: plan.steps / 2, ..plan.clone() });
        corners.push(Plan { steps: plan.steps - plan.steps / 8, ..plan.clone() });
    }
    corners
}
