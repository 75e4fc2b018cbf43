//! The types for one row of the flag table. This file and the table have no other dependencies, so
//! that `xtask/tests` can generate `docs/flags.md` without compiling the server.

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlagKind {
    Text,
    Bool,
    /// An unsigned integer.
    Number,
    Unsigned32,
    /// A signed integer.
    Signed,
    /// A Go duration such as `1m30s`; in the configuration file a number of nanoseconds.
    Duration,
    /// Comma-separated strings.
    List,
    /// URLs, separated by commas.
    Urls,
    /// `Name=true,Name=false`: feature gates.
    Gates,
    OneOf(&'static [&'static str]),
    /// Written like a boolean; as in etcd, any value is accepted and ignored.
    Ignored,
}

/// The effect of a flag in this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlagEffect {
    /// The flag works as it does in etcd.
    Supported,
    /// Only for tests and measurements of this server; not shown in the help.
    Internal,
    /// No effect, for the given reason. The flag is accepted with a warning, so that etcd command
    /// lines keep working.
    NoEffect(&'static str),
    /// Deprecated by etcd, and accepted without effect. Holds etcd's deprecation message and the
    /// reason.
    Deprecated(&'static str, &'static str),
    /// Removed from etcd, and accepted without effect, for the given reason.
    Removed(&'static str),
    /// A deprecated alias of the named flag.
    AliasOf(&'static str),
    /// Enables or disables the named feature gate.
    Gate(&'static str),
}

/// The section of the help in which a flag is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HelpSection {
    Member,
    Clustering,
    Security,
    Auth,
    Monitoring,
    Logging,
    Tracing,
    Features,
    Backup,
    Standby,
    Unsafe,
    Hidden,
}

/// The definition of a command-line flag.
#[derive(Debug)]
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) kind: FlagKind,
    pub(super) default: &'static str,
    pub(super) section: HelpSection,
    pub(super) effect: FlagEffect,
    pub(super) help: &'static str,
    /// Whether etcd lacks the flag. Coracle-specific flags accept more value formats, and are
    /// linted.
    pub(super) is_coracle_only: bool,
}

pub(super) const SECTIONS: &[(HelpSection, &str)] = &[
    (HelpSection::Member, "Member"),
    (HelpSection::Clustering, "Clustering"),
    (HelpSection::Security, "Security"),
    (HelpSection::Auth, "Auth"),
    (HelpSection::Monitoring, "Profiling and Monitoring"),
    (HelpSection::Logging, "Logging"),
    (HelpSection::Tracing, "Distributed tracing"),
    (HelpSection::Features, "Features"),
    (HelpSection::Backup, "Backup and restore"),
    (HelpSection::Standby, "Standby cluster"),
    (HelpSection::Unsafe, "Unsafe feature"),
];

impl Flag {
    pub(super) const fn help(self, help: &'static str) -> Flag {
        Flag { help, ..self }
    }

    pub(super) fn help_line(&self) -> String {
        match self.effect {
            FlagEffect::Supported | FlagEffect::Internal => self.help.to_owned(),
            FlagEffect::NoEffect(reason) => format!("No effect: {reason}."),
            FlagEffect::Deprecated(_, reason) => format!("Deprecated, no effect: {reason}."),
            FlagEffect::Removed(reason) => format!("Removed from etcd: {reason}."),
            FlagEffect::AliasOf(name) => format!("Use `--{name}`."),
            FlagEffect::Gate(name) => format!("Use `--feature-gates={name}=true`."),
        }
    }
}
