//! Replays recorded `etcdctl` sessions: the commands of a scenario and what `etcdctl` prints with
//! etcd.
//!
//! A transcript in `tests/data/transcripts/` serves as the script of its own test. The test runs
//! its commands against a new cluster, writes the outputs in the same form, and compares the two
//! texts.
//!
//! ```text
//! # A put is read back.
//! $ put a 1
//!   OK
//! $ txn                          input lines follow, each after `<`
//! < mod("a") > "0"
//!   SUCCESS
//! ```
//!
//! | line | meaning |
//! |---|---|
//! | `# …` | a description of the scenario |
//! | `cluster 3` | the number of members (first line; by default 1) |
//! | `$ …` | runs `etcdctl` with the endpoints of all members |
//! | `3.5 $ …` | the same with this release only; the other one lacks the command |
//! | `sort $ …` | the same with sorted lines, whose order depends on random ids |
//! | `until-empty $ …` | repeats the command until it prints nothing |
//! | `watch w …` | starts `etcdctl watch …` in the background with the name w |
//! | `show w 4` | waits for 4 lines of w, prints them and stops w |
//! | `restart 1` | stops member 1 with SIGTERM and starts it again |
//! | `[etcdctl 3.4]` | the output of this release follows; without it, both print the same |
//!
//! `<client1>`, `<peer1>`, `<tmp>` and ids such as `<id1>` are placeholders for values that change
//! from run to run, in outputs and in commands. `<leader>` is the client address of the leader, and
//! `<follower>` the id of another member. The rules in [`masks`] hide what etcd and Coracle may
//! print differently: terms, sizes, releases and times.

mod browser;
mod edge;
pub(crate) mod masks;
mod processes;
mod session;
mod subject;

use std::fmt::Write as _;

use anyhow::{Result, bail};

use crate::cli::v35_output;
use crate::cluster::ServerKind;
use crate::edge::EdgeStore;
use crate::programs::EtcdctlRelease;
pub use browser::BrowserPage;
use processes::ProcessSubject;
use session::Session;
use subject::Subject;

/// One line of a transcript with a command.
#[derive(Clone, Debug, PartialEq)]
struct Step {
    /// The comments and blank lines that precede the command.
    preamble: Vec<String>,
    /// The command line as written in the transcript.
    line: String,
    /// The command's standard input.
    input: Vec<String>,
}

impl Step {
    /// The command line to run with the etcdctl `release`; `None` if the step is only for another
    /// release.
    fn line_for(&self, release: EtcdctlRelease) -> Option<&str> {
        match self.line.split_once(" $ ") {
            Some((only, _)) if EtcdctlRelease::ALL.iter().any(|one| one.name() == only) => {
                (only == release.name()).then(|| &self.line[only.len() + 1..])
            }
            _ => Some(&self.line),
        }
    }
}

/// The steps of a transcript, without the outputs.
fn parse(text: &str) -> Result<Vec<Step>> {
    let mut steps: Vec<Step> = Vec::new();
    let mut preamble = Vec::new();
    for line in text.lines() {
        if line.starts_with('#') {
            preamble.push(line.to_string());
        } else if let Some(input) = line.strip_prefix('<') {
            let Some(step) = steps.last_mut() else { bail!("input before a command: {line}") };
            step.input.push(input.strip_prefix(' ').unwrap_or(input).to_string());
        } else if line.is_empty() || line.starts_with([' ', '[']) {
            // The line is recorded output.
        } else {
            let preamble = std::mem::take(&mut preamble);
            steps.push(Step { preamble, line: line.to_string(), input: Vec::new() });
        }
    }
    Ok(steps)
}

/// Runs the transcript `text` against new clusters of `kind`, once with each of these `etcdctl`s;
/// returns it with the new outputs.
///
/// # Errors
/// If a program is missing, a cluster does not start, or a step is invalid.
pub fn play(kind: ServerKind, releases: &[EtcdctlRelease], text: &str) -> Result<String> {
    let steps = parse(text)?;
    let mut outputs = Vec::new();
    for &release in releases {
        let subject = ProcessSubject::start(kind, cluster_size(&steps)?, release)?;
        outputs.push((release, play_with(subject, &steps, release)?));
    }
    Ok(render(&steps, &outputs))
}

/// The etcdctl release whose output `coracle ctl` is compared with.
const CTL_RELEASE: EtcdctlRelease = EtcdctlRelease::V35;

/// Runs the transcript `text` in the browser laboratory, whose commands are those of `coracle ctl`;
/// returns it with the new outputs. [`expected_for_ctl`] gives the expected text.
///
/// # Errors
/// If the browser does not start, or a step is invalid.
pub fn play_in_browser(page: &mut BrowserPage, text: &str) -> Result<String> {
    let steps = parse(text)?;
    page.start(cluster_size(&steps)?)?;
    play_with_ctl(page, &steps)
}

/// Runs the transcript `text` with `coracle ctl` against a new edge store; otherwise like
/// [`play_in_browser`].
///
/// # Errors
/// If a step is invalid or takes too long.
pub fn play_at_edge(store: EdgeStore, text: &str) -> Result<String> {
    let steps = parse(text)?;
    play_with_ctl(ProcessSubject::with_coracle_ctl(store), &steps)
}

/// Runs the steps with `coracle ctl`; returns the transcript in the output format of
/// [`CTL_RELEASE`].
fn play_with_ctl(subject: impl Subject, steps: &[Step]) -> Result<String> {
    let mut outputs = play_with(subject, steps, CTL_RELEASE)?;
    for lines in outputs.iter_mut().flatten() {
        *lines = v35_output::convert(lines, false);
    }
    Ok(render(steps, &[(CTL_RELEASE, outputs)]))
}

/// The transcript `text` with only the outputs of the release [`CTL_RELEASE`], to be compared with
/// the results of [`play_in_browser`] and [`play_at_edge`].
pub fn expected_for_ctl(text: &str) -> String {
    let mut expected = String::new();
    let mut applies = true;
    for line in text.lines().filter(|line| line.trim_start() != v35_output::ZERO_REVISION) {
        let header = line.strip_prefix("[etcdctl ").and_then(|line| line.strip_suffix(']'));
        if let Some(release) = header {
            applies = release == CTL_RELEASE.name();
            continue;
        }
        let output = line.is_empty() || line.starts_with(' ');
        if !output && !line.starts_with('<') {
            applies = true;
        }
        if applies || !output {
            let _ = writeln!(expected, "{line}");
        }
    }
    expected
}

/// The transcript `text` without the outputs of those steps for which `differs` is true.
pub fn without_outputs(text: &str, differs: impl Fn(&str) -> bool) -> String {
    let mut dropping = false;
    let mut kept = String::new();
    for line in text.lines() {
        let is_output = line.is_empty() || line.starts_with(' ');
        if !is_output {
            dropping = differs(line);
        }
        if !(is_output && dropping) {
            let _ = writeln!(kept, "{line}");
        }
    }
    kept
}

/// The size of the transcript's cluster.
fn cluster_size(steps: &[Step]) -> Result<usize> {
    match steps.first().and_then(|step| step.line.strip_prefix("cluster ")) {
        Some(size) => Ok(size.trim().parse()?),
        None => Ok(1),
    }
}

/// The output of each step; `None` if this release skips the step.
type Outputs = Vec<Option<Vec<String>>>;

fn play_with(subject: impl Subject, steps: &[Step], release: EtcdctlRelease) -> Result<Outputs> {
    let mut session = Session::new(subject)?;
    let mut outputs = Vec::new();
    for step in steps {
        outputs.push(match step.line_for(release) {
            Some(line) => Some(session.run(line, &step.input)?),
            None => None,
        });
    }
    Ok(outputs)
}

/// Renders the transcript of `steps` with the outputs of each release.
fn render(steps: &[Step], outputs: &[(EtcdctlRelease, Outputs)]) -> String {
    let mut text = String::new();
    for (index, step) in steps.iter().enumerate() {
        // A comment begins a new paragraph.
        if index > 0 && !step.preamble.is_empty() {
            text.push('\n');
        }
        for line in &step.preamble {
            let _ = writeln!(text, "{line}");
        }
        let _ = writeln!(text, "{}", step.line);
        for line in &step.input {
            let _ = writeln!(text, "{}", format!("< {line}").trim_end());
        }
        let of_step: Vec<(EtcdctlRelease, &Vec<String>)> = outputs
            .iter()
            .filter_map(|(release, outputs)| Some((*release, outputs[index].as_ref()?)))
            .collect();
        let identical = of_step.windows(2).all(|pair| pair[0].1 == pair[1].1);
        for (position, (release, lines)) in of_step.into_iter().enumerate() {
            if !identical {
                let _ = writeln!(text, "[etcdctl {}]", release.name());
            }
            if !identical || position == 0 {
                write_lines(&mut text, lines);
            }
        }
    }
    text
}

fn write_lines(text: &mut String, lines: &[String]) {
    for line in lines {
        let _ = writeln!(text, "{}", format!("  {line}").trim_end());
    }
}

/// A line diff for the message of a failing test: `-` marks expected and `+` actual lines. Each has
/// its line number and is printed below the step that it belongs to.
pub fn line_diff(expected: &str, actual: &str) -> String {
    let expected: Vec<&str> = expected.lines().collect();
    let actual: Vec<&str> = actual.lines().collect();
    let common = lcs_lengths(&expected, &actual);
    let (mut one, mut other) = (0, 0);
    let mut text = String::new();
    let mut command = None;
    while one < expected.len() || other < actual.len() {
        if one < expected.len() && other < actual.len() && expected[one] == actual[other] {
            if !expected[one].starts_with([' ', '<', '#', '[']) && !expected[one].is_empty() {
                command = Some(expected[one]);
            }
            one += 1;
            other += 1;
            continue;
        }
        if let Some(command) = command.take() {
            let _ = writeln!(text, "      {command}");
        }
        if one < expected.len()
            && (other == actual.len() || common[one + 1][other] >= common[one][other + 1])
        {
            let _ = writeln!(text, "-{:>4} {}", one + 1, expected[one]);
            one += 1;
        } else {
            let _ = writeln!(text, "+{:>4} {}", other + 1, actual[other]);
            other += 1;
        }
    }
    text
}

/// For each pair of suffixes, the length of their longest common subsequence. Transcripts are
/// short, so a complete table is fast enough.
fn lcs_lengths(one: &[&str], other: &[&str]) -> Vec<Vec<usize>> {
    let mut table = vec![vec![0; other.len() + 1]; one.len() + 1];
    for row in (0..one.len()).rev() {
        for column in (0..other.len()).rev() {
            table[row][column] = match one[row] == other[column] {
                true => table[row + 1][column + 1] + 1,
                false => table[row + 1][column].max(table[row][column + 1]),
            };
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diff_shows_the_command_of_each_changed_line() {
        let expected = "$ get a\n  1\n$ get b\n  2\n$ get c\n  3\n";
        let actual = "$ get a\n  1\n$ get b\n  two\n$ get c\n  3\n";
        assert_eq!(line_diff(expected, actual), "      $ get b\n-   4   2\n+   4   two\n");
        assert_eq!(line_diff(actual, actual), "");
    }
}
