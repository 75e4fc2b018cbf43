//! Parses a certificate's subject alternative names (SANs), and matches hosts against them.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use der::asn1::{AnyRef, Ia5StringRef};
use der::{Decode, Tag, Tagged};

use super::CertRejection::{self, Malformed};
use super::{Result, require};

/// A SAN or a name constraint, of a `GeneralName` type that Go supports.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Name<'a> {
    Email(&'a str),
    Dns(&'a str),
    Uri(&'a str),
    /// An IP address. In a constraint, a mask follows the address.
    Address(&'a [u8]),
}

impl<'a> Name<'a> {
    /// Decodes a `GeneralName`; `None` if it is of another kind.
    pub(super) fn parse(name: AnyRef<'a>) -> Result<Option<Name<'a>>> {
        let text = || Ia5StringRef::new(name.value()).map(|text| text.as_str());
        let parsed = match name.tag().number().0 {
            1 => Name::Email(text()?),
            2 => Name::Dns(text()?),
            6 => Name::Uri(text()?),
            7 => Name::Address(name.value()),
            _ => return Ok(None),
        };
        let is_valid = matches!(name.tag(), Tag::ContextSpecific { constructed: false, .. });
        require(is_valid, Malformed("tag of a name"))?;
        Ok(Some(parsed))
    }

    pub(super) fn address(&self) -> Option<IpAddr> {
        let Name::Address(bytes) = *self else { return None };
        let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        short.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
    }
}

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Name::Email(text) | Name::Dns(text) | Name::Uri(text) => text.escape_debug().fmt(f),
            Name::Address(_) => self.address().map_or(Ok(()), |address| address.fmt(f)),
        }
    }
}

/// The content of `subjectAltName`.
#[derive(Default, PartialEq)]
pub(in crate::tls) struct AltNames<'a>(Vec<Name<'a>>);

impl<'a> AltNames<'a> {
    pub(super) fn parse(extension: &'a [u8]) -> Result<AltNames<'a>> {
        let mut names = Vec::new();
        for name in Vec::from_der(extension)? {
            let Some(name) = Name::parse(name)? else { continue };
            match name {
                Name::Address(_) => require(name.address().is_some(), Malformed("IP address"))?,
                Name::Uri(uri) => require(uri_host(uri).is_some(), Malformed("URI"))?,
                Name::Email(_) | Name::Dns(_) => {}
            }
            names.push(name);
        }
        Ok(AltNames(names))
    }

    pub(super) fn all(&self) -> &[Name<'a>] {
        &self.0
    }

    pub(in crate::tls) fn dns_names(&self) -> Vec<&'a str> {
        let text = |name: &Name<'a>| if let Name::Dns(text) = name { Some(*text) } else { None };
        self.0.iter().filter_map(text).collect()
    }

    /// Fails unless the names cover `host`, which is a host name or an address.
    pub(in crate::tls) fn check_host(&self, host: &str) -> Result<()> {
        let is_covered = match strip_brackets(host).unwrap_or(host).parse::<IpAddr>() {
            Ok(wanted) => {
                let mut addresses = self.0.iter().filter_map(Name::address);
                addresses.any(|address| address.to_canonical() == wanted.to_canonical())
            }
            Err(_) => self.dns_names().iter().any(|pattern| matches_host(pattern, host)),
        };
        if is_covered {
            return Ok(());
        }
        let hosts = self.0.iter().filter(|name| matches!(name, Name::Dns(_) | Name::Address(_)));
        let valid: Vec<_> = hosts.map(Name::to_string).collect();
        require(!valid.is_empty(), CertRejection::NoHost)?;
        Err(CertRejection::OtherHost { valid: valid.join(", "), wanted: host.to_owned() })
    }
}

/// Whether `pattern` matches `host`. Equal names always match. Wildcards and a trailing dot apply
/// only to regular host names.
fn matches_host(pattern: &str, host: &str) -> bool {
    if pattern.eq_ignore_ascii_case(host) {
        return !matches!(host, "" | ".");
    }
    let host = host.strip_suffix('.').unwrap_or(host);
    let is_label = |label: &str| !label.is_empty() && !label.starts_with('-');
    let is_regular = consists_of(host, "-_.") && host.split('.').all(is_label);
    is_regular
        && match (pattern.strip_prefix("*."), host.split_once('.')) {
            (Some(domain), Some((_, parent))) => domain.eq_ignore_ascii_case(parent),
            _ => pattern.eq_ignore_ascii_case(host),
        }
}

/// Whether `text` has only ASCII letters, digits and `others`.
pub(super) fn consists_of(text: &str, others: &str) -> bool {
    text.chars().all(|one| one.is_ascii_alphanumeric() || others.contains(one))
}

/// Whether `text` is empty, or has only labels of one or more visible characters.
pub(super) fn is_domain(text: &str) -> bool {
    let is_visible = text.bytes().all(|byte| byte.is_ascii_graphic());
    text.is_empty() || is_visible && !text.split('.').any(str::is_empty)
}

fn strip_brackets(text: &str) -> Option<&str> {
    text.strip_prefix('[')?.strip_suffix(']')
}

/// The host of a URI, which may be empty; `None` if the URI is malformed. The syntax is that of
/// Go's `net/url`, which unlike RFC 3986 allows any printable character outside the authority.
pub(super) fn uri_host(uri: &str) -> Option<&str> {
    let (uri, fragment) = uri.split_once('#').unwrap_or((uri, ""));
    if uri.contains(|one: char| one.is_ascii_control()) || !has_valid_escapes(fragment) {
        return None;
    }
    let mut rest = uri.split('?').next()?;
    if let Some((scheme, after)) = rest.split_once(':').filter(|(start, _)| !start.contains('/')) {
        if !scheme.starts_with(char::is_alphabetic) || !consists_of(scheme, "+-.") {
            return None;
        }
        if !after.starts_with('/') {
            return Some("");
        }
        rest = after;
    }
    let authority = rest.strip_prefix("//").unwrap_or("").split('/').next()?;
    let (user, server) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (host, port) = match server.rsplit_once(':') {
        Some(parts) if !server.ends_with(']') => parts,
        _ => (server, ""),
    };
    let address = strip_brackets(host).filter(|address| address.parse::<Ipv6Addr>().is_ok());
    let is_valid = has_valid_escapes(rest)
        && consists_of(user, "-._~!$&'()*+,;=:%@")
        && (address.is_some() || consists_of(host, "-._~!$&'()*+,;=<>\""))
        && port.bytes().all(|byte| byte.is_ascii_digit())
        && is_domain(server);
    is_valid.then_some(address.unwrap_or(host))
}

fn has_valid_escapes(text: &str) -> bool {
    let digits = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count();
    text.split('%').skip(1).all(|rest| digits(rest) == 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_01_host_names_are_matched_as_in_go() {
        for (name, host, expected) in [
            ("N1.example", "n1.EXAMPLE.", true),
            ("n1.example.", "n1.example.", true),
            ("n1.example.", "n1.example", false),
            ("*.etcd", "n_1.etcd", true),
            ("*.etcd", "*.etcd", true),
            ("*.etcd", "etcd", false),
            ("*.etcd", ".etcd", false),
            ("*.etcd", "a.n1.etcd", false),
            ("n*.etcd", "n1.etcd", false),
            ("*", "n1", false),
            ("127.0.0.1", "127.0.0.1", false),
            ("", "", false),
        ] {
            let names = AltNames(vec![Name::Dns("not a host"), Name::Dns(name)]);
            assert_eq!(names.check_host(host).is_ok(), expected, "{name} for {host}");
        }
    }
}
