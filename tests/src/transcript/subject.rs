//! The interface of a cluster on which transcripts run.

use anyhow::{Result, bail};

use crate::cli::known_differences::is_argument_warning;

/// The system under test: a cluster, and a CLI that runs etcdctl's commands against it.
pub(super) trait Subject {
    /// Strings specific to this cluster, each with its placeholder in transcripts.
    fn placeholders(&self) -> Vec<(String, String)>;

    /// The value of `--endpoints` for all members.
    fn endpoints(&self) -> String;

    /// Runs a command and waits for it to exit.
    fn etcdctl(&mut self, arguments: &str, input: &[String]) -> Result<Output>;

    /// Starts a watch command in the background under `name`.
    fn watch(&mut self, name: &str, arguments: &str) -> Result<()>;

    /// Waits until the background watch `name` has printed `count` lines, stops it, and returns the
    /// lines.
    fn finish_watch(&mut self, name: &str, count: usize) -> Result<Vec<String>>;

    /// Stops a member and starts it again.
    fn restart(&mut self, index: usize) -> Result<()>;

    /// Advances the clock of a cluster that runs in virtual time.
    fn advance_time(&mut self) -> Result<()> {
        Ok(())
    }

    /// The last lines of the members' logs, for the message of a failing test.
    fn log_tails(&self) -> String;
}

/// The output and the exit code of a command.
pub(super) struct Output {
    pub(super) stdout: Vec<u8>,
    pub(super) stderr: Vec<u8>,
    /// `None` if the command was killed.
    pub(super) code: Option<i32>,
}

impl Output {
    /// The lines of stdout and stderr, followed by the exit code unless it is 0.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = [&self.stdout, &self.stderr]
            .into_iter()
            .flat_map(|bytes| {
                String::from_utf8_lossy(bytes).lines().map(escape_control_chars).collect::<Vec<_>>()
            })
            .filter(|line| !line.starts_with("{\"level\":") && !is_argument_warning(line))
            .collect();
        match self.code {
            Some(0) => {}
            Some(code) => lines.push(format!("exit {code}")),
            None => lines.push("killed".to_string()),
        }
        lines
    }
}

/// The line with escaped control characters, so that transcripts remain text.
pub(super) fn escape_control_chars(line: &str) -> String {
    line.chars()
        .map(|character| match character.is_control() && character != '\t' {
            true => character.escape_default().to_string(),
            false => character.to_string(),
        })
        .collect()
}

/// Splits a command line into words, which are separated by spaces; quotes enclose words with
/// spaces.
pub(super) fn split_words(line: &str) -> Result<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ' ' => words.extend(word.take()),
            quote @ ('\'' | '"') => {
                let word = word.get_or_insert_default();
                loop {
                    match characters.next() {
                        Some(end) if end == quote => break,
                        Some(quoted) => word.push(quoted),
                        None => bail!("a quote is not closed"),
                    }
                }
            }
            other => word.get_or_insert_default().push(other),
        }
    }
    words.extend(word);
    Ok(words)
}
