//! Comparison of two runs of the same workload.
//!
//! If both runs measured the same peer, the ratios to that peer are compared, which cancels differences in machine
//! speed. Otherwise the medians are compared. A change is significant only if it exceeds the spread of both runs.

use std::fmt::Write;

use crate::run::{Better, Run, Series};
use crate::stats;

/// Changes below this fraction count as noise, however small the spreads are.
const BAND_MIN: f64 = 0.05;

/// Classification of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A significant improvement.
    Better,
    /// A significant regression.
    Worse,
    /// Within the noise band.
    Same,
}

/// One line of the comparison.
#[derive(Clone, Debug)]
pub struct Change {
    /// Case, subject and metric.
    pub what: String,
    /// New value divided by old value, for the ratios to `peer` or else for the medians.
    pub factor: f64,
    /// The largest deviation from 1 that counts as noise.
    pub band: f64,
    /// The peer used to normalize both runs.
    pub peer: Option<String>,
    /// Whether the change is significant.
    pub verdict: Verdict,
}

/// Compares every Cairn series that occurs in both runs.
pub fn compare(old: &Run, new: &Run) -> Vec<Change> {
    let ours = old.series.iter().filter(|series| !old.is_peer(&series.subject));
    ours.filter_map(|before| Some(change(old, new, before, new.beside(before, &before.subject)?))).collect()
}

fn change(old: &Run, new: &Run, before: &Series, after: &Series) -> Change {
    let by_peer = old.peers().find_map(|peer| {
        let ratios = |run: &Run, ours: &Series| {
            let ratios = stats::ratios(&ours.samples, &run.beside(ours, peer)?.samples);
            (!ratios.is_empty()).then_some(ratios)
        };
        Some((peer.to_owned(), ratios(old, before)?, ratios(new, after)?))
    });
    let (peer, was, is) = match by_peer {
        Some((peer, was, is)) => (Some(peer), was, is),
        None => (None, before.samples.clone(), after.samples.clone()),
    };
    let factor = match (stats::median(&was), stats::median(&is)) {
        (0.0, 0.0) => 1.0,
        (was, is) => is / was,
    };
    let band = BAND_MIN.max(stats::spread(&was)).max(stats::spread(&is));
    let what = format!("{} {}: {}", before.case_text(), before.subject, before.metric.name);
    Change { what, factor, band, peer, verdict: verdict(factor, band, before.metric.better) }
}

fn verdict(factor: f64, band: f64, better: Better) -> Verdict {
    let rose = factor > 1.0 + band;
    let fell = factor < 1.0 / (1.0 + band);
    match (better, rose, fell) {
        (Better::Higher, true, _) | (Better::Lower, _, true) => Verdict::Better,
        (Better::Higher, _, true) | (Better::Lower, true, _) => Verdict::Worse,
        _ => Verdict::Same,
    }
}

/// Formats the significant changes, followed by the number of unchanged figures.
pub fn text(changes: &[Change]) -> String {
    let mut text = String::new();
    for (verdict, name) in [(Verdict::Worse, "worse"), (Verdict::Better, "better")] {
        for change in changes.iter().filter(|change| change.verdict == verdict) {
            let beside = change.peer.as_ref().map_or_else(String::new, |peer| format!(", relative to {peer}"));
            let _ = writeln!(
                text,
                "{name:6} {:.2}x (noise up to {:.2}x{beside})  {}",
                change.factor,
                1.0 + change.band,
                change.what
            );
        }
    }
    let same = changes.iter().filter(|change| change.verdict == Verdict::Same).count();
    let _ = writeln!(text, "{same} of {} figures did not change", changes.len());
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_within_the_band_are_noise() {
        assert_eq!(verdict(1.04, 0.05, Better::Higher), Verdict::Same);
        assert_eq!(verdict(1.06, 0.05, Better::Higher), Verdict::Better);
        assert_eq!(verdict(0.90, 0.05, Better::Higher), Verdict::Worse);
        assert_eq!(verdict(0.90, 0.05, Better::Lower), Verdict::Better);
        assert_eq!(verdict(0.90, 0.20, Better::Lower), Verdict::Same);
    }
}
