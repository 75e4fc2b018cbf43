//! Checksums of stored records, which members compare with each other.
//!
//! They cover only what is equal on all healthy members. Members that took over from etcd may have
//! other salts in their hashes of passwords, other times in their leases, other names and client
//! URLs in their member tables, and other auth revisions, so these are left out.
//!
//! Members of different releases compare these numbers. So this file must compute the same numbers
//! in all later releases.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use prost::Message;

use super::{Bucket, Contents};
use crate::api::authpb::User;
use crate::api::etcdserverpb::Member;
use crate::auth::ENABLED_KEY;
use crate::checksum::checksum;
use crate::error::Fatal;

/// The buckets besides that of the keys which members compare.
const OTHER_BUCKETS: [Bucket; 5] =
    [Bucket::Lease, Bucket::Members, Bucket::Auth, Bucket::AuthUsers, Bucket::AuthRoles];

/// A checksum of the writes since the last [`Changes::take`]. Only `apply` writes to the compared
/// buckets, on one thread at a time.
#[derive(Default)]
pub(crate) struct Changes(AtomicU64);

impl Changes {
    /// Adds a write, or a deletion if there is no `value`.
    pub(super) fn note(&self, bucket: Bucket, key: &[u8], value: Option<&[u8]>) {
        if is_compared(bucket, key) {
            let sum = add_record(self.0.load(Ordering::Relaxed), bucket, key, value);
            self.0.store(sum, Ordering::Relaxed);
        }
    }

    pub(crate) fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// A checksum of all compared records except the keys.
pub(crate) fn hash_of_others(contents: &dyn Contents) -> Result<u64, Fatal> {
    let mut sum = 0;
    for bucket in OTHER_BUCKETS {
        contents.visit(bucket, &mut |key, value| {
            // etcd stores that authentication is off only after it was once on.
            let is_default = bucket == Bucket::Auth && value == [0];
            if is_compared(bucket, key) && !is_default {
                sum = add_record(sum, bucket, key, Some(value));
            }
            Ok(())
        })?;
    }
    Ok(sum)
}

/// Adds `word` to `sum`. Sums that differ stay different if the same words are added to both.
pub(crate) fn mix(sum: u64, word: u64) -> u64 {
    (sum ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29).wrapping_add(1)
}

fn is_compared(bucket: Bucket, key: &[u8]) -> bool {
    match bucket {
        Bucket::Key => true,
        Bucket::Auth => key == ENABLED_KEY,
        other => OTHER_BUCKETS.contains(&other),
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

    fn sum(bucket: Bucket, value: Option<&[u8]>) -> u64 {
        let changes = Changes::default();
        changes.note(bucket, b"key", value);
        changes.take()
    }

    fn user(password: &'static str, role: &str) -> u64 {
        let user = User { password: password.into(), roles: vec![role.into()], ..User::default() };
        sum(Bucket::AuthUsers, Some(&user.encode_to_vec()))
    }

    fn member(client_url: &str, is_learner: bool) -> u64 {
        let member = Member { client_ur_ls: vec![client_url.into()], is_learner, ..<_>::default() };
        sum(Bucket::Members, Some(&member.encode_to_vec()))
    }

    #[test]
    fn only_what_is_equal_on_healthy_members_counts() {
        assert_eq!(user("one salt", "a"), user("another salt", "a"));
        assert_ne!(user("one salt", "a"), user("one salt", "b"));
        assert_eq!(member("http://a", false), member("http://b", false));
        assert_ne!(member("http://a", false), member("http://a", true));
        assert_eq!(sum(Bucket::Lease, Some(b"60 s")), sum(Bucket::Lease, Some(b"59 s")));
        assert_ne!(sum(Bucket::Lease, Some(b"60 s")), sum(Bucket::Lease, None));
        assert_ne!(sum(Bucket::Key, Some(b"a")), sum(Bucket::Key, Some(b"b")));
        assert_eq!(sum(Bucket::Meta, Some(b"a")), 0);
    }

    #[test]
    fn all_releases_compute_these_numbers() {
        let sums = [sum(Bucket::Key, Some(b"value")), user("", "root"), member("", true)];
        assert_eq!(sums, [2440791495302099991, 1089325947847005010, 10924620872647107879]);
    }
}
