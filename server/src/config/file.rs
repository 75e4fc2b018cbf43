//! The configuration file (CFG-02): YAML, which includes JSON.
//!
//! Keys are flag names, except in a few nested groups. They are case-insensitive, as in Go's JSON.

use std::{fs, mem};

use coracle_api::go;
use coracle_api::go::format_io_error;
use serde::Deserialize;
use yaml_serde::{Deserializer, Number};

use super::flags;
use super::protections::Cause;
use super::row::{Flag, FlagKind};
use super::sources::FlagValues;
use super::yaml::{Entry, Yaml};
use super::{ConfigError, Warning, backup, lints, misspelling};

const TLS_GROUPS: [&str; 2] = ["client-transport-security", "peer-transport-security"];

/// Reads the configuration file, which replaces all flags and environment variables.
pub(super) fn read(path: &str) -> Result<FlagValues, ConfigError> {
    let content = fs::read(path).map_err(|error| {
        ConfigError::Verify(format!("open {path}: {}", format_io_error(&error)))
    })?;
    let (yaml, encoding, is_malformed) = encoding_rs::UTF_8.decode(&content);
    if is_malformed {
        return Err(ConfigError::Verify(format!(
            "{path} is not valid {}; it must be saved in UTF-8 or UTF-16",
            encoding.name()
        )));
    }
    let mut documents = Deserializer::from_str(&yaml).map(Yaml::deserialize);
    let parsed = documents
        .next()
        .unwrap_or(Ok(Yaml::Null))
        .map_err(|error| ConfigError::Verify(format!("error converting YAML to JSON: {error}")))?;
    let mut values = FlagValues::default();
    values.from_file = true;
    values.warnings.push(Warning::Text(format!(
        "loaded server configuration from {path}: other configuration command line flags and \
         environment variables will be ignored if provided"
    )));
    // The iterator repeats a syntax error for ever.
    let mut has_failed = false;
    let later = documents.take_while(|it| !mem::replace(&mut has_failed, it.is_err()));
    for document in later.filter(|document| !matches!(document, Ok(Yaml::Null))) {
        values.warnings.push(Warning::Text(format!(
            "{path} has settings after `---`; as in etcd, only its first document is used"
        )));
        if let Ok(document) = document {
            discard(&mut values, "", "", "", document, Cause::LaterDocument);
        }
    }
    match parsed {
        Yaml::Mapping(entries) => read_group(&mut values, entries, "", &yaml),
        Yaml::Null => Ok(()),
        _ => Err("expected flag names with values".to_owned()),
    }
    .map_err(|error| ConfigError::Verify(format!("{path}: {error}")))?;
    Ok(values)
}

/// Stores the entries of a nested group in `values`; `group` is empty for the top level. `yaml` is
/// the file's text.
fn read_group(
    values: &mut FlagValues,
    mut entries: Vec<Entry>,
    group: &str,
    yaml: &str,
) -> Result<(), String> {
    // Process nested groups last, so that their settings override the same flags outside the group,
    // where etcd ignores them.
    entries.sort_by_key(|entry| is_group(group, &entry.key.to_ascii_lowercase()));
    let mut entries = entries.into_iter();
    while let Some(Entry { key: written, value, is_merged }) = entries.next() {
        let key = written.to_ascii_lowercase();
        let dotted = dotted(group, &written);
        if let Some(last) = entries.as_slice().iter().rfind(|later| later.key == written) {
            let keys = flags::find(&flag_name(group, &key))
                .filter(|it| it.name == backup::ENCRYPT_TO_FLAG);
            if let Some(flag) = keys.filter(|_| !is_merged) {
                values.backup_keys.extend(flag_value(flag, value));
            } else if !is_merged && last.value != value {
                values.warnings.push(Warning::Text(format!(
                    "{dotted} is set again further down in the configuration file, or by a later \
                     `<<`; as in etcd, the last value counts"
                )));
                discard(values, group, &key, &dotted, value, Cause::Repeated);
            }
        } else if is_group(group, &key) {
            match value {
                Yaml::Mapping(entries) => read_group(values, entries, &key, yaml)?,
                Yaml::Null => {}
                _ => return Err(format!("invalid {written}")),
            }
        } else if let Some(flag) = flags::find(&flag_name(group, &key)) {
            read_value(values, flag, &dotted, value)?;
        } else {
            values.warn([format!("unknown key {dotted:?} in the configuration file")]);
            // A mapping with an anchor is a template for other keys.
            if !(matches!(value, Yaml::Mapping(_)) && yaml.contains(&format!("{written}: &"))) {
                discard(values, group, &key, &dotted, value, Cause::UnknownKey);
            }
        }
    }
    Ok(())
}

fn read_value(
    values: &mut FlagValues,
    flag: &'static Flag,
    dotted: &str,
    value: Yaml,
) -> Result<(), String> {
    let is_null = value == Yaml::Null;
    let value = flag_value(flag, value).ok_or_else(|| {
        format!(
            "invalid value for {dotted}: write it as for the flag --{}, not as a mapping",
            flag.name
        )
    })?;
    values.backup_keys.extend((flag.name == backup::ENCRYPT_TO_FLAG).then(|| value.clone()));
    // `join` rejects an empty `--join`, so that value is stored.
    if value.is_empty() && flag.name != "join" {
        let source = in_file(dotted);
        if lints::takes_one_value(flag) && !values.is_given(flag.name) {
            let warns = !lints::rejects_empty(flag.name);
            values.warn(warns.then(|| lints::empty_value_warning(&source, flag)));
        } else if !is_null && !flag.canonical().default.is_empty() {
            values.warnings.push(Warning::Text(format!(
                "{dotted} is empty in the configuration file, so its default applies"
            )));
        }
        values.discard(flag, &source, &value, Cause::Empty);
        return Ok(());
    }
    flag.check(&value).map_err(|error| format!("invalid value {value:?} for {dotted}: {error}"))?;
    if values.is_given(flag.name) && values.get(flag.name) != value {
        values.warnings.push(Warning::Text(format!(
            "{dotted} overrides another key of the configuration file for --{}",
            flag.name
        )));
        let earlier = values.string(flag.name);
        values.discard(flag, &in_file(flag.name), &earlier, Cause::Repeated);
    }
    values.set(flag, value)
}

/// Records the settings that `key` of `group`, or the keys below it, were meant to make. `path` is
/// the key with its parents, as written.
fn discard(values: &mut FlagValues, group: &str, key: &str, path: &str, value: Yaml, cause: Cause) {
    let name = flag_name(group, key);
    let names = [name.as_str(), key, path];
    if let Some(flag) = names.into_iter().find_map(misspelling::flag_of_key) {
        let value = flag_value(flag, value).unwrap_or_else(|| "a mapping".to_owned());
        values.discard(flag, &in_file(path), &value, cause);
    } else if let Yaml::Mapping(entries) = value {
        let meant = TLS_GROUPS.into_iter().find(|it| misspelling::typos("", it, key).is_some());
        let group = meant.unwrap_or(if is_group(group, key) { key } else { group });
        for Entry { key, value, .. } in entries {
            discard(values, group, &key.to_ascii_lowercase(), &dotted(path, &key), value, cause);
        }
    }
}

fn dotted(parent: &str, key: &str) -> String {
    if parent.is_empty() { key.to_owned() } else { format!("{parent}.{key}") }
}

fn in_file(key: &str) -> String {
    format!("{key} in the configuration file")
}

fn is_group(group: &str, key: &str) -> bool {
    match group {
        "" => TLS_GROUPS.contains(&key) || matches!(key, "socket-options" | "discovery-config"),
        "discovery-config" => matches!(key, "secure" | "auth"),
        _ => false,
    }
}

/// The name of the flag that corresponds to `key` in `group`.
fn flag_name(group: &str, key: &str) -> String {
    match (group, key) {
        ("client-transport-security", "allowed-cn" | "allowed-hostname") => {
            format!("client-cert-{key}")
        }
        ("client-transport-security", "crl-file") => "client-crl-file".to_owned(),
        ("peer-transport-security", "allowed-cn" | "allowed-hostname") => {
            format!("peer-cert-{key}")
        }
        ("peer-transport-security", _) => format!("peer-{key}"),
        ("socket-options", _) => format!("socket-{key}"),
        ("auth", "username") => "discovery-user".to_owned(),
        ("discovery-config" | "secure" | "auth", _) => format!("discovery-{key}"),
        _ => key.to_owned(),
    }
}

/// Formats a YAML number as a flag value. `8e9` is accepted as an integer, since conversion to JSON
/// may write it that way.
fn format_number(kind: FlagKind, number: &Number) -> String {
    let is_counted = matches!(
        kind,
        FlagKind::Number | FlagKind::Unsigned32 | FlagKind::Signed | FlagKind::Duration
    );
    let whole = |float: &f64| is_counted && number.is_f64() && float.fract() == 0.0;
    let text = match number.as_f64().filter(whole) {
        Some(float) => format!("{float:.0}"),
        None => number.to_string(),
    };
    if kind == FlagKind::Duration { text + "ns" } else { text }
}

/// Converts a YAML value to the string that `flag` expects; `None` for a non-empty mapping.
fn flag_value(flag: &'static Flag, value: Yaml) -> Option<String> {
    Some(match value {
        Yaml::Text(text) => normalize_yaml_1_1(flag.canonical().kind, flag.trim_value(&text)),
        Yaml::Number(number) => format_number(flag.canonical().kind, &number),
        Yaml::List(items) => {
            let mut texts =
                items.into_iter().map(|item| flag_value(flag, item)).collect::<Option<Vec<_>>>()?;
            texts.retain(|text| !text.is_empty());
            texts.join(",")
        }
        Yaml::Mapping(entries) if !entries.is_empty() => return None,
        Yaml::Null | Yaml::Mapping(_) => String::new(),
    })
}

/// Converts YAML 1.1 booleans and numbers (`yes`, `off`, `1_000`), which etcd accepts, to flag
/// syntax.
fn normalize_yaml_1_1(kind: FlagKind, text: &str) -> String {
    let digits = text.replace('_', "");
    let number = go::parse_i64(&digits, 0)
        .map(Number::from)
        .or_else(|_| digits.parse::<f64>().map(Number::from));
    match (kind, text.to_ascii_lowercase().as_str(), number) {
        (FlagKind::Bool, "y" | "yes" | "on", _) => "true".to_owned(),
        (FlagKind::Bool, "n" | "no" | "off", _) => "false".to_owned(),
        (
            FlagKind::Number | FlagKind::Unsigned32 | FlagKind::Signed | FlagKind::Duration,
            _,
            Ok(number),
        ) if digits != text => format_number(kind, &number),
        _ => text.to_owned(),
    }
}
