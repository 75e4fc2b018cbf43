//! Builds the simulator with the deliberate bugs of `tests/sim/bugs`, and measures which ones it
//! finds.
//!
//! All patches are applied to one copy of the source, so one build has all bugs. Each bug acts only
//! if the variable [`SWITCH`] has its name.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Options;
use crate::paths;
use crate::run::capture;

/// The patch that adds the switch. It is not a bug.
const BASE: &str = "base";
/// The environment variable that the switch reads.
const SWITCH: &str = "CORACLE_BUG";
/// How many seeds are tried for each bug by default.
const SEEDS: u64 = 500;
/// The score is in this page, between the lines [`BEGIN`] and [`END`].
const PAGE: &str = "docs/internals/testing.md";
const BEGIN: &str = "<!-- bugs: written by `cargo xtask sim --bugs` -->";
const END: &str = "<!-- end of bugs -->";
/// How the result of a bug that was not found begins.
const MISSED: &str = "**missed**";

/// The description of each bug, by its name.
type Bugs = BTreeMap<String, String>;

/// The last two cells of a bug's row in the table.
struct Row {
    /// A seed that finds the bug.
    seed: Option<u64>,
    /// The property that the seed breaks, or how many seeds missed the bug.
    result: String,
}

/// The command that runs the simulator with the bug `name`.
pub(super) fn simulator_with(name: &str) -> Result<Command> {
    let bugs = read_bugs(Some(name))?;
    let mut command = Command::new(build(&bugs)?);
    command.env(SWITCH, name);
    Ok(command)
}

/// Searches for each bug, and writes its row as soon as it is known. Fails if a bug is missed.
pub(super) fn score(options: &Options) -> Result<()> {
    let bugs = read_bugs(options.bug.as_deref())?;
    let simulator = build(&bugs)?;
    let page = paths::root().join(PAGE);
    let seeds = options.seeds.unwrap_or(SEEDS);
    let is_wanted = |name: &&String| options.bug.as_ref().is_none_or(|only| only == *name);
    let (mut searched, mut missed) = (0, 0);
    for name in bugs.keys().filter(is_wanted) {
        let known = read_rows(&fs::read_to_string(&page)?).remove(name).and_then(|row| row.seed);
        let row = search(&simulator, name, known, seeds, options.jobs)?;
        let seed = row.seed.map(|seed| format!("seed {seed}, ")).unwrap_or_default();
        println!("{name}: {seed}{}", row.result);
        searched += 1;
        missed += usize::from(row.seed.is_none());
        fs::write(&page, with_row(&fs::read_to_string(&page)?, &bugs, name, row)?)?;
    }
    println!("{searched} bugs were searched for, and {missed} were not detected.");
    ensure!(missed == 0, "the simulator misses some bugs; see {PAGE}");
    Ok(())
}

/// Tries the seed that found the bug last time, and then the seeds from 1 to `seeds`.
fn search(
    simulator: &Path,
    name: &str,
    known: Option<u64>,
    seeds: u64,
    jobs: Option<usize>,
) -> Result<Row> {
    let run = |bug: &str, first: u64, count: u64| {
        let mut command = Command::new(simulator);
        command.env(SWITCH, bug).arg("--until-failure");
        command.args([format!("--seed={first}"), format!("--seeds={count}")]);
        let output = command.args(jobs.map(|jobs| format!("--jobs={jobs}"))).output()?;
        let failure = first_failure(&String::from_utf8_lossy(&output.stdout));
        ensure!(
            output.status.success() || failure.is_some(),
            "the simulator ended with {} for {name}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(failure)
    };
    for (first, count) in known.map(|seed| (seed, 1)).into_iter().chain([(1, seeds)]) {
        if let Some((seed, result)) = run(name, first, count)? {
            ensure!(run("", seed, 1)?.is_none(), "seed {seed} also fails without a bug");
            return Ok(Row { seed: Some(seed), result });
        }
    }
    Ok(Row { seed: None, result: format!("{MISSED} by {seeds} seeds") })
}

/// The lowest seed that failed in the simulator's output, and the property that it broke.
fn first_failure(output: &str) -> Option<(u64, String)> {
    let failure = |line: &str| {
        let (seed, violation) = line.strip_prefix("Seed ")?.split_once(" breaks ")?;
        Some((seed.parse().ok()?, violation.split_once(": ")?.0.to_owned()))
    };
    output.lines().filter_map(failure).min()
}

fn read_rows(page: &str) -> BTreeMap<String, Row> {
    let row = |line: &str| {
        let (name, cells) = line.strip_prefix("| `")?.split_once("` |")?;
        let mut cells = cells.rsplit('|').skip(1).map(str::trim);
        let (result, seed) = (cells.next()?.to_owned(), cells.next()?.parse().ok());
        Some((name.to_owned(), Row { seed, result }))
    };
    let table = page.lines().skip_while(|line| *line != BEGIN).take_while(|line| *line != END);
    table.filter_map(row).collect()
}

/// `page` with a new row for the bug `name`. Missed bugs come first.
fn with_row(page: &str, bugs: &Bugs, name: &str, row: Row) -> Result<String> {
    let (before, rest) = page.split_once(BEGIN).context("the page has no place for the table")?;
    let (_, after) = rest.split_once(END).context("the table has no end")?;
    let mut rows = read_rows(page);
    rows.insert(name.to_owned(), row);
    let (mut found, mut missed) = (Vec::new(), Vec::new());
    for (name, description) in bugs {
        let Some(Row { seed, result }) = rows.get(name) else { continue };
        let lines = if seed.is_some() { &mut found } else { &mut missed };
        let seed = seed.map(|seed| seed.to_string()).unwrap_or_default();
        lines.push(format!("| `{name}` | {description} | {seed} | {result} |\n"));
    }
    let score = format!("Of {} bugs, {} are found and {}", bugs.len(), found.len(), missed.len());
    let head = "| Bug | What it does | Seed | Found by |\n|---|---|--:|---|\n";
    let rows = missed.concat() + &found.concat();
    Ok(format!("{before}{BEGIN}\n{score} are missed.\n\n{head}{rows}{END}{after}"))
}

fn folder() -> PathBuf {
    paths::root().join("tests/sim/bugs")
}

/// All bugs. Fails if none has the name `required`.
fn read_bugs(required: Option<&str>) -> Result<Bugs> {
    let mut bugs = Bugs::new();
    for entry in fs::read_dir(folder())? {
        let file = entry?.file_name();
        let name = file.to_str().and_then(|file| file.strip_suffix(".patch"));
        if let Some(name) = name.filter(|name| *name != BASE) {
            let patch = fs::read_to_string(folder().join(&file))?;
            bugs.insert(name.to_owned(), patch.lines().next().unwrap_or_default().to_owned());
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
    if fresh.exists() {
        fs::remove_dir_all(&fresh)?;
    }
    mirror(paths::root(), &fresh)?;
    for name in [BASE].into_iter().chain(bugs.keys().map(String::as_str)) {
        let mut git = Command::new("git");
        // Within a repository, git would skip the paths of a patch without an error.
        git.current_dir(&fresh).env("GIT_CEILING_DIRECTORIES", &target);
        capture(git.arg("apply").arg(folder().join(format!("{name}.patch"))))?;
    }
    // Cargo compares the times of files, so it builds a second copy in which only changes are new.
    mirror(&fresh, &source)?;
    fs::remove_dir_all(&fresh)?;
    super::build(&source, &target)
}

/// Gives the folder `to` the files of `from`, except builds and downloads. Files that are already
/// equal are not written.
fn mirror(from: &Path, to: &Path) -> Result<()> {
    const SKIPPED: [&str; 4] = [".git", ".cache", "target", "node_modules"];
    fs::create_dir_all(to)?;
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (name, path, kind) = (entry.file_name(), entry.path(), entry.file_type()?);
        if SKIPPED.iter().any(|skipped| name == *skipped) || path == paths::target() {
            continue;
        }
        let copy = to.join(&name);
        if kind.is_dir() {
            mirror(&path, &copy)?;
        } else if path.is_file() {
            let content = fs::read(&path)?;
            if !fs::read(&copy).is_ok_and(|former| former == content) {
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
    fn the_lowest_failed_seed_counts() {
        let output = "\nSeed 9 breaks watches: a: b\n\nSeed 8 breaks leases, never early: c\n";
        assert_eq!(first_failure(output), Some((8, "leases, never early".to_owned())));
        assert_eq!(first_failure("1 seeds ran"), None);
    }

    #[test]
    fn a_new_row_keeps_the_others_and_updates_the_score() {
        let bugs = Bugs::from(["a", "b"].map(|name| (name.to_owned(), "Fails.".to_owned())));
        let page = format!("before\n{BEGIN}\n| `a` | Fails. | 7 | watches |\n{END}\nafter\n");
        let page = with_row(&page, &bugs, "b", Row { seed: None, result: MISSED.into() }).unwrap();
        assert!(page.contains("Of 2 bugs, 1 are found and 1 are missed."), "{page}");
        let seeds: Vec<_> = read_rows(&page).into_values().map(|row| row.seed).collect();
        assert_eq!(seeds, [Some(7), None]);
    }
}
