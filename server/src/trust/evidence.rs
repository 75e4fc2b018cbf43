//! The members that may have the data of this member's former cluster.

use std::fmt;

use coracle_core::api::coraclepb::Hello;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::MemberIdentity;
use serde::{Deserialize, Serialize};

use super::{Flags, Learned, PeerAnswer};

/// Further witnesses are not stored. Those that are stored prevent a new cluster just as well.
const MAX_WITNESSES: usize = 64;

/// It is stored as JSON, so later releases may only add fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Evidence {
    pub(crate) witnesses: Vec<Witness>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Witness {
    pub(crate) cluster_id: u64,
    /// The ID under which that cluster lists the member without data.
    pub(crate) own_id: u64,
    pub(crate) id: u64,
    /// These two are empty until a greeting, a table or the flags tell them.
    pub(crate) name: String,
    pub(crate) peer_urls: Vec<String>,
}

impl Evidence {
    pub(crate) fn is_empty(&self) -> bool {
        self.witnesses.is_empty()
    }

    /// The evidence after the answers and calls in `learned`.
    pub(crate) fn after(flags: &Flags, learned: &Learned) -> Evidence {
        let mut evidence = learned.evidence.clone();
        for table in learned.named_tables(flags).filter(|table| table.lists(flags)) {
            let Some(ids) = table.own_ids() else { continue };
            // A member without a name has never started.
            for member in table.others().filter(|member| !member.name.is_empty()) {
                evidence.add(Witness::listed(ids, member));
            }
        }
        for caller in &learned.callers {
            let witness = Witness::calling(caller);
            if flags.fit(witness.ids()) {
                evidence.add(witness);
            }
        }
        let tables = learned.named_tables(flags).map(|table| &table.response);
        let known = tables.flat_map(|table| &table.members).chain(&flags.founders);
        let known = Vec::from_iter(known);
        for witness in evidence.witnesses.iter_mut().filter(|it| it.peer_urls.is_empty()) {
            if let Some(member) = known.iter().find(|member| member.id == witness.id) {
                *witness = Witness::listed(witness.ids(), member);
            }
        }
        // One witness's answer is not remembered, because it could join the others again.
        let awaited = evidence.witnesses.iter().filter(|it| !it.has_lost_data(learned));
        let clusters = Vec::from_iter(awaited.map(|witness| witness.cluster_id));
        evidence.witnesses.retain(|witness| clusters.contains(&witness.cluster_id));
        evidence
    }

    pub(crate) fn add(&mut self, witness: Witness) {
        let is_same = |it: &Witness| it.cluster_id == witness.cluster_id && it.id == witness.id;
        match self.witnesses.iter().position(is_same) {
            // A table has the name, and the URLs that members dial.
            Some(place)
                if !witness.name.is_empty() || self.witnesses[place].peer_urls.is_empty() =>
            {
                self.witnesses[place] = witness
            }
            None if self.witnesses.len() < MAX_WITNESSES => self.witnesses.push(witness),
            _ => {}
        }
    }
}

impl Witness {
    pub(crate) fn listed(own: MemberIdentity, member: &Member) -> Witness {
        Witness {
            cluster_id: own.cluster_id,
            own_id: own.member_id,
            id: member.id,
            name: member.name.clone(),
            peer_urls: member.peer_ur_ls.clone(),
        }
    }

    pub(crate) fn calling(caller: &Hello) -> Witness {
        Witness {
            cluster_id: caller.cluster_id,
            own_id: caller.to,
            id: caller.from,
            name: String::new(),
            peer_urls: caller.peer_urls.clone(),
        }
    }

    /// The IDs of the member without data in this witness's cluster.
    pub(crate) fn ids(&self) -> MemberIdentity {
        MemberIdentity { cluster_id: self.cluster_id, member_id: self.own_id }
    }

    /// Whether it answers that it is empty, or under other IDs.
    pub(super) fn has_lost_data(&self, learned: &Learned) -> bool {
        let is_named = |name: &str| self.name.is_empty() || self.name == name;
        match learned.peers.get(&self.peer_urls) {
            Some(PeerAnswer::Empty(newcomer)) => is_named(&newcomer.name),
            Some(PeerAnswer::Running(table)) => {
                let is_other_cluster = table.response.cluster_id != self.cluster_id;
                let mut at_its_url = table.others().filter(|it| it.peer_ur_ls == self.peer_urls);
                at_its_url.any(|it| is_named(&it.name) && (is_other_cluster || it.id != self.id))
            }
            _ => false,
        }
    }
}

impl fmt::Display for Witness {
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
