//! Finds arguments that etcdctl silently drops or reinterprets, and rejects them or warns.
//!
//! | [`Mistake`] | `coracle ctl` | `etcdctl` | the laboratory |
//! |---|---|---|---|
//! | harmful | error | error | warning |
//! | tolerable | error | warning | warning |

use coracle_api::go::quote;

use super::{Context, Failure};
use crate::args::{Flag, FlagKind, ParsedArgs};
use crate::environment::{Environment, Strictness};

pub(crate) const FLAG_AFTER_COMMAND: &str = "a flag or -- after the command goes to lock, not to \
    the command; write `lock [flags] NAME -- COMMAND [arguments]`";

/// A part of a command line that would not do what it says. Contains the cause and the fix.
pub(super) enum Mistake {
    /// The command would write something other than what was meant.
    Harmful(String),
    /// A working script may contain it.
    Tolerable(String),
}

impl Context<'_> {
    /// Fails with the mistake, or prints it as a warning.
    pub(super) fn report(&self, mistake: Mistake) -> Result<(), Failure> {
        match (mistake, self.environment.strictness()) {
            (Mistake::Harmful(text), Strictness::Strict | Strictness::Compatible)
            | (Mistake::Tolerable(text), Strictness::Strict) => Err(Failure::arguments(text)),
            (Mistake::Harmful(text) | Mistake::Tolerable(text), _) => {
                self.eprint(&format!("Warning: {text}"));
                Ok(())
            }
        }
    }

    /// Reports the mistakes in this command line, which runs `command`, such as `member list`.
    pub(crate) fn check_command_line(&self, command: &str) -> Result<(), Failure> {
        let parsed = &self.parsed;
        let checked =
            self.check_connection_flags().and_then(|()| self.check_usage(command, parsed));
        // A rejected preview must not leave an earlier plan that could still be applied.
        if checked.is_err() && command == "undo" && !parsed.is_enabled("apply") {
            _ = self.environment.discard_plan(parsed.text("plan"));
        }
        checked
    }

    /// Reports the mistakes in the arguments of `command`, which may be a line of input.
    pub(super) fn check_usage(&self, command: &str, parsed: &ParsedArgs) -> Result<(), Failure> {
        let found = [
            extra_argument(command, parsed),
            misread_argument(command, parsed),
            ignored_flag(command, parsed),
            negative_number(parsed),
        ];
        found.into_iter().flatten().try_for_each(|mistake| self.report(mistake))
    }

    /// Reports connection flags that have no effect.
    fn check_connection_flags(&self) -> Result<(), Failure> {
        let is_given = |name| is_on_command_line(self.environment, &self.parsed, name);
        let is_missing = |name| self.parsed.text(name).is_empty();
        let text = if is_given("password") && is_missing("user") {
            "--password has no effect without --user"
        } else if is_given("discovery-srv-name") && is_missing("discovery-srv") {
            "--discovery-srv-name has no effect without --discovery-srv"
        } else if is_given("endpoints") && !is_missing("discovery-srv") {
            "--discovery-srv overrides --endpoints; specify only one of them"
        } else {
            return Ok(());
        };
        self.report(Mistake::Tolerable(text.to_owned()))
    }
}

/// Whether a global flag has a value that does not come from its environment variable.
fn is_on_command_line(environment: &dyn Environment, parsed: &ParsedArgs, name: &str) -> bool {
    parsed.given_flags().any(|flag| {
        flag.name == name && {
            let value = parsed.text(name);
            !value.is_empty() && environment.env_var(&flag.env_var()).as_deref() != Some(value)
        }
    })
}

/// Whether `words`, which `lock` cannot parse, contain the start of a command before the bad flag.
pub(crate) fn has_command_before_bad_flag(flags: &[&'static [Flag]], words: &[Vec<u8>]) -> bool {
    let valid = (0..words.len()).rev().find_map(|end| ParsedArgs::parse(flags, &words[..end]).ok());
    valid.is_some_and(|parsed| parsed.arguments.len() > 1)
}

/// Covers the commands whose arguments etcdctl does not count.
fn extra_argument(command: &str, parsed: &ParsedArgs) -> Option<Mistake> {
    const ONE_RANGE: &str = "give one key, or the start and the end of one range";
    let mut arguments = parsed.arguments.as_slice();
    if command == "watch" {
        arguments = &arguments[..parsed.args_before_dashes.unwrap_or(arguments.len())];
    }
    let (count_max, fix) = match command {
        "put" => (2, "quote a key or value that contains spaces"),
        "get" => (2, ONE_RANGE),
        "watch" if parsed.is_enabled("interactive") => (0, "type `watch KEY` after it starts"),
        "watch" => (2, "give one key or range, and write -- before a command"),
        "role grant-permission" => (4, ONE_RANGE),
        "role revoke-permission" => (3, ONE_RANGE),
        "defrag" | "endpoint hashkv" | "endpoint health" | "endpoint status" => {
            (0, "select members with --endpoints or --cluster")
        }
        "downgrade cancel" | "lease list" | "member list" | "version" => (0, "it takes none"),
        _ => return None,
    };
    let extra = quote(arguments.get(count_max)?);
    let text = format!("{command} does not use the argument {extra}; {fix}");
    let writes = command == "put" || command.starts_with("role ");
    Some(if writes { Mistake::Harmful(text) } else { Mistake::Tolerable(text) })
}

/// An argument that would get another meaning, often because a shell variable is unset.
fn misread_argument(command: &str, parsed: &ParsedArgs) -> Option<Mistake> {
    let harmful = |text: &str| Some(Mistake::Harmful(text.to_owned()));
    let tolerable = |text: &str| Some(Mistake::Tolerable(text.to_owned()));
    let is_blank = |name| parsed.is_set(name) && parsed.text(name).is_empty();
    match (command, parsed.arguments.as_slice()) {
        ("role grant-permission", [_, _, key, _]) | ("role revoke-permission", [_, key, _])
            if key.is_empty() =>
        {
            harmful("a range cannot start at an empty key; for all keys, write \"\" --prefix")
        }
        ("del" | "get", [_, end])
        | ("role grant-permission", [_, _, _, end])
        | ("role revoke-permission", [_, _, end])
            if end.is_empty() =>
        {
            tolerable("the end of the range is empty; omit it for one key, or use --from-key")
        }
        ("lock" | "elect", [name, ..]) if name.is_empty() => {
            tolerable("the name is empty, so every key under / counts as a waiter; give a name")
        }
        ("lock", _) if parsed.args_before_last_flag > 1 || parsed.args_before_dashes > Some(1) => {
            tolerable(FLAG_AFTER_COMMAND)
        }
        ("lock", [_]) if parsed.args_before_dashes == Some(1) => {
            tolerable("no command follows --; give one, or omit -- to hold the lock until a signal")
        }
        ("del", [key, end]) if parsed.is_enabled("range") && end <= key && end != b"\0" => {
            tolerable("the range is empty; write its start before its end, which is exclusive")
        }
        ("role grant-permission", [_, _, key])
            if key.is_empty() && !parsed.is_enabled("prefix") && !parsed.is_enabled("from-key") =>
        {
            tolerable("the key is empty; for all keys, write \"\" --prefix")
        }
        ("lease grant", [ttl])
            if String::from_utf8_lossy(ttl).parse::<i64>().is_ok_and(|ttl| ttl <= 0) =>
        {
            tolerable("the lease would get the server's minimum TTL; give a positive number")
        }
        ("lock", _) if parsed.int64("ttl") == 0 => {
            tolerable("--ttl=0 means 60 seconds; give a positive number")
        }
        ("user add", _) if is_blank("new-user-password") => {
            tolerable("--new-user-password is empty; give a password, or omit the flag")
        }
        // Certificates have names such as `system:node`. The text omits what may be a password.
        ("user add", [name])
            if name.contains(&b':')
                && parsed.args_before_dashes != Some(0)
                && (parsed.is_enabled("no-password") || parsed.is_set("new-user-password")) =>
        {
            tolerable(
                "with --no-password or --new-user-password, all of NAME:PASSWORD becomes the name; \
                 omit the flag, or write `user add [flags] -- NAME` for a name with a colon",
            )
        }
        ("check perf" | "check datascale", _) if is_blank("prefix") => {
            harmful("--prefix is empty, so the check would delete all keys; give a prefix")
        }
        ("make-mirror", _) if is_blank("dest-prefix") => {
            tolerable("--dest-prefix is empty; omit it to keep the prefix, or use --no-dest-prefix")
        }
        _ => None,
    }
}

/// A flag that the other arguments make ineffective.
fn ignored_flag(command: &str, parsed: &ParsedArgs) -> Option<Mistake> {
    let is_on = |name| parsed.is_enabled(name);
    let has_text = |name| !parsed.text(name).is_empty();
    let first_of = |names: &[&'static str]| names.iter().copied().find(|it| parsed.is_set(it));
    let text = match command {
        "user add" if is_on("no-password") && has_text("new-user-password") => {
            let text = "--no-password discards --new-user-password; specify only one of them";
            return Some(Mistake::Harmful(text.to_owned()));
        }
        "get" if is_on("keys-only") && is_on("print-value-only") => {
            "--keys-only leaves no values for --print-value-only; specify only one of them".into()
        }
        "del" if is_on("range") && parsed.arguments.len() == 1 => {
            if is_on("prefix") || is_on("from-key") {
                return None;
            }
            "--range needs the end of the range, as in `del --range KEY END`".into()
        }
        "make-mirror" if has_text("dest-password") && !has_text("dest-user") => {
            "--dest-password has no effect without --dest-user".into()
        }
        "watch" if is_on("interactive") && parsed.args_before_dashes.is_some() => {
            "--interactive ignores the command after --; type it in each `watch` line".into()
        }
        "watch" if is_on("interactive") => {
            let flag = first_of(&["prefix", "prev-kv", "progress-notify", "rev", "time"])?;
            format!("--{flag} has no effect with --interactive; type it in each `watch` line")
        }
        "undo" if is_on("apply") => {
            let flag = first_of(&["prefix", "from-backup", "history", "identity"])?;
            format!("--{flag} has no effect with --apply; use it for the preview")
        }
        "undo" if !parsed.is_set("from-backup") => {
            format!("--{} has no effect without --from-backup", first_of(&["history", "identity"])?)
        }
        _ => return None,
    };
    Some(Mistake::Tolerable(text))
}

/// No flag has a use for a negative number; most would treat it as their default.
fn negative_number(parsed: &ParsedArgs) -> Option<Mistake> {
    let mut numbers = parsed.given_flags().filter(|flag| flag.kind == FlagKind::Int64);
    let name = numbers.find(|flag| parsed.int64(flag.name) < 0)?.name;
    Some(Mistake::Tolerable(format!("--{name} is negative; omit it, or give a positive number")))
}
