//! Simulates what a running member would do with its flags after losing its data.

use std::time::Duration;

use coracle_core::api::coraclepb::{Hello, JoinerStatus, MembersResponse};
use coracle_core::api::etcdserverpb::Member;

use super::reason::describe_member;
use super::{
    BlockedReason, ClientProbeResult, JoinFlags, JoinStep, MemberTableView, PeerProbeResult, Probe,
    ProbeResults,
};
use super::{admission, required_probes};

/// A simulation of a running member's restart after disk loss. The client URLs are really probed.
/// The peers' responses are derived from the member's own member table, because it is already
/// connected to them.
pub(crate) struct DryRun<'a> {
    flags: &'a JoinFlags,
    own_id: u64,
    table: MemberTableView,
    results: ProbeResults,
}

impl<'a> DryRun<'a> {
    /// `response` is the member's table, and `listed` is the record that `flags` would find in it.
    pub(crate) fn new(
        flags: &'a JoinFlags,
        own_id: u64,
        response: MembersResponse,
        listed: Option<Member>,
    ) -> DryRun<'a> {
        let call = Hello { cluster_id: response.cluster_id, to: own_id, ..Hello::default() };
        let results = ProbeResults {
            incoming_peers: vec![call],
            listened_for: Duration::MAX,
            ..ProbeResults::default()
        };
        DryRun { flags, own_id, table: MemberTableView { response, own_record: listed }, results }
    }

    /// The next client URL to probe; `None` once the outcome is known.
    pub(crate) fn next_url(&mut self) -> Option<String> {
        let mut next = None;
        for probe in required_probes(self.flags, &self.results) {
            match probe {
                Probe::Peer(urls) => {
                    _ = self.results.peers.insert(urls.clone(), self.simulate_peer_probe(&urls))
                }
                Probe::Client(url) if !self.results.clients.contains_key(&url) => {
                    next = next.or(Some(url));
                }
                Probe::Alias { .. } => _ = self.results.aliases.insert(probe, false),
                Probe::Client(_) | Probe::Backup | Probe::Destination => {}
            }
        }
        // The initial members' responses may have revealed more URLs.
        let is_pending = |it: &Probe| match it {
            Probe::Client(url) => !self.results.clients.contains_key(url),
            _ => false,
        };
        match next {
            _ if self.would_rejoin() => None,
            None if required_probes(self.flags, &self.results).iter().any(is_pending) => {
                self.next_url()
            }
            next => next,
        }
    }

    pub(crate) fn record(&mut self, url: String, reply: ClientProbeResult) {
        self.results.clients.insert(url, reply);
    }

    fn simulate_peer_probe(&self, urls: &[String]) -> PeerProbeResult {
        if urls == self.flags.peer_urls {
            PeerProbeResult::Itself(JoinerStatus::default())
        } else if self.table.other_members().any(|it| it.peer_ur_ls == urls && it.id != self.own_id)
        {
            PeerProbeResult::Running(self.table.clone())
        } else {
            PeerProbeResult::Unreachable("it is not a member".to_owned())
        }
    }

    fn would_rejoin(&self) -> bool {
        matches!(admission::decide(self.flags, &self.results), JoinStep::Rejoin(listing)
            if listing.record.id == self.own_id
                && listing.table.cluster_id == self.table.response.cluster_id)
    }

    /// Why the member would fail to rejoin its cluster, if it would.
    pub(crate) fn join_failure(&self) -> Option<String> {
        let replies = || self.results.clients.iter();
        let is_own = |(_, table): (_, &MemberTableView)| table.is_same_cluster(&self.table);
        if self.would_rejoin() {
            None
        } else if self.table.own_ids().is_none_or(|it| it.member_id != self.own_id)
            || !self.table.lists_self(self.flags)
        {
            Some("its --name or --initial-advertise-peer-urls differs from the member list".into())
        } else if let Some((_, ClientProbeResult::AuthRejected(cause))) =
            replies().find(|(_, reply)| matches!(reply, ClientProbeResult::AuthRejected(_)))
        {
            Some(BlockedReason::AuthRejected(cause.clone()).to_string())
        } else if self.results.quorum_tables().any(is_own) {
            Some("--join also points to another cluster".to_owned())
        } else {
            let given = replies().filter(|(url, _)| self.flags.join_urls.contains(url));
            let cause = given.filter_map(|(_, it)| it.cause()).max_by_key(|cause| cause.len());
            let cause = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
            Some(format!("no other member of its cluster responds at the --join URLs{cause}"))
        }
    }

    /// Why the members would wait instead of restoring after the loss of all disks.
    pub(crate) fn bootstrap_failure(&self) -> Option<String> {
        let members = &self.table.response.members;
        // A member that has not started yet has no name.
        let is_member = |initial_member: &&Member| {
            members.iter().any(|it| {
                it.name == initial_member.name || it.peer_ur_ls == initial_member.peer_ur_ls
            })
        };
        let gone =
            self.flags.other_initial_members().find(|initial_member| !is_member(initial_member))?;
        let text =
            format!("it would wait for {}, which is in --initial-cluster", describe_member(gone));
        self.flags.may_bootstrap.then(|| format!("{text} but no longer a member"))
    }
}
