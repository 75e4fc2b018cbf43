//! etcd's member table, and its rules for membership changes.

use std::collections::{BTreeMap, BTreeSet};

use coracle_core::api::etcdserverpb::Member;
use prost::Message;
use serde::Deserialize;
use serde_json::Value;

use crate::utl::etcd_records::{ConfChange, ConfState, LogEntry};

// The values of `ConfChange::kind`.
const ADD_NODE: i32 = 0;
const REMOVE_NODE: i32 = 1;
const UPDATE_NODE: i32 = 2;
const ADD_LEARNER_NODE: i32 = 3;

#[derive(Clone, Default)]
pub(super) struct MemberTable {
    pub(super) members: BTreeMap<u64, Member>,
    pub(super) removed: BTreeSet<u64>,
}

/// A member, or a part of it, as JSON.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct MemberRecord {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    name: String,
    #[serde(rename = "clientURLs")]
    client_urls: Option<Vec<String>>,
    is_learner: bool,
    is_promote: bool,
}

/// The member in `json`, and whether the record promotes it.
pub(in crate::utl) fn parse(json: &[u8]) -> Option<(Member, bool)> {
    let MemberRecord { id, peer_urls, name, client_urls, is_learner, is_promote } =
        serde_json::from_slice(json).ok()?;
    let (peer_ur_ls, client_ur_ls) =
        (peer_urls.unwrap_or_default(), client_urls.unwrap_or_default());
    Some((Member { id, name, peer_ur_ls, client_ur_ls, is_learner }, is_promote))
}

pub(super) fn parse_id(hex: &[u8]) -> Option<u64> {
    u64::from_str_radix(std::str::from_utf8(hex).ok()?, 16).ok()
}

impl MemberTable {
    /// Parses the member table from the JSON of etcd's v2 store, which a `*.snap` file contains.
    pub(super) fn from_v2_store(json: &str) -> Option<MemberTable> {
        let store: Value = serde_json::from_str(json).ok()?;
        let dir =
            |name: &str| store["Root"]["Children"]["0"]["Children"][name]["Children"].as_object();
        let mut table = MemberTable::default();
        for (id, node) in dir("members")? {
            let part =
                |name: &str| Some(parse(node["Children"][name]["Value"].as_str()?.as_bytes())?.0);
            let (id, Member { name, client_ur_ls, .. }) =
                (parse_id(id.as_bytes())?, part("attributes").unwrap_or_default());
            table.members.extend(
                part("raftAttributes").map(|raft| (id, Member { id, name, client_ur_ls, ..raft })),
            );
        }
        for (id, _) in dir("removed_members").into_iter().flatten() {
            table.removed.insert(parse_id(id.as_bytes())?);
        }
        Some(table)
    }

    /// Corrects the members' roles from Raft's membership. After `member update`, etcd up to 3.6.11
    /// lists a learner as a voter.
    pub(super) fn apply_conf_state(&mut self, raft: &ConfState) {
        self.members.retain(|id, member| {
            member.is_learner = raft.learners.contains(id);
            member.is_learner || raft.voters.contains(id)
        });
    }

    pub(super) fn is_member_or_removed(&self, id: u64) -> bool {
        self.members.contains_key(&id) || self.removed.contains(&id)
    }

    /// Applies a committed membership change, unless etcd would reject it. `admits_learner` decides
    /// whether a learner may be added, given its ID and the current number of learners.
    pub(super) fn apply(
        &mut self,
        entry: &LogEntry,
        admits_learner: impl Fn(u64, usize) -> bool,
    ) -> Option<()> {
        let ConfChange { kind, node_id: id, context } =
            ConfChange::decode(entry.data.clone()).ok()?;
        if kind == REMOVE_NODE {
            self.removed.extend(self.members.remove(&id).map(|_| id));
            return Some(());
        }
        let (new, is_promote) = parse(&context)?;
        let others = || self.members.values().filter(|member| member.id != id);
        let is_free =
            !others().flat_map(|member| &member.peer_ur_ls).any(|url| new.peer_ur_ls.contains(url));
        let has_room = kind == ADD_NODE
            || admits_learner(id, others().filter(|member| member.is_learner).count());
        match (kind, self.members.get_mut(&id)) {
            (ADD_NODE, Some(member)) if is_promote => member.is_learner = false,
            (UPDATE_NODE, Some(member)) if is_free => member.peer_ur_ls = new.peer_ur_ls,
            (ADD_NODE | ADD_LEARNER_NODE, None)
                if !is_promote && is_free && has_room && !self.removed.contains(&id) =>
            {
                self.members.insert(id, Member { id, is_learner: kind == ADD_LEARNER_NODE, ..new });
            }
            _ => {}
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fs_01_the_voters_are_taken_from_etcds_log() {
        let mut table = MemberTable::default();
        for (kind, node_id, context, expected) in [
            (ADD_NODE, 1, r#"{"peerURLs":["a"]}"#, "1a"),
            (ADD_NODE, 2, r#"{"peerURLs":["a"]}"#, "1a"),
            (ADD_LEARNER_NODE, 3, r#"{"peerURLs":["b"]}"#, "1a 3b?"),
            (ADD_LEARNER_NODE, 4, r#"{"peerURLs":["c"]}"#, "1a 3b?"),
            (UPDATE_NODE, 3, r#"{"peerURLs":["d"]}"#, "1a 3d?"),
            (ADD_NODE, 4, r#"{"peerURLs":null,"isPromote":true}"#, "1a 3d?"),
            (ADD_NODE, 3, r#"{"peerURLs":null,"isPromote":true}"#, "1a 3d"),
            (REMOVE_NODE, 1, "", "3d"),
            (ADD_NODE, 1, r#"{"peerURLs":["a"]}"#, "3d"),
        ] {
            let data = ConfChange { kind, node_id, context: context.into() }.encode_to_vec().into();
            table
                .apply(&LogEntry { data, ..LogEntry::default() }, |_, learners| learners == 0)
                .unwrap();
            let shown = |it: &Member| {
                format!("{}{}{}", it.id, it.peer_ur_ls[0], if it.is_learner { "?" } else { "" })
            };
            assert_eq!(Vec::from_iter(table.members.values().map(shown)).join(" "), expected);
        }
    }
}
