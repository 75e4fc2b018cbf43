//! Formats benchmark results as Markdown. [`crate::document`] writes them into the manual.

use std::fmt::{self, Write as _};

use crate::cluster::SYSTEMS;
use crate::load::{RunResult, quantile};

/// The document's section that compares both systems under the workloads of [`crate::compare`].
pub(crate) const COMPARISON_SECTION: &str = "comparison";
/// The section about a million keys.
pub(crate) const LARGE_STORE_SECTION: &str = "large";
/// The section with the h2load results, in a document that has one.
pub(crate) const H2LOAD_SECTION: &str = "h2load";
/// The section about many keys, leases and watchers.
pub(crate) const SCALE_SECTION: &str = "scale";
/// The section about Kubernetes workloads.
pub(crate) const KUBERNETES_SECTION: &str = "kubernetes";
/// The section with the workloads of etcd's benchmark tool.
pub(crate) const PATTERNS_SECTION: &str = "patterns";
/// The section about network latency and failover time.
pub(crate) const DISTANCE_SECTION: &str = "distance";
/// The section about stores of several gigabytes.
pub(crate) const GROWTH_SECTION: &str = "growth";
/// The sections about compaction and catch-up of large Kubernetes clusters.
pub(crate) const CAPACITY_SECTION: &str = "capacity";
pub(crate) const LEASES_GOAL_SECTION: &str = "leases-goal";
pub(crate) const REPLICATED_GOAL_SECTION: &str = "replicated-leases-goal";
pub(crate) const CATCH_UP_GOAL_SECTION: &str = "catch-up-goal";
/// The section about three members under steady loads.
pub(crate) const STEADY_SECTION: &str = "steady";
/// The section about bulk deletions and lease expiry.
pub(crate) const BULK_WORK_SECTION: &str = "work";
/// The section about the overhead of the audit log.
pub(crate) const AUDIT_SECTION: &str = "audit";
/// The section about rechecking watchers after a role change.
pub(crate) const RECHECK_SECTION: &str = "recheck";
/// The name prefix of the sections about backups.
pub(crate) const BACKUP_SECTION_PREFIX: &str = "backup";

/// The conditions under which all results of a comparison were measured.
pub(crate) struct RunConditions {
    pub(crate) load_average_before: String,
    pub(crate) load_average_after: String,
    /// p50 and p99 in milliseconds of a small append with its sync.
    pub(crate) sync_latency: (f64, f64),
    pub(crate) seconds: f64,
    pub(crate) rounds: usize,
    pub(crate) keys: u64,
    pub(crate) value_size: usize,
}

/// All results for one cluster size.
pub(crate) struct ClusterResults {
    pub(crate) members: usize,
    pub(crate) rows: Vec<Row>,
}

/// The results of one workload, one per system, in the order of [`SYSTEMS`].
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) metrics: Vec<RunResult>,
}

/// One metric of both systems, in the order of [`SYSTEMS`].
pub(crate) struct Comparison {
    pub(crate) name: String,
    pub(crate) unit: Unit,
    pub(crate) metrics: [f64; SYSTEMS.len()],
}

/// The unit of a metric. Its value is in bytes or seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Bytes,
    Time,
}

impl Unit {
    pub(crate) fn format(self, value: f64) -> String {
        match self {
            Unit::Bytes => format!("{} MiB", two_digits(value / f64::from(1 << 20))),
            Unit::Time if rounded(value) < 1e-3 => format!("{} µs", two_digits(value * 1e6)),
            Unit::Time if rounded(value) < 1.0 => format!("{} ms", two_digits(value * 1e3)),
            Unit::Time => format!("{} s", two_digits(value)),
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [etcd, coracle] = self.metrics.map(|metric| self.unit.format(metric));
        let name = &self.name;
        let ratio = improvement_factor(self.metrics);
        write!(f, "| {name} | {etcd} | {coracle} | {ratio} |")
    }
}

/// Makes `text` bold if etcd is better. The tables use bold type for nothing else.
pub(crate) fn bold_if(text: String, is_etcd_better: bool) -> String {
    if is_etcd_better { format!("**{text}**") } else { text }
}

/// Comparisons as a Markdown table.
pub(crate) fn comparisons(rows: &[Comparison]) -> String {
    let [etcd, coracle] = SYSTEMS;
    let mut text = format!("| | {etcd} | {coracle} | improvement |\n");
    text += "|---|--:|--:|--:|\n";
    for row in rows {
        let _ = writeln!(text, "{row}");
    }
    text
}

/// The comparison as Markdown.
pub(crate) fn markdown(conditions: &RunConditions, clusters: &[ClusterResults]) -> String {
    let mut text = String::new();
    let (p50, p99) = conditions.sync_latency;
    let RunConditions {
        load_average_before: load_before,
        load_average_after: load_after,
        seconds,
        rounds,
        keys,
        value_size,
        ..
    } = conditions;
    let lines = [
        format!("Load average before: {load_before}; after: {load_after}."),
        format!(
            "Disk: an append of 2 KiB with its fdatasync takes {} ms (p50), {} ms (p99).",
            two_digits(p50),
            two_digits(p99)
        ),
        format!(
            "Each load: {rounds} rounds of {seconds} s per system, alternating; {keys} keys of 8 \
             bytes, values of {value_size} bytes."
        ),
    ];
    for line in lines {
        text += &format!("- {line}\n");
    }
    for results in clusters {
        text += &table(results);
    }
    text
}

fn table(results: &ClusterResults) -> String {
    let plural = if results.members == 1 { "member" } else { "members" };
    let mut text = format!("\n### {} {plural}\n\n", results.members);
    let [etcd, coracle] = SYSTEMS;
    text += &format!(
        "| workload | {etcd} /s | {coracle} /s | improvement | etcd p50 / p99 ms | {coracle} p50 / \
         p99 ms | etcd CPU µs | {coracle} CPU µs | improvement |\n"
    );
    text += "|---|--:|--:|--:|--:|--:|--:|--:|--:|\n";
    let latencies = |run: &RunResult| {
        [0.5, 0.99].map(|fraction| two_digits(quantile(&run.latency, fraction))).join(" / ")
    };
    for Row { name, metrics } in &results.rows {
        let [etcd, coracle] = metrics.as_slice() else { continue };
        let cpu = [etcd, coracle].map(RunResult::server_cpu_per_operation);
        let cells = [
            two_digits(etcd.per_second()),
            two_digits(coracle.per_second()),
            improvement_factor([etcd, coracle].map(|it| it.per_second().recip())),
            latencies(etcd),
            latencies(coracle),
            two_digits(cpu[0]),
            two_digits(cpu[1]),
            improvement_factor(cpu),
        ];
        let _ = writeln!(text, "| {name} | {} |", cells.join(" | "));
    }
    text
}

/// Formats `value` with two significant digits, since two runs seldom agree in the third.
pub(crate) fn two_digits(value: f64) -> String {
    let value = rounded(value);
    if value == 0.0 || !value.is_finite() {
        return value.to_string();
    }
    let decimals = (1.0 - value.abs().log10().floor()).max(0.0) as usize;
    format!("{value:.decimals$}")
}

fn rounded(value: f64) -> f64 {
    format!("{value:.1e}").parse().unwrap_or(value)
}

/// Whether etcd's value is lower (better) than Coracle's, even after their ratio is rounded.
pub(crate) fn is_etcd_better([etcd, coracle]: [f64; SYSTEMS.len()]) -> bool {
    rounded(etcd / coracle) < 1.0
}

/// The factor by which Coracle's value is lower than etcd's, as a table cell.
pub(crate) fn improvement_factor(metrics @ [etcd, coracle]: [f64; SYSTEMS.len()]) -> String {
    if coracle == 0.0 {
        return "–".to_owned();
    }
    bold_if(two_digits(etcd / coracle), is_etcd_better(metrics))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_bold_only_if_etcd_is_better() {
        let row = |metrics| Comparison { name: "put".into(), unit: Unit::Time, metrics };
        assert_eq!(row([4.0, 2.0]).to_string(), "| put | 4.0 s | 2.0 s | 2.0 |");
        assert_eq!(row([2.0, 4.0]).to_string(), "| put | 2.0 s | 4.0 s | **0.50** |");
    }

    #[test]
    fn values_are_formatted_with_two_significant_digits() {
        let shown = [0.0, 0.01234, 0.996, 1.234, 9.96, 12.54, 123.4, 12_345.0].map(two_digits);
        assert_eq!(shown, ["0", "0.012", "1.0", "1.2", "10", "13", "120", "12000"]);
        assert_eq!(Unit::Time.format(0.996), "1.0 s");
    }
}
