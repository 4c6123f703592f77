//! Applications with skewed data, each a script that follows a database from its first load to its migrations.
//!
//! | a step's first line | effect |
//! |---|---|
//! | `-- setup` | runs its statements without measuring them |
//! | `-- once: name` | measures one execution |
//! | `-- memory` | records Cairn's resident memory and PostgreSQL's database size |
//! | `-- name` | measures repeated executions, with a new `{n}` for each |
//!
//! A number in braces, such as `{50000}`, is multiplied by the scale. `{n}` lies between `{1000}` and `{19000}`.

use std::path::Path;
use std::time::Duration;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;

use super::runner::Runner;
use super::{Options, named_parts};
use crate::error::BenchError;
use crate::hook::Hook;
use crate::progress::Progress;
use crate::run::{Metric, Run};
use crate::server::{self, Subject};
use crate::{process, report, stats};

/// A forum, in which a few boards, topics and authors have most of the rows. PostgreSQL needs pgvector for it.
pub const FORUM: &str = include_str!("forum.sql");
/// A parcel service, with one dominant merchant and columns that determine each other.
pub const PARCELS: &str = include_str!("parcels.sql");

/// The time that a server gets at scale 1 to release the memory of its load.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// Runs a script on all subjects. A `once` step that is not wanted still runs, because later steps need its effects.
///
/// # Errors
/// If Cairn is missing, no step has a wanted name, a setup step fails, or a connection breaks.
pub fn measure(
    script: &str,
    options: &Options,
    hook: &Hook,
    run: &mut Run,
    directory: &Path,
) -> Result<(), BenchError> {
    let script = with_sizes(script, options.scale);
    let steps: Vec<_> = named_parts(&script).collect();
    let last = steps.iter().rposition(|(name, _)| options.wants(name)).ok_or_else(|| options.no_such_statement())?;
    let runner = Runner::start(options, run, directory)?;
    let mut rng = SimRng::new(options.seed);
    let mut next_n = || scaled(1000 + rng.below(18_000), options.scale).to_string();
    let progress = Progress::new(last + 1);
    for &(name, text) in &steps[..=last] {
        progress.begin(name);
        match (name, name.strip_prefix("once: "), options.wants(name)) {
            ("setup", ..) | (_, Some(_), false) => {
                text.split_terminator(";\n").try_for_each(|one| runner.set_up(one))?
            }
            (_, None, false) => {}
            ("memory", ..) => record_sizes(&runner.subjects, options.scale, run)?,
            (_, Some(name), true) => hook.around(|| runner.measure_once(name, text.to_owned(), run))?,
            (_, None, true) => hook.around(|| runner.measure(name, || text.replace("{n}", &next_n()), run))?,
        }
        progress.end();
    }
    progress.finish();
    run.notes.extend(report::summary(run, "ms", "median", stats::median));
    Ok(())
}

fn record_sizes(subjects: &[Subject], scale: f64, run: &mut Run) -> Result<(), BenchError> {
    std::thread::sleep(SETTLING_TIME.mul_f64(scale.clamp(0.0, 1.0)));
    let case = [("statement".to_owned(), "memory".to_owned())];
    for subject in subjects {
        let bytes = match subject.engine {
            Some(_) => process::resident_memory_bytes(subject.server.process()),
            None => server::query(subject.server.as_ref(), "select pg_database_size(current_database())")?.parse().ok(),
        };
        let bytes = bytes.ok_or_else(|| BenchError::parse("a size", &subject.name))?;
        run.add(&case, &subject.name, &Metric::lower("MiB"), bytes as f64 / f64::from(1 << 20));
    }
    Ok(())
}

fn scaled(size: u64, scale: f64) -> u64 {
    ((size as f64 * scale).round() as u64).max(1)
}

/// Multiplies each number in braces by the scale.
fn with_sizes(script: &str, scale: f64) -> String {
    let replace = |part: &str| {
        let (before, size) = part.strip_suffix('}')?.rsplit_once('{')?;
        Some(format!("{before}{}", scaled(size.parse().ok()?, scale)))
    };
    script.split_inclusive('}').map(|part| replace(part).unwrap_or_else(|| part.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::with_sizes;

    #[test]
    fn only_numbers_in_braces_are_scaled() {
        assert_eq!(with_sizes("{500} + {n} + {2} + 40, '{a}', '{1,2}'", 0.1), "50 + {n} + 1 + 40, '{a}', '{1,2}'");
    }
}
