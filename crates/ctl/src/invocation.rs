//! The name by which the program was called, which decides how it refers to itself.

/// Coracle's release.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// How the program was called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Invocation {
    /// As `etcd`, `etcdctl` or `etcdutl`. The output is that program's, because scripts parse it.
    #[default]
    Etcd,
    /// As `coracle`, or by any other name. etcd's names may not be installed then.
    Coracle,
}

impl Invocation {
    /// The command that runs etcdctl's subcommands.
    pub fn ctl(self) -> &'static str {
        match self {
            Invocation::Etcd => "etcdctl",
            Invocation::Coracle => "coracle ctl",
        }
    }

    /// The command that runs etcdutl's subcommands.
    pub fn utl(self) -> &'static str {
        match self {
            Invocation::Etcd => "etcdutl",
            Invocation::Coracle => "coracle utl",
        }
    }

    /// The command that `gateway` and `grpc-proxy` follow.
    pub fn server(self) -> &'static str {
        match self {
            Invocation::Etcd => "etcd",
            Invocation::Coracle => "coracle",
        }
    }

    /// What follows the lines of etcd's programs in the output of a version.
    pub fn release_line(self) -> String {
        match self {
            Invocation::Etcd => String::new(),
            Invocation::Coracle => format!("Coracle version: {RELEASE}\n"),
        }
    }

    /// `help` with this invocation's names for the tools. It must not contain a user's data.
    pub fn in_help(self, help: &str) -> String {
        help.replace("etcdctl", self.ctl()).replace("etcdutl", self.utl())
    }

    /// A command line with this invocation's name for its tool. The arguments stay unchanged.
    pub fn in_command(self, line: &str) -> String {
        match line.split_once(' ') {
            Some((tool, arguments)) => format!("{} {arguments}", self.in_help(tool)),
            None => self.in_help(line),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tool_of_a_command_line_is_renamed() {
        for (line, renamed) in [
            ("etcdctl get '/etcdctl x'", "coracle ctl get '/etcdctl x'"),
            ("etcdutl inspect DATA_DIR", "coracle utl inspect DATA_DIR"),
            ("coracle ctl caller list", "coracle ctl caller list"),
        ] {
            assert_eq!(Invocation::Coracle.in_command(line), renamed);
            assert_eq!(Invocation::Etcd.in_command(line), line);
        }
    }
}
