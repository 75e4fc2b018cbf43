//! A row of the table of flags. This file and the table depend on nothing else, so that
//! `xtask/tests` can generate the page of flags without compiling the server.

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Bool,
    /// A whole number from 0.
    Number,
    Unsigned32,
    /// A whole number.
    Signed,
    /// A Go duration such as `1m30s`; in the configuration file a number of nanoseconds.
    Duration,
    /// Texts, separated by commas.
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
pub(super) enum Effect {
    /// The same as in etcd.
    Acts,
    /// Only for tests and measurements of this server; not shown in the help.
    Internal,
    /// None, for this reason. The flag is accepted with a warning, so that command lines for etcd
    /// work here.
    Accepted(&'static str),
    /// The same for a flag that etcd has deprecated; the first text is etcd's about it.
    Deprecated(&'static str, &'static str),
    /// The same for a flag that etcd has removed.
    Removed(&'static str),
    /// An old name of this flag.
    Former(&'static str),
    /// Turns this feature gate on or off.
    Gate(&'static str),
}

/// The section of the help in which a flag is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    Member,
    Clustering,
    Security,
    Auth,
    Monitoring,
    Logging,
    Tracing,
    Features,
    Backup,
    Unsafe,
    Nowhere,
}

/// One flag.
#[derive(Debug)]
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) default: &'static str,
    pub(super) section: Section,
    pub(super) effect: Effect,
    pub(super) help: &'static str,
    /// Whether etcd lacks the flag. Such a flag takes more spellings, and gets more warnings.
    pub(super) is_own: bool,
}

pub(super) const SECTIONS: &[(Section, &str)] = &[
    (Section::Member, "Member"),
    (Section::Clustering, "Clustering"),
    (Section::Security, "Security"),
    (Section::Auth, "Auth"),
    (Section::Monitoring, "Profiling and Monitoring"),
    (Section::Logging, "Logging"),
    (Section::Tracing, "Distributed tracing"),
    (Section::Features, "Features"),
    (Section::Backup, "Backup and restore"),
    (Section::Unsafe, "Unsafe feature"),
];

impl Flag {
    pub(super) const fn help(self, help: &'static str) -> Flag {
        Flag { help, ..self }
    }

    pub(super) fn help_line(&self) -> String {
        match self.effect {
            Effect::Acts | Effect::Internal => self.help.to_owned(),
            Effect::Accepted(reason) => format!("No effect: {reason}."),
            Effect::Deprecated(_, reason) => format!("Deprecated, no effect: {reason}."),
            Effect::Removed(reason) => format!("Removed from etcd: {reason}."),
            Effect::Former(name) => format!("Use `--{name}`."),
            Effect::Gate(name) => format!("Use `--feature-gates={name}=true`."),
        }
    }
}
