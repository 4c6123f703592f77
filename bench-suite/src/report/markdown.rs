//! Markdown tables generated from result files.
//!
//! The suite replaces the text between two marker comments, which name a result file and a metric:
//!
//! ```text
//! <!-- figures: bench-suite/results/pgbench-....json tps -->
//! ...
//! <!-- end of figures -->
//! ```

use std::fmt::Write;
use std::path::Path;

use super::figures::{number, percent, ratio};
use crate::error::BenchError;
use crate::run::{Run, Series, case_text};
use crate::stats;

const BEGIN: &str = "<!-- figures: ";
const BEGIN_CLOSES: &str = " -->\n";
const END: &str = "<!-- end of figures -->";

/// Returns `document` with all marked tables regenerated. Result paths are relative to `root`.
///
/// # Errors
/// If a marker is not closed or a result cannot be read.
pub fn refresh(document: &str, root: &Path) -> Result<String, BenchError> {
    let mut fresh = String::new();
    let mut rest = document;
    while let Some((before, marked)) = rest.split_once(BEGIN) {
        let broken = || BenchError::parse("the end of a figures marker", marked);
        let (mark, old) = marked.split_once(BEGIN_CLOSES).ok_or_else(broken)?;
        let (_, after) = old.split_once(END).ok_or_else(broken)?;
        let (file, metric) = mark.split_once(' ').ok_or_else(broken)?;
        let table = markdown(&Run::load(&root.join(file))?, metric);
        let _ = write!(fresh, "{before}{BEGIN}{mark}{BEGIN_CLOSES}{table}{END}");
        rest = after;
    }
    Ok(fresh + rest)
}

/// Formats one metric as a table, followed by the machine's description. A cell has the median and half the spread. A
/// peer's cell also has the ratio of the first Cairn subject to that peer.
fn markdown(run: &Run, metric: &str) -> String {
    let ours = run.subjects.iter().find(|subject| !subject.peer).map(|subject| subject.name.as_str());
    let mut text = format!("\n| {metric} |");
    for subject in &run.subjects {
        let _ = write!(text, " {} |", subject.name);
    }
    let _ = write!(text, "\n|---|{}\n", "---|".repeat(run.subjects.len()));
    for case in run.cases() {
        let of = |subject: &str| {
            let mut found = run.series.iter();
            found.find(|series| series.case == case && series.metric.name == metric && series.subject == subject)
        };
        if !run.subjects.iter().any(|subject| of(&subject.name).is_some()) {
            continue;
        }
        let _ = write!(text, "| {} |", case_text(&case));
        for subject in &run.subjects {
            let ours = ours.filter(|_| subject.peer).and_then(of);
            let cell = of(&subject.name).map_or_else(String::new, |series| cell(series, ours));
            let _ = write!(text, " {cell} |");
        }
        text.push('\n');
    }
    let divided = ours.map_or_else(String::new, |ours| format!("; in parentheses: ratio of {ours} to that column"));
    let _ = write!(
        text,
        "\nMedians of interleaved rounds{divided}. Measured {}: {}.\n",
        run.started,
        run.machine.summary()
    );
    text
}

fn cell(series: &Series, ours: Option<&Series>) -> String {
    let figure = format!("{} ±{}", number(series.median()), percent(stats::spread(&series.samples) / 2.0));
    let ratios = ours.map(|ours| stats::ratios(&ours.samples, &series.samples)).filter(|ratios| !ratios.is_empty());
    match ratios {
        Some(ratios) => format!("{figure} ({})", ratio(stats::median(&ratios))),
        None => figure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_tables_match_their_results() {
        let docs = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs"));
        let text = std::fs::read_to_string(docs.join("performance.md")).expect("the page exists");
        assert!(text.contains(BEGIN), "the page has no generated table");
        let fresh = refresh(&text, docs).expect("the markers and results are valid");
        assert!(fresh == text, "a table is out of date: run `bench-suite figures docs/performance.md`");
    }

    #[test]
    fn unclosed_markers_are_errors() {
        assert_eq!(refresh("no figures", Path::new(".")).expect("nothing to do"), "no figures");
        assert!(refresh("<!-- figures: x.json tps -->\n|", Path::new(".")).is_err());
        assert!(refresh("<!-- figures: x.json", Path::new(".")).is_err());
    }
}
