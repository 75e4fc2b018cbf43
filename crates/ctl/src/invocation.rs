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

    /// The program that has the `gateway` and `grpc-proxy` subcommands.
    pub fn server(self) -> &'static str {
        match self {
            Invocation::Etcd => "etcd",
            Invocation::Coracle => "coracle",
        }
    }

    /// The line with Coracle's release that follows etcd's lines in version output; empty when
    /// called by one of etcd's names.
    pub fn release_line(self) -> String {
        match self {
            Invocation::Etcd => String::new(),
            Invocation::Coracle => format!("Coracle version: {RELEASE}\n"),
        }
    }

    /// Replaces the tool names in `help` with those of this invocation. `help` must not contain
    /// user data.
    pub fn rewrite_help(self, help: &str) -> String {
        help.replace("etcdctl", self.ctl()).replace("etcdutl", self.utl())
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
    fn only_the_tool_of_a_command_line_is_renamed() {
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
