//! Name constraints: the names for which a CA may sign.
//!
//! As in Go, constraints apply to subject alternative names (SANs) and not to the subject.

use std::mem::discriminant;
use std::net::IpAddr;

use der::Decode;
use der::asn1::AnyRef;

use super::CertRejection::{self, Malformed};
use super::asn1::Subtrees;
use super::names::{Name, consists_of, is_domain, uri_host};
use super::{Result, require};

/// Go's limit on name comparisons for one CA.
const COMPARISONS_MAX: usize = 250_000;

/// The content of `nameConstraints`.
pub(super) struct NameConstraints<'a> {
    permitted: Vec<Name<'a>>,
    excluded: Vec<Name<'a>>,
    /// Whether there are constraints of kinds that are not enforced, such as those on directory
    /// names.
    pub(super) has_unenforced_kinds: bool,
}

impl<'a> NameConstraints<'a> {
    pub(super) fn parse(extension: &'a [u8]) -> Result<NameConstraints<'a>> {
        let Subtrees { permitted, excluded } = Subtrees::from_der(extension)?;
        let (permitted, excluded) = (permitted.unwrap_or_default(), excluded.unwrap_or_default());
        let count = permitted.len() + excluded.len();
        require(count > 0, Malformed("empty name constraints"))?;
        let (permitted, excluded) = (parse_constraints(&permitted)?, parse_constraints(&excluded)?);
        let has_unenforced_kinds = permitted.len() + excluded.len() < count;
        Ok(NameConstraints { permitted, excluded, has_unenforced_kinds })
    }

    /// Fails unless the CA may sign for all `names`.
    pub(super) fn check(&self, names: &[&Name<'_>]) -> Result<()> {
        let comparisons = names.len().saturating_mul(self.permitted.len() + self.excluded.len());
        require(comparisons <= COMPARISONS_MAX, CertRejection::Limit("comparisons of names"))?;
        let forbidden = names.iter().find(|name| !self.allows(name));
        forbidden.map_or(Ok(()), |name| Err(CertRejection::NameConstraint(name.to_string())))
    }

    fn allows(&self, name: &Name<'_>) -> bool {
        let Some(domain) = domain_of(name) else { return false };
        let is_same_kind = |constraint: &&Name<'_>| discriminant(*constraint) == discriminant(name);
        let mut permitted = self.permitted.iter().filter(is_same_kind).peekable();
        let mut excluded = self.excluded.iter().filter(is_same_kind);
        // An IPv4-mapped address `::ffff:a.b.c.d` matches `a.b.c.d` but would bypass IPv4
        // constraints, so allow it only if there are no IP constraints.
        if name.address().is_some_and(|address| address != address.to_canonical()) {
            return permitted.chain(excluded).next().is_none();
        }
        (permitted.peek().is_none() || permitted.any(|one| contains(one, name, domain)))
            && !excluded.any(|one| contains(one, name, domain) || is_wildcard_for(domain, one))
    }
}

/// Parses the constraints of known kinds, and skips the others.
fn parse_constraints<'a>(subtrees: &[Vec<AnyRef<'a>>]) -> Result<Vec<Name<'a>>> {
    let mut found = Vec::new();
    for subtree in subtrees {
        found.extend(Name::parse(*subtree.first().ok_or(Malformed("name constraint"))?)?);
    }
    require(found.iter().all(is_well_formed), Malformed("name constraint"))?;
    Ok(found)
}

fn is_well_formed(constraint: &Name<'_>) -> bool {
    match *constraint {
        Name::Address(bytes) => {
            let mask = &bytes[bytes.len() / 2..];
            let bits = mask.iter().rev().flat_map(|byte| (0..8).map(move |bit| (byte >> bit) & 1));
            matches!(bytes.len(), 8 | 32) && bits.is_sorted()
        }
        Name::Email(text) if text.contains('@') => domain_of(constraint).is_some(),
        Name::Uri(text) if text.parse::<IpAddr>().is_ok() => false,
        Name::Email(text) | Name::Dns(text) | Name::Uri(text) => {
            text != "." && is_domain(text.strip_prefix('.').unwrap_or(text))
        }
    }
}

/// The domain in a name, which is empty for an address; `None` if the name cannot be compared with
/// constraints.
fn domain_of<'a>(name: &Name<'a>) -> Option<&'a str> {
    let domain = match *name {
        Name::Address(_) => "",
        Name::Dns(domain) => domain,
        Name::Uri(uri) => {
            uri_host(uri).filter(|host| !host.is_empty() && host.parse::<IpAddr>().is_err())?
        }
        Name::Email(mailbox) => {
            let (user, domain) = mailbox.split_once('@')?;
            let is_word = |word: &str| !word.is_empty() && consists_of(word, "!#$%&'*+-/=?^_`{|}~");
            (user.split('.').all(is_word) && !domain.contains('@')).then_some(domain)?
        }
    };
    is_domain(domain).then_some(domain)
}

/// Whether `constraint` contains `name`, which is of the same kind and has this `domain`.
fn contains(constraint: &Name<'_>, name: &Name<'_>, domain: &str) -> bool {
    match (*constraint, *name) {
        (Name::Address(range), Name::Address(address)) => {
            let (network, mask) = range.split_at(range.len() / 2);
            let differences = network.iter().zip(address).map(|(left, right)| left ^ right);
            network.len() == address.len()
                && differences.zip(mask).all(|(difference, mask)| difference & mask == 0)
        }
        (Name::Address(_), _) => false,
        (Name::Email(only), Name::Email(mailbox)) if only.contains('@') => {
            // Only the part before the `@` is case-sensitive.
            only.eq_ignore_ascii_case(mailbox)
                && only.split('@').next() == mailbox.split('@').next()
        }
        (Name::Email(parent) | Name::Dns(parent) | Name::Uri(parent), _) => {
            // An empty first label, as in `.example`, matches any label.
            let mut labels = domain.rsplit('.');
            parent.rsplit('.').all(|wanted| {
                labels
                    .next()
                    .is_some_and(|one| wanted.is_empty() || one.eq_ignore_ascii_case(wanted))
            })
        }
    }
}

/// Whether `domain` is a wildcard name that matches the domain of `constraint`.
fn is_wildcard_for(domain: &str, constraint: &Name<'_>) -> bool {
    let (Name::Email(text) | Name::Dns(text) | Name::Uri(text)) = constraint else { return false };
    let parents = domain.split_once('.').zip(text.split_once('.'));
    domain.starts_with('*')
        && parents.is_some_and(|((_, left), (_, right))| left.eq_ignore_ascii_case(right))
}
