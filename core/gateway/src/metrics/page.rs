//! Renders the body of `/metrics` in the Prometheus text exposition format.
//!
//! Dashboards need etcd's exact names. `prometheus-client` writes OpenMetrics, which adds suffixes.

use std::fmt::{Display, Write};

use coracle_core::metrics::Histogram;

/// Whether a host's clock advances while the node is computing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockMode {
    Running,
    /// The clock stops during computation, as in a Durable Object. CPU-bound durations would all be
    /// 0, so they are omitted.
    Frozen,
}

/// A `/metrics` response being rendered.
pub struct MetricsPage {
    text: String,
    clock: ClockMode,
}

/// The labels of a sample, sorted by name.
pub(super) type Labels<'a> = &'a [(&'a str, &'a str)];

impl MetricsPage {
    pub fn new(clock: ClockMode) -> MetricsPage {
        MetricsPage { text: String::new(), clock }
    }

    pub(super) fn into_text(self) -> String {
        self.text
    }

    /// Whether the host can measure the duration of computations.
    pub(super) fn can_measure_durations(&self) -> bool {
        self.clock == ClockMode::Running
    }

    /// Writes a histogram of computation durations, unless the host cannot measure them.
    pub fn duration_histogram(&mut self, name: &str, histogram: &Histogram, help: &str) {
        if self.can_measure_durations() {
            self.histogram(name, histogram, help);
        }
    }

    /// Writes the header of a metric family; its samples must follow.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a String cannot fail.
        _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    pub fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        let labels: Vec<_> = labels
            .iter()
            .map(|(key, value)| format!("{key}=\"{}\"", escape_label_value(value)))
            .collect();
        let labels =
            if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        _ = writeln!(self.text, "{name}{labels} {value}");
    }

    pub fn gauge(&mut self, name: &str, value: impl Display, help: &str) {
        self.family(name, "gauge", help);
        self.sample(name, &[], value);
    }

    pub fn counter(&mut self, name: &str, value: impl Display, help: &str) {
        self.family(name, "counter", help);
        self.sample(name, &[], value);
    }

    pub(super) fn histogram(&mut self, name: &str, histogram: &Histogram, help: &str) {
        self.family(name, "histogram", help);
        self.histogram_samples(name, &[], histogram);
    }

    /// Writes the samples of one histogram in a family.
    pub(super) fn histogram_samples(
        &mut self,
        name: &str,
        labels: Labels<'_>,
        histogram: &Histogram,
    ) {
        let bucket = format!("{name}_bucket");
        let with_bound = |bound: &str| {
            let mut all: Vec<(String, String)> =
                labels.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
            all.push(("le".to_owned(), bound.to_owned()));
            all
        };
        let bounds = histogram.buckets.iter().map(|(bound, count)| (bound.to_string(), *count));
        for (bound, count) in bounds.chain([("+Inf".to_owned(), histogram.count)]) {
            let all = with_bound(&bound);
            let all: Vec<_> = all.iter().map(|(key, value)| (&key[..], &value[..])).collect();
            self.sample(&bucket, &all, count);
        }
        self.sample(&format!("{name}_sum"), labels, histogram.sum);
        self.sample(&format!("{name}_count"), labels, histogram.count);
    }
}

/// Escapes a label value.
fn escape_label_value(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_are_in_prometheus_text_format() {
        let mut page = MetricsPage::new(ClockMode::Running);
        let wal_fsync = Histogram { buckets: vec![(0.001, 2), (0.5, 3)], count: 4, sum: 1.5 };
        page.histogram("name", &wal_fsync, "Help.");
        page.sample("other", &[("a", "x\"\\\n"), ("b", "ü")], 7);
        assert_eq!(
            page.into_text().lines().collect::<Vec<_>>(),
            [
                "# HELP name Help.",
                "# TYPE name histogram",
                "name_bucket{le=\"0.001\"} 2",
                "name_bucket{le=\"0.5\"} 3",
                "name_bucket{le=\"+Inf\"} 4",
                "name_sum 1.5",
                "name_count 4",
                "other{a=\"x\\\"\\\\\\n\",b=\"ü\"} 7",
            ]
        );
    }
}
