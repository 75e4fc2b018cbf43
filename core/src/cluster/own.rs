//! This member's identity, as its own data records it.

use bytes::Bytes;

use super::Members;
use crate::api::etcdserverpb::Member;
use crate::backend::{Backend, Bucket, Contents, own};
use crate::error::{Fatal, hex};

/// The IDs of this member and its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    pub member_id: u64,
    pub cluster_id: u64,
}

impl MemberIdentity {
    /// Reads the identity from `backend`; `None` in a new one.
    pub fn load(backend: &Backend) -> Result<Option<MemberIdentity>, Fatal> {
        MemberIdentity::read(backend)
    }

    pub(crate) fn read(contents: &dyn Contents) -> Result<Option<MemberIdentity>, Fatal> {
        let Some(bytes) = contents.get(Bucket::Meta, own::IDENTITY)? else { return Ok(None) };
        let damaged = || Fatal::Backend(format!("the identity record is {}", hex(&bytes)));
        let (member, cluster) = bytes.split_first_chunk().ok_or_else(damaged)?;
        let cluster = cluster.try_into().map_err(|_| damaged())?;
        let (member_id, cluster_id) = (u64::from_be_bytes(*member), u64::from_be_bytes(cluster));
        Ok(Some(MemberIdentity { member_id, cluster_id }))
    }

    pub fn store(self, backend: &Backend) {
        let (key, record) = self.record();
        backend.put(Bucket::Meta, key, record);
    }

    /// The identity's key in the Meta bucket, and its value.
    pub fn record(self) -> (Bytes, Bytes) {
        let record = [self.member_id.to_be_bytes(), self.cluster_id.to_be_bytes()].concat();
        (Bytes::from_static(own::IDENTITY), record.into())
    }
}

/// Whether a stored identity fits the member table and the member's flags.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Right,
    /// The data belongs to this member. The stored identity is a leader's, which the first release
    /// stored together with the leader's snapshot.
    BelongsTo(u64),
    /// The stored identity is this other member's, and the table does not show whose data it is.
    Foreign(Member),
}

/// Checks the stored `member_id` against the name and peer URLs in the flags. One match is enough,
/// because either may have changed since the last start. The only member of a cluster always
/// matches.
pub fn judge(member_id: u64, members: &Members, name: &str, peer_urls: &[String]) -> Verdict {
    let Some(stored) = members.get(member_id) else { return Verdict::Right };
    let others: Vec<Member> =
        members.list().into_iter().filter(|member| member.id != member_id).collect();
    let mut peer_urls = peer_urls.to_vec();
    peer_urls.sort_unstable();
    let has_urls = |member: &&Member| {
        let mut urls = member.peer_ur_ls.clone();
        urls.sort_unstable();
        urls == peer_urls
    };
    if others.is_empty() || has_urls(&&stored) {
        return Verdict::Right;
    }
    // A member that has not published its name yet has none in the table.
    let may_be = |member: &&Member| member.name.is_empty() || member.name == name;
    if let Some(owner) = others.iter().filter(may_be).find(has_urls) {
        return Verdict::BelongsTo(owner.id);
    }
    if stored.name == name || stored.name.is_empty() {
        return Verdict::Right;
    }
    match others.iter().find(|member| member.name == name) {
        Some(owner) => Verdict::BelongsTo(owner.id),
        None => Verdict::Foreign(stored),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::backend::BackendOptions;
    use crate::platform::MemoryDisk;

    /// A table of members with these IDs, names and ports.
    fn table(members: &[(u64, &str, u16)]) -> Members {
        let disk = Arc::new(MemoryDisk::default());
        let backend = Arc::new(Backend::open(disk, BackendOptions::default()).unwrap());
        let table = Members::open(backend).unwrap();
        let member = |(id, name, port): &(u64, &str, u16)| Member {
            id: *id,
            name: (*name).to_owned(),
            peer_ur_ls: vec![url(*port)],
            ..Member::default()
        };
        table.seed(members.iter().map(member).collect(), false);
        table
    }

    fn url(port: u16) -> String {
        format!("http://host:{port}")
    }

    #[test]
    fn a_stored_identity_is_checked_by_name_and_peer_urls() {
        let named = [(1, "a", 1), (2, "b", 2), (3, "c", 3)];
        let unnamed = [(1, "a", 1), (2, "", 2)];
        let alike = [(1, "default", 1), (2, "default", 2)];
        let foreign = |id| Verdict::Foreign(table(&named).get(id).unwrap());
        for (members, stored, name, port, expected) in [
            (&named[..], 1, "a", 1, Verdict::Right),
            (&named, 1, "renamed", 1, Verdict::Right),
            (&named, 1, "a", 9, Verdict::Right),
            (&named, 1, "b", 2, Verdict::BelongsTo(2)),
            (&named, 1, "b", 9, Verdict::BelongsTo(2)),
            (&named, 1, "removed", 9, foreign(1)),
            (&unnamed, 1, "b", 2, Verdict::BelongsTo(2)),
            (&alike, 1, "default", 2, Verdict::BelongsTo(2)),
            (&named[..1], 1, "moved", 9, Verdict::Right),
            (&named, 7, "b", 2, Verdict::Right),
        ] {
            let verdict = judge(stored, &table(members), name, &[url(port)]);
            assert_eq!(verdict, expected, "{stored} in {members:?} started as {name}:{port}");
        }
    }
}
