//! Configuration: etcd's flags, `ETCD_…` variables and configuration file, with etcd's checks.
//!
//! `table` lists the flags, `sources` and `file` read their values, `build` and its helpers
//! interpret them, `protections` rejects security and backup settings without effect, `lints` warns
//! about other mistakes, and [`settings`] holds the result. This module depends only on its
//! arguments, the files that they name and the container image's volume; it binds, creates and logs
//! nothing.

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
mod misspelling;
mod outline;
mod password_file;
#[doc(hidden)]
pub mod private_tmp;
mod protection_table;
#[cfg(test)]
mod protection_tests;
mod protections;
mod row;
pub mod settings;
mod sources;
mod standby;
mod table;
#[cfg(test)]
mod tests;
mod tls_rules;
pub(crate) mod value_syntax;
mod yaml;

use coracle_net::tls::TlsPolicy;

pub use self::auth::{AuthConfig, JwtConfig, TokenConfig};
pub use self::join::JoinConfig;
pub use self::outline::outline;
pub use self::password_file::PasswordFile;
pub use self::settings::{Config, TracingConfig, Warning};
pub use self::standby::StandbyConfig;
pub(crate) use self::tls_rules::plain_endpoint;

/// The environment variable with which `coracle demo` and `coracle test` start their members.
pub const SUPERVISION_VARIABLE: &str = "CORACLE_SUPERVISED";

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
pub fn takes_value(name: &str) -> Option<bool> {
    flags::find(name).map(|flag| !flag.is_bool()).or((name == "config-file").then_some(true))
}

/// Reads and checks the configuration of `serve`.
///
/// `arguments` come after the command's name; `environment` is the whole environment.
pub fn parse(
    arguments: &[String],
    environment: &[(String, String)],
) -> Result<ParsedCommand, ConfigError> {
    match parse_unenforced(arguments, environment)? {
        ParsedCommand::Serve(config) if !config.missing_protections.is_empty() => {
            Err(ConfigError::Verify(config.missing_protections.join("\n")))
        }
        parsed => Ok(parsed),
    }
}

/// Like [`parse`], but only lists [`Config::missing_protections`]. It is for commands that start no
/// member.
pub fn parse_unenforced(
    arguments: &[String],
    environment: &[(String, String)],
) -> Result<ParsedCommand, ConfigError> {
    let values = match sources::collect_values(arguments, environment)? {
        Ok(values) => values,
        Err(parsed) => return Ok(parsed),
    };
    let missing_protections = protections::missing(&values);
    match build::build(values) {
        Ok(config) => Ok(ParsedCommand::Serve(Box::new(Config { missing_protections, ..config }))),
        Err(error) => {
            Err(ConfigError::Verify([vec![error], missing_protections].concat().join("\n")))
        }
    }
}

const UNSEEN_SETTINGS_NOTE: &str = "Coracle does not start if a security setting has no effect. \
    Only flags are visible from here, so run `coracle check-settings` with each member's \
    environment variables or --config-file";

/// Checks the command line in a running etcd's `/debug/vars`. Returns the warnings about it, or the
/// reasons why a Coracle member would not start with it.
pub fn check_etcd_flags(vars: &str) -> Result<Vec<String>, String> {
    let vars: serde_json::Value = serde_json::from_str(vars).unwrap_or_default();
    let words = vars["cmdline"].as_array().into_iter().flatten().skip(1);
    let words: Vec<_> = words.filter_map(|word| word.as_str().map(str::to_owned)).collect();
    if words.first().is_some_and(|word| word == "serve") {
        return Ok(vec!["nothing for the members that already run Coracle".to_owned()]);
    }
    // The configuration file is on another machine, so it cannot be checked.
    if words.iter().any(|word| word.trim_start_matches('-').starts_with("config-file")) {
        return Ok(vec![format!(
            "the settings in --config-file were not checked. {UNSEEN_SETTINGS_NOTE}"
        )]);
    }
    let values = sources::collect_values(&words, &[])
        .map_err(|error| error.to_string())?
        .unwrap_or_default();
    let mut errors = protections::missing(&values);
    errors.extend(auth::parse_token(values.get("auth-token")).err());
    let (min, max) = (values.get("tls-min-version"), values.get("tls-max-version"));
    let policy = TlsPolicy::new(&values.list("cipher-suites"), min, max);
    errors.extend(policy.err().map(|error| error.to_string()));
    if !errors.is_empty() {
        return Err(format!("{}\n  ({UNSEEN_SETTINGS_NOTE})", errors.join("\n  ")));
    }
    let texts = values
        .warnings
        .into_iter()
        .filter_map(|warning| if let Warning::Text(text) = warning { Some(text) } else { None });
    Ok(texts.chain(values.gates.warnings()).chain([UNSEEN_SETTINGS_NOTE.to_owned()]).collect())
}
