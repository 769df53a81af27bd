//! Writes Prometheus's text format, version 0.0.4.

use std::fmt::{Display, Write as _};

/// The type of a metric family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricType {
    /// It only rises while its process runs.
    Counter,
    /// It rises and falls.
    Gauge,
    /// Counts of observations up to each bound.
    Histogram,
}

/// The body of a scrape. Samples belong to the family that was begun last.
#[derive(Debug, Default)]
pub struct PrometheusText {
    text: String,
    family: String,
}

impl PrometheusText {
    /// Begins a family.
    pub fn family(&mut self, name: &str, metric_type: MetricType, help: &str) -> &mut Self {
        let metric_type = match metric_type {
            MetricType::Counter => "counter",
            MetricType::Gauge => "gauge",
            MetricType::Histogram => "histogram",
        };
        // Writing to a String has no error.
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {metric_type}");
        name.clone_into(&mut self.family);
        self
    }

    /// Adds a series of a counter or gauge.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.line("", labels, value);
    }

    /// Adds a series of a histogram. `buckets` has each finite upper bound with its cumulative count.
    pub fn histogram(
        &mut self,
        labels: &[(&str, &str)],
        buckets: impl IntoIterator<Item = (f64, u64)>,
        sum: f64,
        count: u64,
    ) {
        let finite = buckets.into_iter().map(|(bound, count)| (bound.to_string(), count));
        for (bound, count) in finite.chain([("+Inf".to_owned(), count)]) {
            self.line("_bucket", &[labels, &[("le", &bound)]].concat(), count);
        }
        self.line("_sum", labels, sum);
        self.line("_count", labels, count);
    }

    /// The whole text.
    #[must_use]
    pub fn finish(self) -> String {
        self.text
    }

    fn line(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        let escaped = labels.iter().map(|(name, value)| {
            let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            format!("{name}=\"{value}\"")
        });
        let labels = escaped.collect::<Vec<_>>().join(",");
        let (open, close) = if labels.is_empty() { ("", "") } else { ("{", "}") };
        let _ = writeln!(self.text, "{}{suffix}{open}{labels}{close} {value}", self.family);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped_and_histograms_end_with_infinity() {
        let mut text = PrometheusText::default();
        text.family("up", MetricType::Gauge, "Help.").sample(&[], 1);
        text.family("time", MetricType::Histogram, "Time.").histogram(
            &[("a", "\"\n")],
            [(0.5, 2)],
            1.25,
            3,
        );
        let expected = r#"# HELP up Help.
# TYPE up gauge
up 1
# HELP time Time.
# TYPE time histogram
time_bucket{a="\"\n",le="0.5"} 2
time_bucket{a="\"\n",le="+Inf"} 3
time_sum{a="\"\n"} 1.25
time_count{a="\"\n"} 3
"#;
        assert_eq!(text.finish(), expected);
    }
}
