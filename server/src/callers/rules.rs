//! The format of `--limits-file`.
//!
//! Each check runs inside a serde visitor, because only then does the YAML parser add the line of
//! the value to the error.

use std::fmt;
use std::marker::PhantomData;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use coracle_api::console::AllowedLimits;
use ipnet::IpNet;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::account::CallerIdentity;
use crate::config::value_syntax;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mode {
    #[default]
    Enforce,
    Report,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Rule {
    user: Option<NamePattern>,
    certificate: Option<NamePattern>,
    address: Option<AddressPattern>,
    per_caller: Option<BoolValue>,
    mode: Option<Mode>,
    pub(super) requests_per_second: Option<PerSecond>,
    pub(super) bytes_per_second: Option<BytesPerSecond>,
    pub(super) leases_per_second: Option<PerSecond>,
    pub(super) connections: Option<CountLimit>,
    pub(super) watchers: Option<CountLimit>,
    pub(super) leases: Option<CountLimit>,
}

/// Parses a limits file into its rules, or returns an error message with the line number.
pub(super) fn parse(text: &str) -> Result<Vec<Arc<Rule>>, String> {
    let text = text.trim_start_matches('\u{feff}');
    let mut documents = yaml_serde::Deserializer::from_str(text);
    let first = documents.next().map(|document| document.deserialize_map(FileVisitor));
    let file = first.transpose().map_err(|error| explain_error(&error, text))?.unwrap_or_default();
    if documents.any(|rest| !matches!(Option::<IgnoredAny>::deserialize(rest), Ok(None))) {
        return Err("it continues after a line `---`; put all rules into one list".to_owned());
    }
    let rules = file.limits.ok_or_else(|| {
        let line = text.lines().count().max(1);
        format!("it ends at line {line} without a rule; write `limits: []` for no limits")
    })?;
    let mode = file.mode.unwrap_or_default();
    let with_mode = |CheckedRule(rule)| Arc::new(Rule { mode: rule.mode.or(Some(mode)), ..rule });
    Ok(rules.into_iter().map(with_mode).collect())
}

fn explain_error(error: &yaml_serde::Error, text: &str) -> String {
    let line = error.location().map_or(1, |it| it.line());
    let mut cause = error.to_string();
    // The parser's message omits the location if it is the start of the file.
    if error.location().is_none_or(|it| it.line() == 1 && it.column() == 1) {
        cause += " at line 1";
    }
    let written = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    if written.split([' ', ',']).any(|word| word.trim_end_matches(['}', ']']) == "*") {
        cause += "; write \"*\" in quotes";
    }
    // The parser may report a tab or a no-break space only on the next line.
    let mut near = text.lines().take(line).skip(line.saturating_sub(2));
    if near.any(|it| it.trim_end().contains(|letter: char| letter.is_whitespace() && letter != ' '))
    {
        cause += "; a tab or a no-break space is near it, and YAML needs plain spaces";
    }
    cause
}

impl Rule {
    pub(super) fn matches(&self, names: &CallerIdentity) -> bool {
        let fits = |pattern: &Option<NamePattern>, name: &str| {
            pattern.as_ref().is_none_or(|it| it.0 == name || it.0 == "*" && !name.is_empty())
        };
        let has_address = match &self.address {
            None | Some(AddressPattern::All) => true,
            Some(AddressPattern::Range(range)) => {
                names.address.is_some_and(|it| range.contains(&it))
            }
        };
        has_address && fits(&self.user, &names.user) && fits(&self.certificate, &names.certificate)
    }

    pub(super) fn is_report_only(&self) -> bool {
        self.mode == Some(Mode::Report)
    }

    /// Whether each caller gets its own limits. Otherwise all of the rule's callers share them.
    pub(super) fn is_per_caller(&self) -> bool {
        self.per_caller == Some(BoolValue(true))
    }

    pub(super) fn user(&self) -> Option<&str> {
        self.user.as_ref().map(|name| name.0.as_str())
    }

    pub(super) fn certificate(&self) -> Option<&str> {
        self.certificate.as_ref().map(|name| name.0.as_str())
    }

    pub(super) fn addresses(&self) -> AddressPattern {
        self.address.unwrap_or(AddressPattern::All)
    }

    /// Whether the rule sets any limit. A rule without limits exempts its callers from later rules.
    pub(super) fn has_limits(&self) -> bool {
        self.requests_per_second.is_some()
            || self.bytes_per_second.is_some()
            || self.allowed_limits() != AllowedLimits::default()
    }

    pub(super) fn allowed_limits(&self) -> AllowedLimits {
        AllowedLimits {
            connections: self.connections.map(|count| count.0),
            watchers: self.watchers.map(|count| count.0),
            leases: self.leases.map(|count| count.0),
            leases_per_second: self.leases_per_second.map(|rate| rate.0.ceil() as u64),
        }
    }

    /// Fills unset fields from `merged`, the rule named by YAML's `<<` merge key.
    fn merge(self, merged: Rule) -> Rule {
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

    /// The rule's selectors as a string, such as `user batch, address 192.0.2.0/24`.
    pub(super) fn title(&self) -> String {
        let parts = [
            self.user.as_ref().map(|name| format!("user {}", name.0)),
            self.certificate.as_ref().map(|name| format!("certificate {}", name.0)),
            self.address.as_ref().map(|addresses| match addresses {
                AddressPattern::All => "address *".to_owned(),
                AddressPattern::Range(range) => format!("address {range}"),
            }),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

#[derive(Default)]
struct RulesFile {
    mode: Option<Mode>,
    /// The rules, or `None` if the file was truncated before its first rule.
    limits: Option<Vec<CheckedRule>>,
}

struct FileVisitor;

impl<'de> Visitor<'de> for FileVisitor {
    type Value = RulesFile;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the fields `limits` and `mode`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<RulesFile, A::Error> {
        let mut file = RulesFile::default();
        let mut names = FieldNames::new(&["limits", "mode"]);
        while let Some(name) = map.next_key_seed(&mut names)? {
            match name {
                "limits" => file.limits = map.next_value()?,
                _ => file.mode = parse_value(&mut map)?,
            }
        }
        Ok(file)
    }
}

/// Deserializes the keys of one mapping, accepting `per_caller` and `perCaller` for `per-caller`.
struct FieldNames {
    valid_names: &'static [&'static str],
    seen_names: Vec<&'static str>,
}

impl FieldNames {
    fn new(valid_names: &'static [&'static str]) -> FieldNames {
        FieldNames { valid_names, seen_names: Vec::new() }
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
        let name = self.valid_names.iter().copied().find(|name| letters(name) == letters(written));
        let name = name.ok_or_else(|| E::unknown_field(written, self.valid_names))?;
        if self.seen_names.contains(&name) {
            return Err(E::custom(format!(
                "`{name}` is set twice; keep one, or start a rule with -"
            )));
        }
        self.seen_names.push(name);
        Ok(name)
    }
}

/// A rule that has been checked to have at least one selector.
struct CheckedRule(Rule);

impl<'de> Deserialize<'de> for CheckedRule {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<CheckedRule, D::Error> {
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
    type Value = CheckedRule;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a rule, such as `{user: batch, requests-per-second: 100}`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<CheckedRule, A::Error> {
        let mut rule = Rule::default();
        let mut merged = Rule::default();
        let mut names = FieldNames::new(RULE_FIELDS);
        while let Some(name) = map.next_key_seed(&mut names)? {
            match name {
                "user" => rule.user = parse_value(&mut map)?,
                "certificate" => rule.certificate = parse_value(&mut map)?,
                "address" => rule.address = parse_value(&mut map)?,
                "per-caller" => rule.per_caller = parse_value(&mut map)?,
                // Without a value, the file's mode applies.
                "mode" => rule.mode = map.next_value::<Option<ParsedScalar<_>>>()?.map(|it| it.0),
                "requests-per-second" => rule.requests_per_second = parse_value(&mut map)?,
                "bytes-per-second" => rule.bytes_per_second = parse_value(&mut map)?,
                "leases-per-second" => rule.leases_per_second = parse_value(&mut map)?,
                "connections" => rule.connections = parse_value(&mut map)?,
                "watchers" => rule.watchers = parse_value(&mut map)?,
                "leases" => rule.leases = parse_value(&mut map)?,
                _ => merged = map.next_value::<CheckedRule>()?.0,
            }
        }
        let rule = rule.merge(merged);
        if rule.title().is_empty() {
            return Err(A::Error::custom("a rule needs `user`, `certificate` or `address`"));
        }
        Ok(CheckedRule(rule))
    }
}

/// Parses the next value. Unlike serde's `Option`, rejects a field without a value.
fn parse_value<'de, A: MapAccess<'de>, T: FromStr<Err = &'static str>>(
    map: &mut A,
) -> Result<Option<T>, A::Error> {
    map.next_value().map(|ParsedScalar(value)| Some(value))
}

/// A value parsed from a YAML scalar with `FromStr`, whether or not the scalar is quoted.
struct ParsedScalar<T>(T);

impl<'de, T: FromStr<Err = &'static str>> Deserialize<'de> for ParsedScalar<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ParsedScalar<T>, D::Error> {
        deserializer.deserialize_str(ScalarVisitor(PhantomData)).map(ParsedScalar)
    }
}

struct ScalarVisitor<T>(PhantomData<T>);

impl<T: FromStr<Err = &'static str>> Visitor<'_> for ScalarVisitor<T> {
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
struct BoolValue(bool);

impl FromStr for BoolValue {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<BoolValue, &'static str> {
        value_syntax::boolean(text).map(BoolValue).ok_or(value_syntax::BOOL_SYNTAX)
    }
}

#[derive(Clone, Debug, PartialEq)]
struct NamePattern(String);

impl FromStr for NamePattern {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<NamePattern, &'static str> {
        match text {
            "" => Err("a name, or \"*\" for any"),
            _ if text.contains(char::REPLACEMENT_CHARACTER) => {
                Err("readable; save the file as UTF-8")
            }
            _ => Ok(NamePattern(text.to_owned())),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AddressPattern {
    /// Every IPv4, IPv6 and unix socket client.
    All,
    Range(IpNet),
}

impl FromStr for AddressPattern {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<AddressPattern, &'static str> {
        let text = text.trim();
        if text == "*" {
            return Ok(AddressPattern::All);
        }
        let range = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        match range {
            // Callers' addresses are never IPv4-mapped, so such a rule would match no caller.
            Ok(range) if range.addr() != range.addr().to_canonical() => {
                Err("allowed: write an IPv4 address without \"::ffff:\"")
            }
            Ok(range) => Ok(AddressPattern::Range(range)),
            Err(_) => Err("an IP address, a range such as 192.0.2.0/24, or \"*\" for any"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct CountLimit(pub(super) u64);

impl FromStr for CountLimit {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<CountLimit, &'static str> {
        value_syntax::whole_number(text)
            .map(CountLimit)
            .ok_or("a whole number of 0 or more, such as 5000")
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct PerSecond(pub(super) f64);

impl FromStr for PerSecond {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PerSecond, &'static str> {
        let number = value_syntax::number(strip_per_second_suffix(text));
        let number = number.filter(|number| (0.001..=1e15).contains(number));
        number.map(PerSecond).ok_or("a number from 0.001 to 1e15, such as 0.5 or 2000")
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct BytesPerSecond(pub(super) f64);

impl FromStr for BytesPerSecond {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<BytesPerSecond, &'static str> {
        let bytes = value_syntax::bytes(strip_per_second_suffix(text));
        let bytes = bytes.filter(|bytes| (0.001..=1e25).contains(bytes));
        bytes.map(BytesPerSecond).ok_or("a size above 0, such as 500000, 500kB, 2MB or 2MiB")
    }
}

fn strip_per_second_suffix(text: &str) -> &str {
    let text = text.trim();
    text.strip_suffix("/s").unwrap_or(text)
}
