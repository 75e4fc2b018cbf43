//! Conditions about the words of a command line and its output, for goals whose subject they are.

use coracle_lab::protocol::NodeNumber;
use coracle_lab::split_words;

use super::goals::Ran;
use crate::condition::Condition;

/// The exit code of a command that was interrupted.
pub(super) const INTERRUPTED: i32 = 130;

/// Whether it is `lock` or `elect`, which read and watch keys without showing them.
pub(super) fn is_queued(run: &dyn Ran) -> bool {
    fits("lock", run.line()) || fits("elect", run.line())
}

/// Whether the command has had the wanted result.
pub(super) fn ended_as(wanted: &Condition, run: &dyn Ran) -> bool {
    let code = run.code();
    // A running command may still print something, so an empty output does not match yet.
    let has_said = wanted.stdout.as_ref().is_some_and(|text| !text.is_empty());
    let is_right = match (wanted.fails, code) {
        (true, code) => code.is_some_and(|code| code != 0 && code != INTERRUPTED),
        (false, None) => !wanted.ended && (wanted.runs || has_said || !wanted.prints.is_empty()),
        (false, Some(code)) => !wanted.runs && (code == 0 || code == INTERRUPTED),
    };
    is_right
        && wanted.stdout.as_ref().is_none_or(|text| run.printed(false) == *text)
        && wanted.lines.is_none_or(|count| run.printed(false).lines().count() >= count as usize)
        && wanted.prints.iter().all(|text| run.printed(true).contains(text))
}

/// The node that received the command's request: the selected one, or the one in its `--endpoints`.
pub(super) fn asked(run: &dyn Ran) -> Option<NodeNumber> {
    let endpoint = run.line().split_once("--endpoints").and_then(|(_, rest)| {
        let number = rest.trim_start_matches(['=', ' ', '"']).strip_prefix("node")?;
        number.get(..1)?.parse().ok()
    });
    endpoint.or(run.node())
}

/// Whether a command line contains these words: the command first, and the others in the same
/// order. Other words may be between them, and flags anywhere.
pub(super) fn fits(wanted: &str, line: &str) -> bool {
    let words = |line: &str| split_words(line).unwrap_or_default();
    let (wanted, line) = (words(wanted), words(line));
    let is_flag = |word: &&String| word.starts_with('-');
    let has_flag = |flag: &String| {
        let apart = flag.split_once('=');
        let is_apart = |pair: &[String]| apart.is_some_and(|(name, value)| pair == [name, value]);
        let with_value = format!("{flag}=");
        let is_flag = |word: &String| word == flag || word.starts_with(&with_value);
        line.iter().any(is_flag) || line.windows(2).any(is_apart)
    };
    let mut rest = line.iter().filter(|word| !is_flag(word)).skip_while(|it| *it == "etcdctl");
    let mut plain = wanted.iter().filter(|word| !is_flag(word));
    let is_command = plain.next() == rest.next();
    is_command
        && plain.all(|word| rest.any(|other| other == word))
        && wanted.iter().filter(is_flag).all(has_flag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_may_stand_anywhere_and_be_written_in_both_ways() {
        assert!(fits("get /a --consistency=s", "etcdctl get --consistency s /a"));
        assert!(fits("put /a 1", "put --lease=77 /a '1'"));
        assert!(fits("lease grant", "lease grant 10"));
        assert!(fits("put /a --lease", "put /a 1 --lease=77"));
        assert!(!fits("get /a --consistency=s", "get /a"));
        assert!(!fits("put /a 1", "put /a 11"));
        assert!(!fits("get /a", "put get /a"));
        assert!(!fits("get /a", "get \"/a"));
    }
}
