//! The figures of both systems as Markdown tables, in which bold type marks where etcd is better.

use std::fmt;

use crate::cluster::SYSTEMS;
use crate::meter::Usage;
use crate::report::{Unit, is_etcd_better, marked, times_better};

/// A figure of which less is better, and how it is shown.
pub(crate) struct Figure {
    pub(crate) value: f64,
    pub(crate) text: String,
}

impl Figure {
    pub(crate) fn new(unit: Unit, value: f64) -> Figure {
        Figure { value, text: unit.show(value) }
    }
}

/// The finished rows. Each is also printed when it is added, to show the progress.
#[derive(Default)]
pub(crate) struct Table {
    loads: Vec<String>,
    /// The loads for which etcd needs less CPU time.
    behind: Vec<String>,
    operations: Vec<String>,
    figures: Vec<String>,
}

impl Table {
    /// Adds what etcd and Coracle have used for a load.
    pub(crate) fn add_load(&mut self, name: &str, usage: [Usage; 2]) {
        let cpu = usage.map(|usage| Figure::new(Unit::Time, usage.mean_cpu()));
        let memory = usage.map(|usage| Figure::new(Unit::Bytes, usage.memory as f64));
        if is_behind(&cpu) {
            self.behind.push(name.into());
        }
        let cells = [pair(&cpu), ratio(&cpu), pair(&memory)];
        let row = format!("| {name} | {} |", cells.join(" | "));
        eprintln!("{row}");
        self.loads.push(row);
    }

    /// Adds the processor time for one operation, and the 99th percentile of its latency.
    pub(crate) fn add_operation(&mut self, name: &str, cpu: [Figure; 2], p99: [Figure; 2]) {
        let row = format!("| {name} | {} | {} | {} |", pair(&cpu), ratio(&cpu), pair(&p99));
        eprintln!("{row}");
        self.operations.push(row);
    }

    /// Adds any other figure of etcd and Coracle.
    pub(crate) fn add_figure(&mut self, name: String, figures: [Figure; 2]) {
        let row = format!("| {name} | {} | {} |", pair(&figures), ratio(&figures));
        eprintln!("{row}");
        self.figures.push(row);
    }
}

fn is_behind([etcd, coracle]: &[Figure; 2]) -> bool {
    is_etcd_better([etcd.value, coracle.value])
}

/// Two cells; etcd's is bold if it is visibly better.
fn pair(figures @ [etcd, coracle]: &[Figure; 2]) -> String {
    let is_visible = is_behind(figures) && etcd.text != coracle.text;
    format!("{} | {}", marked(etcd.text.clone(), is_visible), coracle.text)
}

fn ratio([etcd, coracle]: &[Figure; 2]) -> String {
    times_better([etcd.value, coracle.value])
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [etcd, coracle] = SYSTEMS;
        if !self.loads.is_empty() {
            let (behind, all) = (self.behind.len(), self.loads.len());
            write!(f, "- {etcd} needs less CPU time in {behind} of {all} loads")?;
            if behind > 0 {
                write!(f, ": {}", self.behind.join("; "))?;
            }
            writeln!(f, ".\n")?;
            writeln!(
                f,
                "| workload | etcd CPU | {coracle} CPU | improvement | etcd memory | \
                 {coracle} memory |\n|---|--:|--:|--:|--:|--:|"
            )?;
            writeln!(f, "{}", self.loads.join("\n"))?;
        }
        if !self.operations.is_empty() {
            writeln!(
                f,
                "\n| workload | {etcd} CPU | {coracle} CPU | improvement | etcd p99 | \
                 {coracle} p99 |\n|---|--:|--:|--:|--:|--:|"
            )?;
            writeln!(f, "{}", self.operations.join("\n"))?;
        }
        if !self.figures.is_empty() {
            writeln!(f, "\n| | {etcd} | {coracle} | improvement |\n|---|--:|--:|--:|")?;
            writeln!(f, "{}", self.figures.join("\n"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_load_in_which_etcd_is_better_is_named_and_marked() {
        let usage = |runs, seconds| {
            let time = Duration::from_secs(seconds);
            Usage { runs, time, cpu: time, memory: 1 << 20 }
        };
        let mut table = Table::default();
        table.add_load("get", [usage(1, 4), usage(2, 4)]);
        table.add_load("hash", [usage(1, 1), usage(1, 4)]);
        let text = table.to_string();
        assert!(text.contains("less CPU time in 1 of 2 loads: hash."), "{text}");
        assert!(text.contains("| get | 4.0 s | 2.0 s | 2.0 | 1.0 MiB | 1.0 MiB |"), "{text}");
        assert!(text.contains("| hash | **1.0 s** | 4.0 s | **0.25** |"));
    }
}
