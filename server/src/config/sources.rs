//! The sources of values: flags and environment variables, or a configuration file instead of both
//! (CFG-01 to CFG-03).
//!
//! A value is checked when it is read, so that the error names the flag, the variable or the key.

use std::collections::BTreeMap;
use std::path::Path;

use coracle_api::go;

use super::flags;
use super::gates::{self, FeatureGates};
use super::protections::{Cause, UnusedValue};
use super::row::{Flag, FlagEffect, FlagKind};
use super::table::FLAGS;
use super::value_syntax;
use super::{ConfigError, ParsedCommand, Warning, backup, file, lints, misspelling};

/// The values by flag name, and the warnings to log later.
#[derive(Debug, Default)]
pub(super) struct FlagValues {
    explicit_values: BTreeMap<&'static str, ExplicitValue>,
    pub(super) gates: FeatureGates,
    /// Feature gates that were set by deprecated flags, as (flag, gate, value).
    legacy_gates: Vec<(&'static str, &'static str, String)>,
    pub(super) from_file: bool,
    /// Whether `--container` has chosen the data directory.
    pub(super) has_container_dir: bool,
    /// Every value of `--backup-encrypt-to` from any source, even if it is empty or overridden.
    pub(super) backup_keys: Vec<String>,
    /// The values that the sources have discarded, which may ask for a protection.
    pub(super) unused: Vec<UnusedValue>,
    pub(super) warnings: Vec<Warning>,
}

#[derive(Debug)]
struct ExplicitValue {
    /// The flag name that set the value, which may be a deprecated alias.
    flag_name: &'static str,
    value: String,
}

impl FlagValues {
    /// The value of the flag `name`, which must be in the table.
    pub(super) fn get(&self, name: &str) -> &str {
        debug_assert!(flags::find(name).is_some(), "there is no flag --{name}");
        let default = flags::find(name).map_or("", |flag| flag.default);
        self.explicit_values.get(name).map_or(default, |given| given.value.as_str())
    }

    pub(super) fn is_given(&self, name: &str) -> bool {
        debug_assert!(flags::find(name).is_some(), "there is no flag --{name}");
        self.explicit_values.contains_key(name)
    }

    pub(super) fn warn(&mut self, texts: impl IntoIterator<Item = String>) {
        self.warnings.extend(texts.into_iter().map(Warning::Text));
    }

    /// Records that `source` gives `flag` a value that is not used.
    pub(super) fn discard(&mut self, flag: &'static Flag, source: &str, value: &str, cause: Cause) {
        let (source, value) = (source.to_owned(), flag.trim_value(value).to_owned());
        self.unused.push(UnusedValue { flag, source, value, cause });
    }

    /// Stores a validated value.
    pub(super) fn set(&mut self, flag: &'static Flag, value: String) -> Result<(), String> {
        let name = flag.name;
        let mut warn = |text| self.warnings.push(Warning::Text(text));
        match flag.effect {
            FlagEffect::NoEffect(reason) => warn(format!("--{name} has no effect: {reason}")),
            FlagEffect::Deprecated(words, reason) => {
                warn(format!("{words} It has no effect: {reason}"))
            }
            FlagEffect::Removed(reason) => {
                warn(format!("--{name} was removed from etcd: {reason}"))
            }
            FlagEffect::AliasOf(canonical) => {
                warn(format!("--{name} is deprecated: use --{canonical}"))
            }
            FlagEffect::Gate(gate) => {
                warn(format!("--{name} is deprecated: use --feature-gates={gate}={value}"));
                return self.set_gate(name, gate, value);
            }
            FlagEffect::Supported | FlagEffect::Internal => {}
        }
        let canonical = flag.canonical();
        if let Some(earlier) =
            self.explicit_values.get(canonical.name).filter(|given| given.flag_name != name)
        {
            let other = earlier.flag_name;
            return Err(format!(
                "both --{other} and --{name} flags are set. Use only --{}",
                canonical.name
            ));
        }
        if canonical.kind == FlagKind::Gates {
            self.gates = gates::parse(&value)?;
            // Reapply the gates set by deprecated flags, so that the order of the flags does not
            // matter.
            for (flag, gate, value) in std::mem::take(&mut self.legacy_gates) {
                self.set_gate(flag, gate, value)?;
            }
        }
        self.explicit_values.insert(canonical.name, ExplicitValue { flag_name: name, value });
        Ok(())
    }

    /// Sets a feature gate through its deprecated flag.
    fn set_gate(
        &mut self,
        flag: &'static str,
        gate: &'static str,
        value: String,
    ) -> Result<(), String> {
        let on = go::parse_bool(&value)?;
        if self.gates.is_given(gate) {
            let gated = self.gates.is_enabled(gate);
            return Err(format!(
                "cannot specify both flags: --{flag}={on} and --feature-gates={gate}={gated} at \
                 the same time, please just use --feature-gates={gate}={gated}"
            ));
        }
        if let Some(gate) = gates::find(gate) {
            self.gates.set(gate, on);
        }
        self.legacy_gates.push((flag, gate, value));
        Ok(())
    }
}

/// Collects the values from all sources. Returns `Ok(Err(_))` if the command line asks for the help
/// or the version instead.
pub(super) fn collect_values(
    arguments: &[String],
    environment: &[(String, String)],
) -> Result<Result<FlagValues, ParsedCommand>, ConfigError> {
    let flags = match read_flags(arguments)? {
        Ok(flags) => flags,
        Err(parsed) => return Ok(Err(parsed)),
    };
    let variable = environment.iter().find(|(name, _)| name == CONFIG_FILE_VARIABLE);
    let mut named = flags.config_file.iter().chain(variable.map(|(_, path)| path));
    let path = named.find(|path| !path.is_empty());
    let mut values = match path {
        Some(path) => {
            let mut values = file::read(path)?;
            discard_for_file(&mut values, &flags.flags, environment);
            values
        }
        None => from_flags_and_environment(&flags.flags, environment)?,
    };
    // etcd ignores `--config`, which is easily mistaken for `--config-file`.
    let obsolete = flags.flags.iter().filter(|(flag, _)| flag.name == "config").map(|(_, it)| it);
    let names_file = |name: &str| {
        name == "ETCD_CONFIG" || misspelling::typos("etcd", "config-file", name).is_some()
    };
    let variables = environment.iter().filter(|(name, _)| names_file(name)).map(|(_, it)| it);
    for other in flags.unread_files.iter().chain(obsolete).chain(variables) {
        if Some(other) != path {
            discard_file(&mut values, other);
        }
    }
    discard_misspelt_variables(&mut values, environment);
    values.unused.extend(flags.unused);
    let keys = environment
        .iter()
        .filter(|(name, _)| *name == flags::env_variable(backup::ENCRYPT_TO_FLAG));
    values.backup_keys.extend(keys.map(|(_, value)| value.clone()).chain(flags.backup_keys));
    values.warn(flags.warnings);
    if values.boolean("container") {
        let host = environment.iter().find(|(name, _)| name == "HOSTNAME");
        let host = host.map_or("localhost", |(_, host)| host);
        apply_container_defaults(&mut values, host).map_err(ConfigError::Verify)?;
    }
    Ok(Ok(values))
}

const CONFIG_FILE_VARIABLE: &str = "ETCD_CONFIG_FILE";

fn flag_of_variable(variable: &str) -> Option<&'static Flag> {
    variable.strip_prefix("ETCD_")?;
    FLAGS.iter().find(|flag| flags::env_variable(flag.name) == variable)
}

/// Records the flags and variables that the configuration file replaces.
fn discard_for_file(
    values: &mut FlagValues,
    given: &[(&'static Flag, String)],
    environment: &[(String, String)],
) {
    let arguments = given.iter().map(|(flag, value)| (*flag, format!("--{}", flag.name), value));
    let variables = environment
        .iter()
        .filter_map(|(name, value)| Some((flag_of_variable(name)?, name.clone(), value)));
    for (flag, source, value) in arguments.chain(variables) {
        values.warn(lints::file_override_warning(values, flag, &source, flag.trim_value(value)));
        values.discard(flag, &source, value, Cause::ConfigFile);
    }
}

/// Records the settings in `path`, a configuration file that is named but not used.
fn discard_file(values: &mut FlagValues, path: &str) {
    // Reading a pipe could block.
    let Some(Ok(other)) = Path::new(path).is_file().then(|| file::read(path)) else { return };
    for flag in FLAGS.iter().filter(|flag| other.is_given(flag.name)) {
        let source = format!("{} in {path}", flag.name);
        values.discard(flag, &source, other.get(flag.name), Cause::UnreadFile);
    }
}

fn discard_misspelt_variables(values: &mut FlagValues, environment: &[(String, String)]) {
    for (variable, value) in environment.iter().filter(|(it, _)| flag_of_variable(it).is_none()) {
        if let Some(flag) = misspelling::flag_of_variable(variable) {
            values.discard(flag, variable, value, Cause::MisspeltVariable);
        }
    }
}

#[derive(Default)]
struct CommandLine {
    /// The flags in command-line order; the last value of a repeated flag wins.
    flags: Vec<(&'static Flag, String)>,
    backup_keys: Vec<String>,
    config_file: Option<String>,
    /// The values of `--config-file` that do not count.
    unread_files: Vec<String>,
    unused: Vec<UnusedValue>,
    version: bool,
    warnings: Vec<String>,
}

/// Parses Go's flag syntax: `-x=y`, `--x=y`, `-x y`, `--x y`, and `-x` for booleans. Everything
/// after the first argument that is not a flag is ignored.
fn read_flags(arguments: &[String]) -> Result<Result<CommandLine, ParsedCommand>, ConfigError> {
    let mut read = CommandLine::default();
    let mut arguments = arguments.iter().peekable();
    while let Some(argument) = arguments.next() {
        let body = argument.strip_prefix("--").or(argument.strip_prefix('-'));
        let body = match body {
            Some("") if argument == "--" => match arguments.next() {
                Some(junk) => return Err(ConfigError::Verify(invalid_flag_message(junk))),
                None => break,
            },
            None | Some("") => return Err(ConfigError::Verify(invalid_flag_message(argument))),
            Some(body) => body,
        };
        if body.starts_with(['-', '=']) {
            return Err(ConfigError::Usage(format!("bad flag syntax: {argument}")));
        }
        let (name, inline) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (body, None),
        };
        if matches!(name, "h" | "help") {
            return Ok(Err(ParsedCommand::Help { usage: flags::USAGE, flags: flags::help() }));
        }
        let flag = flags::find(name);
        let known = flag.is_some() || matches!(name, "config-file" | "version");
        if !known {
            return Err(ConfigError::Usage(format!("flag provided but not defined: -{name}")));
        }
        let is_bool = name == "version" || flag.is_some_and(Flag::is_bool);
        let next = arguments.peek().filter(|_| inline.is_none());
        if let (Some(flag), Some(next)) = (flag.filter(|flag| flag.is_coracle_only), next) {
            if !is_bool {
                lints::check_has_value(flag, next).map_err(ConfigError::Usage)?;
            } else if value_syntax::boolean(next).is_some() {
                let text = format!("{}; write --{name}={next}", invalid_flag_message(next));
                return Err(ConfigError::Verify(text));
            }
        }
        let value = match inline {
            Some(value) => value,
            None if is_bool => "true".to_owned(),
            None => arguments
                .next()
                .cloned()
                .ok_or_else(|| ConfigError::Usage(format!("flag needs an argument: -{name}")))?,
        };
        record_consumed_flag(&mut read, &value);
        record_flag(&mut read, name, flag, value)?;
    }
    if read.version { Ok(Err(ParsedCommand::Version)) } else { Ok(Ok(read)) }
}

/// Records `value` if it is itself a flag: in `--other $UNSET --client-cert-auth`, the first flag
/// consumes the second as its value.
fn record_consumed_flag(read: &mut CommandLine, value: &str) {
    let Some(body) = value.strip_prefix("--").or(value.strip_prefix('-')) else { return };
    let (name, value) = body.split_once('=').unwrap_or((body, "true"));
    read.backup_keys.extend((name == backup::ENCRYPT_TO_FLAG).then(|| value.to_owned()));
    read.unread_files.extend((name == "config-file").then(|| value.to_owned()));
    if let Some(flag) = flags::find(name) {
        read.discard(flag, value.to_owned(), Cause::ConsumedAsValue);
    }
}

impl CommandLine {
    fn discard(&mut self, flag: &'static Flag, value: String, cause: Cause) {
        self.unused.push(UnusedValue { flag, source: format!("--{}", flag.name), value, cause });
    }
}

fn record_flag(
    read: &mut CommandLine,
    name: &str,
    flag: Option<&'static Flag>,
    value: String,
) -> Result<(), ConfigError> {
    let invalid_bool = |error: &str| {
        ConfigError::Usage(format!("invalid boolean value {value:?} for -{name}: {error}"))
    };
    let Some(flag) = flag else {
        if name == "version" {
            read.version = go::parse_bool(&value).map_err(|_| invalid_bool("parse error"))?;
        } else {
            read.unread_files.extend(read.config_file.replace(value));
        }
        return Ok(());
    };
    read.backup_keys.extend((name == backup::ENCRYPT_TO_FLAG).then(|| value.clone()));
    let value = flag.trim_value(&value).to_owned();
    flag.check(&value).map_err(|error| {
        if flag.is_bool() {
            invalid_bool(&error)
        } else {
            ConfigError::Usage(format!("invalid value {value:?} for flag -{name}: {error}"))
        }
    })?;
    let earlier = read.flags.extract_if(.., |(earlier, _)| earlier.name == flag.name).last();
    if let Some((_, earlier)) = earlier.filter(|(_, earlier)| *earlier != value) {
        let warning = lints::warns_if_overridden(flag).then(|| lints::repeated_flag_warning(flag));
        read.warnings.extend(warning);
        read.discard(flag, earlier, Cause::Repeated);
    }
    read.flags.push((flag, value));
    Ok(())
}

fn invalid_flag_message(argument: &str) -> String {
    format!("{argument:?} is not a valid flag")
}

/// Collects the values of the flags, and of the `ETCD_…` variables for flags that are not given.
fn from_flags_and_environment(
    flags: &[(&'static Flag, String)],
    environment: &[(String, String)],
) -> Result<FlagValues, ConfigError> {
    let mut values = FlagValues::default();
    let on_command_line: Vec<_> = flags.iter().map(|(flag, _)| flag.name).collect();
    for (flag, value) in flags {
        if value.is_empty() {
            values.discard(flag, &format!("--{}", flag.name), value, Cause::Empty);
        }
        values.set(flag, value.clone()).map_err(ConfigError::Verify)?;
    }
    for (variable, value) in environment {
        if !variable.starts_with("ETCD_") || variable == CONFIG_FILE_VARIABLE {
            continue;
        }
        if variable == "ETCD_VERSION" {
            values.warnings.push(Warning::SpecialVariable(value.clone()));
            continue;
        }
        let Some(flag) = flag_of_variable(variable) else {
            values.warn((variable == "ETCD_ROOT_PASSWORD" && !value.is_empty()).then(|| {
                format!("{variable} does not enable authentication; use --root-password-file")
            }));
            // The value is not shown, because it may be a password.
            values.warnings.push(Warning::UnknownVariable(variable.clone()));
            continue;
        };
        if on_command_line.contains(&flag.name) {
            return Err(ConfigError::Shadowed { variable: variable.clone() });
        }
        let value = flag.trim_value(value);
        // `join` rejects an empty `--join`, so that value is stored.
        if value.is_empty() && flag.name != "join" {
            let warns = lints::takes_one_value(flag) && !lints::rejects_empty(flag.name);
            values.warn(warns.then(|| lints::empty_value_warning(variable, flag)));
            values.discard(flag, variable, value, Cause::Empty);
            continue;
        }
        flag.check(value).map_err(|error| {
            ConfigError::Verify(format!("invalid value {value:?} for {variable}: {error}"))
        })?;
        values.set(flag, value.to_owned()).map_err(ConfigError::Verify)?;
    }
    Ok(values)
}

/// Applies the defaults for a member in a container with the host name `host`.
fn apply_container_defaults(values: &mut FlagValues, host: &str) -> Result<(), String> {
    values.has_container_dir = !values.is_given("data-dir");
    for (name, value) in [
        ("data-dir", "/var/lib/coracle".to_owned()),
        ("listen-client-urls", "http://0.0.0.0:2379".to_owned()),
        ("advertise-client-urls", format!("http://{host}:2379")),
    ] {
        if let Some(flag) = flags::find(name).filter(|_| !values.is_given(name)) {
            values.set(flag, value)?;
        }
    }
    Ok(())
}
