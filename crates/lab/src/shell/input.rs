//! Finds the input of `txn` and `watch -i` in the lines that follow them in a manual.

use super::scan::{self, is_blank};
use super::{is_program, is_setting, without_prompt};

/// A transaction has comparisons, requests for success and requests for failure. An empty line ends
/// each part.
pub const TRANSACTION_PARTS: usize = 3;
/// The beginnings of the prompts that `txn -i` prints before each part.
const LABELS: [&str; TRANSACTION_PARTS] = ["compares:", "success requests", "failure requests"];

/// Removes the lines of a transaction from `text`, and returns them. `ended` parts are complete
/// already. The transaction may need further lines.
pub fn take_transaction(text: &mut &str, mut ended: usize) -> Vec<String> {
    let mut lines = Vec::new();
    while ended < TRANSACTION_PARTS && !text.is_empty() {
        let mut rest = *text;
        let line = scan::line(&mut rest).trim_matches(is_blank);
        let line = line.strip_prefix('>').unwrap_or(line).trim_start();
        let first = line.split(is_blank).next().unwrap_or_default();
        let is_command = is_program(first) || is_setting(first) || first == "txn";
        if is_command || without_prompt(line).is_some() || matches!(line, "SUCCESS" | "FAILURE") {
            break;
        }
        *text = rest;
        if let Some(part) = label(line) {
            lines.extend((ended..part).map(|_| String::new()));
            ended = ended.max(part);
        } else if line.is_empty() {
            // A label decides which part follows, however many empty lines precede it.
            if rest.trim_start().lines().next().and_then(label).is_none() {
                lines.push(String::new());
                ended += 1;
            }
        } else if !line.starts_with('#') {
            lines.push(straight(line));
        }
    }
    lines
}

/// Adds the empty lines that a transaction lacks at its end.
pub(super) fn completed(mut lines: Vec<String>) -> Vec<String> {
    let ended = lines.iter().filter(|line| line.is_empty()).count();
    lines.extend((ended..TRANSACTION_PARTS).map(|_| String::new()));
    lines
}

/// Removes the requests of `watch -i` from `text`, and returns them.
pub(super) fn take_watches(text: &mut &str) -> Vec<String> {
    let mut lines = Vec::new();
    loop {
        let mut rest = *text;
        let line = scan::line(&mut rest);
        let line = without_prompt(line).unwrap_or(line).trim_matches(is_blank);
        if !line.starts_with("watch ") && line != "progress" {
            return lines;
        }
        lines.push(straight(line));
        *text = rest;
    }
}

fn label(line: &str) -> Option<usize> {
    let line = line.trim_start_matches(['#', '/', ' ']);
    LABELS.iter().position(|label| line.starts_with(label))
}

/// Replaces typographic quotes and no-break spaces, except between straight quotes.
fn straight(line: &str) -> String {
    let (mut open, mut is_escaped) = (None, false);
    let replace = |letter: char| {
        let was_escaped = std::mem::replace(&mut is_escaped, false);
        match (open, letter) {
            _ if was_escaped => {}
            (Some('"'), '\\') => is_escaped = true,
            (Some(quote), _) if quote == letter => open = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => open = Some(letter),
            (None, '“' | '”' | '„' | '″') => return '"',
            (None, _) if is_blank(letter) => return ' ',
            (None, _) => {}
        }
        letter
    };
    line.chars().map(replace).collect()
}
