//! The format of `--limits-file`.
//!
//! Each check runs inside a serde visitor, because only then does the YAML parser add the line of
//! the value to the error.

use std::fmt;
use std::marker::PhantomData;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use ipnet::IpNet;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::account::Names;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Mode {
    #[default]
    Enforce,
    Report,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the fields `limits` and `mode`")]
struct File {
    #[serde(default)]
    mode: Mode,
    /// `None` in a file that was cut before its first rule.
    limits: Option<Vec<Checked>>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Rule {
    #[serde(deserialize_with = "parsed")]
    user: Option<Name>,
    #[serde(deserialize_with = "parsed")]
    certificate: Option<Name>,
    #[serde(deserialize_with = "parsed")]
    address: Option<Addresses>,
    /// Whether each caller has the limits for itself. Otherwise the rule's callers share them.
    pub(super) per_caller: bool,
    mode: Option<Mode>,
    #[serde(deserialize_with = "parsed")]
    pub(super) requests_per_second: Option<PerSecond>,
    #[serde(deserialize_with = "parsed")]
    pub(super) bytes_per_second: Option<BytesPerSecond>,
    #[serde(deserialize_with = "parsed")]
    pub(super) leases_per_second: Option<PerSecond>,
    #[serde(deserialize_with = "parsed")]
    pub(super) connections: Option<Count>,
    #[serde(deserialize_with = "parsed")]
    pub(super) watchers: Option<Count>,
    #[serde(deserialize_with = "parsed")]
    pub(super) leases: Option<Count>,
}

/// The rules of a file, or what is wrong with it and where.
pub(super) fn parse(text: &str) -> Result<Vec<Arc<Rule>>, String> {
    let text = text.trim_start_matches('\u{feff}');
    let file: File = yaml_serde::from_str(text).map_err(|error| match error.to_string() {
        cause if cause.contains(" at line ") => cause,
        // The parser omits the first position of the text.
        cause => format!("{cause} at line {}", error.location().map_or(1, |it| it.line())),
    })?;
    let rules = file.limits.ok_or_else(|| {
        let line = text.lines().count().max(1);
        format!("it ends at line {line} without a rule; write `limits: []` to have no limits")
    })?;
    let with_mode = |Checked(rule)| Arc::new(Rule { mode: rule.mode.or(Some(file.mode)), ..rule });
    Ok(rules.into_iter().map(with_mode).collect())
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

/// A rule that says to whom it applies.
struct Checked(Rule);

impl<'de> Deserialize<'de> for Checked {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Checked, D::Error> {
        deserializer.deserialize_map(RuleVisitor)
    }
}

struct RuleVisitor;

impl<'de> Visitor<'de> for RuleVisitor {
    type Value = Checked;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a rule, such as `{user: batch, requests-per-second: 100}`")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Checked, A::Error> {
        let rule = Rule::deserialize(MapAccessDeserializer::new(map))?;
        if rule.title().is_empty() {
            return Err(A::Error::custom("a rule needs `user`, `certificate` or `address`"));
        }
        Ok(Checked(rule))
    }
}

/// Unlike serde's `Option`, it refuses a field without a value.
fn parsed<'de, D: Deserializer<'de>, T: FromStr<Err = &'static str>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    deserializer.deserialize_str(TextVisitor(PhantomData)).map(Some)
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

#[derive(Clone, Debug, PartialEq)]
struct Name(String);

impl FromStr for Name {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Name, &'static str> {
        if text.is_empty() { Err("a name, or \"*\" for any") } else { Ok(Name(text.to_owned())) }
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Addresses {
    /// IPv4, IPv6 and unix sockets.
    All,
    Range(IpNet),
}

impl FromStr for Addresses {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Addresses, &'static str> {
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
        text.parse().map(Count).map_err(|_| "a whole number from 0 on")
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct PerSecond(pub(super) f64);

impl FromStr for PerSecond {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PerSecond, &'static str> {
        let number = text.parse().ok().filter(|number| (0.001..=1e15).contains(number));
        number.map(PerSecond).ok_or("a number from 0.001 to 1e15")
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct BytesPerSecond(pub(super) f64);

impl FromStr for BytesPerSecond {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<BytesPerSecond, &'static str> {
        const EXPECTED: &str = "a size above 0, such as 500000, 500kB, 2MB or 2MiB";
        let number = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
        let unit: u32 = match &text[number.len()..] {
            "" | "B" => 1,
            "kB" | "KB" => 1_000,
            "MB" => 1_000_000,
            "GB" => 1_000_000_000,
            "KiB" => 1 << 10,
            "MiB" => 1 << 20,
            "GiB" => 1 << 30,
            _ => return Err(EXPECTED),
        };
        let PerSecond(number) = number.trim_end().parse().map_err(|_| EXPECTED)?;
        Ok(BytesPerSecond(number * f64::from(unit)))
    }
}
