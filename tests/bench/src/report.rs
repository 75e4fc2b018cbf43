//! Writes the report as Markdown into a document, between markers, so that the text around it
//! stays.

use std::fmt::{self, Write as _};
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hdrhistogram::Histogram;

use crate::cluster::{SYSTEMS, coracle_release};
use crate::load::{Outcome, quantile};

/// The part of the document with the comparison under our own loads.
pub(crate) const COMPARISON: &str = "comparison";
/// The part about a million keys.
pub(crate) const LARGE: &str = "large";
/// The part with the figures under h2load, in a document that has one.
pub(crate) const H2LOAD: &str = "h2load";
/// The part about many keys, leases and watchers.
pub(crate) const SCALE: &str = "scale";
/// The part with objects of Kubernetes' sizes.
pub(crate) const KUBERNETES: &str = "kubernetes";
/// The part with the loads of etcd's benchmark tool.
pub(crate) const PATTERNS: &str = "patterns";
/// The part about members that are far apart.
pub(crate) const DISTANCE: &str = "distance";
/// The part about stores of several gigabytes.
pub(crate) const GROWTH: &str = "growth";
/// The parts about compaction and catch-up of large Kubernetes clusters.
pub(crate) const CAPACITY: &str = "capacity";
pub(crate) const LEASES_GOAL: &str = "leases-goal";
pub(crate) const CATCH_UP_GOAL: &str = "catch-up-goal";
/// The part about huge deletions and many leases.
pub(crate) const WORK: &str = "work";
/// The part about the overhead of the audit log.
pub(crate) const AUDIT: &str = "audit";
/// The beginning of the names of the parts about backups.
pub(crate) const BACKUP: &str = "backup";

/// What applies to all figures of a report.
pub(crate) struct Context {
    pub(crate) machine: String,
    pub(crate) load_before: String,
    pub(crate) load_after: String,
    /// p50 and p99 in milliseconds of a small append with its sync.
    pub(crate) sync: (f64, f64),
    pub(crate) seconds: f64,
    pub(crate) rounds: usize,
    pub(crate) keys: u64,
    pub(crate) value_size: usize,
}

/// All figures for one number of members.
pub(crate) struct Section {
    pub(crate) members: usize,
    pub(crate) rows: Vec<Row>,
}

/// One load; the figures are in the order of [`SYSTEMS`].
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) figures: Vec<Figures>,
}

/// One load on one system, over all rounds.
pub(crate) struct Figures {
    operations: u64,
    length: Duration,
    server_cpu: Duration,
    latency: Histogram<u64>,
}

impl Figures {
    pub(crate) fn new(outcome: Outcome) -> Figures {
        let Outcome { operations, length, server_cpu, latency, .. } = outcome;
        Figures { operations, length, server_cpu, latency }
    }

    pub(crate) fn add(&mut self, outcome: &Outcome) -> Result<()> {
        self.operations += outcome.operations;
        self.length += outcome.length;
        self.server_cpu += outcome.server_cpu;
        Ok(self.latency.add(&outcome.latency)?)
    }

    fn per_second(&self) -> f64 {
        self.operations as f64 / self.length.as_secs_f64()
    }

    /// Microseconds of all members' processor time per operation.
    fn cpu(&self) -> f64 {
        self.server_cpu.as_secs_f64() * 1e6 / self.operations as f64
    }

    /// In milliseconds.
    fn quantile(&self, share: f64) -> f64 {
        quantile(&self.latency, share)
    }

    fn latencies(&self) -> String {
        [0.5, 0.99].map(|share| two_digits(self.quantile(share))).join(" / ")
    }
}

/// One figure of both systems, in the order of [`SYSTEMS`].
pub(crate) struct Comparison {
    pub(crate) name: String,
    pub(crate) unit: Unit,
    pub(crate) figures: [f64; SYSTEMS.len()],
}

/// The unit of a figure. Its value is in bytes or seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Bytes,
    Time,
}

impl Unit {
    pub(crate) fn show(self, value: f64) -> String {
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
        let [etcd, coracle] = self.figures.map(|figure| self.unit.show(figure));
        let name = &self.name;
        let ratio = times_better(self.figures);
        write!(f, "| {name} | {etcd} | {coracle} | {ratio} |")
    }
}

/// In all tables, bold type means that etcd is better, and nothing else.
pub(crate) fn marked(text: String, is_etcd_better: bool) -> String {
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
pub(crate) fn markdown(context: &Context, sections: &[Section]) -> String {
    let mut text = String::new();
    let (p50, p99) = context.sync;
    let Context { machine, load_before, load_after, seconds, rounds, keys, value_size, .. } =
        context;
    let lines = [
        format!("Machine: {machine}; clients and servers share it."),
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
    for section in sections {
        text += &table(section);
    }
    text
}

fn table(section: &Section) -> String {
    let plural = if section.members == 1 { "member" } else { "members" };
    let mut text = format!("\n### {} {plural}\n\n", section.members);
    let [etcd, coracle] = SYSTEMS;
    text += &format!(
        "| workload | {etcd} /s | {coracle} /s | improvement | etcd p50 / p99 ms | {coracle} p50 / \
         p99 ms | etcd CPU µs | {coracle} CPU µs | improvement |\n"
    );
    text += "|---|--:|--:|--:|--:|--:|--:|--:|--:|\n";
    for Row { name, figures } in &section.rows {
        let [etcd, coracle] = figures.as_slice() else { continue };
        let cells = [
            two_digits(etcd.per_second()),
            two_digits(coracle.per_second()),
            times_better([etcd, coracle].map(|it| it.per_second().recip())),
            etcd.latencies(),
            coracle.latencies(),
            two_digits(etcd.cpu()),
            two_digits(coracle.cpu()),
            times_better([etcd.cpu(), coracle.cpu()]),
        ];
        let _ = writeln!(text, "| {name} | {} |", cells.join(" | "));
    }
    text
}

/// With two significant digits, since two runs seldom agree in the third.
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

/// Whether etcd's figure, of which less is better, is still the smaller one after rounding.
pub(crate) fn is_etcd_better([etcd, coracle]: [f64; SYSTEMS.len()]) -> bool {
    rounded(etcd / coracle) < 1.0
}

/// How many times smaller Coracle's figure is.
pub(crate) fn times_better(figures @ [etcd, coracle]: [f64; SYSTEMS.len()]) -> String {
    if coracle == 0.0 {
        return "–".to_owned();
    }
    marked(two_digits(etcd / coracle), is_etcd_better(figures))
}

/// Replaces what is between the part's markers in the document with the measured release and
/// `text`.
pub(crate) fn write(document: &Path, part: &str, text: &str) -> Result<()> {
    let old = fs::read_to_string(document)
        .with_context(|| format!("cannot read {}", document.display()))?;
    let new = replaced(&old, part, &with_release(coracle_release()?, text))
        .with_context(|| format!("{} has no place for the part {part}", document.display()))?;
    fs::write(document, new).with_context(|| format!("cannot write {}", document.display()))
}

/// Adds the release to the list of circumstances with which most parts begin.
fn with_release(release: &str, text: &str) -> String {
    let gap = if text.starts_with("- ") { "" } else { "\n" };
    format!("- Release: Coracle {release}.\n{gap}{text}")
}

/// The document with `text` between the part's markers; `None` when it has no such markers.
fn replaced(old: &str, part: &str, text: &str) -> Option<String> {
    let (begin, end) = (format!("<!-- begin {part} -->"), format!("<!-- end {part} -->"));
    let (from, to) = (old.find(&begin)?, old.find(&end)?);
    let (before, after) = (old.get(..from)?, old.get(to..)?);
    (from < to).then(|| format!("{before}{begin}\n{}\n{after}", text.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_replaced_and_the_prose_around_it_stays() {
        let old = "Before\n<!-- begin one -->\nold\n<!-- end one -->\nAfter\n";
        let new = replaced(old, "one", "new\n").unwrap();
        assert_eq!(new, "Before\n<!-- begin one -->\nnew\n<!-- end one -->\nAfter\n");
        assert_eq!(replaced(&new, "one", "new").unwrap(), new);
        assert!(replaced(old, "two", "new").is_none());
    }

    #[test]
    fn a_part_begins_with_the_release() {
        assert_eq!(with_release("1.2.3", "- Machine"), "- Release: Coracle 1.2.3.\n- Machine");
        assert_eq!(with_release("1.2.3", "| a |"), "- Release: Coracle 1.2.3.\n\n| a |");
    }

    #[test]
    fn a_ratio_is_bold_only_if_etcd_is_better() {
        let row = |figures| Comparison { name: "put".into(), unit: Unit::Time, figures };
        assert_eq!(row([4.0, 2.0]).to_string(), "| put | 4.0 s | 2.0 s | 2.0 |");
        assert_eq!(row([2.0, 4.0]).to_string(), "| put | 2.0 s | 4.0 s | **0.50** |");
    }

    #[test]
    fn figures_have_two_digits() {
        let shown = [0.0, 0.01234, 0.996, 1.234, 9.96, 12.54, 123.4, 12_345.0].map(two_digits);
        assert_eq!(shown, ["0", "0.012", "1.0", "1.2", "10", "13", "120", "12000"]);
        assert_eq!(Unit::Time.show(0.996), "1.0 s");
    }
}
