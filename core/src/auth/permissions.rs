//! A user's effective permissions: the union of the permissions of its roles.

use bytes::Bytes;

use super::ROOT_ROLE;
use crate::api::authpb::permission::Type;
use crate::api::authpb::{Permission, Role};
use crate::key_range::{Interval, KeyRange, KeySet, SeekFn, intersection};

/// A user's effective permissions. Adjacent and overlapping permissions count as one range
/// (AUTH-05).
#[derive(Debug, Default, PartialEq)]
pub struct Permissions {
    /// Whether the user has the role root, which permits everything.
    admin: bool,
    read: KeySet<Bytes>,
    write: KeySet<Bytes>,
}

impl Permissions {
    /// The permissions of a user who has the roles `names`; `find` looks up a role.
    pub(super) fn from_roles<'r>(
        names: &[String],
        find: impl Fn(&str) -> Option<&'r Role>,
    ) -> Permissions {
        let mut permissions = Permissions {
            admin: names.iter().any(|name| name == ROOT_ROLE),
            ..Permissions::default()
        };
        // An administrator needs no ranges.
        for role in names.iter().filter(|_| !permissions.admin).filter_map(|name| find(name)) {
            for permission in &role.key_permission {
                // An unknown type permits nothing.
                let Ok(kind) = Type::try_from(permission.perm_type) else { continue };
                let (from, end) = interval(permission);
                if matches!(kind, Type::Read | Type::Readwrite) {
                    permissions.read.insert_interval(from.clone(), end.clone());
                }
                if matches!(kind, Type::Write | Type::Readwrite) {
                    permissions.write.insert_interval(from, end);
                }
            }
        }
        permissions
    }

    pub fn is_admin(&self) -> bool {
        self.admin
    }

    pub fn may_read(&self, range: &KeyRange<&[u8]>) -> bool {
        self.admin || self.read.covers(range)
    }

    /// The parts of `within` that the user's permissions allow it to read, in order.
    pub fn readable_intervals(&self, within: &Interval) -> Vec<Interval> {
        let part = |(from, end): (&Bytes, Option<&Bytes>)| {
            intersection(&(from.clone(), end.cloned()), within)
        };
        self.read.intervals().filter_map(part).collect()
    }

    pub fn may_write(&self, range: &KeyRange<&[u8]>) -> bool {
        self.admin || self.write.covers(range)
    }

    /// Whether the user may read all keys of a collection; see [`KeySet::contains_all`].
    pub fn may_read_all(&self, first_from: &SeekFn<'_>) -> bool {
        self.admin || self.read.contains_all(first_from)
    }

    /// Whether the user may write all keys of a collection; see [`KeySet::contains_all`].
    pub fn may_write_all(&self, first_from: &SeekFn<'_>) -> bool {
        self.admin || self.write.contains_all(first_from)
    }
}

/// The half-open key interval of a permission. A single key becomes the interval up to the next
/// possible key, so that it merges with adjacent ranges.
fn interval(permission: &Permission) -> Interval {
    let key = permission.key.clone();
    match &permission.range_end[..] {
        [] => {
            let next = [&key[..], &[0]].concat().into();
            (key, Some(next))
        }
        [0] => (key, None),
        _ => (key, Some(permission.range_end.clone())),
    }
}

/// Whether a permission's range is valid: the key is not empty, and the range end does not precede
/// it (AUTH-05).
pub(super) fn is_valid_range(key: &[u8], range_end: &[u8]) -> bool {
    !key.is_empty() && (matches!(range_end, [] | [0]) || key < range_end)
}
