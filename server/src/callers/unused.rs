//! Finds the rules of `--limits-file` that apply to no caller, and says why.
//!
//! Such a file is still loaded: refusing it would stop a member that an earlier release started.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipnet::IpNet;

use super::rules::{Addresses, Rule};
use super::short_name;

/// A file can have thousands of rules, and the sentences travel in each report of the member.
const MOST_SENTENCES: usize = 10;

/// The faults that last until the file or the flags change. `has_certificates` is whether the
/// member reads names from its clients' certificates.
pub(super) fn by_content(rules: &[Arc<Rule>], has_certificates: bool) -> Vec<String> {
    let mut taken = Taken::default();
    sentences(rules, |place, rule| {
        let earlier = taken.covering(rule);
        taken.add(place, rule);
        if let Some(earlier) = earlier {
            return Some(format!(
                "a caller gets only the first rule that matches, which is {} or one before it. \
                 Move it above that rule, or merge the two",
                describe(earlier, &rules[earlier])
            ));
        }
        never_matches(rule, has_certificates).map(str::to_owned)
    })
}

/// The faults that end when authentication is enabled, or a user is added.
pub(super) fn by_users(
    rules: &[Arc<Rule>],
    has_authentication: bool,
    exists: impl Fn(&str) -> bool,
) -> Vec<String> {
    sentences(rules, |_, rule| {
        let user = rule.user()?;
        let cause = if has_authentication {
            let text = "no user has exactly this name. Correct it, or add the user";
            (user != "*" && !exists(user)).then_some(text)
        } else {
            // An exemption for root does no harm meanwhile.
            let text = "callers have no users while authentication is disabled. Enable it, or \
                        specify an address";
            rule.has_limits().then_some(text)
        };
        cause.map(str::to_owned)
    })
}

fn sentences<'a>(
    rules: &'a [Arc<Rule>],
    mut cause: impl FnMut(usize, &'a Rule) -> Option<String>,
) -> Vec<String> {
    let sentence = |(place, rule): (usize, &'a Arc<Rule>)| {
        let cause = cause(place, rule)?;
        Some(format!("No caller matches {}: {cause}.", describe(place, rule)))
    };
    rules.iter().enumerate().filter_map(sentence).take(MOST_SENTENCES).collect()
}

fn describe(place: usize, rule: &Rule) -> String {
    format!("rule {} ({})", place + 1, short_name(&rule.title()))
}

fn never_matches(rule: &Rule, has_certificates: bool) -> Option<&'static str> {
    if let Addresses::Range(range) = rule.addresses()
        && range.addr().is_unspecified()
        && range.prefix_len() == range.max_prefix_len()
    {
        return Some("no client has this address. Write \"*\" for all addresses");
    }
    let name = rule.certificate()?;
    if !has_certificates {
        return Some(
            "the member reads names from certificates only with --client-cert-auth and https in \
             --listen-client-urls",
        );
    }
    let is_subject = name.split(['/', ',']).any(|part| part.trim().starts_with("CN="));
    // A common name such as `*.example.com` is ordinary.
    let is_pattern = name != "*" && name.ends_with('*');
    (is_subject || is_pattern || name != name.trim())
        .then_some("write the exact common name, without CN=, patterns and spaces around it")
}

/// The callers that a rule selects. `None` matches any name, and also callers without one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Selection<'a> {
    user: Option<&'a str>,
    certificate: Option<&'a str>,
    addresses: Addresses,
}

/// The selections of the rules so far, each with the place of the rule that completes it.
#[derive(Default)]
struct Taken<'a>(BTreeMap<Selection<'a>, usize>);

impl<'a> Taken<'a> {
    fn add(&mut self, place: usize, rule: &'a Rule) {
        let of =
            |addresses| Selection { user: rule.user(), certificate: rule.certificate(), addresses };
        let Addresses::Range(range) = rule.addresses() else {
            self.0.entry(of(Addresses::All)).or_insert(place);
            return;
        };
        let mut range = range.trunc();
        loop {
            self.0.entry(of(Addresses::Range(range))).or_insert(place);
            // The two halves of a range take the whole of it.
            let Some(whole) = range.supernet() else { return };
            let mut halves = whole.subnets(range.prefix_len()).into_iter().flatten();
            if !halves.all(|half| self.0.contains_key(&of(Addresses::Range(half)))) {
                return;
            }
            range = whole;
        }
    }

    /// The place of the first rule after which none of the callers of `rule` is left.
    fn covering(&self, rule: &'a Rule) -> Option<usize> {
        let wider = |name: Option<&'a str>| [name, name.map(|_| "*")].into_iter().flatten();
        let range = match rule.addresses() {
            Addresses::All => None,
            Addresses::Range(range) => Some(range.trunc()),
        };
        let ranges = std::iter::successors(range, IpNet::supernet).map(Addresses::Range);
        let mut places = Vec::new();
        for addresses in ranges.chain([Addresses::All]) {
            for user in wider(rule.user()).map(Some).chain([None]) {
                for certificate in wider(rule.certificate()).map(Some).chain([None]) {
                    places.extend(self.0.get(&Selection { user, certificate, addresses }).copied());
                }
            }
        }
        places.into_iter().min()
    }
}
