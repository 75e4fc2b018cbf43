//! Finds flags, checks their values, and lists them in the help.
//!
//! The flag `--a-b` can also be set as the environment variable `ETCD_A_B` and as the key `a-b` of
//! the configuration file.
//!
//! `clap` is not used: scripts depend on the syntax, messages and exit codes of Go's `flag`.

use std::fmt::Write;
use std::time::Duration;

use coracle_api::{go, text};
use coracle_net::urls::Url;

use super::gates;
use super::row::{Flag, FlagEffect, FlagKind, SECTIONS};
use super::table::FLAGS;
use super::value_syntax;

/// The maximum of Go's `time.Duration`, about 292 years. Timers may overflow beyond it.
const MAX_DURATION: Duration = Duration::from_nanos(i64::MAX as u64);

/// The flag called `name`.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    FLAGS.iter().find(|flag| flag.name == name)
}

impl Flag {
    /// The flag itself, or its replacement if this is a deprecated alias.
    pub(super) fn canonical(&'static self) -> &'static Flag {
        match self.effect {
            FlagEffect::AliasOf(name) => find(name).unwrap_or(self),
            _ => self,
        }
    }

    /// Whether the flag is boolean, and so takes no separate value.
    pub(super) fn is_bool(&'static self) -> bool {
        matches!(self.canonical().kind, FlagKind::Bool | FlagKind::Ignored)
    }

    /// `value` without the whitespace and quotes that environment files (`docker run --env-file`)
    /// and YAML lists may leave around it. Passwords are not changed.
    pub(super) fn trim_value<'a>(&self, value: &'a str) -> &'a str {
        if self.name.ends_with("password") { value } else { text::unquoted(value) }
    }

    /// Checks that the flag accepts `value`. For etcd's flags, the error is that of Go's flag
    /// package; for the others, it says what is allowed.
    pub(super) fn check(&'static self, value: &str) -> Result<(), String> {
        let require =
            |is_valid: bool, allowed: &str| is_valid.ok_or_else(|| format!("it must be {allowed}"));
        match self.canonical().kind {
            FlagKind::Bool if self.is_coracle_only => {
                require(value_syntax::boolean(value).is_some(), value_syntax::BOOL_SYNTAX)
            }
            FlagKind::Number if self.is_coracle_only => require(
                parse_number(value).is_some(),
                "a number of bytes, such as 500000000, 500MB or 512MiB",
            ),
            FlagKind::Duration if self.is_coracle_only => require(
                parse_duration(self.name, value).is_ok(),
                "a duration with its unit, such as 500ms, 30s, 10m, 6h or 7d",
            ),
            FlagKind::Urls if self.is_coracle_only && !value.is_empty() => {
                let allowed = "it must be comma-separated URLs, such as http://127.0.0.1:2390";
                Url::parse_list(value).map(drop).map_err(|error| format!("{allowed} ({error})"))
            }
            FlagKind::Text | FlagKind::List | FlagKind::Ignored => Ok(()),
            FlagKind::Bool => go::parse_bool(value).map(drop).map_err(parse_error),
            FlagKind::Number => go::parse_u64(value, 0).map(drop).map_err(parse_error),
            FlagKind::Signed => go::parse_i64(value, 0).map(drop).map_err(parse_error),
            FlagKind::Unsigned32 => {
                let number = go::parse_u64(value, 0).map_err(parse_error)?;
                u32::try_from(number).map(drop).map_err(|_| "value out of range".to_owned())
            }
            FlagKind::Duration => {
                parse_duration(self.name, value).map(drop).map_err(|_| "parse error".to_owned())
            }
            FlagKind::Urls if value.is_empty() => Ok(()),
            FlagKind::Urls => Url::parse_list(value).map(drop).map_err(|error| error.to_string()),
            FlagKind::Gates => gates::parse(value).map(drop),
            FlagKind::OneOf(choices) if choices.contains(&value) => Ok(()),
            FlagKind::OneOf(_) => Err("invalid value".to_owned()),
        }
    }
}

/// Parses a duration in Go's syntax. A negative duration counts as zero: etcd accepts it, and only
/// checks whether optional durations are above zero. Coracle-specific flags also take days and
/// weeks.
pub(super) fn parse_duration(name: &str, value: &str) -> Result<Duration, String> {
    match value.strip_prefix('-') {
        None if find(name).is_some_and(|flag| flag.is_coracle_only) => go::parse_duration(value)
            .or_else(|error| {
                Ok(coracle_backup::time::parse_duration(value).ok_or(error)?.min(MAX_DURATION))
            }),
        Some(amount) => go::parse_duration(amount).map(|_| Duration::ZERO),
        None => go::parse_duration(value),
    }
}

/// Parses a number in Go's syntax, or a size with a unit. All numeric Coracle-specific flags are
/// byte counts.
pub(super) fn parse_number(value: &str) -> Option<u64> {
    let size = || value_syntax::bytes(value).filter(|bytes| *bytes < 1e19);
    go::parse_u64(value, 0).ok().or_else(|| Some(size()?.ceil() as u64))
}

/// The message for an invalid number. Go's flag package reduces strconv's errors to these two.
fn parse_error(error: go::NumberError) -> String {
    match error.kind {
        go::NumberErrorKind::Range => "value out of range".to_owned(),
        go::NumberErrorKind::Syntax => "parse error".to_owned(),
    }
}

/// The environment variable of the flag `name`.
pub(super) fn env_variable(name: &str) -> String {
    format!("ETCD_{}", name.to_uppercase().replace('-', "_"))
}

/// Printed after an error about a flag, and by `--help` before the flags.
pub(super) const USAGE: &str = "\
Usage:

  coracle serve [flags]
    Start a member. Omit 'serve' when the program is invoked as 'etcd'.

  coracle serve --version
    Show the version.

  coracle serve -h | --help
    Show this help.

  coracle serve --config-file
    Path to the configuration file (YAML or JSON). If set, other flags and variables are ignored.

  coracle ctl [flags] command
    Run etcdctl commands against a cluster.
";

/// The flags by section, for `--help`.
pub(super) fn help() -> String {
    let mut text = String::new();
    for (section, title) in SECTIONS {
        // Writing to a String cannot fail.
        _ = write!(text, "\n{title}:\n");
        for flag in FLAGS.iter().filter(|flag| flag.section == *section) {
            _ = write!(text, "  --{} '{}'\n    {}\n", flag.name, flag.default, flag.help_line());
            if flag.name == "feature-gates" {
                _ = text.write_str(&gates::help());
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::row::HelpSection;

    #[test]
    fn the_flag_table_is_consistent() {
        let names: BTreeSet<_> = FLAGS.iter().map(|flag| flag.name).collect();
        assert_eq!(names.len(), FLAGS.len(), "a name occurs twice");
        for flag in FLAGS {
            if !flag.default.is_empty() {
                assert_eq!(flag.check(flag.default), Ok(()), "{}", flag.name);
            }
            // `--auto-compaction-mode` is an etcd flag; only its value `space` is Coracle-specific.
            let says_so =
                flag.help.contains("(not in etcd)") && flag.name != "auto-compaction-mode";
            assert_eq!(flag.is_coracle_only, says_so, "{}", flag.name);
            match flag.effect {
                FlagEffect::AliasOf(name) => assert!(find(name).is_some(), "{name}"),
                FlagEffect::Gate(name) => assert!(gates::find(name).is_some(), "{name}"),
                FlagEffect::Supported | FlagEffect::Internal => {
                    assert!(flag.help.ends_with('.'), "{}", flag.name);
                }
                FlagEffect::Deprecated(words, _) => assert!(words.contains(flag.name)),
                FlagEffect::NoEffect(reason) | FlagEffect::Removed(reason) => {
                    assert!(!reason.is_empty())
                }
            }
        }
    }

    #[test]
    fn help_lists_every_flag_that_is_not_hidden() {
        let help = help();
        for flag in FLAGS {
            let public = flag.section != HelpSection::Hidden;
            assert_eq!(help.contains(&format!("  --{} '", flag.name)), public, "{}", flag.name);
        }
    }
}
