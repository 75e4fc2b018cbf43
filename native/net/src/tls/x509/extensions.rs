//! Parses the extensions of a certificate.

use std::collections::BTreeSet;

use der::Decode;
use der::asn1::{AnyRef, BitStringRef, OctetStringRef};

use super::CertRejection::Malformed;
use super::asn1::{
    Attribute, BasicConstraints, DistributionPoint, Extension, Oid, Policy, PolicyConstraints,
    PolicyMapping,
};
use super::name_constraints::NameConstraints;
use super::names::AltNames;
use super::{Result, require};

const SUBJECT_KEY_ID: &[i32] = &[2, 5, 29, 14];
const KEY_USAGE: &[i32] = &[2, 5, 29, 15];
const ALTERNATIVE_NAMES: &[i32] = &[2, 5, 29, 17];
const BASIC_CONSTRAINTS: &[i32] = &[2, 5, 29, 19];
const NAME_CONSTRAINTS: &[i32] = &[2, 5, 29, 30];
const DISTRIBUTION_POINTS: &[i32] = &[2, 5, 29, 31];
const POLICIES: &[i32] = &[2, 5, 29, 32];
const POLICY_MAPPINGS: &[i32] = &[2, 5, 29, 33];
const AUTHORITY_KEY_ID: &[i32] = &[2, 5, 29, 35];
const POLICY_CONSTRAINTS: &[i32] = &[2, 5, 29, 36];
const EXTENDED_KEY_USAGE: &[i32] = &[2, 5, 29, 37];
const INHIBIT_ANY_POLICY: &[i32] = &[2, 5, 29, 54];
const AUTHORITY_ACCESS: &[i32] = &[1, 3, 6, 1, 5, 5, 7, 1, 1];

/// The number of bits that `keyUsage` defines, and the position of `keyCertSign` among them.
const KEY_USAGE_BITS: usize = 9;
const KEY_CERT_SIGN: usize = 5;

/// A certificate's parsed extensions. The default value represents a certificate without
/// extensions.
#[derive(Default)]
pub(super) struct Extensions<'a> {
    pub(super) is_ca: bool,
    /// The maximum number of intermediate certificates below this one.
    pub(super) path_length: Option<u64>,
    /// Whether `keyUsage` is non-empty but lacks `keyCertSign`, so that this certificate cannot
    /// sign other certificates.
    pub(super) forbids_signing: bool,
    /// The extended key usages. All are allowed if this is empty.
    pub(super) purposes: Vec<Oid<'a>>,
    pub(super) names: AltNames<'a>,
    pub(super) name_constraints: Option<NameConstraints<'a>>,
    pub(super) policies: BTreeSet<Oid<'a>>,
    pub(super) policy_mappings: Vec<PolicyMapping<'a>>,
    pub(super) policy_constraints: PolicyConstraints,
    pub(super) inhibit_any_policy: Option<u32>,
    /// The OID of an unhandled critical extension, which excludes the certificate from every chain.
    pub(super) unhandled_critical: Option<String>,
}

impl<'a> Extensions<'a> {
    pub(super) fn parse(list: &[Extension<'a>]) -> Result<Extensions<'a>> {
        let mut extensions = Extensions::default();
        let mut seen = BTreeSet::new();
        for Extension { id, is_critical, value } in list {
            require(seen.insert(id), Malformed("duplicate extension"))?;
            extensions.read(id, value.as_bytes())?;
            if *is_critical == Some(true) && !extensions.handles_critical(id)? {
                extensions.unhandled_critical = Some(id.to_string());
            }
        }
        Ok(extensions)
    }

    fn read(&mut self, id: &Oid<'_>, value: &'a [u8]) -> Result<()> {
        match id.arcs() {
            BASIC_CONSTRAINTS => {
                let constraints = BasicConstraints::from_der(value)?;
                let length = constraints.path_length.map(u64::try_from).transpose();
                self.path_length = length.map_err(|_| Malformed("negative path length"))?;
                self.is_ca = constraints.is_ca == Some(true);
            }
            KEY_USAGE => {
                let usages = BitStringRef::from_der(value)?;
                let zeros = usages.raw_bytes().last().map_or(0, |byte| byte.trailing_zeros());
                require(zeros >= usages.unused_bits().into(), Malformed("padding in keyUsage"))?;
                let has = |usage| usages.bits().nth(usage) == Some(true);
                self.forbids_signing = (0..KEY_USAGE_BITS).any(has) && !has(KEY_CERT_SIGN);
            }
            EXTENDED_KEY_USAGE => self.purposes = Decode::from_der(value)?,
            ALTERNATIVE_NAMES => self.names = AltNames::parse(value)?,
            NAME_CONSTRAINTS => self.name_constraints = Some(NameConstraints::parse(value)?),
            POLICIES => {
                for policy in Vec::<Policy<'a>>::from_der(value)? {
                    require(self.policies.insert(policy.id), Malformed("duplicate policy"))?;
                }
            }
            POLICY_MAPPINGS => self.policy_mappings = Decode::from_der(value)?,
            POLICY_CONSTRAINTS => self.policy_constraints = Decode::from_der(value)?,
            INHIBIT_ANY_POLICY => self.inhibit_any_policy = Some(u32::from_der(value)?),
            // These four extensions only have to be well-formed.
            SUBJECT_KEY_ID => _ = <&OctetStringRef>::from_der(value)?,
            AUTHORITY_KEY_ID => _ = Vec::<AnyRef<'_>>::from_der(value)?,
            AUTHORITY_ACCESS => _ = Vec::<Attribute<'_>>::from_der(value)?,
            DISTRIBUTION_POINTS => _ = Vec::<DistributionPoint<'_>>::from_der(value)?,
            _ => {}
        }
        Ok(())
    }

    /// Whether this parsed extension may be marked critical. The three extensions that constrain or
    /// map policies may not, because etcd 3.5 does not support them.
    fn handles_critical(&self, id: &Oid<'_>) -> Result<bool> {
        match id.arcs() {
            BASIC_CONSTRAINTS | KEY_USAGE | EXTENDED_KEY_USAGE => Ok(true),
            POLICIES | DISTRIBUTION_POINTS => Ok(true),
            ALTERNATIVE_NAMES => Ok(!self.names.all().is_empty()),
            NAME_CONSTRAINTS => {
                Ok(self.name_constraints.iter().all(|one| !one.has_unenforced_kinds))
            }
            SUBJECT_KEY_ID | AUTHORITY_KEY_ID | AUTHORITY_ACCESS => {
                Err(Malformed("a key identifier or authorityInfoAccess is critical"))
            }
            _ => Ok(false),
        }
    }
}
