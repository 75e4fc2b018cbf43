//! The format of `--limits-file`.
//!
//! Each check runs inside a serde visitor, because only then does the YAML parser add the line of
//! the value to the error.

use std::fmt;
use std::marker::PhantomData;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use coracle_api::console::Allowed;
use ipnet::IpNet;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::account::Names;
use crate::config::spelling;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mode {
    #[default]
    Enforce,
    Report,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Rule {
    user: Option<Name>,
    certificate: Option<Name>,
    address: Option<Addresses>,
    per_caller: Option<Switch>,
    mode: Option<Mode>,
    pub(super) requests_per_second: Option<PerSecond>,
    pub(super) bytes_per_second: Option<BytesPerSecond>,
    pub(super) leases_per_second: Option<PerSecond>,
    pub(super) connections: Option<Count>,
    pub(super) watchers: Option<Count>,
    pub(super) leases: Option<Count>,
}

/// The rules of a file, or what is wrong with it and where.
pub(super) fn parse(text: &str) -> Result<Vec<Arc<Rule>>, String> {
    let text = text.trim_start_matches('\u{feff}');
    let mut documents = yaml_serde::Deserializer::from_str(text);
    let first = documents.next().map(|document| document.deserialize_map(FileVisitor));
    let file = first.transpose().map_err(|error| explain(&error, text))?.unwrap_or_default();
    if documents.any(|rest| !matches!(Option::<IgnoredAny>::deserialize(rest), Ok(None))) {
        return Err("it continues after a line `---`; put all rules into one list".to_owned());
    }
    let rules = file.limits.ok_or_else(|| {
        let line = text.lines().count().max(1);
        format!("it ends at line {line} without a rule; write `limits: []` for no limits")
    })?;
    let mode = file.mode.unwrap_or_default();
    let with_mode = |Checked(rule)| Arc::new(Rule { mode: rule.mode.or(Some(mode)), ..rule });
    Ok(rules.into_iter().map(with_mode).collect())
}

fn explain(error: &yaml_serde::Error, text: &str) -> String {
    let line = error.location().map_or(1, |it| it.line());
    let mut cause = error.to_string();
    // The parser omits the first position of the text.
    if error.location().is_none_or(|it| it.line() == 1 && it.column() == 1) {
        cause += " at line 1";
    }
    let written = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    if written.split([' ', ',']).any(|word| word.trim_end_matches(['}', ']']) == "*") {
        cause += "; write \"*\" in quotes";
    }
    // The parser may notice these only in the next line.
    let mut near = text.lines().take(line).skip(line.saturating_sub(2));
    if near.any(|it| it.trim_end().contains(|letter: char| letter.is_whitespace() && letter != ' '))
    {
        cause += "; a tab or a no-break space is near it, and YAML needs plain spaces";
    }
    cause
}

impl Rule {
    pub(super) fn matches(&self, names: &Names) -> bool {
        let fits = |wanted: &Option<Name>, name: &str| {
            wanted.as_ref().is_none_or(|it| it.0 == name || it.0 == "*" && !name.is_empty())
        };
        let has_address = match &self.address {
            None | Some(Addresses::All) => true,
            Some(Addresses::Range(range)) => names.address.is_some_and(|it| range.contains(&it)),
        };
        has_address && fits(&self.user, &names.user) && fits(&self.certificate, &names.certificate)
    }

    pub(super) fn is_report_only(&self) -> bool {
        self.mode == Some(Mode::Report)
    }

    /// Whether each caller has the limits for itself. Otherwise the rule's callers share them.
    pub(super) fn is_per_caller(&self) -> bool {
        self.per_caller == Some(Switch(true))
    }

    pub(super) fn user(&self) -> Option<&str> {
        self.user.as_ref().map(|name| name.0.as_str())
    }

    pub(super) fn certificate(&self) -> Option<&str> {
        self.certificate.as_ref().map(|name| name.0.as_str())
    }

    pub(super) fn addresses(&self) -> Addresses {
        self.address.unwrap_or(Addresses::All)
    }

    /// A rule without any exempts its callers from the later rules.
    pub(super) fn has_limits(&self) -> bool {
        self.requests_per_second.is_some()
            || self.bytes_per_second.is_some()
            || self.allowed() != Allowed::default()
    }

    pub(super) fn allowed(&self) -> Allowed {
        Allowed {
            connections: self.connections.map(|count| count.0),
            watchers: self.watchers.map(|count| count.0),
            leases: self.leases.map(|count| count.0),
            leases_per_second: self.leases_per_second.map(|rate| rate.0.ceil() as u64),
        }
    }

    /// Takes the fields that it lacks from the rule that YAML's `<<` names.
    fn or(self, merged: Rule) -> Rule {
        Rule {
            user: self.user.or(merged.user),
            certificate: self.certificate.or(merged.certificate),
            address: self.address.or(merged.address),
            per_caller: self.per_caller.or(merged.per_caller),
            mode: self.mode.or(merged.mode),
            requests_per_second: self.requests_per_second.or(merged.requests_per_second),
            bytes_per_second: self.bytes_per_second.or(merged.bytes_per_second),
            leases_per_second: self.leases_per_second.or(merged.leases_per_second),
            connections: self.connections.or(merged.connections),
            watchers: self.watchers.or(merged.watchers),
            leases: self.leases.or(merged.leases),
        }
    }

    /// Such as `user batch, address 192.0.2.0/24`.
    pub(super) fn title(&self) -> String {
        let parts = [
            self.user.as_ref().map(|name| format!("user {}", name.0)),
            self.certificate.as_ref().map(|name| format!("certificate {}", name.0)),
            self.address.as_ref().map(|addresses| match addresses {
                Addresses::All => "address *".to_owned(),
                Addresses::Range(range) => format!("address {range}"),
            }),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

#[derive(Default)]
struct File {
    mode: Option<Mode>,
    /// `None` in a file that was cut before its first rule.
    limits: Option<Vec<Checked>>,
}

struct FileVisitor;

impl<'de> Visitor<'de> for FileVisitor {
    type Value = File;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the fields `limits` and `mode`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<File, A::Error> {
        let mut file = File::default();
        let mut names = FieldNames::new(&["limits", "mode"]);
        while let Some(name) = map.next_key_seed(&mut names)? {
            match name {
                "limits" => file.limits = map.next_value()?,
                _ => file.mode = parsed(&mut map)?,
            }
        }
        Ok(file)
    }
}

/// Reads the keys of one mapping. `per_caller` and `perCaller` stand for `per-caller`.
struct FieldNames {
    known: &'static [&'static str],
    seen: Vec<&'static str>,
}

impl FieldNames {
    fn new(known: &'static [&'static str]) -> FieldNames {
        FieldNames { known, seen: Vec::new() }
    }
}

impl<'de> DeserializeSeed<'de> for &mut FieldNames {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<&'static str, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for &mut FieldNames {
    type Value = &'static str;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, written: &str) -> Result<&'static str, E> {
        let letters = |name: &str| name.replace(['-', '_', ' '], "").to_ascii_lowercase();
        let name = self.known.iter().copied().find(|name| letters(name) == letters(written));
        let name = name.ok_or_else(|| E::unknown_field(written, self.known))?;
        if self.seen.contains(&name) {
            return Err(E::custom(format!(
                "`{name}` is set twice; keep one, or start a rule with -"
            )));
        }
        self.seen.push(name);
        Ok(name)
    }
}

/// A rule that says to whom it applies.
struct Checked(Rule);

impl<'de> Deserialize<'de> for Checked {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Checked, D::Error> {
        deserializer.deserialize_map(RuleVisitor)
    }
}

struct RuleVisitor;

const RULE_FIELDS: &[&str] = &[
    "user",
    "certificate",
    "address",
    "per-caller",
    "mode",
    "requests-per-second",
    "bytes-per-second",
    "leases-per-second",
    "connections",
    "watchers",
    "leases",
    "<<",
];

impl<'de> Visitor<'de> for RuleVisitor {
    type Value = Checked;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a rule, such as `{user: batch, requests-per-second: 100}`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Checked, A::Error> {
        let mut rule = Rule::default();
        let mut merged = Rule::default();
        let mut names = FieldNames::new(RULE_FIELDS);
        while let Some(name) = map.next_key_seed(&mut names)? {
            match name {
                "user" => rule.user = parsed(&mut map)?,
                "certificate" => rule.certificate = parsed(&mut map)?,
                "address" => rule.address = parsed(&mut map)?,
                "per-caller" => rule.per_caller = parsed(&mut map)?,
                // Without a value, the file's mode applies.
                "mode" => rule.mode = map.next_value::<Option<Parsed<_>>>()?.map(|it| it.0),
                "requests-per-second" => rule.requests_per_second = parsed(&mut map)?,
                "bytes-per-second" => rule.bytes_per_second = parsed(&mut map)?,
                "leases-per-second" => rule.leases_per_second = parsed(&mut map)?,
                "connections" => rule.connections = parsed(&mut map)?,
                "watchers" => rule.watchers = parsed(&mut map)?,
                "leases" => rule.leases = parsed(&mut map)?,
                _ => merged = map.next_value::<Checked>()?.0,
            }
        }
        let rule = rule.or(merged);
        if rule.title().is_empty() {
            return Err(A::Error::custom("a rule needs `user`, `certificate` or `address`"));
        }
        Ok(Checked(rule))
    }
}

/// Unlike serde's `Option`, it refuses a field without a value.
fn parsed<'de, A: MapAccess<'de>, T: FromStr<Err = &'static str>>(
    map: &mut A,
) -> Result<Option<T>, A::Error> {
    map.next_value().map(|Parsed(value)| Some(value))
}

/// A value that is read from its text, whether that has quotes or not.
struct Parsed<T>(T);

impl<'de, T: FromStr<Err = &'static str>> Deserialize<'de> for Parsed<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Parsed<T>, D::Error> {
        deserializer.deserialize_str(TextVisitor(PhantomData)).map(Parsed)
    }
}

struct TextVisitor<T>(PhantomData<T>);

impl<T: FromStr<Err = &'static str>> Visitor<'_> for TextVisitor<T> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a single value")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(|expected| E::custom(format!("{text:?} is not {expected}")))
    }
}

impl FromStr for Mode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Mode, &'static str> {
        match text.trim().to_ascii_lowercase().as_str() {
            "enforce" => Ok(Mode::Enforce),
            "report" => Ok(Mode::Report),
            _ => Err("`enforce` or `report`"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Switch(bool);

impl FromStr for Switch {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Switch, &'static str> {
        spelling::switch(text).map(Switch).ok_or(spelling::SWITCH)
    }
}

#[derive(Clone, Debug, PartialEq)]
struct Name(String);

impl FromStr for Name {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Name, &'static str> {
        match text {
            "" => Err("a name, or \"*\" for any"),
            _ if text.contains(char::REPLACEMENT_CHARACTER) => {
                Err("readable; save the file as UTF-8")
            }
            _ => Ok(Name(text.to_owned())),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Addresses {
    /// IPv4, IPv6 and unix sockets.
    All,
    Range(IpNet),
}

impl FromStr for Addresses {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Addresses, &'static str> {
        let text = text.trim();
        if text == "*" {
            return Ok(Addresses::All);
        }
        let range = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        match range {
            // Callers' addresses never have this form, so the rule would match none.
            Ok(range) if range.addr() != range.addr().to_canonical() => {
                Err("allowed: write an IPv4 address without \"::ffff:\"")
            }
            Ok(range) => Ok(Addresses::Range(range)),
            Err(_) => Err("an IP address, a range such as 192.0.2.0/24, or \"*\" for any"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Count(pub(super) u64);

impl FromStr for Count {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Count, &'static str> {
        spelling::whole_number(text).map(Count).ok_or("a whole number of 0 or more, such as 5000")
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct PerSecond(pub(super) f64);

impl FromStr for PerSecond {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PerSecond, &'static str> {
        let number = spelling::number(without_per_second(text));
        let number = number.filter(|number| (0.001..=1e15).contains(number));
        number.map(PerSecond).ok_or("a number from 0.001 to 1e15, such as 0.5 or 2000")
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct BytesPerSecond(pub(super) f64);

impl FromStr for BytesPerSecond {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<BytesPerSecond, &'static str> {
        let bytes = spelling::bytes(without_per_second(text));
        let bytes = bytes.filter(|bytes| (0.001..=1e25).contains(bytes));
        bytes.map(BytesPerSecond).ok_or("a size above 0, such as 500000, 500kB, 2MB or 2MiB")
    }
}

fn without_per_second(text: &str) -> &str {
    let text = text.trim();
    text.strip_suffix("/s").unwrap_or(text)
}
