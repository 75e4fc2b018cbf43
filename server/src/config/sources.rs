//! The sources of values: flags and environment variables, or a configuration file instead of both
//! (CFG-01 to CFG-03).
//!
//! A value is checked when it is read, so that the error names the flag, the variable or the key.

use std::collections::BTreeMap;

use coracle_api::go;

use super::flags;
use super::gates::{self, FeatureGates};
use super::row::{Effect, Flag, Kind};
use super::spelling;
use super::table::FLAGS;
use super::{ConfigError, Parsed, Warning, backup, file, own};

/// The values by flag name, and the warnings to log later.
#[derive(Debug, Default)]
pub(super) struct Values {
    given: BTreeMap<&'static str, Given>,
    pub(super) gates: FeatureGates,
    /// Feature gates that were set by old flags: flag, gate, value.
    former: Vec<(&'static str, &'static str, String)>,
    pub(super) from_file: bool,
    /// Whether `--container` has chosen the data directory.
    pub(super) has_container_dir: bool,
    /// Each value for [`backup::KEYS`] from any source, also if it is empty or overridden.
    pub(super) backup_keys: Vec<String>,
    pub(super) warnings: Vec<Warning>,
}

#[derive(Debug)]
struct Given {
    /// The name under which it was given.
    by: &'static str,
    value: String,
}

impl Values {
    /// The value of the flag `name`, which must be in the table.
    pub(super) fn get(&self, name: &str) -> &str {
        debug_assert!(flags::find(name).is_some(), "there is no flag --{name}");
        let default = flags::find(name).map_or("", |flag| flag.default);
        self.given.get(name).map_or(default, |given| given.value.as_str())
    }

    pub(super) fn is_given(&self, name: &str) -> bool {
        debug_assert!(flags::find(name).is_some(), "there is no flag --{name}");
        self.given.contains_key(name)
    }

    pub(super) fn warn(&mut self, texts: impl IntoIterator<Item = String>) {
        self.warnings.extend(texts.into_iter().map(Warning::Text));
    }

    /// Stores a value that was checked.
    pub(super) fn set(&mut self, flag: &'static Flag, value: String) -> Result<(), String> {
        let name = flag.name;
        let mut warn = |text| self.warnings.push(Warning::Text(text));
        match flag.effect {
            Effect::Accepted(reason) => warn(format!("--{name} has no effect: {reason}")),
            Effect::Deprecated(words, reason) => {
                warn(format!("{words} It has no effect: {reason}"))
            }
            Effect::Removed(reason) => warn(format!("--{name} was removed from etcd: {reason}")),
            Effect::Former(today) => warn(format!("--{name} is deprecated: use --{today}")),
            Effect::Gate(gate) => {
                warn(format!("--{name} is deprecated: use --feature-gates={gate}={value}"));
                return self.set_gate(name, gate, value);
            }
            Effect::Acts | Effect::Internal => {}
        }
        let today = flag.today();
        if let Some(earlier) = self.given.get(today.name).filter(|given| given.by != name) {
            let other = earlier.by;
            return Err(format!(
                "both --{other} and --{name} flags are set. Use only --{}",
                today.name
            ));
        }
        if today.kind == Kind::Gates {
            self.gates = gates::parse(&value)?;
            // Set last, so that the order of the flags does not matter.
            for (flag, gate, value) in std::mem::take(&mut self.former) {
                self.set_gate(flag, gate, value)?;
            }
        }
        self.given.insert(today.name, Given { by: name, value });
        Ok(())
    }

    /// Sets a feature gate by its old flag.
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
        self.former.push((flag, gate, value));
        Ok(())
    }
}

/// The values from all sources, or what else the command line asks for.
pub(super) fn gather(
    arguments: &[String],
    environment: &[(String, String)],
) -> Result<Result<Values, Parsed>, ConfigError> {
    let flags = match read_flags(arguments)? {
        Ok(flags) => flags,
        Err(parsed) => return Ok(Err(parsed)),
    };
    let variable = environment.iter().find(|(name, _)| name == CONFIG_FILE_VARIABLE);
    let path = flags.config_file.as_ref().or(variable.map(|(_, path)| path));
    let mut values = match path.filter(|path| !path.is_empty()) {
        Some(path) => {
            let mut values = file::read(path)?;
            values.warn(own::replaced_by_file(&values, &flags.given, environment));
            values
        }
        None => from_flags_and_environment(flags.given, environment)?,
    };
    let keys = environment.iter().filter(|(name, _)| *name == flags::variable(backup::KEYS));
    values.backup_keys.extend(keys.map(|(_, value)| value.clone()).chain(flags.backup_keys));
    values.warn(flags.warnings);
    if values.boolean("container") {
        let host = environment.iter().find(|(name, _)| name == "HOSTNAME");
        let host = host.map_or("localhost", |(_, host)| host);
        in_container(&mut values, host).map_err(ConfigError::verify)?;
    }
    Ok(Ok(values))
}

const CONFIG_FILE_VARIABLE: &str = "ETCD_CONFIG_FILE";

#[derive(Default)]
struct Flags {
    /// In the given order; the last value of a repeated flag counts.
    given: Vec<(&'static Flag, String)>,
    backup_keys: Vec<String>,
    config_file: Option<String>,
    version: bool,
    warnings: Vec<String>,
}

/// Parses Go's flag syntax: `-x=y`, `--x=y`, `-x y`, `--x y`, and `-x` for booleans. Everything
/// after the first argument that is not a flag is ignored.
fn read_flags(arguments: &[String]) -> Result<Result<Flags, Parsed>, ConfigError> {
    let mut read = Flags::default();
    let mut arguments = arguments.iter().peekable();
    while let Some(argument) = arguments.next() {
        let body = argument.strip_prefix("--").or(argument.strip_prefix('-'));
        let body = match body {
            Some("") if argument == "--" => match arguments.next() {
                Some(junk) => return Err(ConfigError::verify(not_a_flag(junk))),
                None => break,
            },
            None | Some("") => return Err(ConfigError::verify(not_a_flag(argument))),
            Some(body) => body,
        };
        if body.starts_with(['-', '=']) {
            return Err(ConfigError::usage(format!("bad flag syntax: {argument}")));
        }
        let (name, inline) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (body, None),
        };
        if matches!(name, "h" | "help") {
            return Ok(Err(Parsed::Help { usage: flags::USAGE, flags: flags::help() }));
        }
        let flag = flags::find(name);
        let known = flag.is_some() || matches!(name, "config-file" | "version");
        if !known {
            return Err(ConfigError::usage(format!("flag provided but not defined: -{name}")));
        }
        let is_bool = name == "version" || flag.is_some_and(Flag::is_bool);
        let next = arguments.peek().filter(|_| inline.is_none());
        if let (Some(flag), Some(next)) = (flag.filter(|flag| flag.is_own), next) {
            if !is_bool {
                read.warnings.extend(own::swallowed(flag, next));
            } else if spelling::switch(next).is_some() {
                let text = format!("{}; write --{name}={next}", not_a_flag(next));
                return Err(ConfigError::verify(text));
            }
        }
        let value = match inline {
            Some(value) => value,
            None if is_bool => "true".to_owned(),
            None => arguments
                .next()
                .cloned()
                .ok_or_else(|| ConfigError::usage(format!("flag needs an argument: -{name}")))?,
        };
        // In `--other $UNSET --backup-encrypt-to=KEY`, the first flag has the second as its value.
        let swallowed = value.strip_prefix(&format!("--{}=", backup::KEYS));
        read.backup_keys.extend(swallowed.map(str::to_owned));
        take_flag(&mut read, name, flag, value)?;
    }
    if read.version { Ok(Err(Parsed::Version)) } else { Ok(Ok(read)) }
}

fn take_flag(
    read: &mut Flags,
    name: &str,
    flag: Option<&'static Flag>,
    value: String,
) -> Result<(), ConfigError> {
    let invalid_bool = |error: &str| {
        ConfigError::usage(format!("invalid boolean value {value:?} for -{name}: {error}"))
    };
    let Some(flag) = flag else {
        if name == "version" {
            read.version = go::parse_bool(&value).map_err(|_| invalid_bool("parse error"))?;
        } else {
            read.config_file = Some(value);
        }
        return Ok(());
    };
    read.backup_keys.extend((name == backup::KEYS).then(|| value.clone()));
    let value = flag.meant(&value).to_owned();
    flag.check(&value).map_err(|error| {
        if flag.is_bool() {
            invalid_bool(&error)
        } else {
            ConfigError::usage(format!("invalid value {value:?} for flag -{name}: {error}"))
        }
    })?;
    let earlier = read.given.extract_if(.., |(earlier, _)| earlier.name == flag.name).last();
    if own::takes_one_value(flag) && earlier.is_some_and(|(_, earlier)| earlier != value) {
        read.warnings.push(own::repeated(flag));
    }
    read.given.push((flag, value));
    Ok(())
}

fn not_a_flag(argument: &str) -> String {
    format!("{argument:?} is not a valid flag")
}

/// Takes the flags, and `ETCD_…` variables for flags that are not given.
fn from_flags_and_environment(
    flags: Vec<(&'static Flag, String)>,
    environment: &[(String, String)],
) -> Result<Values, ConfigError> {
    let mut values = Values::default();
    let on_command_line: Vec<_> = flags.iter().map(|(flag, _)| flag.name).collect();
    for (flag, value) in flags {
        values.set(flag, value).map_err(ConfigError::verify)?;
    }
    for (variable, value) in environment {
        if !variable.starts_with("ETCD_") || variable == CONFIG_FILE_VARIABLE {
            continue;
        }
        if variable == "ETCD_VERSION" {
            values.warnings.push(Warning::SpecialVariable(value.clone()));
            continue;
        }
        let Some(flag) = FLAGS.iter().find(|flag| flags::variable(flag.name) == *variable) else {
            // The value is not shown, because it may be a password.
            values.warnings.push(Warning::UnknownVariable(variable.clone()));
            continue;
        };
        if on_command_line.contains(&flag.name) {
            return Err(ConfigError::shadowed(variable));
        }
        let value = flag.meant(value);
        if value.is_empty() && !super::join::keeps_empty(flag.name) {
            values.warn(own::takes_one_value(flag).then(|| own::empty(variable, flag)));
            continue;
        }
        flag.check(value).map_err(|error| {
            ConfigError::verify(format!("invalid value {value:?} for {variable}: {error}"))
        })?;
        values.set(flag, value.to_owned()).map_err(ConfigError::verify)?;
    }
    Ok(values)
}

/// Defaults for a member in a container with the host name `host`.
fn in_container(values: &mut Values, host: &str) -> Result<(), String> {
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
