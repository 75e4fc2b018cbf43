//! The member table: the members of the cluster, as applied from the log.
//!
//! It is ordinary replicated state. The leader derives Raft's membership from it
//! (`node/request_path/member_change.rs`).
//!
//! IDs are computed as in etcd (`server/etcdserver/api/membership`), so scripts with fixed IDs
//! work.

mod alarms;
mod identity;
mod initial;
mod local_identity;
mod protocol;
mod version;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, RwLockReadGuard, RwLockWriteGuard};

use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use prost::Message;

pub use alarms::Alarms;
pub(crate) use alarms::{alarm_key, decode_alarm_key};
pub(crate) use identity::restored_cluster_id;
pub use identity::{Predecessor, bootstrap_members, cluster_id, member_id};
pub use initial::local_member;
pub use local_identity::{IdentityCheck, MemberIdentity, check_identity};
pub use protocol::Protocol;
pub(crate) use protocol::protocol_record;
pub(crate) use version::VERSION_KEY;
pub use version::{ClusterVersion, ParseVersionError, Version};

use crate::api::coraclepb::{MemberAdd, MemberPublish};
use crate::api::etcdserverpb::{
    Member, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
};
use crate::backend::{Backend, Bucket, Contents};
use crate::error::{Error, Fatal};
use crate::notify::Notify;
use crate::platform::PeerTarget;
use crate::sync::RwLock;

/// The member table. Only `apply` changes it.
pub struct Members {
    backend: Arc<Backend>,
    table: RwLock<Table>,
    /// Wakes the task that copies the table into the file `members`.
    pub(crate) changed: Notify,
    /// The protocol that all members support.
    pub protocol: Protocol,
}

#[derive(Default)]
struct Table {
    members: BTreeMap<u64, Member>,
    /// IDs of removed members, which can never rejoin.
    removed: BTreeSet<u64>,
    /// Members that were removed while this process ran. They stay Raft voters until the leader has
    /// changed Raft's membership.
    recently_removed: BTreeMap<u64, Member>,
    /// Seed members, from the flags or from the cluster that this member joins. They are used for
    /// lookups and listing until the log records them, but are not stored.
    seeds: BTreeMap<u64, Member>,
    /// Whether the seeds bootstrap a new cluster, whose first leader writes them into the log.
    is_bootstrapping: bool,
}

impl Members {
    /// Reads the stored table; it is empty in a new data directory.
    pub fn open(backend: Arc<Backend>) -> Result<Members, Fatal> {
        Members::open_with_protocol(backend, crate::protocol::NEWEST)
    }

    /// Like [`Members::open`], for a member that supports protocols up to `newest`.
    pub(crate) fn open_with_protocol(backend: Arc<Backend>, newest: u32) -> Result<Members, Fatal> {
        let protocol = Protocol::open(backend.clone(), newest)?;
        let (table, changed) = (RwLock::default(), Notify::default());
        let members = Members { backend, table, changed, protocol };
        members.reload()?;
        Ok(members)
    }

    /// Reads the table again, after a raft snapshot replaced the backend.
    pub fn reload(&self) -> Result<(), Fatal> {
        self.protocol.reload()?;
        let mut table = Table::default();
        for (key, value) in self.backend.all_entries(Bucket::Members)? {
            let member = Member::decode(value)
                .map_err(|error| Fatal::Backend(format!("member record {}: {error}", hex(&key))))?;
            table.members.insert(member.id, member);
        }
        for (key, _) in self.backend.all_entries(Bucket::MembersRemoved)? {
            let id: [u8; 8] = key[..]
                .try_into()
                .map_err(|_| Fatal::Backend(format!("removed member key {}", hex(&key))))?;
            table.removed.insert(u64::from_be_bytes(id));
        }
        let mut current = self.write();
        table.seeds = std::mem::take(&mut current.seeds);
        table.recently_removed = std::mem::take(&mut current.recently_removed);
        table.is_bootstrapping = current.is_bootstrapping;
        *current = table;
        Ok(())
    }

    /// Sets the seed members, which are used until the log records them. If `new` is true, they
    /// bootstrap a new cluster, whose first leader must record them.
    pub fn set_seeds(&self, members: Vec<Member>, new: bool) {
        let mut table = self.write();
        table.seeds = members.into_iter().map(|member| (member.id, member)).collect();
        table.is_bootstrapping = new;
    }

    /// The initial members of a new cluster that are not recorded in the log yet.
    pub fn unrecorded_seeds(&self) -> Vec<Member> {
        self.read().unrecorded_seeds().cloned().collect()
    }

    /// All members, ordered by ID, including those of a new cluster that its first leader has not
    /// recorded yet.
    pub fn list(&self) -> Vec<Member> {
        let table = self.read();
        if table.members.is_empty() {
            return table.seeds.values().cloned().collect();
        }
        let mut all: Vec<Member> =
            table.members.values().chain(table.unrecorded_seeds()).cloned().collect();
        all.sort_unstable_by_key(|member| member.id);
        all
    }

    /// The IDs of the listed members that are not learners.
    pub fn voter_ids(&self) -> BTreeSet<u64> {
        let voters = self.list().into_iter().filter(|member| !member.is_learner);
        voters.map(|member| member.id).collect()
    }

    pub fn get(&self, id: u64) -> Option<Member> {
        let table = self.read();
        let seed = || table.seeds.get(&id).filter(|_| !table.removed.contains(&id));
        table.members.get(&id).or_else(seed).cloned()
    }

    /// Looks up the destination of Raft messages for member `id`. This includes recently removed
    /// members, because earlier entries may still need their acknowledgement.
    pub fn raft_peer(&self, id: u64) -> Option<Member> {
        self.get(id).or_else(|| self.read().recently_removed.get(&id).cloned())
    }

    /// The target for peer requests to `member`: its URLs, and the protocol that it must support.
    pub fn peer_target(&self, member: Member) -> PeerTarget {
        let protocol = self.protocol.get();
        PeerTarget { id: member.id, urls: member.peer_ur_ls, protocol }
    }

    /// Whether no member has been recorded through the log yet.
    pub fn is_empty(&self) -> bool {
        self.read().members.is_empty()
    }

    /// Whether the member has published its client URLs, which means that it has started and had
    /// data.
    pub fn has_started(&self, id: u64) -> bool {
        self.read().members.get(&id).is_some_and(|member| !member.client_ur_ls.is_empty())
    }

    pub fn is_removed(&self, id: u64) -> bool {
        self.read().removed.contains(&id)
    }

    pub fn removed_ids(&self) -> Vec<u64> {
        self.read().removed.iter().copied().collect()
    }

    /// Applies `member add`. CL-01.
    pub fn add(&self, request: MemberAdd) -> Result<Vec<Member>, Error> {
        let member = request.member.ok_or(Error::MemberBadURLs)?;
        let mut table = self.write();
        if table.members.contains_key(&member.id) || table.removed.contains(&member.id) {
            return Err(Error::MemberExist);
        }
        table.check_urls_unused(member.id, &member.peer_ur_ls)?;
        // Check the learner limit again at apply time, because two concurrent requests may both
        // have passed the earlier check.
        let learners = table.members.values().filter(|member| member.is_learner).count() as u64;
        if member.is_learner && request.max_learners.is_some_and(|max| learners >= max) {
            return Err(Error::TooManyLearners);
        }
        crate::log!(
            info,
            added_peer_id = format!("{:x}", member.id),
            added_peer_peer_urls = member.peer_ur_ls.join(","),
            added_peer_is_learner = member.is_learner,
            "added member"
        );
        self.store(&mut table, member);
        Ok(table.list())
    }

    /// Applies `member remove`. The ID can never be used again. CL-03.
    pub fn remove(&self, request: &MemberRemoveRequest) -> Result<Vec<Member>, Error> {
        let mut table = self.write();
        let member = table.members.remove(&request.id).ok_or(Error::MemberNotFound)?;
        crate::log!(
            info,
            removed_remote_peer_id = format!("{:x}", member.id),
            removed_remote_peer_urls = member.peer_ur_ls.join(","),
            "removed member"
        );
        table.removed.insert(request.id);
        table.recently_removed.insert(request.id, member);
        self.backend.delete(Bucket::Members, member_key(request.id));
        self.backend.put(Bucket::MembersRemoved, member_key(request.id), Bytes::new());
        Ok(table.list())
    }

    /// Applies `member update`: new peer URLs. CL-03.
    pub fn update(&self, request: MemberUpdateRequest) -> Result<Vec<Member>, Error> {
        let mut table = self.write();
        let member = table.members.get(&request.id).cloned().ok_or(Error::MemberNotFound)?;
        table.check_urls_unused(request.id, &request.peer_ur_ls)?;
        crate::log!(
            info,
            updated_remote_peer_id = format!("{:x}", member.id),
            updated_remote_peer_urls = request.peer_ur_ls.join(","),
            "updated member"
        );
        self.store(&mut table, Member { peer_ur_ls: request.peer_ur_ls, ..member });
        Ok(table.list())
    }

    /// Applies `member promote`: the learner becomes a voter. CL-04.
    pub fn promote(&self, request: &MemberPromoteRequest) -> Result<Vec<Member>, Error> {
        let mut table = self.write();
        let member = table.members.get(&request.id).cloned().ok_or(Error::MemberNotFound)?;
        if !member.is_learner {
            return Err(Error::MemberNotLearner);
        }
        crate::log!(info, promoted_member_id = format!("{:x}", member.id), "promote member");
        self.store(&mut table, Member { is_learner: false, ..member });
        Ok(table.list())
    }

    /// Applies a started member's name and client URLs; does nothing if the member was removed in
    /// the meantime.
    pub fn publish(&self, request: MemberPublish) -> Vec<Member> {
        let mut table = self.write();
        if let Some(member) = table.members.get(&request.id).cloned() {
            let published =
                Member { name: request.name, client_ur_ls: request.client_urls, ..member };
            self.store(&mut table, published);
        }
        table.list()
    }

    fn store(&self, table: &mut Table, member: Member) {
        let (key, record) = member_record(&member);
        self.backend.put(Bucket::Members, key, record);
        table.members.insert(member.id, member);
    }

    fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, Table> {
        let table = self.table.write();
        // Notifying early is safe: the woken task cannot read the table until the caller drops the
        // guard.
        self.changed.notify();
        table
    }
}

impl Table {
    fn unrecorded_seeds(&self) -> impl Iterator<Item = &Member> {
        let is_known = |id: &u64| self.members.contains_key(id) || self.removed.contains(id);
        let seeds = self.seeds.values().filter(|_| self.is_bootstrapping);
        seeds.filter(move |seed| !is_known(&seed.id))
    }

    fn list(&self) -> Vec<Member> {
        self.members.values().cloned().collect()
    }

    fn check_urls_unused(&self, id: u64, urls: &[String]) -> Result<(), Error> {
        let taken = self
            .members
            .values()
            .filter(|member| member.id != id)
            .any(|member| member.peer_ur_ls.iter().any(|url| urls.contains(url)));
        if taken { Err(Error::PeerURLExist) } else { Ok(()) }
    }
}

/// A member's stored key and value.
pub(crate) fn member_record(member: &Member) -> (Bytes, Bytes) {
    (member_key(member.id), member.encode_to_vec().into())
}

/// The member's name, or its ID if it has none, for messages.
pub fn describe_member(member: &Member) -> String {
    match member.name.as_str() {
        "" => format!("member {:x}", member.id),
        name => name.to_owned(),
    }
}

fn member_key(id: u64) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::BackendOptions;
    use crate::platform::MemoryDisk;

    fn members() -> Members {
        let disk = Arc::new(MemoryDisk::default());
        let backend = Arc::new(Backend::open(disk, BackendOptions::default()).unwrap());
        Members::open(backend).unwrap()
    }

    #[test]
    fn cl_05_all_initial_members_are_listed_during_bootstrap() {
        let members = members();
        let seeds: Vec<Member> = [3, 1, 2].map(|id| Member { id, ..Member::default() }).to_vec();
        members.set_seeds(seeds.clone(), true);
        let ids = || members.list().into_iter().map(|member| member.id).collect::<Vec<u64>>();
        assert_eq!(ids(), [1, 2, 3]);
        for seed in seeds {
            members.add(MemberAdd { member: Some(seed), max_learners: None }).unwrap();
            assert_eq!(ids(), [1, 2, 3]);
        }
        members.remove(&MemberRemoveRequest { id: 2 }).unwrap();
        assert_eq!(ids(), [1, 3]);
    }

    #[test]
    fn cl_01_learner_limit_is_enforced_at_apply_time() {
        let members = members();
        let add = |id: u64, is_learner, max_learners| {
            let peer_ur_ls = vec![format!("http://127.0.0.1:{id}")];
            let member = Member { id, is_learner, peer_ur_ls, ..Member::default() };
            members.add(MemberAdd { member: Some(member), max_learners }).map(|all| all.len())
        };
        assert_eq!(add(1, false, Some(1)), Ok(1));
        // Simulate two learners that were proposed concurrently, so that both passed the check
        // before proposal.
        assert_eq!(add(2, true, Some(1)), Ok(2));
        assert_eq!(add(3, true, Some(1)), Err(Error::TooManyLearners));
        assert_eq!(add(4, false, Some(1)), Ok(3), "a voter is no learner");
        assert_eq!(add(5, true, Some(2)), Ok(4));
        assert_eq!(add(6, true, None), Ok(5), "of a time without the limit in the log");
    }
}
