//! Conditions on a command line and its output, for goals that teach a command's syntax.

use coracle_lab::protocol::NodeNumber;
use coracle_lab::split_words;

use super::goals::ExecutedCommand;
use crate::condition::Condition;

/// The exit code of a command that was interrupted.
pub(super) const INTERRUPTED_EXIT_CODE: i32 = 130;

/// Whether the command is `lock` or `elect`, which read and watch keys without showing them.
pub(super) fn is_lock_or_elect(run: &dyn ExecutedCommand) -> bool {
    matches_command("lock", run.line()) || matches_command("elect", run.line())
}

/// Whether the command's exit status and output are as expected.
pub(super) fn has_expected_result(expected: &Condition, run: &dyn ExecutedCommand) -> bool {
    let code = run.exit_code();
    // A running command may still print something, so an empty output does not match yet.
    let expects_output = expected.stdout.as_ref().is_some_and(|text| !text.is_empty());
    let is_right = match (expected.fails, code) {
        (true, code) => code.is_some_and(|code| code != 0 && code != INTERRUPTED_EXIT_CODE),
        (false, None) => {
            !expected.ended && (expected.runs || expects_output || !expected.prints.is_empty())
        }
        (false, Some(code)) => !expected.runs && (code == 0 || code == INTERRUPTED_EXIT_CODE),
    };
    is_right
        && expected.stdout.as_ref().is_none_or(|text| run.output(false) == *text)
        && expected.lines.is_none_or(|count| run.output(false).lines().count() >= count as usize)
        && expected.prints.iter().all(|text| run.output(true).contains(text))
}

/// The node that received the command's request: the selected one, or the one in its `--endpoints`.
pub(super) fn target_node(run: &dyn ExecutedCommand) -> Option<NodeNumber> {
    let endpoint = run.line().split_once("--endpoints").and_then(|(_, rest)| {
        let number = rest.trim_start_matches(['=', ' ', '"']).strip_prefix("node")?;
        number.get(..1)?.parse().ok()
    });
    endpoint.or(run.node())
}

/// Whether a command line contains the words of `expected` in order, starting with the command
/// name. Extra words may appear between them, and flags may appear anywhere.
pub(super) fn matches_command(expected: &str, line: &str) -> bool {
    let words = |line: &str| split_words(line).unwrap_or_default();
    let (expected, line) = (words(expected), words(line));
    let is_flag = |word: &&String| word.starts_with('-');
    let has_flag = |flag: &String| {
        let apart = flag.split_once('=');
        let is_apart = |pair: &[String]| apart.is_some_and(|(name, value)| pair == [name, value]);
        let with_value = format!("{flag}=");
        let is_flag = |word: &String| word == flag || word.starts_with(&with_value);
        line.iter().any(is_flag) || line.windows(2).any(is_apart)
    };
    let mut rest = line.iter().filter(|word| !is_flag(word)).skip_while(|it| *it == "etcdctl");
    let mut plain = expected.iter().filter(|word| !is_flag(word));
    let is_command = plain.next() == rest.next();
    is_command
        && plain.all(|word| rest.any(|other| other == word))
        && expected.iter().filter(is_flag).all(has_flag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_match_in_any_position_with_or_without_equals_sign() {
        assert!(matches_command("get /a --consistency=s", "etcdctl get --consistency s /a"));
        assert!(matches_command("put /a 1", "put --lease=77 /a '1'"));
        assert!(matches_command("lease grant", "lease grant 10"));
        assert!(matches_command("put /a --lease", "put /a 1 --lease=77"));
        assert!(!matches_command("get /a --consistency=s", "get /a"));
        assert!(!matches_command("put /a 1", "put /a 11"));
        assert!(!matches_command("get /a", "put get /a"));
        assert!(!matches_command("get /a", "get \"/a"));
    }
}
