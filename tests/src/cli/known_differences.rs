//! The known differences between etcdctl 3.5.1 and Coracle's commands, which follow release 3.7.
//!
//! | difference | reason |
//! |---|---|
//! | additional fields in `-w json`, listed in [`NEWER_FIELDS`] | 3.5.1 does not know them |
//! | the fields and messages in [`super::v35_output`] | 3.7 prints them differently |
//! | the help text before an error about a flag | 3.7 has more flags |
//! | `lease revoke -w protobuf` | 3.5.1's error message contains a Go struct |
//! | warnings about arguments | 3.5.1 drops or reinterprets them silently |
//! | `took` of `-w fields` | it is a duration |
//! | the byte 0x7f in quotes | 3.5.1's version of Go prints `\u007f`, later ones `\x7f` |
//!
//! Members are listed in the order of their random ids; in JSON they are sorted by their other
//! fields before the comparison. The keys of a lease have no defined order and are sorted too.
//!
//! The command matrix and the generator omit: flags that 3.5.1 does not have (`get --min-mod-rev`,
//! `del --range`), the error of a rejected `move-leader` (3.5.1 does not print it), `member update`
//! of a learner (3.5.1 makes it a voter), arguments that 3.5.1 drops from a write (`put a b c`),
//! and lists that are ordered by random ids.

/// The JSON fields that only newer releases print, each as the string that precedes its value.
const NEWER_FIELDS: [&str; 4] =
    [",\"storageVersion\":", ",\"dbSizeQuota\":", ",\"downgradeInfo\":", ",\"hash_revision\":"];

/// Whether the line warns of an argument that etcdctl 3.5 accepts silently.
pub(crate) fn is_argument_warning(line: &str) -> bool {
    let causes = [
        " will be deleted. ",
        " does not use the argument ",
        "unknown command ",
        "the range is empty",
    ];
    line.starts_with("Warning: ") && causes.iter().any(|cause| line.contains(cause))
}

/// The flag that confirms a `del` of many keys, and so avoids its pause.
pub(super) fn confirmation(args: &[Vec<u8>]) -> Option<&'static str> {
    match args {
        [name, key, flag, ..]
            if name == b"del"
                && key.is_empty()
                && (flag == b"--prefix" || flag == b"--from-key") =>
        {
            Some("--all")
        }
        [name, _, end, ..] if name == b"del" && !end.starts_with(b"-") => Some("--range"),
        _ => None,
    }
}

/// Removes the known differences from the output lines.
pub(super) fn normalise(lines: Vec<String>) -> Vec<String> {
    let is_help = lines.first().is_some_and(|line| line == "NAME:");
    let from = match is_help {
        true => lines.iter().position(|line| line.starts_with("Error: ")).unwrap_or(0),
        false => 0,
    };
    let mut lines: Vec<String> = lines[from..]
        .iter()
        .filter(|line| !is_argument_warning(line))
        .map(|line| normalise_line(line))
        .collect();
    // In `-w fields`, a lease's keys are the only list.
    let is_key = |line: &String| line.starts_with("\"Key\" : ");
    for keys in lines.chunk_by_mut(|one, other| is_key(one) && is_key(other)) {
        keys.sort();
    }
    lines
}

fn normalise_line(line: &str) -> String {
    if line.starts_with("Error: marshal unsupported for type") {
        return "Error: protobuf not supported as output format".to_owned();
    }
    if line.starts_with("\"Took\" : ") {
        return "\"Took\" : <time>".to_owned();
    }
    let line = line.replace(r"\u007f", r"\x7f");
    sort_keys(&sort_members(&without_newer_fields(&line)))
}

fn sort_keys(line: &str) -> String {
    const KEYS_PREFIX: &str = "\"keys\":[\"";
    let Some((head, list)) = line.split_once(KEYS_PREFIX) else { return line.to_owned() };
    let Some((list, rest)) = list.split_once("\"]") else { return line.to_owned() };
    let mut keys: Vec<&str> = list.split("\",\"").collect();
    keys.sort_unstable();
    format!("{head}{KEYS_PREFIX}{}\"]{rest}", keys.join("\",\""))
}

fn sort_members(line: &str) -> String {
    const MEMBERS_PREFIX: &str = "\"members\":[{";
    let Some((head, list)) = line.split_once(MEMBERS_PREFIX) else { return line.to_owned() };
    let Some((list, rest)) = list.split_once("}]") else { return line.to_owned() };
    let mut members: Vec<&str> = list.split("},{").collect();
    members.sort_by_key(|member| member.split_once(',').map(|(_, other)| other.to_owned()));
    format!("{head}{MEMBERS_PREFIX}{}}}]{rest}", members.join("},{"))
}

fn without_newer_fields(line: &str) -> String {
    let mut line = line.to_owned();
    for name in NEWER_FIELDS {
        while let Some(start) = line.find(name) {
            let value = &line[start + name.len()..];
            let length = match value.as_bytes().first() {
                Some(b'"') => value[1..].find('"').map(|end| end + 2),
                Some(b'{') => value.find('}').map(|end| end + 1),
                _ => value.find([',', '}']),
            };
            let end = length.map_or(line.len(), |length| start + name.len() + length);
            line.replace_range(start..end, "");
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_json_fields_are_removed() {
        let line = r#"{"version":"3","storageVersion":"3.7.0","dbSizeQuota":5,"downgradeInfo":{}}"#;
        assert_eq!(without_newer_fields(line), r#"{"version":"3"}"#);
        assert_eq!(without_newer_fields(r#"[{"hash":1,"hash_revision":13}]"#), r#"[{"hash":1}]"#);
    }

    #[test]
    fn the_keys_of_a_lease_are_sorted() {
        let line = r#"{"ttl":9,"keys":["YmI=","YQ=="]}"#;
        assert_eq!(normalise_line(line), r#"{"ttl":9,"keys":["YQ==","YmI="]}"#);
        let lines = ["\"TTL\" : 9", "\"Key\" : \"b\"", "\"Key\" : \"a\""].map(str::to_owned);
        assert_eq!(normalise(lines.to_vec())[1..], ["\"Key\" : \"a\"", "\"Key\" : \"b\""]);
    }

    #[test]
    fn members_are_sorted_by_fields_that_are_not_random() {
        let line = r#"{"members":[{"ID":2,"name":"b"},{"ID":9,"name":"a"}],"x":[]}"#;
        let sorted = r#"{"members":[{"ID":9,"name":"a"},{"ID":2,"name":"b"}],"x":[]}"#;
        assert_eq!(sort_members(line), sorted);
    }
}
