//! Builds the simulator with the deliberate bugs of `tests/sim/bugs`, and measures which ones it
//! finds.
//!
//! All patches are applied to one copy of the source, so one build contains all bugs. A bug is
//! active only if the environment variable [`BUG_VARIABLE`] is set to its name.
//!
//! A patch begins with a sentence that describes its bug, optionally followed by these header
//! lines:
//!
//! | line | meaning |
//! |---|---|
//! | `Needs: a, b` | only seeds whose plans have these kinds of faults or situations are run |
//! | `Harmless: why` | the bug breaks no property, so there is no search for it |

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::Options;
use crate::files::remove_dir;
use crate::paths;
use crate::run::{capture, cargo_in_copy};

/// The patch that adds the run-time switch for the bugs. It is not a bug itself.
const BASE_PATCH: &str = "base";
/// The environment variable that selects the active bug.
const BUG_VARIABLE: &str = "CORACLE_BUG";
/// The default number of simulator runs in the search for each bug.
const DEFAULT_RUNS: u64 = 500;
/// The Markdown file with the table of results, between the lines [`BEGIN_MARKER`] and
/// [`END_MARKER`].
const RESULTS_FILE: &str = "tests/sim/bugs/README.md";
const BEGIN_MARKER: &str = "<!-- bugs: written by `cargo xtask sim --bugs` -->";
const END_MARKER: &str = "<!-- end of bugs -->";

/// A bug's metadata, from the header of its patch.
#[derive(Debug, Default, PartialEq)]
struct Bug {
    description: String,
    required_faults: Vec<String>,
    /// If the bug is harmless, why it violates no property.
    harmless_reason: Option<String>,
}

/// All bugs, by their names.
type Bugs = BTreeMap<String, Bug>;

#[derive(Clone, Debug, PartialEq)]
enum Score {
    Found { seed: u64, property: String },
    Missed,
    Harmless,
}

/// The result of one invocation of the simulator.
struct SearchResult {
    score: Score,
    runs: u64,
}

/// Whether a search writes its scores into [`RESULTS_FILE`].
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ScoreTable {
    Update,
    Keep,
}

impl Bug {
    fn parse(patch: &str) -> Bug {
        let head = || patch.lines().take_while(|line| !line.starts_with("diff "));
        let field = |name: &str| head().find_map(|line| line.strip_prefix(name));
        let needs = field("Needs: ").into_iter().flat_map(|names| names.split(','));
        Bug {
            description: head().next().unwrap_or_default().to_owned(),
            required_faults: needs.map(|name| name.trim().to_owned()).collect(),
            harmless_reason: field("Harmless: ").map(str::to_owned),
        }
    }

    fn command(&self, simulator: &Path, name: &str) -> Command {
        let mut command = Command::new(simulator);
        command
            .env(BUG_VARIABLE, name)
            .args(self.required_faults.iter().map(|need| format!("--with={need}")));
        command
    }
}

/// The command that runs the simulator with the bug `name`.
pub(super) fn simulator_with_bug(name: &str) -> Result<Command> {
    let bugs = read_bugs(Some(name))?;
    Ok(bugs[name].command(&build(&bugs)?, name))
}

/// Searches for each bug, by default with one job per CPU. Fails if a bug is missed.
pub(super) fn score(options: &Options, page: ScoreTable) -> Result<()> {
    let bugs = read_bugs(options.bug.as_deref())?;
    let path = paths::root().join(RESULTS_FILE);
    let search = Search {
        simulator: build(&bugs)?,
        runs: options.seeds.unwrap_or(DEFAULT_RUNS),
        previous_scores: parse_scores(&fs::read_to_string(&path)?),
        passing_seeds: Mutex::default(),
    };
    let is_wanted = |name: &String| options.bug.as_ref().is_none_or(|only| only == name);
    let waiting = Mutex::new(bugs.iter().filter(|(name, _)| is_wanted(name)));
    let scores = Mutex::new(BTreeMap::new());
    let work = || -> Result<()> {
        loop {
            let Some((name, bug)) = waiting.lock().expect("no panic").next() else { return Ok(()) };
            let score = search.score(name, bug)?;
            let mut scores = scores.lock().expect("no panic");
            scores.insert(name.clone(), score);
            // Each row is written immediately, so that an interrupted search keeps its results.
            if page == ScoreTable::Update {
                fs::write(&path, with_scores(&fs::read_to_string(&path)?, &bugs, &scores)?)?;
            }
        }
    };
    let jobs = options.jobs.unwrap_or(thread::available_parallelism()?.get()).max(1);
    let start = Instant::now();
    thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no panic"))
    })?;
    let scores = scores.into_inner().expect("no panic");
    println!("{} The search took {} s.", summary(&scores), start.elapsed().as_secs());
    let missed = scores.iter().filter(|(_, score)| **score == Score::Missed);
    let missed: Vec<&str> = missed.map(|(name, _)| name.as_str()).collect();
    ensure!(missed.is_empty(), "the simulator misses {}; see {RESULTS_FILE}", missed.join(", "));
    Ok(())
}

struct Search {
    simulator: PathBuf,
    runs: u64,
    /// The scores of the last search.
    previous_scores: BTreeMap<String, Score>,
    /// The seeds that are known to pass with no bug enabled.
    passing_seeds: Mutex<BTreeSet<u64>>,
}

impl Search {
    /// Tries the seed that found the bug last time, and then the seeds from 1 on.
    fn score(&self, name: &str, bug: &Bug) -> Result<Score> {
        if let Some(why) = &bug.harmless_reason {
            println!("{name}: harmless: {why}");
            return Ok(Score::Harmless);
        }
        let mut result = SearchResult { score: Score::Missed, runs: 0 };
        let mut how = "the seed of the table".to_owned();
        if let Some(Score::Found { seed, .. }) = self.previous_scores.get(name) {
            result = run(bug.command(&self.simulator, name), *seed, 1)?;
        }
        if result.score == Score::Missed {
            result = run(bug.command(&self.simulator, name), 1, self.runs)?;
            how = format!("run {} from seed 1 on", result.runs);
        }
        match &result.score {
            Score::Found { seed, property } => {
                self.ensure_passes_without_bug(*seed)?;
                println!("{name}: seed {seed} breaks {property} ({how})");
            }
            _ => println!("{name}: missed by {} runs", result.runs),
        }
        Ok(result.score)
    }

    fn ensure_passes_without_bug(&self, seed: u64) -> Result<()> {
        if self.passing_seeds.lock().expect("no panic").insert(seed) {
            let without_bug = run(Bug::default().command(&self.simulator, ""), seed, 1)?;
            ensure!(without_bug.score == Score::Missed, "seed {seed} also fails without a bug");
        }
        Ok(())
    }
}

/// Runs up to `runs` seeds from `first` on, until one fails.
fn run(mut simulator: Command, first: u64, runs: u64) -> Result<SearchResult> {
    simulator.args(["--until-failure", "--jobs=1"]);
    let output = simulator.args([format!("--seed={first}"), format!("--seeds={runs}")]).output()?;
    let result = parse_output(&String::from_utf8_lossy(&output.stdout));
    let fits_status = |it: &SearchResult| output.status.success() == (it.score == Score::Missed);
    result.filter(fits_status).with_context(|| {
        let errors = String::from_utf8_lossy(&output.stderr);
        format!("{simulator:?} ended with {}: {errors}", output.status)
    })
}

/// Parses the simulator's output. Returns `None` if the simulator did not finish.
fn parse_output(output: &str) -> Option<SearchResult> {
    let failure = |line: &str| {
        let (seed, violation) = line.strip_prefix("Seed ")?.split_once(" breaks ")?;
        let property = violation.split_once(": ")?.0.to_owned();
        Some(Score::Found { seed: seed.parse().ok()?, property })
    };
    let runs = output.lines().last()?.split_once(" seeds ran")?.0.parse().ok()?;
    Some(SearchResult { score: output.lines().find_map(failure).unwrap_or(Score::Missed), runs })
}

const MISSED: &str = "**missed**";
const HARMLESS: &str = "harmless";

fn parse_scores(page: &str) -> BTreeMap<String, Score> {
    let row = |line: &str| {
        let (name, cells) = line.strip_prefix("| `")?.split_once("` |")?;
        let mut cells = cells.rsplit('|').skip(1).map(str::trim);
        let property = cells.next()?.to_owned();
        let score = match cells.next()?.parse() {
            Ok(seed) => Score::Found { seed, property },
            Err(_) if property == HARMLESS => Score::Harmless,
            Err(_) => Score::Missed,
        };
        Some((name.to_owned(), score))
    };
    let table = page
        .lines()
        .skip_while(|line| *line != BEGIN_MARKER)
        .take_while(|line| *line != END_MARKER);
    table.filter_map(row).collect()
}

fn summary(scores: &BTreeMap<String, Score>) -> String {
    let count = |wanted: Score| scores.values().filter(|score| **score == wanted).count();
    let (missed, harmless) = (count(Score::Missed), count(Score::Harmless));
    let found = scores.len() - missed - harmless;
    format!("Bugs: {}. Found: {found}. Harmless: {harmless}. Missed: {missed}.", scores.len())
}

/// Returns `page` with the rows of the bugs in `new` updated.
fn with_scores(page: &str, bugs: &Bugs, new: &BTreeMap<String, Score>) -> Result<String> {
    let (before, rest) =
        page.split_once(BEGIN_MARKER).context("the page has no place for the table")?;
    let (_, after) = rest.split_once(END_MARKER).context("the table has no end")?;
    let mut scores = parse_scores(page);
    scores.extend(new.clone());
    scores.retain(|name, _| bugs.contains_key(name));
    let mut table = "| Bug | What it does | Needs | Seed | Found by |\n".to_owned();
    table += "|---|---|---|--:|---|\n";
    for (name, score) in &scores {
        let Bug { description, required_faults, .. } = &bugs[name];
        let result = match score {
            Score::Found { seed, property } => format!("{seed} | {property}"),
            Score::Missed => format!(" | {MISSED}"),
            Score::Harmless => format!(" | {HARMLESS}"),
        };
        table +=
            &format!("| `{name}` | {description} | {} | {result} |\n", required_faults.join(", "));
    }
    Ok(format!("{before}{BEGIN_MARKER}\n{}\n\n{table}{END_MARKER}{after}", summary(&scores)))
}

fn patch_dir() -> PathBuf {
    paths::root().join("tests/sim/bugs")
}

/// Reads all bugs. Fails if `required` is given and names none of them.
fn read_bugs(required: Option<&str>) -> Result<Bugs> {
    let mut bugs = Bugs::new();
    for entry in fs::read_dir(patch_dir())? {
        let file = entry?.file_name();
        let name = file.to_str().and_then(|file| file.strip_suffix(".patch"));
        if let Some(name) = name.filter(|name| *name != BASE_PATCH) {
            bugs.insert(name.to_owned(), Bug::parse(&fs::read_to_string(patch_dir().join(&file))?));
        }
    }
    if let Some(name) = required {
        let names: Vec<&str> = bugs.keys().map(String::as_str).collect();
        ensure!(names.contains(&name), "there is no bug {name}; there are {}", names.join(", "));
    }
    Ok(bugs)
}

/// Builds the simulator from a patched copy of the working tree, and returns the program's path.
fn build(bugs: &Bugs) -> Result<PathBuf> {
    let target = paths::target().join("sim-bugs");
    let (fresh, source) = (target.join("fresh"), target.join("source"));
    remove_dir(&fresh)?;
    mirror(paths::root(), &fresh)?;
    for name in [BASE_PATCH].into_iter().chain(bugs.keys().map(String::as_str)) {
        let mut git = Command::new("git");
        // Hide the enclosing repository from git, which would otherwise silently skip the patch's
        // paths.
        git.current_dir(&fresh).env("GIT_CEILING_DIRECTORIES", &target);
        capture(git.arg("apply").arg(patch_dir().join(format!("{name}.patch"))))?;
    }
    // Cargo compares modification times, so build a second copy in which only changed files are
    // rewritten.
    mirror(&fresh, &source)?;
    fs::remove_dir_all(&fresh)?;
    super::build(&mut cargo_in_copy(&source, &target), &target)
}

/// Makes `to` a mirror of `from`, except for builds and downloads. Unchanged files are not
/// rewritten.
fn mirror(from: &Path, to: &Path) -> Result<()> {
    const EXCLUDED_DIRS: [&str; 4] = [".git", ".cache", "target", "node_modules"];
    fs::create_dir_all(to)?;
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (name, path, kind) = (entry.file_name(), entry.path(), entry.file_type()?);
        if EXCLUDED_DIRS.iter().any(|skipped| name == *skipped) || path == paths::target() {
            continue;
        }
        let copy = to.join(&name);
        if kind.is_dir() {
            mirror(&path, &copy)?;
        } else if path.is_file() {
            let content = fs::read(&path)?;
            if !fs::read(&copy).is_ok_and(|existing| existing == content) {
                fs::write(&copy, content)?;
            }
        }
        names.insert(name);
    }
    for entry in fs::read_dir(to)? {
        let entry = entry?;
        if !names.contains(&entry.file_name()) {
            let path = entry.path();
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_header_is_parsed() {
        let bug = Bug::parse("Fails.\nNeeds: crash, torn-logs\n\ndiff --git\nHarmless: no\n");
        assert_eq!((&*bug.description, bug.harmless_reason), ("Fails.", None));
        assert_eq!(bug.required_faults, ["crash", "torn-logs"]);
        assert_eq!(Bug::parse("Waits.\nHarmless: It ends.\n").harmless_reason.unwrap(), "It ends.");
    }

    #[test]
    fn output_of_unfinished_simulator_is_rejected() {
        let failure = "\nSeed 8 breaks leases, never early: c: d\n";
        assert!(parse_output(failure).is_none());
        let result = parse_output(&format!("{failure}\n3 seeds ran, of those")).unwrap();
        let property = "leases, never early".to_owned();
        assert_eq!((result.score, result.runs), (Score::Found { seed: 8, property }, 3));
        assert_eq!(parse_output("30 seeds ran, of those").unwrap().score, Score::Missed);
    }

    #[test]
    fn new_scores_keep_the_other_rows_and_update_the_summary() {
        let bugs = Bugs::from(["a", "b", "c"].map(|name| (name.to_owned(), Bug::parse("Fails."))));
        let page = format!(
            "before\n{BEGIN_MARKER}\n| `a` | Fails. | | 7 | watches |\n{END_MARKER}\nafter\n"
        );
        let new = [("b".to_owned(), Score::Missed), ("c".to_owned(), Score::Harmless)];
        let page = with_scores(&page, &bugs, &new.into()).unwrap();
        assert!(page.contains("Bugs: 3. Found: 1. Harmless: 1. Missed: 1."), "{page}");
        let found = Score::Found { seed: 7, property: "watches".to_owned() };
        let scores: Vec<_> = parse_scores(&page).into_values().collect();
        assert_eq!(scores, [found, Score::Missed, Score::Harmless]);
    }
}
