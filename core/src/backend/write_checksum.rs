//! Checksums of stored records, which members compare to detect divergence.
//!
//! The checksums cover only what is equal on all healthy members. Members that were migrated from
//! etcd may have different password salts, lease TTLs, member names, client URLs and auth
//! revisions, so these are excluded.
//!
//! Members of different releases compare these checksums, so all later releases must compute the
//! same values.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use prost::Message;

use super::{AUTH_ENABLED_KEY, Bucket, Contents};
use crate::api::authpb::User;
use crate::api::etcdserverpb::Member;
use crate::checksum::checksum;
use crate::error::Fatal;

/// The buckets that members compare in addition to the key bucket.
const NON_KEY_BUCKETS: [Bucket; 5] =
    [Bucket::Lease, Bucket::Members, Bucket::Auth, Bucket::AuthUsers, Bucket::AuthRoles];

/// A running checksum of the writes since the last [`WriteChecksum::take`]. Only `apply` writes to
/// the compared buckets, on one thread at a time.
#[derive(Default)]
pub(crate) struct WriteChecksum(AtomicU64);

impl WriteChecksum {
    /// Adds a write, or a deletion if there is no `value`.
    pub(super) fn record(&self, bucket: Bucket, key: &[u8], value: Option<&[u8]>) {
        if is_compared(bucket, key) {
            let sum = add_record(self.0.load(Ordering::Relaxed), bucket, key, value);
            self.0.store(sum, Ordering::Relaxed);
        }
    }

    pub(crate) fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// A checksum of all compared records outside the key bucket.
pub(crate) fn hash_non_key_buckets(contents: &dyn Contents) -> Result<u64, Fatal> {
    let mut sum = 0;
    for bucket in NON_KEY_BUCKETS {
        contents.visit(bucket, &mut |key, value| {
            // etcd stores the "disabled" flag only if authentication was enabled at some point.
            let is_default = bucket == Bucket::Auth && value == [0];
            if is_compared(bucket, key) && !is_default {
                sum = add_record(sum, bucket, key, Some(value));
            }
            Ok(())
        })?;
    }
    Ok(sum)
}

/// Mixes `word` into `sum`. Different sums stay different if the same words are mixed into both.
pub(crate) fn mix(sum: u64, word: u64) -> u64 {
    (sum ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29).wrapping_add(1)
}

fn is_compared(bucket: Bucket, key: &[u8]) -> bool {
    match bucket {
        Bucket::Key => true,
        Bucket::Auth => key == AUTH_ENABLED_KEY,
        other => NON_KEY_BUCKETS.contains(&other),
    }
}

fn add_record(sum: u64, bucket: Bucket, key: &[u8], value: Option<&[u8]>) -> u64 {
    let kind = (bucket as u64) << 1 | u64::from(value.is_some());
    let content = value.map_or(0, |value| checksum_of_value(bucket, value));
    mix(mix(sum, kind), u64::from(checksum(key)) << 32 | u64::from(content))
}

fn checksum_of_value(bucket: Bucket, value: &[u8]) -> u32 {
    let owned = || Bytes::copy_from_slice(value);
    match bucket {
        Bucket::Lease => 0,
        Bucket::Members => {
            let Member { mut peer_ur_ls, is_learner, .. } =
                Member::decode(owned()).unwrap_or_default();
            peer_ur_ls.sort_unstable();
            checksum(&Member { peer_ur_ls, is_learner, ..Member::default() }.encode_to_vec())
        }
        Bucket::AuthUsers => {
            let User { roles, .. } = User::decode(owned()).unwrap_or_default();
            checksum(&User { roles, ..User::default() }.encode_to_vec())
        }
        _ => checksum(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record_checksum(bucket: Bucket, value: Option<&[u8]>) -> u64 {
        let write_checksum = WriteChecksum::default();
        write_checksum.record(bucket, b"key", value);
        write_checksum.take()
    }

    fn user_checksum(password: &'static str, role: &str) -> u64 {
        let user = User { password: password.into(), roles: vec![role.into()], ..User::default() };
        record_checksum(Bucket::AuthUsers, Some(&user.encode_to_vec()))
    }

    fn member_checksum(client_url: &str, is_learner: bool) -> u64 {
        let member = Member { client_ur_ls: vec![client_url.into()], is_learner, ..<_>::default() };
        record_checksum(Bucket::Members, Some(&member.encode_to_vec()))
    }

    #[test]
    fn checksum_ignores_fields_that_vary_between_healthy_members() {
        assert_eq!(user_checksum("one salt", "a"), user_checksum("another salt", "a"));
        assert_ne!(user_checksum("one salt", "a"), user_checksum("one salt", "b"));
        assert_eq!(member_checksum("http://a", false), member_checksum("http://b", false));
        assert_ne!(member_checksum("http://a", false), member_checksum("http://a", true));
        assert_eq!(
            record_checksum(Bucket::Lease, Some(b"60 s")),
            record_checksum(Bucket::Lease, Some(b"59 s"))
        );
        assert_ne!(
            record_checksum(Bucket::Lease, Some(b"60 s")),
            record_checksum(Bucket::Lease, None)
        );
        assert_ne!(
            record_checksum(Bucket::Key, Some(b"a")),
            record_checksum(Bucket::Key, Some(b"b"))
        );
        assert_eq!(record_checksum(Bucket::Meta, Some(b"a")), 0);
    }

    #[test]
    fn checksums_are_stable_across_releases() {
        let sums = [
            record_checksum(Bucket::Key, Some(b"value")),
            user_checksum("", "root"),
            member_checksum("", true),
        ];
        assert_eq!(sums, [2440791495302099991, 1089325947847005010, 10924620872647107879]);
    }
}
