//! Tracks the membership of the backed-up cluster while its commands are replayed.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use coracle_core::api::coraclepb::Command;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::etcdserverpb::Member;

use crate::utl::snapshot_file::RandomAccessFile;
use crate::utl::takeover::members;

pub(in crate::utl) struct FormerMembers(BTreeMap<u64, Member>);

impl FormerMembers {
    pub(in crate::utl) fn from_snapshot(
        snapshot: &coracle_bolt::Database<RandomAccessFile>,
    ) -> Result<FormerMembers> {
        let mut all = BTreeMap::new();
        for bucket in snapshot.buckets().iter().filter(|bucket| bucket.name() == b"members") {
            let mut entries = snapshot.entries(bucket)?;
            while let Some(entry) = entries.next()? {
                let (member, _) = members::parse(&entry.value).context("an invalid member")?;
                all.insert(member.id, member);
            }
        }
        Ok(FormerMembers(all))
    }

    pub(super) fn apply(&mut self, command: &Command) {
        match &command.request {
            Some(Request::MemberAdd(add)) => {
                if let Some(member) = &add.member {
                    self.0.entry(member.id).or_insert_with(|| member.clone());
                }
            }
            Some(Request::MemberRemove(remove)) => _ = self.0.remove(&remove.id),
            Some(Request::MemberUpdate(update)) => {
                let mut others = self.0.values().filter(|member| member.id != update.id);
                let is_taken =
                    others.any(|it| it.peer_ur_ls.iter().any(|it| update.peer_ur_ls.contains(it)));
                if let Some(member) = self.0.get_mut(&update.id).filter(|_| !is_taken) {
                    member.peer_ur_ls.clone_from(&update.peer_ur_ls);
                }
            }
            Some(Request::MemberPublish(publish)) => {
                if let Some(member) = self.0.get_mut(&publish.id) {
                    member.name.clone_from(&publish.name);
                }
            }
            _ => {}
        }
    }

    /// The members that may have data. A member without a name has never started, and its
    /// `MemberAdd` may even have been rejected.
    pub(in crate::utl) fn started_members(&self) -> Vec<Member> {
        self.0.values().filter(|member| !member.name.is_empty()).cloned().collect()
    }
}
