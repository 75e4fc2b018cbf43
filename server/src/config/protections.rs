//! Enforces that a protection that was asked for is in force, or the member does not start.
//!
//! The sources record each value that they discard as an [`UnusedValue`]. It is an error only if it
//! asks for a protection that no other value provides, so that an upgrade stops no protected
//! member. The checks read no file, because `check takeover` runs them on another machine. No
//! message includes a password.

use std::net::IpAddr;

use coracle_api::text;

use super::protection_table::{IfEmpty, PROTECTIONS, Protection};
use super::row::{Flag, FlagKind};
use super::sources::FlagValues;
use super::{auth, backup, flags, tls_rules, value_syntax};

/// A value that the operator wrote, and the member does not use.
#[derive(Debug)]
pub(super) struct UnusedValue {
    pub(super) flag: &'static Flag,
    /// The flag, variable or key, as it was written.
    pub(super) source: String,
    pub(super) value: String,
    pub(super) cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Empty,
    MisspeltVariable,
    /// The key is misspelt, or in the wrong group.
    UnknownKey,
    /// A later flag or key sets it again.
    Repeated,
    /// `--config-file` replaces flags and variables.
    ConfigFile,
    /// It is in a configuration file that is named, but not read.
    UnreadFile,
    /// It follows `---` in the configuration file.
    LaterDocument,
    /// The preceding flag lacks its value, and took this flag instead.
    ConsumedAsValue,
}

pub(super) fn find(flag: &str) -> Option<&'static Protection> {
    PROTECTIONS.iter().find(|protection| protection.flag == flag)
}

/// One message for each protection that `values` ask for but do not provide.
pub(super) fn missing(values: &FlagValues) -> Vec<String> {
    let lost = values.unused.iter().filter_map(|unused| describe_loss(values, unused));
    lost.chain(tls_rules::violations(values))
        .chain(idle_backup_settings(values))
        .chain(auth::weakened_settings(values))
        .chain(unmatchable_entries(values))
        .collect()
}

/// Whether the effective value of the flag `name` asks for more than its default provides.
pub(super) fn is_requested(values: &FlagValues, name: &str) -> bool {
    match flags::find(name) {
        Some(_) if name == backup::ENCRYPT_TO_FLAG => backup::has_key_setting(values),
        Some(flag) => is_request(flag, values.get(name)),
        None => false,
    }
}

fn is_request(flag: &Flag, value: &str) -> bool {
    let (number, default) = (flags::parse_number(value), flags::parse_number(flag.default));
    let duration = |text| flags::parse_duration(flag.name, text).ok();
    match (flag.name, flag.kind) {
        _ if value.is_empty() => false,
        ("bcrypt-cost", _) => number > default,
        ("auth-token-ttl", _) => number < default && number != Some(0),
        // The default has no limit, which amounts to the newest version.
        ("tls-max-version", _) => value != "TLS1.3",
        ("cors" | "host-whitelist", _) if text::split_list(value).any(|it| it == "*") => false,
        ("cors", _) => value.contains("://"),
        (_, FlagKind::List) => text::split_list(value).next().is_some(),
        (_, FlagKind::Bool) => value_syntax::boolean(value) != value_syntax::boolean(flag.default),
        (_, FlagKind::Duration) => duration(value) != duration(flag.default),
        (_, FlagKind::Number) => number != default,
        _ => value != flag.default,
    }
}

fn describe_loss(values: &FlagValues, unused: &UnusedValue) -> Option<String> {
    let UnusedValue { flag, source, value, cause } = unused;
    let Protection { flag: name, loss, if_empty, substitute } = find(flag.name)?;
    let is_request = match if_empty {
        IfEmpty::Error if value.is_empty() => true,
        IfEmpty::ErrorWithBackup if value.is_empty() => is_requested(values, "backup-to"),
        _ => is_request(flag, value),
    };
    let is_in_force = substitute.iter().chain([name]).any(|name| is_requested(values, name));
    if !is_request || is_in_force {
        return None;
    }
    let (problem, fix) = match cause {
        Cause::MisspeltVariable => {
            ("is not a known variable", format!("rename it to {}", flags::env_variable(name)))
        }
        Cause::UnknownKey => {
            ("is not a known key", format!("to set {name}, correct its name or indentation"))
        }
        _ if value.is_empty() => ("is empty", format!("give --{name} a value, or remove it")),
        Cause::Empty | Cause::Repeated => ("is overridden", format!("set --{name} only once")),
        Cause::ConfigFile => (
            "has no effect: --config-file replaces all flags and variables",
            format!("set {name} in that file"),
        ),
        Cause::UnreadFile => ("is not read", "pass only that file, as --config-file".to_owned()),
        Cause::LaterDocument => ("follows `---`", "move it to the first document".to_owned()),
        Cause::ConsumedAsValue => {
            ("is taken as the value of the flag before it", "give that flag a value".to_owned())
        }
    };
    Some(format!("{source} {problem}, so this member would {loss}; {fix}"))
}

/// Backup settings that suggest a backup, or an encrypted one, where there is none.
fn idle_backup_settings(values: &FlagValues) -> Vec<String> {
    let is_on = |name: &str| is_requested(values, name);
    if !is_on("backup-to") {
        let names = PROTECTIONS.iter().map(|protection| protection.flag);
        let idle = names.filter(|name| name.starts_with("backup-") && is_on(name));
        let text = "has no effect without --backup-to, so this member would make no backup; set \
                    --backup-to, or remove it";
        return idle.map(|name| format!("--{name} {text}")).collect();
    }
    let is_idle = is_on("backup-identity") && !is_on("start-from-backup");
    let text = "--backup-identity has no effect without --start-from-backup, and this member would \
                not encrypt its backup; set --backup-encrypt-to, or remove it";
    Vec::from_iter((is_idle && !is_on(backup::ENCRYPT_TO_FLAG)).then(|| text.to_owned()))
}

/// Entries of `--host-whitelist` and `--cors` that no request can match.
fn unmatchable_entries(values: &FlagValues) -> impl Iterator<Item = String> {
    let is_host =
        |it: &str| it.parse::<IpAddr>().is_ok() || !it.contains([':', '/', '*', '[', ' ']);
    let is_origin = |it: &str| match it.split_once("://") {
        Some((_, host)) => {
            !host.is_empty() && !host.trim_end_matches('/').contains(['/', '*', ' '])
        }
        // The origin of sandboxed pages and local files.
        None => it == "null",
    };
    let entries = |name| values.list(name).into_iter().filter(|it| it != "*");
    let hosts = entries("host-whitelist").filter(move |it| !is_host(it)).map(|it| {
        format!("--host-whitelist has {it:?}, which matches no request; write only a host name")
    });
    let origins = entries("cors").filter(move |it| !is_origin(it)).map(|it| {
        format!(
            "--cors has {it:?}, which matches no page; write an origin, as in https://HOST:PORT"
        )
    });
    hosts.chain(origins)
}
