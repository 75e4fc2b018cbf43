//! Extracts the standard input of `txn` and `watch -i` from the pasted lines that follow them.

use super::scan::{self, is_space};
use super::{is_command_prefix, is_etcdctl, strip_prompt};

/// The number of sections in the input of `etcdctl txn`: comparisons, success requests and failure
/// requests. An empty line ends each section.
pub const TRANSACTION_PARTS: usize = 3;
/// The beginnings of the prompts that `txn -i` prints before each part.
const PART_PROMPTS: [&str; TRANSACTION_PARTS] =
    ["compares:", "success requests", "failure requests"];

/// Removes the lines of a transaction from `text`, and returns them. The first `completed_sections`
/// parts have already been read. The result may still be an incomplete transaction.
pub fn take_transaction(text: &mut &str, mut complete_parts: usize) -> Vec<String> {
    let mut lines = Vec::new();
    while complete_parts < TRANSACTION_PARTS && !text.is_empty() {
        let mut rest = *text;
        let line = scan::take_line(&mut rest).trim_matches(is_space);
        let line = line.strip_prefix('>').unwrap_or(line).trim_start();
        let first = line.split(is_space).next().unwrap_or_default();
        let is_command = is_etcdctl(first) || is_command_prefix(first) || first == "txn";
        if is_command || strip_prompt(line).is_some() || matches!(line, "SUCCESS" | "FAILURE") {
            break;
        }
        *text = rest;
        if let Some(part) = prompt_index(line) {
            lines.extend((complete_parts..part).map(|_| String::new()));
            complete_parts = complete_parts.max(part);
        } else if line.is_empty() {
            // If a prompt follows, it determines the next part, however many empty lines precede
            // it.
            if rest.trim_start().lines().next().and_then(prompt_index).is_none() {
                lines.push(String::new());
                complete_parts += 1;
            }
        } else if !line.starts_with('#') {
            lines.push(normalize_quotes(line));
        }
    }
    lines
}

/// Appends the empty lines that are needed to terminate a transaction's remaining parts.
pub(super) fn pad_transaction(mut lines: Vec<String>) -> Vec<String> {
    let complete_parts = lines.iter().filter(|line| line.is_empty()).count();
    lines.extend((complete_parts..TRANSACTION_PARTS).map(|_| String::new()));
    lines
}

/// Removes the requests of `watch -i` from `text`, and returns them.
pub(super) fn take_watches(text: &mut &str) -> Vec<String> {
    let mut lines = Vec::new();
    loop {
        let mut rest = *text;
        let line = scan::take_line(&mut rest);
        let line = strip_prompt(line).unwrap_or(line).trim_matches(is_space);
        if !line.starts_with("watch ") && line != "progress" {
            return lines;
        }
        lines.push(normalize_quotes(line));
        *text = rest;
    }
}

fn prompt_index(line: &str) -> Option<usize> {
    let line = line.trim_start_matches(['#', '/', ' ']);
    PART_PROMPTS.iter().position(|label| line.starts_with(label))
}

/// Replaces typographic quotes and no-break spaces, except between straight quotes.
fn normalize_quotes(line: &str) -> String {
    let (mut open, mut is_escaped) = (None, false);
    let replace = |character: char| {
        let was_escaped = std::mem::replace(&mut is_escaped, false);
        match (open, character) {
            _ if was_escaped => {}
            (Some('"'), '\\') => is_escaped = true,
            (Some(quote), _) if quote == character => open = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => open = Some(character),
            (None, '“' | '”' | '„' | '″') => return '"',
            (None, _) if is_space(character) => return ' ',
            (None, _) => {}
        }
        character
    };
    line.chars().map(replace).collect()
}
