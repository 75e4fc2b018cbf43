//! The program behind `cargo xtask sim`: runs seeds, and prints how to reproduce a failure.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Instant, SystemTime};

use alloc_metrics::MetricAlloc;
use clap::Parser;
use coracle_core::sync::Mutex;
use coracle_lab::protocol::NodeNumber;
use coracle_sim::panics::catch;
use coracle_sim::plan::Selection;
use coracle_sim::shrink::shrink;
use coracle_sim::{Outcome, Plan, carry_out, report};
use mimalloc::MiMalloc;

/// The simulator makes many small allocations; with this allocator it is twice as fast as with
/// glibc's.
#[global_allocator]
static ALLOCATOR: MetricAlloc<MiMalloc> = MetricAlloc::new(MiMalloc);

/// Number of seeds if `--seeds` is not given.
const FRESH_SEEDS: u64 = 100;
/// How many failures are shrunk and written to files; further ones rarely help to find the cause.
const TOLD: u64 = 3;

/// Runs whole clusters with faults that a seed determines.
#[derive(Parser)]
struct Options {
    /// The first seed; derived from the current time by default.
    #[arg(long)]
    seed: Option<u64>,
    /// How many seeds to run; those that `--with` skips do not count.
    #[arg(long)]
    seeds: Option<u64>,
    /// Virtual minutes of each run, before all faults end.
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// Number of nodes in each cluster; the seed determines it by default.
    #[arg(long)]
    nodes: Option<NodeNumber>,
    /// Number of parallel runs; one for each processor by default.
    #[arg(long)]
    jobs: Option<usize>,
    /// Writes a failure without searching for the smallest set of faults that causes it.
    #[arg(long)]
    no_shrink: bool,
    /// Prints the hash of each run's trace.
    #[arg(long)]
    traces: bool,
    /// Writes the trace and the experiment of every run, not only of failed ones.
    #[arg(long)]
    write: bool,
    /// The folder for traces and experiments.
    #[arg(long, default_value = "target/sim-failures")]
    folder: PathBuf,
    /// Starts no seed after a failure, and neither shrinks nor writes it.
    #[arg(long)]
    until_failure: bool,
    /// Skips the seeds whose plans lack one of these kinds of faults or situations.
    #[arg(long, value_delimiter = ',')]
    with: Vec<String>,
}

impl Options {
    fn seeds(&self) -> u64 {
        self.seeds.unwrap_or(if self.seed.is_some() { 1 } else { FRESH_SEEDS })
    }

    fn jobs(&self) -> usize {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        self.jobs.unwrap_or(processors).max(1)
    }
}

/// Shared by all threads.
struct Progress {
    selection: Selection,
    begun: u64,
    failed: u64,
    /// Why no further plan could be selected.
    refusal: Option<String>,
    /// The number of runs whose plans have each kind of fault, and each situation.
    faults: BTreeMap<String, u64>,
    situations: BTreeMap<String, u64>,
}

impl Progress {
    /// The plan to run next, which is counted; `None` if no further run is to begin.
    fn begin(&mut self, options: &Options) -> Option<Plan> {
        let has_ended = self.refusal.is_some() || (options.until_failure && self.failed > 0);
        if has_ended || self.begun == options.seeds() {
            return None;
        }
        let plan = self.selection.next_plan().map_err(|why| self.refusal = Some(why)).ok()?;
        self.begun += 1;
        for name in plan.fault_names() {
            *self.faults.entry(name).or_default() += 1;
        }
        let situation = plan.situation.clone().unwrap_or_else(|| "none".to_owned());
        *self.situations.entry(situation).or_default() += 1;
        Some(plan)
    }
}

fn main() -> ExitCode {
    let options = Options::parse();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let first = options.seed.unwrap_or_else(|| now.unwrap_or_default().as_secs() * 1_000);
    let Options { minutes, nodes, .. } = options;
    let progress = Mutex::new(Progress {
        selection: Selection { next_seed: first, minutes, nodes, required: options.with.clone() },
        begun: 0,
        failed: 0,
        refusal: None,
        faults: BTreeMap::new(),
        situations: BTreeMap::new(),
    });
    // Held while a failure is printed, so that the texts of two failures do not mix.
    let printing = Mutex::new(());
    let start = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..options.jobs().min(options.seeds().max(1) as usize) {
            scope.spawn(|| work(&options, &progress, &printing));
        }
    });
    let Progress { selection, begun, failed, refusal, faults, situations } = progress.into_inner();
    if let Some(refusal) = refusal {
        eprintln!("{refusal}");
        return ExitCode::FAILURE;
    }
    print_counts("Runs by the kinds of faults in their plans", &faults);
    print_counts("Runs by situation", &situations);
    // `cargo xtask sim --bugs` reads this line.
    println!(
        "\n{begun} seeds ran, of those from {first} to {}, in {:.0} s: {failed} violations.",
        selection.next_seed.wrapping_sub(1),
        start.elapsed().as_secs_f64()
    );
    match failed {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn print_counts(title: &str, counts: &BTreeMap<String, u64>) {
    const COLUMNS: usize = 3;
    let cells: Vec<_> = counts.iter().map(|(name, runs)| format!("{runs:6} {name:24}")).collect();
    println!("\n{title}:");
    for row in cells.chunks(COLUMNS) {
        println!("{}", row.concat().trim_end());
    }
}

fn work(options: &Options, progress: &Mutex<Progress>, printing: &Mutex<()>) {
    loop {
        let Some(plan) = progress.lock().begin(options) else { return };
        let outcome = carry_out(&plan);
        if options.traces {
            println!("seed {}: {}", plan.seed, outcome.trace);
        }
        if !outcome.violations.is_empty() {
            let failed = {
                let mut progress = progress.lock();
                progress.failed += 1;
                progress.failed
            };
            let _one = printing.lock();
            tell(options, &plan, &outcome, failed <= TOLD && !options.until_failure);
        } else if options.write {
            let _one = printing.lock();
            write(options, &plan);
        }
    }
}

/// Prints which property a run broke, how to reproduce it, and which faults cause it.
fn tell(options: &Options, plan: &Plan, outcome: &Outcome, in_full: bool) {
    let first = &outcome.violations[0];
    // `cargo xtask sim --bugs` reads this line.
    println!("\nSeed {} breaks {first}", plan.seed);
    let nodes = options.nodes.map(|nodes| format!(" --nodes {nodes}")).unwrap_or_default();
    println!("  cargo xtask sim --seed {} --minutes {}{nodes}", plan.seed, options.minutes);
    if !in_full {
        return;
    }
    let breaks = |plan: &Plan| {
        carry_out(plan).violations.first().is_some_and(|other| other.property == first.property)
    };
    let least = if options.no_shrink { plan.clone() } else { shrink(plan, breaks) };
    println!("  {} of {} faults are enough:", least.faults.len(), plan.faults.len());
    for fault in &least.faults {
        println!("    {fault}");
    }
    write(options, &least);
}

/// Repeats `plan` and writes its trace and its experiment.
fn write(options: &Options, plan: &Plan) {
    match catch(|| report::write(plan, &options.folder)) {
        Ok(Ok((trace, experiment))) => println!(
            "  The trace is in {}. Load {} into the laboratory to watch it.",
            trace.display(),
            experiment.display()
        ),
        Ok(Err(error)) => println!("  The trace cannot be written: {error}"),
        Err(said) => println!("  The trace cannot be made: {said}"),
    }
}
