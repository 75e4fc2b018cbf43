//! The offline commands that `etcdctl` had until 3.6 moved them to `etcdutl`: `snapshot status`,
//! `snapshot restore` and `defrag --data-dir`. Scripts still use them.

use coracle_ctl::{FlagOutline, outline};

/// If etcdctl's `arguments` invoke one of the offline commands, returns them as etcdutl arguments,
/// without etcdctl's global connection flags.
pub fn from_etcdctl_arguments(arguments: &[String]) -> Option<Vec<String>> {
    let global: Vec<_> = outline().flags.into_iter().filter(|flag| flag.is_global).collect();
    let mut words = Vec::new();
    let mut rest = arguments.iter();
    while let Some(word) = rest.next() {
        let Some(flag) = global.iter().find(|flag| matches_flag(flag, word)) else {
            words.push(word.clone());
            if word == "--" {
                words.extend(rest.by_ref().cloned());
            }
            continue;
        };
        let is_alone = [format!("--{}", flag.name), short_flag(flag)].contains(word);
        let value = if flag.takes_value && is_alone { rest.next() } else { None };
        if flag.name == "write-out" {
            words.push(word.clone());
            words.extend(value.cloned());
        }
    }
    let path =
        super::resolve_command(&mut words.iter().map(|word| word.clone().into_bytes()).collect());
    let has_data_dir = || words.iter().any(|word| word.starts_with("--data-dir"));
    match Vec::from_iter(path.iter().skip(1).map(|command| command.name))[..] {
        ["snapshot", "status" | "restore"] => Some(words),
        ["defrag"] if has_data_dir() => Some(words),
        _ => None,
    }
}

fn matches_flag(flag: &FlagOutline, word: &str) -> bool {
    match word.strip_prefix("--") {
        Some(long) => long.split('=').next() == Some(flag.name),
        None => flag.short.is_some() && word.starts_with(&short_flag(flag)),
    }
}

fn short_flag(flag: &FlagOutline) -> String {
    flag.short.map(|letter| format!("-{letter}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert_line(line: &str) -> Option<String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        from_etcdctl_arguments(&words).map(|words| words.join(" "))
    }

    #[test]
    fn ctl_01_offline_commands_are_routed_to_etcdutl() {
        for (line, instead) in [
            ("snapshot status x.db", Some("snapshot status x.db")),
            (
                "--endpoints=a:1 --dial-timeout 7s snapshot status x.db -w json",
                Some("snapshot status x.db -w json"),
            ),
            (
                "--write-out=table snapshot restore --data-dir=d x.db --name n",
                Some("--write-out=table snapshot restore --data-dir=d x.db --name n"),
            ),
            ("--data-dir d snapshot restore x.db", Some("--data-dir d snapshot restore x.db")),
            ("--name n snap rest -- -d.db", Some("--name n snap rest -- -d.db")),
            ("snapshot --skip-hash-check restore x", Some("snapshot --skip-hash-check restore x")),
            ("snapshot s x.db", None),
            ("-wjson --debug defrag --data-dir d", Some("-wjson defrag --data-dir d")),
            ("defrag --cluster", None),
            ("snapshot save x.db", None),
            ("put snapshot status", None),
            ("--user snapshot get status", None),
        ] {
            assert_eq!(convert_line(line).as_deref(), instead, "{line}");
        }
    }
}
