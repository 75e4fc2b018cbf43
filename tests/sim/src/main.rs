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
use coracle_sim::recoveries::RecoveryPlan;
use coracle_sim::shrink::shrink;
use coracle_sim::standby::StandbyPlan;
use coracle_sim::{Outcome, Plan, Violation, report, run_plan};
use mimalloc::MiMalloc;

/// The simulator makes many small allocations; with this allocator it is twice as fast as with
/// glibc's.
#[global_allocator]
static ALLOCATOR: MetricAlloc<MiMalloc> = MetricAlloc::new(MiMalloc);

/// Number of seeds if `--seeds` is not given.
const DEFAULT_SEEDS: u64 = 100;
/// The maximum number of failures that are shrunk and written to files. Further ones rarely help to
/// find the cause.
const MAX_DETAILED_FAILURES: u64 = 3;

/// Runs whole clusters with faults that a seed determines.
#[derive(Parser)]
struct Options {
    /// The first seed; derived from the current time by default.
    #[arg(long)]
    seed: Option<u64>,
    /// How many seeds to run; those that `--with` skips do not count.
    #[arg(long)]
    seeds: Option<u64>,
    /// Virtual minutes per run, after which all faults are healed.
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// Number of nodes in each cluster; the seed determines it by default.
    #[arg(long)]
    nodes: Option<NodeNumber>,
    /// Number of parallel runs; one per CPU by default.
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
    /// The directory for traces and experiments.
    #[arg(long = "folder", value_name = "FOLDER", default_value = "target/sim-failures")]
    directory: PathBuf,
    /// Stops after the first failure, without shrinking it or writing its files.
    #[arg(long)]
    until_failure: bool,
    /// Skips the seeds whose plans lack one of these kinds of faults or situations. With
    /// `recoveries` or the name of an episode, only the seeds' recovery runs are made. Standby runs
    /// are made only with `standby` or the name of one of their episodes.
    #[arg(long, value_delimiter = ',')]
    with: Vec<String>,
}

impl Options {
    fn seeds(&self) -> u64 {
        self.seeds.unwrap_or(if self.seed.is_some() { 1 } else { DEFAULT_SEEDS })
    }

    /// The flag that reproduces `--nodes`, with a leading space.
    fn nodes_flag(&self) -> String {
        self.nodes.map(|nodes| format!(" --nodes {nodes}")).unwrap_or_default()
    }

    fn jobs(&self) -> usize {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        self.jobs.unwrap_or(cpus).max(1)
    }
}

/// Shared by all threads.
struct Progress {
    selection: Selection,
    started: u64,
    failed: u64,
    /// Why no further plan could be selected.
    selection_error: Option<String>,
    /// The number of runs per fault kind, and per directed scenario (`situations`).
    faults: BTreeMap<String, u64>,
    situations: BTreeMap<String, u64>,
    /// The number of episodes of each kind in the recovery runs.
    episodes: BTreeMap<String, u64>,
    /// See [`StandbyOutcome::counts`](coracle_sim::standby::StandbyOutcome::counts).
    standby_events: BTreeMap<String, u64>,
}

/// The runs of one seed. `--with` selects one of them.
#[derive(Default)]
struct SeedPlans {
    main: Option<Plan>,
    recovery: Option<RecoveryPlan>,
    standby: Option<StandbyPlan>,
}

impl Progress {
    /// Selects and counts the next seed's plans. Returns `None` if no more runs should start.
    fn next_plans(&mut self, options: &Options) -> Option<SeedPlans> {
        let is_done = self.selection_error.is_some() || (options.until_failure && self.failed > 0);
        if is_done || self.started == options.seeds() {
            return None;
        }
        let plans = self.select(options).map_err(|why| self.selection_error = Some(why)).ok()?;
        self.started += 1;
        if let Some(plan) = &plans.main {
            for name in plan.fault_names() {
                *self.faults.entry(name).or_default() += 1;
            }
            let situation = plan.situation.clone().unwrap_or_else(|| "none".to_owned());
            *self.situations.entry(situation).or_default() += 1;
        }
        for episode in plans.recovery.iter().flat_map(|plan| &plan.episodes) {
            *self.episodes.entry(episode.kind.to_string()).or_default() += 1;
        }
        Some(plans)
    }

    fn select(&mut self, options: &Options) -> Result<SeedPlans, String> {
        if options.with.iter().any(|name| RecoveryPlan::is_feature(name)) {
            let recovery = Some(self.selection.next_recovery_plan()?);
            return Ok(SeedPlans { recovery, ..SeedPlans::default() });
        }
        if options.with.iter().any(|name| StandbyPlan::is_feature(name)) {
            let standby = Some(self.selection.next_standby_plan()?);
            return Ok(SeedPlans { standby, ..SeedPlans::default() });
        }
        let main = self.selection.next_plan()?;
        let recovery =
            options.with.is_empty().then(|| RecoveryPlan::draw(main.seed, options.nodes));
        Ok(SeedPlans { main: Some(main), recovery, standby: None })
    }

    /// Counts a failed seed. Returns whether it is to be shrunk and written to files.
    fn count_failure(&mut self, options: &Options) -> bool {
        self.failed += 1;
        self.failed <= MAX_DETAILED_FAILURES && !options.until_failure
    }
}

fn main() -> ExitCode {
    let options = Options::parse();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let first = options.seed.unwrap_or_else(|| now.unwrap_or_default().as_secs() * 1_000);
    let Options { minutes, nodes, .. } = options;
    let progress = Mutex::new(Progress {
        selection: Selection { next_seed: first, minutes, nodes, required: options.with.clone() },
        started: 0,
        failed: 0,
        selection_error: None,
        faults: BTreeMap::new(),
        situations: BTreeMap::new(),
        episodes: BTreeMap::new(),
        standby_events: BTreeMap::new(),
    });
    // Held while a failure is printed, so that the output of two failures does not interleave.
    let printing = Mutex::new(());
    let start = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..options.jobs().min(options.seeds().max(1) as usize) {
            scope.spawn(|| run_worker(&options, &progress, &printing));
        }
    });
    let Progress {
        selection,
        started,
        failed,
        selection_error,
        faults,
        situations,
        episodes,
        standby_events,
    } = progress.into_inner();
    if let Some(selection_error) = selection_error {
        eprintln!("{selection_error}");
        return ExitCode::FAILURE;
    }
    print_counts("Runs by the kinds of faults in their plans", &faults);
    print_counts("Runs by situation", &situations);
    print_counts("Episodes of the recovery runs", &episodes);
    print_counts("Events of the standby runs", &standby_events);
    // `cargo xtask sim --bugs` reads this line.
    println!(
        "\n{started} seeds ran, of those from {first} to {}, in {:.0} s: {failed} violations.",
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
    if counts.is_empty() {
        return;
    }
    let cells: Vec<_> = counts.iter().map(|(name, runs)| format!("{runs:6} {name:24}")).collect();
    println!("\n{title}:");
    for row in cells.chunks(COLUMNS) {
        println!("{}", row.concat().trim_end());
    }
}

fn run_worker(options: &Options, progress: &Mutex<Progress>, printing: &Mutex<()>) {
    loop {
        let Some(plans) = progress.lock().next_plans(options) else { return };
        if let Some(plan) = plans.standby {
            run_standby(options, &plan, progress, printing);
        }
        if let Some(plan) = plans.main {
            let outcome = run_plan(&plan);
            if options.traces {
                println!("seed {}: {}", plan.seed, outcome.trace_hash);
            }
            if !outcome.violations.is_empty() {
                let in_full = progress.lock().count_failure(options);
                let _guard = printing.lock();
                report_failure(options, &plan, &outcome, in_full);
                continue;
            }
            if options.write {
                let _guard = printing.lock();
                write_files(options, &plan);
            }
        }
        let Some(plan) = plans.recovery else { continue };
        if let Some(violation) = plan.run().violation {
            let in_full = progress.lock().count_failure(options);
            let _guard = printing.lock();
            report_recovery_failure(options, &plan, &violation, in_full);
        } else if options.write {
            let _guard = printing.lock();
            write_recovery_trace(options, &plan);
        }
    }
}

/// Makes a standby run, and reports it like [`report_failure`] if it fails.
fn run_standby(
    options: &Options,
    plan: &StandbyPlan,
    progress: &Mutex<Progress>,
    printing: &Mutex<()>,
) {
    let outcome = plan.run();
    for (event, count) in outcome.counts {
        *progress.lock().standby_events.entry(event.to_owned()).or_default() += count;
    }
    let in_full = outcome.violation.is_some() && progress.lock().count_failure(options);
    let (_guard, mut minimal) = (printing.lock(), plan.clone());
    if let Some(violation) = outcome.violation {
        // `cargo xtask sim --bugs` reads this line.
        println!("\nSeed {} breaks {violation}", plan.seed);
        println!("  cargo xtask sim --seed {} --with standby{}", plan.seed, options.nodes_flag());
        if in_full && !options.no_shrink {
            minimal = plan.shrink(violation.property);
        }
    }
    if in_full || options.write {
        print_trace_path(report::write_standby(&minimal, &options.directory));
    }
}

/// Like [`report_failure`], for a recovery run.
fn report_recovery_failure(
    options: &Options,
    plan: &RecoveryPlan,
    violation: &Violation,
    in_full: bool,
) {
    // `cargo xtask sim --bugs` reads this line.
    println!("\nSeed {} breaks {violation}", plan.seed);
    println!("  cargo xtask sim --seed {} --with recoveries{}", plan.seed, options.nodes_flag());
    if !in_full {
        return;
    }
    let minimal = if options.no_shrink { plan.clone() } else { plan.shrink(violation.property) };
    let kinds = Vec::from_iter(minimal.episodes.iter().map(|episode| episode.kind.to_string()));
    println!(
        "  {} of {} episodes are enough: {}",
        kinds.len(),
        plan.episodes.len(),
        kinds.join(", ")
    );
    write_recovery_trace(options, &minimal);
}

/// Replays `plan` and writes its trace.
fn write_recovery_trace(options: &Options, plan: &RecoveryPlan) {
    print_trace_path(report::write_recovery(plan, &options.directory));
}

fn print_trace_path(written: std::io::Result<PathBuf>) {
    match written {
        Ok(trace) => println!("  The trace is in {}.", trace.display()),
        Err(error) => println!("  The trace cannot be written: {error}"),
    }
}

/// Prints which property a run violated, how to reproduce it, and which faults cause it.
fn report_failure(options: &Options, plan: &Plan, outcome: &Outcome, in_full: bool) {
    let first = &outcome.violations[0];
    // `cargo xtask sim --bugs` reads this line.
    println!("\nSeed {} breaks {first}", plan.seed);
    let nodes = options.nodes_flag();
    println!("  cargo xtask sim --seed {} --minutes {}{nodes}", plan.seed, options.minutes);
    if !in_full {
        return;
    }
    let still_fails = |plan: &Plan| {
        run_plan(plan).violations.first().is_some_and(|other| other.property == first.property)
    };
    let minimal = if options.no_shrink { plan.clone() } else { shrink(plan, still_fails) };
    println!("  {} of {} faults are enough:", minimal.faults.len(), plan.faults.len());
    for fault in &minimal.faults {
        println!("    {fault}");
    }
    write_files(options, &minimal);
}

/// Replays `plan` and writes its trace and its experiment.
fn write_files(options: &Options, plan: &Plan) {
    match catch(|| report::write(plan, &options.directory)) {
        Ok(Ok((trace, experiment))) => println!(
            "  The trace is in {}. Load {} into the laboratory to watch it.",
            trace.display(),
            experiment.display()
        ),
        Ok(Err(error)) => println!("  The trace cannot be written: {error}"),
        Err(message) => println!("  The trace cannot be made: {message}"),
    }
}
