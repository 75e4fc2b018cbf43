//! Configuration: etcd's flags, `ETCD_…` variables and configuration file, with etcd's checks.
//!
//! `table` lists the flags, `sources` and `file` read their values, `build` and its helpers
//! interpret them, and [`settings`] holds the result. This module depends only on its arguments and
//! the configuration file; it binds, creates and logs nothing.

mod auth;
mod build;
mod cluster;
mod file;
mod flags;
pub mod gates;
mod getters;
mod log;
mod memory;
mod outline;
mod row;
pub mod settings;
mod sources;
mod table;
#[cfg(test)]
mod tests;

pub use self::auth::{AuthConfig, JwtConfig, TokenConfig};
pub use self::outline::outline;
pub(crate) use self::settings::HttpConfig;
pub use self::settings::{Config, TracingConfig, Warning};

/// What the command line asks for.
#[derive(Debug)]
pub enum Parsed {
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
    /// A flag that is also set by its variable: etcd logs the error at level `fatal` and exits with
    /// status 1.
    #[error(
        "conflicting environment variable is shadowed by corresponding command-line flag (either \
         unset environment variable or disable flag))"
    )]
    Shadowed { variable: String },
}

impl ConfigError {
    fn usage(text: String) -> ConfigError {
        ConfigError::Usage(text)
    }

    fn verify(text: String) -> ConfigError {
        ConfigError::Verify(text)
    }

    fn shadowed(variable: &str) -> ConfigError {
        ConfigError::Shadowed { variable: variable.to_owned() }
    }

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

/// Reads and checks the configuration of `serve`.
///
/// `arguments` come after the command's name; `environment` is the whole environment.
pub fn parse(
    arguments: &[String],
    environment: &[(String, String)],
) -> Result<Parsed, ConfigError> {
    match sources::gather(arguments, environment)? {
        Ok(values) => {
            Ok(Parsed::Serve(Box::new(build::build(values).map_err(ConfigError::Verify)?)))
        }
        Err(parsed) => Ok(parsed),
    }
}
