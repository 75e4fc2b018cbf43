//! Checks the certificate policies of a chain (RFC 5280, section 6.1).
//!
//! etcd requires no particular policy, so it only matters whether any policy is valid for the whole
//! chain. The last level of the RFC's tree is enough to decide that.

use std::collections::BTreeSet;

use super::asn1::{Oid, PolicyMapping};
use super::extensions::Extensions;
use super::{CertRejection, Certificate, Result, require};

const ANY_POLICY: &[i32] = &[2, 5, 29, 32, 0];

type PolicySet<'a> = BTreeSet<&'a [i32]>;

/// Fails if `chain`, which begins with the leaf, requires a policy and has none. The root's own
/// extensions do not count.
pub(super) fn check(chain: &[&Certificate<'_>]) -> Result<()> {
    let [leaf, intermediates @ .., _root] = chain else { return Ok(()) };
    let mut policies = PolicySet::from([ANY_POLICY]);
    // RFC 5280's `explicit_policy`, `policy_mapping` and `inhibit_anyPolicy` counters: for how many
    // more certificates a policy is optional, mappings apply, and `anyPolicy` is honoured.
    let (mut optional, mut mapping, mut any) = (u32::MAX, u32::MAX, u32::MAX);
    for Certificate { body, extensions, .. } in intermediates.iter().rev() {
        let is_self_issued = body.subject == body.issuer;
        policies = intersect(policies, extensions, any > 0 || is_self_issued);
        policies = apply_mappings(&policies, &extensions.policy_mappings, mapping > 0)?;
        let next = |left: u32, limit: Option<u32>| {
            left.saturating_sub(u32::from(!is_self_issued)).min(limit.unwrap_or(u32::MAX))
        };
        optional = next(optional, extensions.policy_constraints.require_explicit);
        mapping = next(mapping, extensions.policy_constraints.inhibit_mapping);
        any = next(any, extensions.inhibit_any_policy);
    }
    let leaf = &leaf.extensions;
    let is_optional = optional > 1 && leaf.policy_constraints.require_explicit != Some(0);
    require(is_optional || !intersect(policies, leaf, any > 0).is_empty(), CertRejection::Policies)
}

/// Intersects the policies that the issuers allow with those of the certificate.
fn intersect<'a>(
    allowed: PolicySet<'a>,
    own: &'a Extensions<'_>,
    any_counts: bool,
) -> PolicySet<'a> {
    let mut policies: PolicySet<'a> = own.policies.iter().map(Oid::arcs).collect();
    let has_any = policies.remove(ANY_POLICY);
    policies.retain(|policy| allowed.contains(policy) || allowed.contains(ANY_POLICY));
    if has_any && any_counts {
        policies.extend(allowed);
    }
    policies
}

/// Applies the policy mappings, or removes the mapped policies if `apply` is false.
fn apply_mappings<'a>(
    policies: &PolicySet<'a>,
    mappings: &'a [PolicyMapping<'_>],
    apply: bool,
) -> Result<PolicySet<'a>> {
    let pairs = || {
        mappings.iter().map(|mapping| [mapping.issuer_policy.arcs(), mapping.subject_policy.arcs()])
    };
    require(pairs().flatten().all(|id| id != ANY_POLICY), CertRejection::Policies)?;
    let replaced: PolicySet<'a> = pairs().map(|[from, _]| from).collect();
    let applied = pairs().filter(|[from, _]| apply && policies.contains(from));
    Ok(policies.difference(&replaced).copied().chain(applied.map(|[_, to]| to)).collect())
}
