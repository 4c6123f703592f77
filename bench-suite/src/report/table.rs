//! Result tables for the terminal.

use std::fmt::Write;

use super::figures::{number, percent, ratio};
use crate::counts;
use crate::run::{Run, Series, case_text};
use crate::stats;

/// With more ratios than this, they appear in parentheses instead of separate columns, to keep lines short.
const RATIO_COLUMNS_MAX: usize = 3;

/// Workloads with many metrics and few cases, which are shown as one combined table.
const SHEETS: [&str; 3] = ["engine", "engines", "recovery"];

/// Formats a run with one table per metric in `metrics` and one line per case: medians, spreads and Cairn's ratios to
/// each peer. If there are many ratios, only those of the first Cairn subject are shown, in parentheses.
///
/// `all` selects every metric. An empty list selects the first metric, or for engine and recovery workloads a combined
/// table of all metrics except counts.
pub fn table(run: &Run, metrics: &[String]) -> String {
    let mut text = format!("{}  {}\n{}\n", run.suite, run.started, run.machine.summary());
    for subject in run.subjects.iter().filter(|subject| !subject.version.is_empty()) {
        let _ = writeln!(text, "  {}: {}", subject.name, subject.version);
    }
    if metrics.is_empty() && SHEETS.contains(&run.suite.as_str()) {
        text.push_str(&sheet(run));
    } else {
        text.push_str(&by_case(run, metrics));
    }
    for note in &run.notes {
        let _ = writeln!(text, "note: {note}");
    }
    text
}

/// Formats one table per metric, with one line per case.
fn by_case(run: &Run, metrics: &[String]) -> String {
    let mut text = String::new();
    for metric in chosen(run, metrics) {
        let columns = Columns::of(run, &metric);
        let title = columns
            .bracketed
            .as_ref()
            .map_or_else(String::new, |ours| format!(", in parentheses: ratio of {ours} to that column"));
        let _ = write!(text, "\n{metric}{title}\n{}", aligned(&rows(run, &metric, &columns)));
    }
    text
}

/// Formats one table of all metrics except counts, with one line per metric and case.
fn sheet(run: &Run) -> String {
    let ours = run.subjects.iter().find(|subject| !subject.peer).map(|subject| subject.name.clone());
    let title =
        ours.as_ref().map_or_else(String::new, |ours| format!("in parentheses: ratio of {ours} to that column\n"));
    let columns = Columns { pairs: Vec::new(), bracketed: ours };
    let mut lines: Vec<Vec<String>> = Vec::new();
    let metrics = chosen(run, &["all".to_owned()]);
    for metric in metrics.into_iter().filter(|metric| !counts::is_count(metric)) {
        let mut found = rows(run, &metric, &columns);
        found[1..].iter_mut().for_each(|row| row[0] = format!("{metric}  {}", row[0]));
        lines.extend(found.into_iter().skip(usize::from(!lines.is_empty())));
    }
    format!("\n{title}{}", aligned(&lines))
}

/// Returns the names of the metrics to show.
fn chosen(run: &Run, names: &[String]) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for series in &run.series {
        if !all.contains(&series.metric.name) {
            all.push(series.metric.name.clone());
        }
    }
    match names {
        [] => all.into_iter().take(1).collect(),
        [only] if only == "all" => all,
        names => all.into_iter().filter(|name| names.contains(name)).collect(),
    }
}

/// The placement of ratios in a table.
struct Columns {
    /// Pairs of a Cairn subject and a peer whose ratio has its own column.
    pairs: Vec<(String, String)>,
    /// The Cairn subject whose ratios appear in parentheses in the peers' columns.
    bracketed: Option<String>,
}

impl Columns {
    fn of(run: &Run, metric: &str) -> Self {
        let pairs = pairs_with_ratios(run, metric);
        match pairs.first() {
            Some((ours, _)) if pairs.len() > RATIO_COLUMNS_MAX => {
                Self { bracketed: Some(ours.clone()), pairs: Vec::new() }
            }
            _ => Self { pairs, bracketed: None },
        }
    }
}

/// Returns the header and one row per case.
fn rows(run: &Run, metric: &str, columns: &Columns) -> Vec<Vec<String>> {
    let mut header = vec![String::new()];
    header.extend(run.subjects.iter().map(|subject| subject.name.clone()));
    header.extend(columns.pairs.iter().map(|(ours, peer)| format!("{ours} / {peer}")));
    let mut rows = vec![header];
    for case in run.cases() {
        let of = |subject: &str| -> Option<&Series> {
            let same =
                |series: &&Series| series.case == case && series.subject == subject && series.metric.name == metric;
            run.series.iter().find(same)
        };
        if !run.subjects.iter().any(|subject| of(&subject.name).is_some()) {
            continue;
        }
        let divided = |ours: &Series, peer: &Series| {
            let ratios = stats::ratios(&ours.samples, &peer.samples);
            (!ratios.is_empty()).then(|| ratio(stats::median(&ratios)))
        };
        let mut row = vec![case_text(&case)];
        row.extend(run.subjects.iter().map(|subject| {
            let Some(series) = of(&subject.name) else { return String::new() };
            let ours = columns.bracketed.as_deref().filter(|_| subject.peer).and_then(of);
            match ours.and_then(|ours| divided(ours, series)) {
                Some(ratio) => format!("{} ({ratio})", figure(series)),
                None => figure(series),
            }
        }));
        row.extend(columns.pairs.iter().map(|(ours, peer)| match (of(ours), of(peer)) {
            (Some(ours), Some(peer)) => divided(ours, peer).unwrap_or_default(),
            _ => String::new(),
        }));
        rows.push(row);
    }
    rows
}

/// Returns every pair of a Cairn subject and a peer.
pub(super) fn pairs(run: &Run) -> Vec<(String, String)> {
    let ours = run.subjects.iter().filter(|subject| !subject.peer);
    ours.flat_map(|ours| run.peers().map(|peer| (ours.name.clone(), peer.to_owned()))).collect()
}

/// Returns the pairs that have a ratio for `metric`, omitting peers whose samples are all zero.
fn pairs_with_ratios(run: &Run, metric: &str) -> Vec<(String, String)> {
    let mut pairs = pairs(run);
    pairs.retain(|(ours, peer)| {
        let mut series = run.series.iter().filter(|series| series.metric.name == metric && series.subject == *ours);
        series.any(|ours| {
            run.beside(ours, peer).is_some_and(|peer| !stats::ratios(&ours.samples, &peer.samples).is_empty())
        })
    });
    pairs
}

fn figure(series: &Series) -> String {
    match series.samples.len() {
        0 | 1 => number(series.median()),
        _ => format!("{} ±{}", number(series.median()), percent(stats::spread(&series.samples) / 2.0)),
    }
}

/// Aligns the first column to the left and the others to the right.
fn aligned(rows: &[Vec<String>]) -> String {
    let columns = rows.first().map_or(0, Vec::len);
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let mut text = String::new();
    for row in rows {
        for (column, cell) in row.iter().enumerate() {
            let width = widths[column];
            let _ = if column == 0 { write!(text, "  {cell:width$}") } else { write!(text, "  {cell:>width$}") };
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::run::Metric;

    /// Loads a published result of `suite`. Its file name changes with each `make figures`.
    fn published(suite: &str) -> Run {
        let results = Path::new(env!("CARGO_MANIFEST_DIR")).join("results");
        let files = results.read_dir().expect("the results are listed");
        let runs = files.map(|file| Run::load(&file.expect("an entry").path()).expect("the result file loads"));
        runs.filter(|run| run.suite == suite).min_by_key(|run| run.started.clone()).expect("a result of the suite")
    }

    #[test]
    fn engines_are_shown_in_one_table() {
        let mut run = published("engines");
        run.add(&run.cases()[0], "vinyl", &Metric::lower("get instructions"), 9000.0);
        let text = table(&run, &[]);
        let headers = text.lines().filter(|line| line.contains(" vinyl ") && line.contains(" bare RocksDB"));
        assert_eq!(headers.count(), 1, "{text}");
        for (metric, shown) in [("get ns", true), ("50/50 ns", true), ("disk B", true), ("get instructions", false)] {
            assert!(run.series.iter().any(|series| series.metric.name == metric), "{metric} was measured");
            let lines = text.lines().filter(|line| line.trim_start().starts_with(&format!("{metric}  rows=")));
            assert_eq!(lines.count(), usize::from(shown), "{metric} in\n{text}");
        }
        assert!(table(&run, &["get instructions".to_owned()]).contains("\nget instructions"));
    }

    #[test]
    fn recovery_table_shows_times_and_lost_rows() {
        let text = table(&published("recovery"), &[]);
        for metric in ["checkpoint MB/s", "first answer s", "in memory s", "lost rows"] {
            assert!(text.contains(&format!("\n  {metric}  ")), "{metric} in\n{text}");
        }
    }
}
