//! Lints for Coracle-specific settings that have no effect, or probably not the intended one.
//!
//! A value that cannot be intended is an error, and `protections` rejects those that drop a
//! protection. The others get a warning: templates leave values empty, one file often serves
//! members with different features, and an odd password or backup name may be the one that is
//! stored. No message includes a password.

use std::time::Duration;

use coracle_api::{go, text};

use super::protection_table::IfEmpty;
use super::row::{Flag, FlagKind, HelpSection};
use super::sources::FlagValues;
use super::table::FLAGS;
use super::{backup, flags, protections};

/// A shorter duration is probably a number of seconds or hours without its unit.
const MIN_PLAUSIBLE_DURATION: Duration = Duration::from_millis(1);

/// Whether an empty value of the flag `name` is an error from every source, so that it needs no
/// warning.
pub(super) fn rejects_empty(name: &str) -> bool {
    name == "join" || protections::find(name).is_some_and(|it| it.if_empty == IfEmpty::Error)
}

/// Whether `flag` is Coracle-specific and single-valued, so that an empty or repeated value loses a
/// setting.
pub(super) fn takes_one_value(flag: &Flag) -> bool {
    flag.is_coracle_only && flag.name != backup::ENCRYPT_TO_FLAG
}

/// Whether a warning is logged if another value replaces one of `flag`.
pub(super) fn warns_if_overridden(flag: &Flag) -> bool {
    takes_one_value(flag) || matches!(flag.section, HelpSection::Security | HelpSection::Auth)
}

/// The warning about an empty value. `source` names the flag, the variable or the file's key.
pub(super) fn empty_value_warning(source: &str, flag: &Flag) -> String {
    match flag.default {
        "" => format!("{source} is empty, so it counts as not set"),
        default => format!("{source} is empty, so its default {default} applies"),
    }
}

pub(super) fn repeated_flag_warning(flag: &Flag) -> String {
    let is_list = matches!(flag.kind, FlagKind::List | FlagKind::Urls);
    let advice = if is_list { "; to use several, separate them with commas" } else { "" };
    format!("--{} is given more than once, and only the last value counts{advice}", flag.name)
}

/// Rejects `--flag $UNSET --other`, where the shell has dropped the empty value, so that `--flag`
/// would consume the `next` argument.
pub(super) fn check_has_value(flag: &Flag, next: &str) -> Result<(), String> {
    let other = next.strip_prefix("--").and_then(|it| flags::find(it.split('=').next()?));
    other.map_or(Ok(()), |other| {
        Err(format!("--{} has no value: the next argument is the flag --{}", flag.name, other.name))
    })
}

/// The warning about a flag or variable, named `source`, that is ignored in favour of the
/// configuration file, whose content is `values`.
pub(super) fn file_override_warning(
    values: &FlagValues,
    flag: &Flag,
    source: &str,
    value: &str,
) -> Option<String> {
    (warns_if_overridden(flag) && !["", values.get(flag.name)].contains(&value)).then(|| {
        format!(
            "{source} has no effect: --config-file replaces all flags and variables; set {} in \
             that file",
            flag.name
        )
    })
}

/// Rejects implausible durations among the effective values.
pub(super) fn check(values: &FlagValues) -> Result<(), String> {
    let durations = FLAGS.iter().filter(|it| it.is_coracle_only && it.kind == FlagKind::Duration);
    durations.filter(|flag| values.is_given(flag.name)).try_for_each(|Flag { name, .. }| {
        check_duration(name, values.get(name), values.duration(name))
    })
}

fn check_duration(name: &str, written: &str, duration: Duration) -> Result<(), String> {
    if written.starts_with('-') {
        return Err(format!("--{name} is negative; specify 0 or more"));
    }
    if !duration.is_zero() && duration < MIN_PLAUSIBLE_DURATION {
        return Err(format!(
            "--{name} is only {}; in the configuration file, a number without a unit means \
             nanoseconds",
            go::format_duration(duration)
        ));
    }
    Ok(())
}

/// The warnings about the effective values.
pub(super) fn warnings(values: &FlagValues) -> Vec<String> {
    let mut warnings = Vec::new();
    for flag in FLAGS.iter().filter(|flag| flag.is_coracle_only && values.is_given(flag.name)) {
        let name = flag.name;
        if values.get(name).is_empty() {
            warnings.extend(
                (!rejects_empty(name)).then(|| empty_value_warning(&format!("--{name}"), flag)),
            );
        } else if let Some(cause) = no_effect_reason(values, flag) {
            warnings.push(format!("--{name} has no effect {cause}"));
        } else if let Some(doubt) = suspicious_value(values, flag) {
            warnings.push(format!("--{name} {doubt}"));
        }
    }
    warnings
}

fn no_effect_reason(values: &FlagValues, flag: &Flag) -> Option<&'static str> {
    let name = flag.name;
    let is_disabled = match flag.kind {
        FlagKind::Bool => !values.boolean(name),
        FlagKind::Duration => values.duration(name).is_zero() && !name.starts_with("backup-"),
        _ => false,
    };
    let lacks = |other: &str| values.get(other).is_empty();
    match name {
        _ if is_disabled => None,
        _ if name.starts_with("backup-") && lacks("backup-to") => {
            Some("without --backup-to: this member makes no backup")
        }
        _ if name.starts_with("join-") && lacks("join") => Some("without --join"),
        _ if name.starts_with("standby-") && lacks("standby-of") => Some("without --standby-of"),
        "backup-identity" if !values.boolean("start-from-backup") => {
            Some("without --start-from-backup; --backup-encrypt-to enables encryption")
        }
        "start-from-backup" | "start-from-snapshot"
            if !lacks("join") && !is_in_initial_cluster(values) =>
        {
            Some(
                "because --initial-cluster does not list this member: with --join, it can then \
                 only join a running cluster",
            )
        }
        "console-write" if lacks("listen-console-urls") => Some("without --listen-console-urls"),
        "scrub-interval" if !values.boolean("self-healing") => Some("with --self-healing=false"),
        "gateway-error-key" if !values.boolean("enable-grpc-gateway") => {
            Some("with --enable-grpc-gateway=false")
        }
        "former-peers-wait"
            if lacks("join")
                && !values.boolean("start-from-backup")
                && !values.boolean("start-from-snapshot")
                && values.is_default("initial-advertise-peer-urls") =>
        {
            Some("with the default of --initial-advertise-peer-urls")
        }
        _ => None,
    }
}

fn is_in_initial_cluster(values: &FlagValues) -> bool {
    let members = coracle_net::urls::parse_initial_cluster(values.get("initial-cluster"));
    members.unwrap_or_default().iter().any(|(name, _)| name == values.get("name"))
}

/// Describes a suspicious value of `flag`. The caller prepends the flag's name.
fn suspicious_value(values: &FlagValues, flag: &Flag) -> Option<String> {
    let value = values.get(flag.name);
    let text = match flag.name {
        "backup-log-bytes" if values.number(flag.name) == 0 => {
            return Some(format!("is 0, so its default {} applies", flag.default));
        }
        "backup-to" if value.starts_with('$') || value.contains("${") || value.contains("$(") => {
            "contains an unexpanded variable, which is treated as part of the name"
        }
        "backup-to" if value.contains(" #") || value.contains("\t#") => {
            "has a comment after its value, which is treated as part of the name"
        }
        "backup-to" if value.contains(',') => {
            "takes one destination; the comma is treated as part of the name"
        }
        "join-user" if value.contains(':') && !values.get("join-password").is_empty() => {
            "contains a colon, which is treated as part of the name because --join-password is set"
        }
        "join-user" => return suspicious_password(value.split_once(':')?.1),
        "join-password" => return suspicious_password(value),
        _ => return None,
    };
    Some(text.to_owned())
}

/// Describes suspicious characters in `password`. The caller prepends the setting's name.
pub(super) fn suspicious_password(password: &str) -> Option<String> {
    let what = if password.trim() != password {
        "spaces or a line break around the password"
    } else if text::unquoted(password) != password {
        "quotes around the password"
    } else if password.contains(char::is_control) {
        "control characters in the password"
    } else {
        return None;
    };
    Some(format!("has {what}, which are treated as part of it"))
}
