//! Prints the result of `diff` line by line: as text, or as one JSON object in each line.

use std::io::{self, Write};

use base16ct::lower::encode_string as hex;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use coracle_api::go::quote;
use serde_json::{Value, json};

use super::items::{Field, FieldValue, Item, ItemKind};
use super::{EXIT_FAILED, ItemPair};
use crate::utl::Failure;
use crate::utl::source::{SourceKind, StateSource, count_keys};

pub(super) struct DiffReport<W> {
    out: W,
    is_json: bool,
    shows_values: bool,
    keys: KeyCounts,
    /// The number of differences in leases, users, roles and the store.
    other_differences: u64,
}

#[derive(Default)]
struct KeyCounts {
    equal: u64,
    only_in_first: u64,
    only_in_second: u64,
    different: u64,
}

impl<W: Write> DiffReport<W> {
    pub(super) fn new(out: W, is_json: bool, shows_values: bool) -> DiffReport<W> {
        DiffReport { out, is_json, shows_values, keys: KeyCounts::default(), other_differences: 0 }
    }

    pub(super) fn print_source(
        &mut self,
        side: &str,
        path: &str,
        source: &StateSource,
    ) -> Result<(), Failure> {
        let revision = source.state.store.current_revision();
        let keys = count_keys(&source.state.store);
        let (kind, uncommitted) = match source.kind {
            SourceKind::Directory { uncommitted } => ("data directory", uncommitted),
            SourceKind::Database => ("database without its log", 0),
            SourceKind::Snapshot => ("snapshot", 0),
        };
        if self.is_json {
            return self.write_line(json!({
                "source": side, "path": path, "kind": kind, "revision": revision, "keys": keys,
                "uncommitted_entries": uncommitted,
            }));
        }
        let skipped = match uncommitted {
            0 => String::new(),
            count => format!("; entries left out as not known to be committed: {count}"),
        };
        let path = quote(path.as_bytes());
        self.write_line(format!(
            "{side}: {path} ({kind}), revision {revision}, keys {keys}{skipped}"
        ))
    }

    pub(super) fn report_pair(
        &mut self,
        subject: ItemKind,
        pair: &ItemPair,
    ) -> Result<(), Failure> {
        let is_equal =
            matches!(pair, ItemPair::InBoth { first, second } if first.fields == second.fields);
        let count = match pair {
            _ if subject != ItemKind::Key && is_equal => return Ok(()),
            _ if subject != ItemKind::Key => &mut self.other_differences,
            _ if is_equal => &mut self.keys.equal,
            ItemPair::OnlyInFirst(_) => &mut self.keys.only_in_first,
            ItemPair::OnlyInSecond(_) => &mut self.keys.only_in_second,
            ItemPair::InBoth { .. } => &mut self.keys.different,
        };
        *count += 1;
        match is_equal {
            true => Ok(()),
            false if self.is_json => self.write_line(self.pair_as_json(subject, pair)),
            false => self.write_line(self.pair_as_text(subject, pair)),
        }
    }

    /// Prints the counts, and returns whether the sources are equal.
    pub(super) fn finish(mut self) -> Result<bool, Failure> {
        let KeyCounts { equal, only_in_first, only_in_second, different } = self.keys;
        let others = self.other_differences;
        let is_equal = only_in_first + only_in_second + different + others == 0;
        if self.is_json {
            self.write_line(json!({
                "is_equal": is_equal, "equal_keys": equal, "keys_only_in_first": only_in_first,
                "keys_only_in_second": only_in_second, "different_keys": different,
                "other_differences": others,
            }))?;
        } else if is_equal {
            self.write_line("equal: the revision and all keys, leases, users and roles")?;
        } else {
            self.write_line(format!(
                "different: keys only in first {only_in_first}, only in second {only_in_second}, \
                 different {different}, equal {equal}; other differences {others}"
            ))?;
        }
        self.out.flush().map_err(write_failure).map(|()| is_equal)
    }

    fn write_line(&mut self, line: impl std::fmt::Display) -> Result<(), Failure> {
        writeln!(self.out, "{line}").map_err(write_failure)
    }

    fn pair_as_text(&self, subject: ItemKind, pair: &ItemPair) -> String {
        let alone = |side: &str, item: &Item| {
            let is_wanted = |field: &&Field| matches!(field.name, "value" | "mod_revision" | "ttl");
            let shown =
                |field: &Field| Some(format!(", {} {}", field.name, self.format_field(field)?));
            let fields: String = item.fields.iter().filter(is_wanted).filter_map(shown).collect();
            format!("{}: only in {side}{fields}", title(subject, item))
        };
        match pair {
            ItemPair::OnlyInFirst(item) => alone("first", item),
            ItemPair::OnlyInSecond(item) => alone("second", item),
            ItemPair::InBoth { first, second } => {
                let fields = first.fields.iter().zip(&second.fields);
                let fields = fields.filter(|(one, other)| one != other).map(|(one, other)| {
                    match self.format_field(one).zip(self.format_field(other)) {
                        Some((first, second)) => format!("{} {first} / {second}", one.name),
                        None => format!("other {}", one.name),
                    }
                });
                format!("{}: {}", title(subject, first), Vec::from_iter(fields).join(", "))
            }
        }
    }

    fn format_field(&self, field: &Field) -> Option<String> {
        match &field.content {
            FieldValue::Number(number) => Some(number.to_string()),
            FieldValue::Lease(0) => Some("none".to_owned()),
            FieldValue::Lease(id) => Some(format!("{id:016x}")),
            FieldValue::Bool(is_on) => Some(if *is_on { "on" } else { "off" }.to_owned()),
            FieldValue::Value(value) => self.shows_values.then(|| quote(value)),
            FieldValue::Hidden(_) => None,
        }
    }

    /// Names and values are in base64, as in etcdctl's JSON.
    fn pair_as_json(&self, subject: ItemKind, pair: &ItemPair) -> Value {
        let (ItemPair::OnlyInFirst(named)
        | ItemPair::OnlyInSecond(named)
        | ItemPair::InBoth { first: named, .. }) = pair;
        let name = match subject {
            ItemKind::Lease => hex(&named.name),
            _ => BASE64_STANDARD.encode(&named.name),
        };
        let mut line = json!({ "subject": subject, "name": name, "first": null, "second": null });
        match pair {
            ItemPair::OnlyInFirst(item) => line["first"] = self.item_as_json(item),
            ItemPair::OnlyInSecond(item) => line["second"] = self.item_as_json(item),
            ItemPair::InBoth { first, second } => {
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
                FieldValue::Number(number) => json!(number),
                FieldValue::Lease(id) => json!(format!("{id:016x}")),
                FieldValue::Bool(is_on) => json!(is_on),
                FieldValue::Value(value) if self.shows_values => {
                    json!(BASE64_STANDARD.encode(value))
                }
                FieldValue::Value(_) | FieldValue::Hidden(_) => return None,
            };
            Some((field.name.to_owned(), content))
        };
        Value::Object(item.fields.iter().filter_map(shown).collect())
    }
}

fn title(subject: ItemKind, item: &Item) -> String {
    match subject {
        ItemKind::Key => format!("key {}", quote(&item.name)),
        ItemKind::Lease => format!("lease {}", hex(&item.name)),
        ItemKind::User => format!("user {}", quote(&item.name)),
        ItemKind::Role => format!("role {}", quote(&item.name)),
        ItemKind::Store => "store".to_owned(),
    }
}

fn write_failure(error: io::Error) -> Failure {
    match error.kind() {
        // A reader such as `head` has closed the pipe, so fail silently.
        io::ErrorKind::BrokenPipe => Failure::silent(EXIT_FAILED),
        _ => Failure::error(format!("cannot print the differences: {error}")),
    }
}
