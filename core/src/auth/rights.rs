//! The rights of one user: the union of the permissions of its roles.

use bytes::Bytes;

use super::ROOT_ROLE;
use crate::api::authpb::permission::Type;
use crate::api::authpb::{Permission, Role};
use crate::key_range::{FirstKeyFrom, Interval, KeyRange, KeySet, intersection};

/// A user's rights. Adjacent and overlapping permissions count as one range (AUTH-05).
#[derive(Debug, Default)]
pub struct Rights {
    /// Whether the user has the role root, which permits everything.
    admin: bool,
    read: KeySet<Bytes>,
    write: KeySet<Bytes>,
}

impl Rights {
    /// The rights of a user who has the roles `names`; `find` looks up a role.
    pub(super) fn of_roles<'r>(
        names: &[String],
        find: impl Fn(&str) -> Option<&'r Role>,
    ) -> Rights {
        let mut rights =
            Rights { admin: names.iter().any(|name| name == ROOT_ROLE), ..Rights::default() };
        // An administrator needs no ranges.
        for role in names.iter().filter(|_| !rights.admin).filter_map(|name| find(name)) {
            for permission in &role.key_permission {
                // An unknown type permits nothing.
                let Ok(kind) = Type::try_from(permission.perm_type) else { continue };
                let (from, end) = interval(permission);
                if matches!(kind, Type::Read | Type::Readwrite) {
                    rights.read.insert_interval(from.clone(), end.clone());
                }
                if matches!(kind, Type::Write | Type::Readwrite) {
                    rights.write.insert_interval(from, end);
                }
            }
        }
        rights
    }

    pub fn is_admin(&self) -> bool {
        self.admin
    }

    pub fn may_read(&self, range: &KeyRange<&[u8]>) -> bool {
        self.admin || self.read.covers(range)
    }

    /// The parts of `within` that the user's permissions allow it to read, in order.
    pub fn readable(&self, within: &Interval) -> Vec<Interval> {
        let part = |(from, end): (&Bytes, Option<&Bytes>)| {
            intersection(&(from.clone(), end.cloned()), within)
        };
        self.read.intervals().filter_map(part).collect()
    }

    pub fn may_write(&self, range: &KeyRange<&[u8]>) -> bool {
        self.admin || self.write.covers(range)
    }

    /// Whether the user may read all keys of a collection; see [`KeySet::contains_all`].
    pub fn may_read_all(&self, first_from: &FirstKeyFrom<'_>) -> bool {
        self.admin || self.read.contains_all(first_from)
    }

    /// The same for writing.
    pub fn may_write_all(&self, first_from: &FirstKeyFrom<'_>) -> bool {
        self.admin || self.write.contains_all(first_from)
    }
}

/// The keys of a permission: from the first key to before the second, or to the end if there is
/// none. A single key is the interval up to the next possible key, so that it joins adjacent
/// ranges.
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

/// Whether a permission has a valid range: a key, and no end before it (AUTH-05).
pub(super) fn is_range(key: &[u8], range_end: &[u8]) -> bool {
    !key.is_empty() && (matches!(range_end, [] | [0]) || key < range_end)
}
