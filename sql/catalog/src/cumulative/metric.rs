//! Metrics in Prometheus's data model. `GET /metrics` and the view `cairn_metric` show the same samples.

use super::HistogramSnapshot;

/// A named group of samples.
#[derive(Clone, Debug)]
pub struct Metric {
    /// The name, which starts with `cairn_`.
    pub name: &'static str,
    /// A description in one line, without backslashes.
    pub help: &'static str,
    /// How the samples are to be read.
    pub kind: MetricKind,
    /// The current values.
    pub samples: Vec<Sample>,
}

/// The type of a metric.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetricKind {
    /// Increases while the process runs.
    Counter,
    /// Increases and decreases.
    Gauge,
    /// Has cumulative buckets, a sum and a count.
    Histogram,
}

/// One value of a metric.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Appended to the metric's name, such as `_bucket`.
    pub suffix: &'static str,
    /// The name and value of the label, if there is one.
    pub label: Option<(&'static str, String)>,
    /// The value.
    pub value: f64,
}

fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

impl Metric {
    /// Creates a counter.
    pub fn counter(name: &'static str, help: &'static str, value: u64) -> Self {
        Self { kind: MetricKind::Counter, ..Self::gauge(name, help, value as f64) }
    }

    /// Creates a gauge.
    pub fn gauge(name: &'static str, help: &'static str, value: f64) -> Self {
        Self { name, help, kind: MetricKind::Gauge, samples: vec![Sample { suffix: "", label: None, value }] }
    }

    /// Creates a gauge with one sample for each value of a label.
    pub fn labelled_gauge(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl Iterator<Item = (String, u64)>,
    ) -> Self {
        let sample =
            |(key, value): (String, u64)| Sample { suffix: "", label: Some((label, key)), value: value as f64 };
        Self { name, help, kind: MetricKind::Gauge, samples: values.map(sample).collect() }
    }

    /// Creates a histogram of durations in seconds.
    pub fn histogram(name: &'static str, help: &'static str, values: &HistogramSnapshot) -> Self {
        let bucket = |(bound, count): (Option<u64>, u64)| {
            let bound = bound.map_or_else(|| "+Inf".to_owned(), |micros| seconds(micros).to_string());
            Sample { suffix: "_bucket", label: Some(("le", bound)), value: count as f64 }
        };
        let totals = [("_sum", seconds(values.sum_micros())), ("_count", values.count() as f64)];
        let totals = totals.map(|(suffix, value)| Sample { suffix, label: None, value });
        let samples = values.cumulative().map(bucket).chain(totals).collect();
        Self { name, help, kind: MetricKind::Histogram, samples }
    }
}

/// Formats metrics in Prometheus's text format, version 0.0.4.
pub fn prometheus_text(metrics: &[Metric]) -> String {
    let mut text = String::new();
    for Metric { name, help, kind, samples } in metrics {
        let kind = match kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
        };
        text += &format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        for Sample { suffix, label, value } in samples {
            let label = label.as_ref().map_or_else(String::new, |(label, value)| {
                format!("{{{label}=\"{}\"}}", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
            });
            text += &format!("{name}{suffix}{label} {value}\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped() {
        let metric = Metric::labelled_gauge("cairn_x", "X.", "peer", [("a\"\\\n".to_owned(), 3)].into_iter());
        let expected = "# HELP cairn_x X.\n# TYPE cairn_x gauge\ncairn_x{peer=\"a\\\"\\\\\\n\"} 3\n";
        assert_eq!(prometheus_text(&[metric]), expected);
    }
}
