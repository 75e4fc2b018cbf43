//! The program behind `cargo xtask sim`: runs seeds, and prints how to reproduce a failure.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use alloc_metrics::MetricAlloc;
use clap::Parser;
use coracle_core::sync::Mutex;
use coracle_lab::protocol::NodeNumber;
use coracle_sim::panics::catch;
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
    /// How many seeds to run; each is one higher than the last.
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
    /// Skips the seeds in which no member is wiped or rolled back beside other faults.
    #[arg(long)]
    only_losses: bool,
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
    next: AtomicU64,
    failed: AtomicU64,
    /// Held while a failure is printed, so that the texts of two failures do not mix.
    printing: Mutex<()>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let first = options.seed.unwrap_or_else(|| now.unwrap_or_default().as_secs() * 1_000);
    let seeds = options.seeds();
    let jobs = options.jobs().min(seeds.max(1) as usize);
    let progress =
        Progress { next: AtomicU64::new(0), failed: AtomicU64::new(0), printing: Mutex::new(()) };
    let start = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| work(&options, first, &progress));
        }
    });
    let (failed, took) = (progress.failed.load(Ordering::Relaxed), start.elapsed());
    let seeds = seeds.min(progress.next.load(Ordering::Relaxed));
    let rate = seeds as f64 / took.max(Duration::from_millis(1)).as_secs_f64();
    println!(
        "{seeds} seeds ran, from {first} on, in {:.0} s, {rate:.1} a second: {failed} violations.",
        took.as_secs_f64()
    );
    match failed {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn work(options: &Options, first: u64, progress: &Progress) {
    while !options.until_failure || progress.failed.load(Ordering::Relaxed) == 0 {
        let place = progress.next.fetch_add(1, Ordering::Relaxed);
        if place >= options.seeds() {
            return;
        }
        let plan = Plan::draw(first + place, options.minutes, options.nodes);
        if options.only_losses && !plan.has_losses() {
            continue;
        }
        let outcome = carry_out(&plan);
        if options.traces {
            println!("seed {}: {}", plan.seed, outcome.trace);
        }
        if !outcome.violations.is_empty() {
            let number = progress.failed.fetch_add(1, Ordering::Relaxed);
            let _one = progress.printing.lock();
            tell(options, &plan, &outcome, number < TOLD && !options.until_failure);
        } else if options.write {
            let _one = progress.printing.lock();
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
