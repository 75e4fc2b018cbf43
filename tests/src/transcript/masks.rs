//! Replaces values that vary between runs, or between etcd and Coracle, with placeholders.
//!
//! Each id gets a stable placeholder: the first id of a session is `<id1>` wherever it occurs in
//! hexadecimal, and `<id1.decimal>` in JSON. Other values get a placeholder for their kind:
//! `<term>`, `<size>`, `<version>`, `<time>`.

use regex::{Captures, Regex};

/// Columns of `etcdctl`'s tables whose cells are masked, and the mask of each.
const MASKED_COLUMNS: [(&str, &str); 7] = [
    ("VERSION", "<version>"),
    ("DB SIZE", "<size>"),
    ("RAFT TERM", "<term>"),
    ("RAFT INDEX", "<index>"),
    ("RAFT APPLIED INDEX", "<index>"),
    ("TOOK", "<time>"),
    ("SIZE", "<size>"),
];

/// Patterns that are masked in every line, and the replacement of each.
const PATTERNS: [(&str, &str); 11] = [
    (r"remaining\(\d+s\)", "remaining(<ttl>)"),
    (r#""ttl":\d+,"granted"#, r#""ttl":<ttl>,"granted"#),
    (r#"("[Tt][Tt][Ll]" ?: ?)\d+$"#, r#"$1<ttl>"#),
    (r#""(raft_term|raftTerm|RaftTerm)"( ?: ?)\d+"#, r#""$1"$2<term>"#),
    (r#""(raftIndex|RaftIndex|raftAppliedIndex|RaftAppliedIndex)"( ?: ?)\d+"#, r#""$1"$2<index>"#),
    (r#""(dbSize|DBSize|dbSizeInUse|DBSizeInUse)"( ?: ?)\d+"#, r#""$1"$2<size>"#),
    (r#""(version|Version)"( ?: ?)"[0-9.]+""#, r#""$1"$2"<version>""#),
    (r#""(took|Took)"( ?: ?)"[^"]+""#, r#""$1"$2"<time>""#),
    (r"took ?= ?[0-9.]+[a-zµ]+", "took = <time>"),
    (r"[Tt]ook [0-9.]+[a-zµ]+", "took <time>"),
    // `endpoint status`: release, size, leader, learner, term, index, applied index.
    (
        r", [0-9.]+, [0-9.]+ [kMG]?B, (true|false), (true|false), \d+, \d+, \d+,",
        ", <version>, <size>, $1, $2, <term>, <index>, <index>,",
    ),
];

/// The strings and ids that were masked in one session, and their placeholders.
pub(crate) struct Masks {
    /// Strings known in advance, such as addresses and the temporary directory, with their
    /// placeholders; longest first.
    literals: Vec<(String, String)>,
    ids: Vec<u64>,
    patterns: Vec<(Regex, &'static str)>,
    id_regex: Regex,
    padding_regex: Regex,
}

impl Masks {
    /// Masks that replace the first string of each pair in `known` with the second.
    pub(crate) fn new(mut literals: Vec<(String, String)>) -> anyhow::Result<Masks> {
        literals.sort_by_key(|(text, _)| std::cmp::Reverse(text.len()));
        let patterns = PATTERNS
            .iter()
            .map(|(pattern, mask)| Ok((Regex::new(pattern)?, *mask)))
            .collect::<anyhow::Result<_>>()?;
        // Ids are 64 random bits, so they almost never have fewer than twelve hexadecimal digits.
        let id = Regex::new(r"\b([0-9a-f]{12,16}|\d{12,20})\b")?;
        let padding_regex = Regex::new(r" +(<id\d)")?;
        Ok(Masks { literals, ids: Vec::new(), patterns, id_regex: id, padding_regex })
    }

    /// Masks the lines of one output.
    pub(crate) fn apply(&mut self, lines: &[String]) -> Vec<String> {
        let mut masked = Vec::new();
        let mut columns = Vec::new();
        for line in lines {
            let mut line = self.mask_literals(line);
            // JSON and `-w fields` print ids in decimal.
            let decimal = line.starts_with(['{', '[', '"']);
            line = self.mask_ids(&line, decimal);
            line = mask_table(&line, &mut columns);
            line = sort_list(&line);
            for (pattern, mask) in &self.patterns {
                line = pattern.replace_all(&line, *mask).into_owned();
            }
            masked.push(line);
        }
        masked
    }

    /// Replaces known strings with their placeholders.
    pub(crate) fn mask_literals(&self, text: &str) -> String {
        let mut text = text.to_string();
        for (actual, name) in &self.literals {
            text = text.replace(actual, name);
        }
        text
    }

    /// Replaces placeholders with the strings and ids that they stand for.
    pub(crate) fn unmask(&self, text: &str) -> String {
        let mut text = text.to_string();
        for (actual, name) in &self.literals {
            text = text.replace(name, actual);
        }
        for (index, id) in self.ids.iter().enumerate() {
            text = text.replace(&format!("<id{}>", index + 1), &format!("{id:x}"));
        }
        text
    }

    fn mask_ids(&mut self, line: &str, decimal: bool) -> String {
        let ids = &mut self.ids;
        let mask = |captures: &Captures<'_>| {
            let text = &captures[0];
            let digits = text.bytes().all(|byte| byte.is_ascii_digit());
            let value = match digits && decimal {
                true => text.parse().ok(),
                false => u64::from_str_radix(text, 16).ok(),
            };
            let Some(value) = value else { return text.to_string() };
            let index = ids.iter().position(|id| *id == value).unwrap_or_else(|| {
                ids.push(value);
                ids.len() - 1
            });
            match digits && decimal {
                true => format!("<id{}.decimal>", index + 1),
                false => format!("<id{}>", index + 1),
            }
        };
        let masked = self.id_regex.replace_all(line, mask).into_owned();
        // Some outputs pad ids to sixteen digits.
        self.padding_regex.replace_all(&masked, " $1").into_owned()
    }
}

/// Lists whose order depends on random ids or on a hash map, each as prefix, separator and suffix.
const UNORDERED_LISTS: [(&str, &str, &str); 2] =
    [("attached keys([", " ", "])"), ("ETCD_INITIAL_CLUSTER=\"", ",", "\"")];

/// Sorts the unordered list at the end of the line, if there is one.
fn sort_list(line: &str) -> String {
    for (title, separator, end) in UNORDERED_LISTS {
        if let Some((head, list)) = line.split_once(title)
            && let Some(list) = list.strip_suffix(end)
        {
            let mut elements: Vec<&str> = list.split(separator).collect();
            elements.sort_unstable();
            return format!("{head}{title}{}{end}", elements.join(separator));
        }
    }
    line.to_string()
}

/// Removes the padding of a table's line and masks its cells; `columns` holds the column headers.
fn mask_table(line: &str, columns: &mut Vec<String>) -> String {
    if line.starts_with("+-") {
        return "+---+".to_string();
    }
    let Some(cells) = line.strip_prefix('|').and_then(|line| line.strip_suffix('|')) else {
        columns.clear();
        return line.to_string();
    };
    let mut cells: Vec<String> = cells.split('|').map(|cell| cell.trim().to_string()).collect();
    if columns.is_empty() {
        columns.clone_from(&cells);
    } else {
        for (cell, column) in cells.iter_mut().zip(columns.iter()) {
            if let Some((_, mask)) = MASKED_COLUMNS.iter().find(|(title, _)| title == column) {
                *cell = mask.to_string();
            }
        }
    }
    format!("| {} |", cells.join(" | "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(masks: &mut Masks, line: &str) -> String {
        masks.apply(&[line.to_string()]).remove(0)
    }

    #[test]
    fn an_id_has_the_same_number_in_hex_and_decimal() {
        let mut masks = Masks::new(vec![("127.0.0.1:1234".into(), "<client1>".into())]).unwrap();
        let json = r#"{"cluster_id":14841639068965178418,"raft_term":3}"#;
        assert_eq!(apply(&mut masks, json), r#"{"cluster_id":<id1.decimal>,"raft_term":<term>}"#);
        assert_eq!(apply(&mut masks, "cdf818194e3a8c32 at 127.0.0.1:1234"), "<id1> at <client1>");
        assert_eq!(
            masks.unmask("remove <id1> <client1>"),
            "remove cdf818194e3a8c32 127.0.0.1:1234"
        );
    }

    #[test]
    fn tables_are_masked_and_lose_their_padding() {
        let mut masks = Masks::new(Vec::new()).unwrap();
        let lines = ["+----+", "|  VERSION | HEALTH |", "| 3.5.1 | true |"].map(str::to_string);
        assert_eq!(masks.apply(&lines), ["+---+", "| VERSION | HEALTH |", "| <version> | true |"]);
    }
}
