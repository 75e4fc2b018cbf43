//! The name under which the program was invoked, which determines the names in its output.

/// Coracle's version number.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The etcdctl release that the commands mirror, and its API version.
pub(crate) const VERSION: &str = "3.7.1";
pub(crate) const API_VERSION: &str = "3.7";

/// The name under which the program was invoked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Invocation {
    /// Invoked as `etcd`, `etcdctl` or `etcdutl`. The output matches that program's, because
    /// scripts parse it.
    #[default]
    Etcd,
    /// Invoked as `coracle`, or by any other name. Commands such as `etcdctl` may not be installed
    /// in this case.
    Coracle,
}

impl Invocation {
    /// The command that runs etcdctl's subcommands.
    pub fn ctl_command(self) -> &'static str {
        match self {
            Invocation::Etcd => "etcdctl",
            Invocation::Coracle => "coracle ctl",
        }
    }

    /// The command that runs etcdutl's subcommands.
    pub fn utl_command(self) -> &'static str {
        match self {
            Invocation::Etcd => "etcdutl",
            Invocation::Coracle => "coracle utl",
        }
    }

    /// The program that has the `gateway` and `grpc-proxy` subcommands.
    pub fn server_command(self) -> &'static str {
        match self {
            Invocation::Etcd => "etcd",
            Invocation::Coracle => "coracle",
        }
    }

    /// The line with Coracle's version that follows etcd's lines in `version` output; empty when
    /// invoked under one of etcd's names.
    pub fn release_line(self) -> String {
        match self {
            Invocation::Etcd => String::new(),
            Invocation::Coracle => format!("Coracle version: {RELEASE}\n"),
        }
    }

    /// Replaces the tool names in `help` with those of this invocation. `help` must not contain
    /// user data.
    pub fn rewrite_help(self, help: &str) -> String {
        help.replace("etcdctl", self.ctl_command()).replace("etcdutl", self.utl_command())
    }

    /// Replaces the tool name of a command line with that of this invocation. The arguments stay
    /// unchanged.
    pub fn rewrite_command(self, line: &str) -> String {
        match line.split_once(' ') {
            Some((tool, arguments)) => format!("{} {arguments}", self.rewrite_help(tool)),
            None => self.rewrite_help(line),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewrite_command_replaces_only_the_tool_name() {
        for (line, renamed) in [
            ("etcdctl get '/etcdctl x'", "coracle ctl get '/etcdctl x'"),
            ("etcdutl inspect DATA_DIR", "coracle utl inspect DATA_DIR"),
            ("coracle ctl caller list", "coracle ctl caller list"),
        ] {
            assert_eq!(Invocation::Coracle.rewrite_command(line), renamed);
            assert_eq!(Invocation::Etcd.rewrite_command(line), line);
        }
    }
}
