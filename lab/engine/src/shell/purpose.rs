//! Classifies a command line, so that the web UI can choose a diagram and a node for it.

use super::arguments::ParsedArguments;
use super::split_words;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CommandPurpose {
    /// `watch` or `elect --listen`. Locks and campaigns also call the `Watch` RPC, but only to wait
    /// in the queue.
    Watch,
    Transaction,
    /// Any other short command that changes keys, leases, members, users or roles.
    Write,
    /// `lock`, or `elect` with a proposal.
    Campaign,
    LinearizableRead,
    SerializableRead,
    SaveSnapshot {
        file: String,
    },
    #[default]
    Other,
}

impl CommandPurpose {
    /// The purpose of a command line, which may begin with global flags.
    pub fn classify(line: &str) -> CommandPurpose {
        let words = split_words(line).unwrap_or_default();
        let ParsedArguments { flags, arguments } = ParsedArguments::parse(&words);
        let has = |flag: &str| flags.iter().any(|word| word == flag);
        let is_serializable =
            has("--consistency=s") || flags.windows(2).any(|it| it == ["--consistency", "s"]);
        match coracle_ctl::command_names(&words)[..] {
            ["watch"] => CommandPurpose::Watch,
            ["elect"] if has("-l") || has("--listen") => CommandPurpose::Watch,
            ["lock" | "elect"] => CommandPurpose::Campaign,
            ["txn"] => CommandPurpose::Transaction,
            ["get"] if is_serializable => CommandPurpose::SerializableRead,
            ["get"] => CommandPurpose::LinearizableRead,
            ["user" | "role" | "member", "get" | "list"] => CommandPurpose::Other,
            ["put" | "del" | "compaction"]
            | ["lease", "grant" | "revoke"]
            | ["auth", "enable" | "disable"]
            | ["alarm", "disarm"]
            | ["user" | "role" | "member", _] => CommandPurpose::Write,
            ["snapshot", "save"] => CommandPurpose::SaveSnapshot {
                file: arguments.into_iter().next().unwrap_or_default(),
            },
            _ => CommandPurpose::Other,
        }
    }

    pub fn may_write(&self) -> bool {
        matches!(self, Self::Write | Self::Transaction | Self::Campaign)
    }

    /// Whether the command is a single request that only a node with a quorum can serve.
    pub fn needs_quorum(&self) -> bool {
        matches!(self, Self::Write | Self::Transaction | Self::LinearizableRead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purpose_depends_on_the_command_not_its_arguments() {
        for line in ["watch a", "--command-timeout 1s watch a", "elect -l a", "elect a --listen"] {
            assert_eq!(CommandPurpose::classify(line), CommandPurpose::Watch, "{line}");
        }
        for line in ["lock watch", "elect watch a", "lock a -- ls -l"] {
            assert_eq!(CommandPurpose::classify(line), CommandPurpose::Campaign, "{line}");
        }
        for line in ["user list", "member list", ""] {
            assert_eq!(CommandPurpose::classify(line), CommandPurpose::Other, "{line}");
        }
        for line in ["put a --consistency=s", "lease grant 5", "role add watch", "member add a"] {
            assert_eq!(CommandPurpose::classify(line), CommandPurpose::Write, "{line}");
        }
        assert_eq!(
            CommandPurpose::classify("get a --consistency s"),
            CommandPurpose::SerializableRead
        );
        let file = "my copy.db".to_owned();
        let saved = CommandPurpose::classify("snapshot save --command-timeout 9s \"my copy.db\"");
        assert_eq!(saved, CommandPurpose::SaveSnapshot { file });
    }
}
