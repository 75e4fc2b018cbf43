//! This member's identity, as recorded in its backend.

use base16ct::lower::encode_string as hex;
use bytes::Bytes;

use super::Members;
use crate::api::etcdserverpb::Member;
use crate::backend::{Backend, Bucket, Contents, local_records};
use crate::error::Fatal;

/// The IDs of this member and its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    pub member_id: u64,
    pub cluster_id: u64,
}

impl MemberIdentity {
    /// Reads the identity from `backend`; `None` in a new backend.
    pub fn load(backend: &Backend) -> Result<Option<MemberIdentity>, Fatal> {
        MemberIdentity::read(backend)
    }

    pub(crate) fn read(contents: &dyn Contents) -> Result<Option<MemberIdentity>, Fatal> {
        let Some(bytes) = contents.get(Bucket::Meta, local_records::IDENTITY_KEY)? else {
            return Ok(None);
        };
        let corrupt = || Fatal::Backend(format!("the identity record is {}", hex(&bytes)));
        let (member, cluster) = bytes.split_first_chunk().ok_or_else(corrupt)?;
        let cluster = cluster.try_into().map_err(|_| corrupt())?;
        let (member_id, cluster_id) = (u64::from_be_bytes(*member), u64::from_be_bytes(cluster));
        Ok(Some(MemberIdentity { member_id, cluster_id }))
    }

    pub fn store(self, backend: &Backend) {
        let (key, record) = self.to_record();
        backend.put(Bucket::Meta, key, record);
    }

    /// The identity's key in the Meta bucket, and its value.
    pub fn to_record(self) -> (Bytes, Bytes) {
        let record = [self.member_id.to_be_bytes(), self.cluster_id.to_be_bytes()].concat();
        (Bytes::from_static(local_records::IDENTITY_KEY), record.into())
    }
}

/// The result of checking a stored identity against the member table and the member's flags.
#[derive(Debug, PartialEq, Eq)]
pub enum IdentityCheck {
    Matches,
    /// The data belongs to the member with this ID. The stored identity is a leader's, because
    /// early builds of 0.1.0 overwrote the local identity when they installed a leader's snapshot.
    BelongsTo(u64),
    /// The stored identity is that of the given other member, and the member table does not reveal
    /// which member owns the data.
    Foreign(Member),
}

/// Checks the stored `member_id` against the name and peer URLs in the flags. One match is enough,
/// because either may have changed since the last start. The only member of a cluster always
/// matches.
pub fn check_identity(
    member_id: u64,
    members: &Members,
    name: &str,
    peer_urls: &[String],
) -> IdentityCheck {
    let Some(stored) = members.get(member_id) else { return IdentityCheck::Matches };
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
        return IdentityCheck::Matches;
    }
    // A member that has not published its name yet has none in the table.
    let name_fits = |member: &&Member| member.name.is_empty() || member.name == name;
    if let Some(owner) = others.iter().filter(name_fits).find(has_urls) {
        return IdentityCheck::BelongsTo(owner.id);
    }
    if stored.name == name || stored.name.is_empty() {
        return IdentityCheck::Matches;
    }
    match others.iter().find(|member| member.name == name) {
        Some(owner) => IdentityCheck::BelongsTo(owner.id),
        None => IdentityCheck::Foreign(stored),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::backend::BackendOptions;
    use crate::platform::MemoryDisk;

    /// A table of members with these IDs, names and ports.
    fn member_table(members: &[(u64, &str, u16)]) -> Members {
        let disk = Arc::new(MemoryDisk::default());
        let backend = Arc::new(Backend::open(disk, BackendOptions::default()).unwrap());
        let table = Members::open(backend).unwrap();
        let member = |(id, name, port): &(u64, &str, u16)| Member {
            id: *id,
            name: (*name).to_owned(),
            peer_ur_ls: vec![url(*port)],
            ..Member::default()
        };
        table.set_seeds(members.iter().map(member).collect(), false);
        table
    }

    fn url(port: u16) -> String {
        format!("http://host:{port}")
    }

    #[test]
    fn a_stored_identity_is_checked_by_name_and_peer_urls() {
        let named = [(1, "a", 1), (2, "b", 2), (3, "c", 3)];
        let unnamed = [(1, "a", 1), (2, "", 2)];
        let same_name = [(1, "default", 1), (2, "default", 2)];
        let foreign = |id| IdentityCheck::Foreign(member_table(&named).get(id).unwrap());
        for (members, stored, name, port, expected) in [
            (&named[..], 1, "a", 1, IdentityCheck::Matches),
            (&named, 1, "renamed", 1, IdentityCheck::Matches),
            (&named, 1, "a", 9, IdentityCheck::Matches),
            (&named, 1, "b", 2, IdentityCheck::BelongsTo(2)),
            (&named, 1, "b", 9, IdentityCheck::BelongsTo(2)),
            (&named, 1, "removed", 9, foreign(1)),
            (&unnamed, 1, "b", 2, IdentityCheck::BelongsTo(2)),
            (&same_name, 1, "default", 2, IdentityCheck::BelongsTo(2)),
            (&named[..1], 1, "moved", 9, IdentityCheck::Matches),
            (&named, 7, "b", 2, IdentityCheck::Matches),
        ] {
            let outcome = check_identity(stored, &member_table(members), name, &[url(port)]);
            assert_eq!(outcome, expected, "{stored} in {members:?} started as {name}:{port}");
        }
    }
}
