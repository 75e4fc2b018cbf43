//! Finds the rules of `--limits-file` that apply to no caller, and says why.
//!
//! A rule that can never match makes the file invalid, because its limits would silently not apply.
//! A rule for an unknown user only gets a warning, because the user may be added later.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipnet::IpNet;

use super::rules::{AddressPattern, Rule};
use super::short_name;

/// Maximum number of warnings. A file can have thousands of rules, and the warnings are included in
/// each of the member's status reports.
const MAX_WARNINGS: usize = 10;

/// Describes the rules that cannot match until the file or the flags change. `has_certificates` is
/// whether the member reads names from its clients' certificates.
pub(super) fn unmatchable_rules(rules: &[Arc<Rule>], has_certificates: bool) -> Vec<String> {
    let mut coverage = Coverage::default();
    warnings(rules, |index, rule| {
        let earlier = coverage.shadowing_rule(rule);
        coverage.add(index, rule);
        if let Some(earlier) = earlier {
            return Some(format!(
                "a caller gets only the first rule that matches, which is {} or one before it. \
                 Move it above that rule, or merge the two",
                describe(earlier, &rules[earlier])
            ));
        }
        unmatchable_reason(rule, has_certificates).map(str::to_owned)
    })
}

/// Warnings about rules that cannot match until authentication is enabled or a user is added.
pub(super) fn user_warnings(
    rules: &[Arc<Rule>],
    has_authentication: bool,
    exists: impl Fn(&str) -> bool,
) -> Vec<String> {
    warnings(rules, |_, rule| {
        let user = rule.user()?;
        let cause = if has_authentication {
            let text = "no user has exactly this name. Correct it, or add the user";
            (user != "*" && !exists(user)).then_some(text)
        } else {
            // A rule without limits, such as an exemption for root, is harmless while
            // authentication is disabled.
            let text = "callers have no users while authentication is disabled. Enable it, or \
                        specify an address";
            rule.has_limits().then_some(text)
        };
        cause.map(str::to_owned)
    })
}

fn warnings<'a>(
    rules: &'a [Arc<Rule>],
    mut cause: impl FnMut(usize, &'a Rule) -> Option<String>,
) -> Vec<String> {
    let warning = |(index, rule): (usize, &'a Arc<Rule>)| {
        let cause = cause(index, rule)?;
        Some(format!("No caller matches {}: {cause}.", describe(index, rule)))
    };
    rules.iter().enumerate().filter_map(warning).take(MAX_WARNINGS).collect()
}

fn describe(index: usize, rule: &Rule) -> String {
    format!("rule {} ({})", index + 1, short_name(&rule.title()))
}

fn unmatchable_reason(rule: &Rule, has_certificates: bool) -> Option<&'static str> {
    if let AddressPattern::Range(range) = rule.addresses()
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
    // A wildcard common name such as `*.example.com` is legitimate.
    let is_pattern = name != "*" && name.ends_with('*');
    (is_subject || is_pattern || name != name.trim())
        .then_some("write the exact common name, without CN=, patterns and spaces around it")
}

/// The callers that a rule selects. `None` matches any name, and also callers without one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Selector<'a> {
    user: Option<&'a str>,
    certificate: Option<&'a str>,
    addresses: AddressPattern,
}

/// The selectors that earlier rules cover, each mapped to the index of the first rule at which it
/// is fully covered.
#[derive(Default)]
struct Coverage<'a>(BTreeMap<Selector<'a>, usize>);

impl<'a> Coverage<'a> {
    fn add(&mut self, index: usize, rule: &'a Rule) {
        let of =
            |addresses| Selector { user: rule.user(), certificate: rule.certificate(), addresses };
        let AddressPattern::Range(range) = rule.addresses() else {
            self.0.entry(of(AddressPattern::All)).or_insert(index);
            return;
        };
        let mut range = range.trunc();
        loop {
            self.0.entry(of(AddressPattern::Range(range))).or_insert(index);
            // If both halves of the enclosing range are covered, so is that range.
            let Some(whole) = range.supernet() else { return };
            let mut halves = whole.subnets(range.prefix_len()).into_iter().flatten();
            if !halves.all(|half| self.0.contains_key(&of(AddressPattern::Range(half)))) {
                return;
            }
            range = whole;
        }
    }

    /// If earlier rules shadow `rule`, the index of the first rule at which all of its callers have
    /// been matched.
    fn shadowing_rule(&self, rule: &'a Rule) -> Option<usize> {
        let wider = |name: Option<&'a str>| [name, name.map(|_| "*")].into_iter().flatten();
        let range = match rule.addresses() {
            AddressPattern::All => None,
            AddressPattern::Range(range) => Some(range.trunc()),
        };
        let ranges = std::iter::successors(range, IpNet::supernet).map(AddressPattern::Range);
        let mut indices = Vec::new();
        for addresses in ranges.chain([AddressPattern::All]) {
            for user in wider(rule.user()).map(Some).chain([None]) {
                for certificate in wider(rule.certificate()).map(Some).chain([None]) {
                    indices.extend(self.0.get(&Selector { user, certificate, addresses }).copied());
                }
            }
        }
        indices.into_iter().min()
    }
}
