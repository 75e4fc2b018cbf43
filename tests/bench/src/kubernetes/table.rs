//! Formats the results of both systems as Markdown tables, in which bold type marks where etcd is
//! better.

use std::fmt;

use crate::cluster::SYSTEMS;
use crate::meter::Usage;
use crate::report::{Unit, bold_if, improvement_factor, is_etcd_better};

/// A measured value, for which lower is better, and its formatted text.
pub(crate) struct Metric {
    pub(crate) value: f64,
    pub(crate) text: String,
}

impl Metric {
    pub(crate) fn new(unit: Unit, value: f64) -> Metric {
        Metric { value, text: unit.format(value) }
    }
}

/// The finished rows. Each is also printed when it is added, to show the progress.
#[derive(Default)]
pub(crate) struct Table {
    workload_rows: Vec<String>,
    /// The workloads for which etcd needs less CPU time.
    etcd_wins: Vec<String>,
    operations: Vec<String>,
    metrics: Vec<String>,
}

impl Table {
    /// Adds the resource usage of etcd and Coracle for a workload.
    pub(crate) fn add_workload(&mut self, name: &str, usage: [Usage; 2]) {
        let cpu = usage.map(|usage| Metric::new(Unit::Time, usage.mean_cpu()));
        let memory = usage.map(|usage| Metric::new(Unit::Bytes, usage.memory as f64));
        if is_etcd_lower(&cpu) {
            self.etcd_wins.push(name.into());
        }
        let cells = [value_cells(&cpu), ratio_cell(&cpu), value_cells(&memory)];
        let row = format!("| {name} | {} |", cells.join(" | "));
        eprintln!("{row}");
        self.workload_rows.push(row);
    }

    /// Adds the CPU time per operation, and the 99th percentile of its latency.
    pub(crate) fn add_operation(&mut self, name: &str, cpu: [Metric; 2], p99: [Metric; 2]) {
        let row = format!(
            "| {name} | {} | {} | {} |",
            value_cells(&cpu),
            ratio_cell(&cpu),
            value_cells(&p99)
        );
        eprintln!("{row}");
        self.operations.push(row);
    }

    /// Adds any other metric of etcd and Coracle.
    pub(crate) fn add_metric(&mut self, name: String, metrics: [Metric; 2]) {
        let row = format!("| {name} | {} | {} |", value_cells(&metrics), ratio_cell(&metrics));
        eprintln!("{row}");
        self.metrics.push(row);
    }
}

fn is_etcd_lower([etcd, coracle]: &[Metric; 2]) -> bool {
    is_etcd_better([etcd.value, coracle.value])
}

/// The cells of etcd and Coracle. etcd's is bold if it is better and the formatted values differ.
fn value_cells(metrics @ [etcd, coracle]: &[Metric; 2]) -> String {
    let is_visible = is_etcd_lower(metrics) && etcd.text != coracle.text;
    format!("{} | {}", bold_if(etcd.text.clone(), is_visible), coracle.text)
}

fn ratio_cell([etcd, coracle]: &[Metric; 2]) -> String {
    improvement_factor([etcd.value, coracle.value])
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [etcd, coracle] = SYSTEMS;
        if !self.workload_rows.is_empty() {
            let (etcd_wins, all) = (self.etcd_wins.len(), self.workload_rows.len());
            write!(f, "- {etcd} needs less CPU time in {etcd_wins} of {all} loads")?;
            if etcd_wins > 0 {
                write!(f, ": {}", self.etcd_wins.join("; "))?;
            }
            writeln!(f, ".\n")?;
            writeln!(
                f,
                "| workload | etcd CPU | {coracle} CPU | improvement | etcd memory | \
                 {coracle} memory |\n|---|--:|--:|--:|--:|--:|"
            )?;
            writeln!(f, "{}", self.workload_rows.join("\n"))?;
        }
        if !self.operations.is_empty() {
            writeln!(
                f,
                "\n| workload | {etcd} CPU | {coracle} CPU | improvement | etcd p99 | \
                 {coracle} p99 |\n|---|--:|--:|--:|--:|--:|"
            )?;
            writeln!(f, "{}", self.operations.join("\n"))?;
        }
        if !self.metrics.is_empty() {
            writeln!(f, "\n| | {etcd} | {coracle} | improvement |\n|---|--:|--:|--:|")?;
            writeln!(f, "{}", self.metrics.join("\n"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_workload_in_which_etcd_is_better_is_listed_and_bold() {
        let usage = |runs, seconds| {
            let time = Duration::from_secs(seconds);
            Usage { runs, time, cpu: time, memory: 1 << 20 }
        };
        let mut table = Table::default();
        table.add_workload("get", [usage(1, 4), usage(2, 4)]);
        table.add_workload("hash", [usage(1, 1), usage(1, 4)]);
        let text = table.to_string();
        assert!(text.contains("less CPU time in 1 of 2 loads: hash."), "{text}");
        assert!(text.contains("| get | 4.0 s | 2.0 s | 2.0 | 1.0 MiB | 1.0 MiB |"), "{text}");
        assert!(text.contains("| hash | **1.0 s** | 4.0 s | **0.25** |"));
    }
}
