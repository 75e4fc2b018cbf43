//! Records the former peers that may still have the data of this member's previous cluster.

use std::fmt;

use coracle_core::api::coraclepb::Hello;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::MemberIdentity;
use serde::{Deserialize, Serialize};

use super::{JoinFlags, PeerProbeResult, ProbeResults};

/// Maximum number of former peers to store. Further ones can be dropped, because the stored ones
/// already prevent a bootstrap.
const MAX_FORMER_PEERS: usize = 64;

/// The evidence that this member belonged to a cluster: its former peers. It is stored as JSON, so
/// later releases may only add fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct MembershipEvidence {
    pub(crate) witnesses: Vec<FormerPeer>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct FormerPeer {
    pub(crate) cluster_id: u64,
    /// The ID under which the former cluster lists this member.
    pub(crate) own_id: u64,
    pub(crate) id: u64,
    /// The peer's name and URLs, which are empty until a `Hello`, a member table or the flags
    /// supply them.
    pub(crate) name: String,
    pub(crate) peer_urls: Vec<String>,
}

impl MembershipEvidence {
    pub(crate) fn is_empty(&self) -> bool {
        self.witnesses.is_empty()
    }

    /// The evidence, updated with the probe results and incoming connections in `results`.
    pub(crate) fn updated(flags: &JoinFlags, results: &ProbeResults) -> MembershipEvidence {
        let mut evidence = results.evidence.clone();
        for table in results.configured_tables(flags).filter(|table| table.lists_self(flags)) {
            let Some(ids) = table.own_ids() else { continue };
            // A member without a name has never started.
            for member in table.other_members().filter(|member| !member.name.is_empty()) {
                evidence.add(FormerPeer::from_member(ids, member));
            }
        }
        for caller in &results.incoming_peers {
            let peer = FormerPeer::from_hello(caller);
            if flags.matches(peer.ids()) {
                evidence.add(peer);
            }
        }
        let tables = results.configured_tables(flags).map(|table| &table.response);
        let known = tables.flat_map(|table| &table.members).chain(&flags.initial_members);
        let known = Vec::from_iter(known);
        for peer in evidence.witnesses.iter_mut().filter(|it| it.peer_urls.is_empty()) {
            if let Some(member) = known.iter().find(|member| member.id == peer.id) {
                *peer = FormerPeer::from_member(peer.ids(), member);
            }
        }
        // Forget a cluster only when all of its peers are empty at the same time, because a peer
        // that is empty now could still rejoin the others and regain the data.
        let awaited = evidence.witnesses.iter().filter(|it| !it.has_lost_data(results));
        let clusters = Vec::from_iter(awaited.map(|peer| peer.cluster_id));
        evidence.witnesses.retain(|peer| clusters.contains(&peer.cluster_id));
        evidence
    }

    pub(crate) fn add(&mut self, peer: FormerPeer) {
        let is_same = |it: &FormerPeer| it.cluster_id == peer.cluster_id && it.id == peer.id;
        match self.witnesses.iter().position(is_same) {
            // Prefer a peer record from a member table over one from a `Hello`, because it has the
            // peer's name and the URLs that members dial.
            Some(index) if !peer.name.is_empty() || self.witnesses[index].peer_urls.is_empty() => {
                self.witnesses[index] = peer
            }
            None if self.witnesses.len() < MAX_FORMER_PEERS => self.witnesses.push(peer),
            _ => {}
        }
    }
}

impl FormerPeer {
    pub(crate) fn from_member(own: MemberIdentity, member: &Member) -> FormerPeer {
        FormerPeer {
            cluster_id: own.cluster_id,
            own_id: own.member_id,
            id: member.id,
            name: member.name.clone(),
            peer_urls: member.peer_ur_ls.clone(),
        }
    }

    pub(crate) fn from_hello(caller: &Hello) -> FormerPeer {
        FormerPeer {
            cluster_id: caller.cluster_id,
            own_id: caller.to,
            id: caller.from,
            name: String::new(),
            peer_urls: caller.peer_urls.clone(),
        }
    }

    /// This member's IDs in the former peer's cluster.
    pub(crate) fn ids(&self) -> MemberIdentity {
        MemberIdentity { cluster_id: self.cluster_id, member_id: self.own_id }
    }

    /// Whether the former peer reports that it is empty, or responds under different IDs.
    pub(super) fn has_lost_data(&self, results: &ProbeResults) -> bool {
        let is_named = |name: &str| self.name.is_empty() || self.name == name;
        match results.peers.get(&self.peer_urls) {
            Some(PeerProbeResult::Empty(newcomer)) => is_named(&newcomer.name),
            Some(PeerProbeResult::Running(table)) => {
                let is_other_cluster = table.response.cluster_id != self.cluster_id;
                let mut at_its_url =
                    table.other_members().filter(|it| it.peer_ur_ls == self.peer_urls);
                at_its_url.any(|it| is_named(&it.name) && (is_other_cluster || it.id != self.id))
            }
            _ => false,
        }
    }
}

impl fmt::Display for FormerPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name.as_str() {
            "" => write!(f, "member {:x}", self.id)?,
            name => f.write_str(name)?,
        }
        if !self.peer_urls.is_empty() {
            write!(f, " ({})", self.peer_urls.join(","))?;
        }
        write!(f, " of cluster {:x}", self.cluster_id)
    }
}
