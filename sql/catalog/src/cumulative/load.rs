//! Derives an instance's load in an interval from the metrics at its start and end.

use super::Metric;

/// How a column of `cairn_metric_history` follows from a metric.
enum Source {
    Gauge,
    /// The gauge's sample with this label value.
    Labelled(&'static str),
    /// The increase per second of a counter, or of a histogram's count.
    Rate,
    Quantile(f64),
}

/// Instances exchange the values by position, so a new column goes at the end.
const COLUMNS: [(&str, &str, Source); 20] = [
    ("statements", "cairn_statement_seconds", Source::Rate),
    ("commits", "cairn_commits_total", Source::Rate),
    ("aborts", "cairn_aborts_total", Source::Rate),
    ("p50", "cairn_statement_seconds", Source::Quantile(0.5)),
    ("p95", "cairn_statement_seconds", Source::Quantile(0.95)),
    ("p99", "cairn_statement_seconds", Source::Quantile(0.99)),
    ("wal_bytes", "cairn_wal_bytes_total", Source::Rate),
    ("wal_p50", "cairn_wal_sync_seconds", Source::Quantile(0.5)),
    ("wal_p99", "cairn_wal_sync_seconds", Source::Quantile(0.99)),
    ("cpu", "cairn_cpu_seconds_total", Source::Rate),
    ("resident_bytes", "cairn_resident_memory_bytes", Source::Gauge),
    ("memtx_bytes", "cairn_engine_memory_bytes", Source::Labelled("memtx")),
    ("vinyl_bytes", "cairn_engine_memory_bytes", Source::Labelled("vinyl")),
    ("disk_bytes", "cairn_engine_disk_bytes", Source::Gauge),
    ("disk_free_bytes", "cairn_disk_free_bytes", Source::Gauge),
    ("connections", "cairn_connections", Source::Gauge),
    ("max_connections", "cairn_max_connections", Source::Gauge),
    ("uptime", "cairn_uptime_seconds", Source::Gauge),
    ("serialization_failures", "cairn_serialization_failures_total", Source::Rate),
    ("wal_since_checkpoint_bytes", "cairn_wal_since_checkpoint_bytes", Source::Gauge),
];

/// Returns the names of the values of [`load_between`].
pub(crate) fn load_columns() -> impl Iterator<Item = &'static str> {
    COLUMNS.iter().map(|(column, ..)| *column)
}

/// Returns the load between two readings that are `seconds` apart.
pub fn load_between(start: &[Metric], end: &[Metric], seconds: f64) -> Vec<Option<f32>> {
    let value = |name: &str, source: &Source| {
        let (start, end) = (start.iter().find(|it| it.name == name)?, end.iter().find(|it| it.name == name)?);
        match source {
            Source::Gauge => Some(end.samples.iter().map(|sample| sample.value).sum::<f64>()),
            Source::Labelled(wanted) => {
                let found = end.samples.iter().find(|it| it.label.as_ref().is_some_and(|label| label.1 == *wanted));
                found.map(|sample| sample.value)
            }
            Source::Rate => Some((end.samples.last()?.value - start.samples.last()?.value).max(0.0) / seconds),
            Source::Quantile(fraction) => {
                let buckets = end.samples.iter().zip(&start.samples).filter_map(|(end, start)| {
                    Some((end.label.as_ref()?.1.parse::<f64>().ok()?, end.value - start.value))
                });
                quantile(&buckets.collect::<Vec<_>>(), *fraction)
            }
        }
    };
    COLUMNS.iter().map(|(_, name, source)| value(name, source).map(|value| value as f32)).collect()
}

/// Interpolates a quantile in a histogram, given as upper bounds with cumulative counts.
pub(super) fn quantile(buckets: &[(f64, f64)], fraction: f64) -> Option<f64> {
    let rank = Some(buckets.last()?.1 * fraction).filter(|rank| *rank > 0.0)?;
    let at = buckets.iter().position(|(_, count)| *count >= rank)?;
    let ((lower, below), (upper, count)) = (buckets[..at].last().copied().unwrap_or_default(), buckets[at]);
    Some(if upper.is_finite() { lower + (upper - lower) * (rank - below) / (count - below) } else { lower })
}
