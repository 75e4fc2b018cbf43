//! What a command line asks for, as far as the page draws it.

use super::words::Words;
use crate::split_words;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// `watch` or `elect --listen`. Locks and campaigns also call the RPC `Watch`, but only to
    /// wait for their turn.
    Watch,
    Transaction,
    SerializableRead,
    SaveSnapshot {
        file: String,
    },
    #[default]
    Other,
}

impl Purpose {
    /// The purpose of a command line, which may begin with global flags.
    pub fn of(line: &str) -> Purpose {
        let words = split_words(line).unwrap_or_default();
        let Words { flags, arguments } = Words::of(&words);
        let has = |flag: &str| flags.iter().any(|word| word == flag);
        let is_serializable =
            has("--consistency=s") || flags.windows(2).any(|it| it == ["--consistency", "s"]);
        match coracle_ctl::command_names(&words)[..] {
            ["watch"] => Purpose::Watch,
            ["elect"] if has("-l") || has("--listen") => Purpose::Watch,
            ["txn"] => Purpose::Transaction,
            ["get"] if is_serializable => Purpose::SerializableRead,
            ["snapshot", "save"] => {
                Purpose::SaveSnapshot { file: arguments.into_iter().next().unwrap_or_default() }
            }
            _ => Purpose::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_decides_and_not_its_arguments() {
        for line in ["watch a", "--command-timeout 1s watch a", "elect -l a", "elect a --listen"] {
            assert_eq!(Purpose::of(line), Purpose::Watch, "{line}");
        }
        for line in ["lock watch", "elect watch a", "lock a -- ls -l", "put a --consistency=s", ""]
        {
            assert_eq!(Purpose::of(line), Purpose::Other, "{line}");
        }
        assert_eq!(Purpose::of("get a --consistency s"), Purpose::SerializableRead);
        let file = "my copy.db".to_owned();
        let saved = Purpose::of("snapshot save --command-timeout 9s \"my copy.db\"");
        assert_eq!(saved, Purpose::SaveSnapshot { file });
    }
}
