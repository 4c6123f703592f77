//! The result of one run, and its JSON file. Field names are part of the file format.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::error::BenchError;
use crate::machine::Machine;
use crate::meter::Meter;
use crate::stats;
use crate::steal::Disturbed;

/// One run: its environment, its subjects and all samples.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Run {
    /// The workload: `pgbench`, `log`, ...
    pub suite: String,
    /// Start time in UTC, in RFC 3339 format.
    pub started: String,
    /// Random seed.
    pub seed: u64,
    /// The machine and source tree.
    pub machine: Machine,
    /// The options, including defaults.
    pub options: String,
    /// The systems that were measured.
    pub subjects: Vec<Subject>,
    /// Remarks for the reader, such as skipped subjects and failures.
    pub notes: Vec<String>,
    /// Counts of samples affected by CPU steal. They are zero in files that lack the field.
    #[serde(default)]
    pub disturbed: Disturbed,
    /// All figures.
    pub series: Vec<Series>,
}

/// A system that is measured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    /// The name shown in reports.
    pub name: String,
    /// The version that the system reports.
    pub version: String,
    /// Whether this is another system that Cairn is compared with.
    pub peer: bool,
}

/// One metric of one subject in one case, a sample per round.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Series {
    /// The varied parameters and their values, most significant first.
    pub case: Vec<(String, String)>,
    /// A name of [`Run::subjects`].
    pub subject: String,
    /// What was measured.
    pub metric: Metric,
    /// One value per round.
    pub samples: Vec<f64>,
}

/// The name and direction of a measured quantity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metric {
    /// Short name with the unit: `tps`, `p99 us`.
    pub name: String,
    /// Which direction is an improvement.
    pub better: Better,
}

/// The direction in which a metric improves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Better {
    /// More is better.
    Higher,
    /// Less is better.
    Lower,
}

impl Metric {
    /// Creates a metric for which higher is better.
    pub fn higher(name: &str) -> Self {
        Self { name: name.to_owned(), better: Better::Higher }
    }

    /// Creates a metric for which lower is better.
    pub fn lower(name: &str) -> Self {
        Self { name: name.to_owned(), better: Better::Lower }
    }
}

impl Series {
    /// Returns the median of the rounds.
    pub fn median(&self) -> f64 {
        stats::median(&self.samples)
    }

    /// Formats the case: `script=tpcb-like clients=8`.
    pub fn case_text(&self) -> String {
        case_text(&self.case)
    }
}

/// Formats a case as `key=value` pairs.
pub fn case_text(case: &[(String, String)]) -> String {
    let parts: Vec<String> = case.iter().map(|(key, value)| format!("{key}={value}")).collect();
    parts.join(" ")
}

impl Run {
    /// Creates an empty run that starts now.
    pub fn begin(suite: &str, seed: u64, options: &str, machine: Machine) -> Self {
        Self {
            suite: suite.to_owned(),
            started: chrono::Utc::now().to_rfc3339_opts(chrono::SecondsFormat::Secs, true),
            seed,
            machine,
            options: options.to_owned(),
            subjects: Vec::new(),
            notes: Vec::new(),
            disturbed: Disturbed::default(),
            series: Vec::new(),
        }
    }

    /// Adds a sample to its series.
    pub fn add(&mut self, case: &[(String, String)], subject: &str, metric: &Metric, sample: f64) {
        let found = self
            .series
            .iter_mut()
            .find(|series| series.subject == subject && series.metric == *metric && series.case == case);
        match found {
            Some(series) => series.samples.push(sample),
            None => self.series.push(Series {
                case: case.to_vec(),
                subject: subject.to_owned(),
                metric: metric.clone(),
                samples: vec![sample],
            }),
        }
    }

    /// Adds all times that `meter` collected.
    pub fn take(&mut self, case: &[(String, String)], subject: &str, meter: Meter) {
        if let Meter::Timing(found) = meter {
            for (metric, sample) in found {
                self.add(case, subject, &metric, sample);
            }
        }
    }

    /// Returns the series of `subject` with the same case and metric as `series`.
    pub fn beside(&self, series: &Series, subject: &str) -> Option<&Series> {
        let same =
            |other: &&Series| other.subject == subject && other.metric == series.metric && other.case == series.case;
        self.series.iter().find(same)
    }

    /// Returns the names of the peers.
    pub fn peers(&self) -> impl Iterator<Item = &str> {
        self.subjects.iter().filter(|subject| subject.peer).map(|subject| subject.name.as_str())
    }

    /// Returns whether `name` is a peer.
    pub fn is_peer(&self, name: &str) -> bool {
        self.peers().any(|peer| peer == name)
    }

    /// Returns the cases in the order of their first measurement.
    pub fn cases(&self) -> Vec<Vec<(String, String)>> {
        let mut cases: Vec<Vec<(String, String)>> = Vec::new();
        for series in &self.series {
            if !cases.contains(&series.case) {
                cases.push(series.case.clone());
            }
        }
        cases
    }

    /// Writes the file `SUITE-TIME-COMMIT.json` into a directory. Returns its path.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(&self, directory: &Path) -> Result<PathBuf, BenchError> {
        std::fs::create_dir_all(directory).map_err(BenchError::io("create", directory))?;
        let time: String = self.started.chars().filter(char::is_ascii_digit).take(14).collect();
        let commit: String = self.machine.commit.chars().take(8).collect();
        let path = directory.join(format!("{}-{time}-{commit}.json", self.suite));
        let text = serde_json::to_string_pretty(self).expect("a run is plain data");
        std::fs::write(&path, text + "\n").map_err(BenchError::io("write", &path))?;
        Ok(path)
    }

    /// Reads a file that [`Self::save`] wrote.
    ///
    /// # Errors
    /// If the file cannot be read or parsed.
    pub fn load(path: &Path) -> Result<Self, BenchError> {
        let text = std::fs::read_to_string(path).map_err(BenchError::io("read", path))?;
        serde_json::from_str(&text).map_err(|source| BenchError::Result { file: path.display().to_string(), source })
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::error::output;

    /// Untracked results are ignored, because every local benchmark run writes one.
    #[test]
    fn every_committed_result_is_cited_and_loads() {
        let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
        if !root.join(".git").exists() {
            eprintln!("skipped: not a git checkout");
            return;
        }
        let tracked = output(Command::new("git").arg("ls-files").current_dir(root)).expect("git lists the files");
        let citing = tracked.lines().filter(|file| file.ends_with(".md"));
        let text: String = citing.filter_map(|file| std::fs::read_to_string(root.join(file)).ok()).collect();
        let results: Vec<&str> = tracked.lines().filter_map(|file| file.strip_prefix("bench-suite/results/")).collect();
        assert!(!results.is_empty(), "git lists no results");
        for name in results {
            assert!(text.contains(name), "no page cites bench-suite/results/{name}: cite it or remove it");
            Run::load(&root.join("bench-suite/results").join(name)).expect("the result file loads");
        }
    }
}
