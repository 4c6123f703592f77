//! The overall comparison of a workload whose cases are queries.

use crate::run::Run;

/// Returns a line for each pair of a Cairn subject and a peer, with the geometric mean and the greatest of the ratios
/// of `metric`. `figure` reduces a case's samples to one value, and `method` names it.
pub fn summary(run: &Run, metric: &str, method: &str, figure: fn(&[f64]) -> f64) -> Vec<String> {
    let of = |subject: &str| -> Vec<_> {
        run.series.iter().filter(|series| series.subject == subject && series.metric.name == metric).collect()
    };
    let line = |ours: &str, peer: &str| {
        let theirs = of(peer);
        let ratios: Vec<_> = theirs
            .iter()
            .filter_map(|series| Some((figure(&run.beside(series, ours)?.samples) / figure(&series.samples), series)))
            .collect();
        let (worst, series) = ratios.iter().max_by(|a, b| a.0.total_cmp(&b.0))?;
        let mean = (ratios.iter().map(|(ratio, _)| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp();
        Some(format!(
            "{ours} / {peer}, {method} {metric} of {} of {} cases: geometric mean {mean:.2}, worst {worst:.2} ({})",
            ratios.len(),
            theirs.len(),
            series.case_text()
        ))
    };
    let ours = run.subjects.iter().filter(|subject| !subject.peer);
    ours.flat_map(|ours| run.peers().filter_map(|peer| line(&ours.name, peer)).collect::<Vec<_>>()).collect()
}
