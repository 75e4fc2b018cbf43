//! The command `growth`: how Coracle's time, memory and disk grow with the size of the store.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::seq::SliceRandom;
use rustix::fs::{Advice, fadvise};
use rustix::process::Signal;

use super::maintenance;
use super::objects::object_count_for;
use super::store::{Store, UpdateOptions, setup};
use super::store_pair::{WRITE_SETTLE_TIME, restart};
use crate::cluster::{self, Programs, Setup, SharedPids, System};
use crate::document;
use crate::meter::{self, Usage};
use crate::report::{self, Unit};

/// The default store sizes. The report is only written for these.
const DEFAULT_GIGABYTES: [f64; 2] = [1.0, 10.0];
/// The disk space that two members and a snapshot in transit need, as a multiple of the total size
/// of the values.
const DISK_FACTOR: f64 = 3.5;

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// The total size of the values in each store.
    #[arg(long, value_delimiter = ',', default_values_t = DEFAULT_GIGABYTES)]
    gigabytes: Vec<f64>,
    /// The file to which the report is written if the sizes are the default.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

/// Runs and measures one stage on a store with the given number of objects.
type Stage = fn(&mut Store, usize) -> Result<Usage>;

const STAGES: [(&str, Stage); 6] = [
    ("fill", |store, objects| measure_usage(store, |store| store.fill(objects))),
    ("list, pages of 500", |store, _| measure_usage(store, |store| store.list(500))),
    ("update a tenth", |store, objects| {
        measure_usage(store, |store| store.update(objects.div_ceil(10), UpdateOptions::FAST))
    }),
    ("compaction", |store, _| measure_usage(store, |store| maintenance::compact(store))),
    ("restart after kill -9", |store, _| restart(store, Signal::KILL)),
    ("a second member joins", |store, _| measure_usage(store, maintenance::join)),
];

fn measure_usage(store: &mut Store, work: impl FnOnce(&mut Store) -> Result<()>) -> Result<Usage> {
    meter::measure(&store.cluster.pids(), WRITE_SETTLE_TIME, || work(store))
}

/// Takes a store of each size through all stages, and prints the table.
pub(crate) fn main(options: &Options) -> Result<()> {
    let Options { programs, gigabytes, output } = options;
    let disk = rustix::fs::statvfs(programs.prepare()?)?;
    let free = disk.f_bavail as f64 * disk.f_frsize as f64 / 1e9;
    for size in gigabytes {
        ensure!(*size > 0.0, "--gigabytes must be more than 0");
        let needed = size * DISK_FACTOR;
        ensure!(needed < free, "{size} GB need {needed:.0} GB of disk, and {free:.0} GB are free");
    }
    let stores: Vec<Vec<String>> =
        gigabytes.iter().map(|size| rows(programs, *size)).collect::<Result<_>>()?;
    let mut text = String::new();
    text += "| stage | store | time | time per GB | CPU per GB | memory | disk |\n";
    text += "|---|--:|--:|--:|--:|--:|--:|\n";
    for stage in 0..=STAGES.len() {
        text.extend(stores.iter().map(|rows| rows[stage].as_str()));
    }
    document::print(&text);
    if *gigabytes != DEFAULT_GIGABYTES {
        println!("not written to {}: these are not the default sizes", output.display());
        return Ok(());
    }
    document::write(output, report::GROWTH_SECTION, &text)
}

/// One row for the disk baseline, and one for each stage.
fn rows(programs: &Programs, gigabytes: f64) -> Result<Vec<String>> {
    let row = |name: &str, usage: Usage, bytes: &str| {
        let (time, cpu) = (usage.mean_time(), usage.mean_cpu());
        let times = [time, time / gigabytes, cpu / gigabytes];
        let times = times.map(|seconds| Unit::Time.format(seconds)).join(" | ");
        let row = format!("| {name} | {gigabytes} GB | {times} | {bytes} |\n");
        eprint!("{row}");
        row
    };
    let baseline = read_plain_file(programs.dir(), gigabytes)?;
    let mut rows = vec![row("disk baseline: random reads", baseline, "– | –")];
    let quota = cluster::QUOTA_BYTES.max((gigabytes * DISK_FACTOR * 1e9) as u64);
    let mut store = Store::start(programs, System::Coracle, 1, Setup { quota, ..setup() })?;
    for (name, stage) in STAGES {
        evict(programs.dir())?;
        // A sample fails if a member deletes a directory meanwhile; the next one succeeds.
        let disk = || cluster::disk_usage(programs.dir()).unwrap_or(0);
        let (disk, usage) =
            meter::peak(disk, || stage(&mut store, object_count_for(gigabytes * 1e9)));
        let usage = usage.with_context(|| format!("{name}, with {gigabytes} GB"))?;
        let bytes = [usage.memory, disk].map(|bytes| Unit::Bytes.format(bytes as f64)).join(" | ");
        rows.push(row(name, usage, &bytes));
    }
    maintenance::check_new_member(&store)?;
    Ok(rows)
}

/// The disk baseline: reads a file of this size in random order, in as many chunks as the store has
/// objects. A list reads its values the same way, and a disk can take longer per chunk of a larger
/// file.
fn read_plain_file(dir: &Path, gigabytes: f64) -> Result<Usage> {
    let chunks = object_count_for(gigabytes * 1e9);
    let mut chunk = vec![0; (gigabytes * 1e9) as usize / chunks];
    rand::fill(&mut chunk[..]);
    let path = dir.join("plain-file");
    let mut file =
        File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
    (0..chunks).try_for_each(|_| file.write_all(&chunk))?;
    evict(dir)?;
    let mut offsets: Vec<u64> = (0..chunks).map(|index| (index * chunk.len()) as u64).collect();
    offsets.shuffle(&mut rand::rng());
    let pids = SharedPids::default();
    pids.set(vec![std::process::id()]);
    let usage = meter::measure(&pids, Duration::ZERO, || {
        Ok(offsets.iter().try_for_each(|offset| file.read_exact_at(&mut chunk, *offset))?)
    });
    fs::remove_file(path)?;
    usage
}

/// Evicts all files below `dir` from the page cache. Otherwise a small store would be read from
/// memory, and a large one from the disk.
pub(super) fn evict(dir: &Path) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            evict(&path)?;
        } else if let Ok(file) = File::open(&path) {
            // The kernel does not evict dirty pages.
            file.sync_data()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
