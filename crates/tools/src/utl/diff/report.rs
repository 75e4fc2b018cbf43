//! Prints the result of `diff` line by line: as text, or as one JSON object in each line.

use std::io::{self, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use coracle_api::go::quote;
use serde_json::{Value, json};

use super::items::{Content, Field, Item, Subject};
use super::{FAILED, Pair};
use crate::utl::Failure;
use crate::utl::source::{Kind, Source, count_keys};

pub(super) struct Report<W> {
    out: W,
    is_json: bool,
    shows_values: bool,
    keys: KeyCounts,
    /// Differences of leases, users, roles and the store.
    others: u64,
}

#[derive(Default)]
struct KeyCounts {
    equal: u64,
    only_in_first: u64,
    only_in_second: u64,
    different: u64,
}

impl<W: Write> Report<W> {
    pub(super) fn new(out: W, is_json: bool, shows_values: bool) -> Report<W> {
        Report { out, is_json, shows_values, keys: KeyCounts::default(), others: 0 }
    }

    pub(super) fn source(
        &mut self,
        side: &str,
        path: &str,
        source: &Source,
    ) -> Result<(), Failure> {
        let revision = source.state.store.current_revision();
        let keys = count_keys(&source.state.store);
        let kind = match source.kind {
            Kind::Directory { .. } => "data directory",
            Kind::Database => "database without its log",
            Kind::Snapshot => "snapshot",
        };
        let uncommitted = match source.kind {
            Kind::Directory { uncommitted } => uncommitted,
            Kind::Database | Kind::Snapshot => 0,
        };
        if self.is_json {
            return self.line(json!({
                "source": side, "path": path, "kind": kind, "revision": revision, "keys": keys,
                "uncommitted_entries": uncommitted,
            }));
        }
        let left_out = match uncommitted {
            0 => String::new(),
            count => format!("; entries left out as not known to be committed: {count}"),
        };
        let path = quote(path.as_bytes());
        self.line(format!("{side}: {path} ({kind}), revision {revision}, keys {keys}{left_out}"))
    }

    pub(super) fn pair(&mut self, subject: Subject, pair: &Pair) -> Result<(), Failure> {
        let is_equal =
            matches!(pair, Pair::InBoth { first, second } if first.fields == second.fields);
        let count = match pair {
            _ if subject != Subject::Key && is_equal => return Ok(()),
            _ if subject != Subject::Key => &mut self.others,
            _ if is_equal => &mut self.keys.equal,
            Pair::OnlyInFirst(_) => &mut self.keys.only_in_first,
            Pair::OnlyInSecond(_) => &mut self.keys.only_in_second,
            Pair::InBoth { .. } => &mut self.keys.different,
        };
        *count += 1;
        match is_equal {
            true => Ok(()),
            false if self.is_json => self.line(self.pair_as_json(subject, pair)),
            false => self.line(self.pair_as_text(subject, pair)),
        }
    }

    /// Prints the counts, and returns whether the sources are equal.
    pub(super) fn finish(mut self) -> Result<bool, Failure> {
        let KeyCounts { equal, only_in_first, only_in_second, different } = self.keys;
        let others = self.others;
        let is_equal = only_in_first + only_in_second + different + others == 0;
        if self.is_json {
            self.line(json!({
                "is_equal": is_equal, "equal_keys": equal, "keys_only_in_first": only_in_first,
                "keys_only_in_second": only_in_second, "different_keys": different,
                "other_differences": others,
            }))?;
        } else if is_equal {
            self.line("equal: the revision and all keys, leases, users and roles")?;
        } else {
            self.line(format!(
                "different: keys only in first {only_in_first}, only in second {only_in_second}, \
                 different {different}, equal {equal}; other differences {others}"
            ))?;
        }
        self.out.flush().map_err(unwritten).map(|()| is_equal)
    }

    fn line(&mut self, line: impl std::fmt::Display) -> Result<(), Failure> {
        writeln!(self.out, "{line}").map_err(unwritten)
    }

    fn pair_as_text(&self, subject: Subject, pair: &Pair) -> String {
        let alone = |side: &str, item: &Item| {
            let is_wanted = |field: &&Field| matches!(field.name, "value" | "mod_revision" | "ttl");
            let shown = |field: &Field| Some(format!(", {} {}", field.name, self.text(field)?));
            let fields: String = item.fields.iter().filter(is_wanted).filter_map(shown).collect();
            format!("{}: only in {side}{fields}", title(subject, item))
        };
        match pair {
            Pair::OnlyInFirst(item) => alone("first", item),
            Pair::OnlyInSecond(item) => alone("second", item),
            Pair::InBoth { first, second } => {
                let fields = first.fields.iter().zip(&second.fields);
                let fields = fields.filter(|(one, other)| one != other).map(|(one, other)| {
                    match self.text(one).zip(self.text(other)) {
                        Some((first, second)) => format!("{} {first} / {second}", one.name),
                        None => format!("other {}", one.name),
                    }
                });
                format!("{}: {}", title(subject, first), Vec::from_iter(fields).join(", "))
            }
        }
    }

    fn text(&self, field: &Field) -> Option<String> {
        match &field.content {
            Content::Number(number) => Some(number.to_string()),
            Content::Lease(0) => Some("none".to_owned()),
            Content::Lease(id) => Some(format!("{id:016x}")),
            Content::Switch(is_on) => Some(if *is_on { "on" } else { "off" }.to_owned()),
            Content::Value(value) => self.shows_values.then(|| quote(value)),
            Content::Hidden(_) => None,
        }
    }

    /// Names and values are in base64, as in etcdctl's JSON.
    fn pair_as_json(&self, subject: Subject, pair: &Pair) -> Value {
        let (Pair::OnlyInFirst(named)
        | Pair::OnlyInSecond(named)
        | Pair::InBoth { first: named, .. }) = pair;
        let name = match subject {
            Subject::Lease => lease_id(named),
            _ => BASE64_STANDARD.encode(&named.name),
        };
        let mut line = json!({ "subject": subject, "name": name, "first": null, "second": null });
        match pair {
            Pair::OnlyInFirst(item) => line["first"] = self.item_as_json(item),
            Pair::OnlyInSecond(item) => line["second"] = self.item_as_json(item),
            Pair::InBoth { first, second } => {
                line["first"] = self.item_as_json(first);
                line["second"] = self.item_as_json(second);
                let fields = first.fields.iter().zip(&second.fields);
                let different = fields.filter(|(one, other)| one != other);
                line["differs_in"] = different.map(|(field, _)| field.name).collect();
            }
        }
        line
    }

    fn item_as_json(&self, item: &Item) -> Value {
        let shown = |field: &Field| {
            let content = match &field.content {
                Content::Number(number) => json!(number),
                Content::Lease(id) => json!(format!("{id:016x}")),
                Content::Switch(is_on) => json!(is_on),
                Content::Value(value) if self.shows_values => json!(BASE64_STANDARD.encode(value)),
                Content::Value(_) | Content::Hidden(_) => return None,
            };
            Some((field.name.to_owned(), content))
        };
        Value::Object(item.fields.iter().filter_map(shown).collect())
    }
}

fn title(subject: Subject, item: &Item) -> String {
    match subject {
        Subject::Key => format!("key {}", quote(&item.name)),
        Subject::Lease => format!("lease {}", lease_id(item)),
        Subject::User => format!("user {}", quote(&item.name)),
        Subject::Role => format!("role {}", quote(&item.name)),
        Subject::Store => "store".to_owned(),
    }
}

fn lease_id(lease: &Item) -> String {
    lease.name.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unwritten(error: io::Error) -> Failure {
    match error.kind() {
        // A reader such as `head` has all that it wants.
        io::ErrorKind::BrokenPipe => Failure::silent(FAILED),
        _ => Failure::error(format!("cannot print the differences: {error}")),
    }
}
