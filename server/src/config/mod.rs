//! Configuration: etcd's flags, `ETCD_…` variables and configuration file, with etcd's checks.
//!
//! `table` lists the flags, `sources` and `file` read their values, `build` and its helpers
//! interpret them, `lints` warns about mistakes in Coracle-specific flags, and [`settings`] holds
//! the result. This module depends only on its arguments, the files that they name and the
//! container image's volume; it binds, creates and logs nothing.

mod auth;
mod backup;
mod build;
mod cluster;
mod file;
mod flags;
mod gate_table;
pub mod gates;
mod getters;
mod join;
#[cfg(test)]
mod lint_tests;
mod lints;
mod log;
mod memory;
mod outline;
#[doc(hidden)]
pub mod private_tmp;
mod root_password;
mod row;
pub mod settings;
mod sources;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod value_syntax;
mod yaml;

pub use self::auth::{AuthConfig, JwtConfig, TokenConfig};
pub use self::join::JoinConfig;
pub use self::outline::outline;
pub use self::root_password::RootPassword;
pub(crate) use self::settings::HttpConfig;
pub use self::settings::{Config, TracingConfig, Warning};

/// The environment variable with which `coracle demo` and `coracle test` start their members.
pub(crate) const SUPERVISION_VARIABLE: &str = "CORACLE_SUPERVISED";

/// The action that the command line requests.
#[derive(Debug)]
pub enum ParsedCommand {
    Serve(Box<Config>),
    /// Print the usage to standard error and the flags to standard output, as etcd does.
    Help {
        usage: &'static str,
        flags: String,
    },
    Version,
}

/// Why the configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// An unknown flag or an invalid value: etcd prints the error and the usage, and exits with
    /// status 2.
    #[error("{0}")]
    Usage(String),
    /// Values that contradict each other: etcd logs the error and exits with status 1.
    #[error("{0}")]
    Verify(String),
    /// A flag that is also set by its environment variable: etcd logs the error at level `fatal`
    /// and exits with status 1.
    #[error(
        "conflicting environment variable is shadowed by corresponding command-line flag (either \
         unset environment variable or disable flag))"
    )]
    Shadowed { variable: String },
}

impl ConfigError {
    pub fn exit_status(&self) -> u8 {
        match self {
            ConfigError::Usage(_) => 2,
            ConfigError::Verify(_) | ConfigError::Shadowed { .. } => 1,
        }
    }
}

/// What is printed after a [`ConfigError::Usage`].
pub fn usage() -> &'static str {
    flags::USAGE
}

/// Whether the flag `name` of `serve` takes the next argument as its value; `None` if there is no
/// such flag.
pub(crate) fn takes_value(name: &str) -> Option<bool> {
    flags::find(name).map(|flag| !flag.is_bool()).or((name == "config-file").then_some(true))
}

/// Reads and checks the configuration of `serve`.
///
/// `arguments` come after the command's name; `environment` is the whole environment.
pub fn parse(
    arguments: &[String],
    environment: &[(String, String)],
) -> Result<ParsedCommand, ConfigError> {
    match sources::collect_values(arguments, environment)? {
        Ok(values) => {
            Ok(ParsedCommand::Serve(Box::new(build::build(values).map_err(ConfigError::Verify)?)))
        }
        Err(parsed) => Ok(parsed),
    }
}

/// Checks the command line in a running etcd's `/debug/vars`. Returns the warnings about it, or the
/// reason why a Coracle member would not start with it.
pub fn check_etcd_flags(vars: &str) -> Result<Vec<String>, String> {
    let vars: serde_json::Value = serde_json::from_str(vars).unwrap_or_default();
    let words = vars["cmdline"].as_array().into_iter().flatten().skip(1);
    let words: Vec<_> = words.filter_map(|word| word.as_str().map(str::to_owned)).collect();
    if words.first().is_some_and(|word| word == "serve") {
        return Ok(vec!["nothing for the members that already run Coracle".to_owned()]);
    }
    // The configuration file is on another machine, so it cannot be checked.
    if words.iter().any(|word| word.trim_start_matches('-').starts_with("config-file")) {
        return Ok(vec![
            "the settings in --config-file were not checked; compare them with flags.md".to_owned(),
        ]);
    }
    let values = sources::collect_values(&words, &[])
        .map_err(|error| error.to_string())?
        .unwrap_or_default();
    let texts = values
        .warnings
        .into_iter()
        .filter_map(|warning| if let Warning::Text(text) = warning { Some(text) } else { None });
    Ok(texts.chain(values.gates.warnings()).collect())
}
