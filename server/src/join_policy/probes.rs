//! The probes that a member without data runs, and the latest result of each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_core::api::coraclepb::{FoundBackup, Hello, JoinerStatus, MembersResponse};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::MemberIdentity;

use super::{FormerPeer, JoinFlags, MembershipEvidence};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Probe {
    /// Whether the process at these peer URLs has data.
    Peer(Vec<String>),
    /// Which cluster responds at this client URL.
    Client(String),
    /// Whether a URL of `--join` is another name for the client URL of an empty member.
    Alias { join_url: String, client_url: String },
    /// The latest state in the backup.
    Backup,
    /// Whether the backup destination has any generation.
    Destination,
}

/// The latest probe results. A probe without an entry has no result yet. In the result types, a
/// `String` is the cause of a failure.
#[derive(Clone, Default)]
pub(crate) struct ProbeResults {
    pub(crate) peers: BTreeMap<Vec<String>, PeerProbeResult>,
    pub(crate) clients: BTreeMap<String, ClientProbeResult>,
    pub(crate) aliases: BTreeMap<Probe, bool>,
    pub(crate) backup: Option<BackupProbeResult>,
    pub(crate) destination: Option<DestinationProbeResult>,
    pub(crate) received: ReceivedState,
    pub(crate) staged: Option<StagedBackup>,
    /// The `Hello`s of the peers that are still connecting to this member.
    pub(crate) incoming_peers: Vec<Hello>,
    pub(crate) evidence: MembershipEvidence,
    /// How long this member has listened for incoming peers.
    pub(crate) listened_for: Duration,
}

#[derive(Clone, Debug)]
pub(crate) enum PeerProbeResult {
    /// The probe has reached the probing process itself.
    Itself(JoinerStatus),
    Empty(JoinerStatus),
    Running(MemberTableView),
    Unreachable(String),
}

#[derive(Clone, Debug)]
pub(crate) enum ClientProbeResult {
    /// A member with a quorum has responded: its linearizable member table, and its ID.
    Quorum { table: MemberTableView, member_id: u64 },
    /// A member has responded that has no quorum, rejects clients or is a learner.
    NoQuorum {
        table: Option<MemberTableView>,
        cause: String,
        /// Whether the member has reported that it has no leader.
        has_no_leader: bool,
    },
    /// A member has rejected the credentials of `--join-user`.
    AuthRejected(String),
    /// The connection stays open or times out, but no member responds.
    Inconclusive(String),
    /// No process listens at the URL.
    NoListener(String),
}

/// A cluster's member table, as one of its members reports it.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberTableView {
    pub(crate) response: MembersResponse,
    /// The record with the probing member's peer URLs, or with other names for the same addresses.
    pub(crate) own_record: Option<Member>,
}

#[derive(Clone, Debug)]
pub(crate) enum BackupProbeResult {
    /// The destination certainly has no backup.
    Missing,
    Found(BackupEnd),
    /// Several clusters have written to the destination, and the operator must choose one.
    Ambiguous {
        cause: String,
        clusters: Vec<u64>,
    },
    Unavailable(String),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum DestinationProbeResult {
    Unused,
    Used,
    Unreadable(String),
}

/// The state that the operator has placed in the data directory for a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum ReceivedState {
    #[default]
    Nothing,
    /// A snapshot from `snapshot receive`. A backup takes precedence.
    Snapshot,
    /// A state handed over by `coracle restore`.
    Handover,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct BackupEnd {
    pub(crate) found: FoundBackup,
    /// The cluster that wrote the backup.
    pub(crate) cluster_id: u64,
}

/// The backup state that [`JoinStep::StageBackup`](super::JoinStep::StageBackup) has restored into
/// a temporary directory.
#[derive(Clone, Debug)]
pub(crate) struct StagedBackup {
    pub(crate) found: FoundBackup,
    /// The members of the backed-up cluster that may have data.
    pub(crate) former_members: Vec<Member>,
}

/// The probes to run repeatedly. Their results can add further probes.
pub(crate) fn required_probes(flags: &JoinFlags, results: &ProbeResults) -> BTreeSet<Probe> {
    let listed = results.client_tables().flat_map(|(_, table)| table.other_members());
    let former = results.staged.iter().flat_map(|staged| &staged.former_members);
    let members = flags.other_initial_members().chain(listed).chain(former);
    let peers = (members.map(|member| &member.peer_ur_ls))
        .chain(results.evidence.witnesses.iter().map(|peer| &peer.peer_urls))
        .chain(results.incoming_peers.iter().map(|caller| &caller.peer_urls))
        .chain([&flags.peer_urls]);
    let mut all: BTreeSet<Probe> =
        peers.filter(|urls| !urls.is_empty()).cloned().map(Probe::Peer).collect();
    all.extend(client_urls(flags, results).cloned().map(Probe::Client));
    for (join_url, reply) in &results.clients {
        if matches!(reply, ClientProbeResult::Inconclusive(_)) {
            all.extend(results.alias_probes(join_url));
        }
    }
    all.extend(flags.starts_from_backup.then_some(Probe::Backup));
    all.extend(flags.checks_destination().then_some(Probe::Destination));
    all
}

/// The client URLs to probe: those of `--join`, and those listed by a running initial member or by
/// a member at a `--join` URL that rejects clients.
fn client_urls<'a>(
    flags: &'a JoinFlags,
    results: &'a ProbeResults,
) -> impl Iterator<Item = &'a String> {
    let tables = flags.other_initial_members().filter_map(|it| results.table_at(&it.peer_ur_ls));
    let tables = tables.filter(|table| flags.may_bootstrap || table.lists_self(flags));
    let given = results.client_tables().filter(|(url, _)| flags.join_urls.contains(url));
    let rejecting = given.map(|(_, table)| table).filter(|table| table.response.refuses_clients);
    let named = tables
        .chain(rejecting)
        .flat_map(MemberTableView::other_members)
        .flat_map(|member| &member.client_ur_ls);
    flags.join_urls.iter().chain(named.filter(|url| has_scheme_of(&flags.join_urls, url)))
}

/// Whether `url` has the same scheme as one of `join_urls`, so that the `--join` password may be
/// sent to it. The password must not be sent in plain text if the operator has chosen TLS.
pub(crate) fn has_scheme_of(join_urls: &[String], url: &str) -> bool {
    join_urls.iter().any(|given| given.split(':').next() == url.split(':').next())
}

impl ProbeResults {
    /// Drops the results that will not be refreshed, because their probe is no longer required.
    pub(crate) fn retain_probes(&mut self, required: &BTreeSet<Probe>) {
        self.peers.retain(|urls, _| required.contains(&Probe::Peer(urls.clone())));
        self.clients.retain(|url, _| required.contains(&Probe::Client(url.clone())));
        self.aliases.retain(|probe, _| required.contains(probe));
    }

    /// Drops the peer, client and backup results, so that the next step is based on fresh ones.
    pub(crate) fn clear_results(&mut self) {
        self.peers.clear();
        self.clients.clear();
        self.backup = None;
        self.destination = None;
    }

    /// Whether every URL has responded or timed out.
    pub(super) fn is_complete(&self, flags: &JoinFlags) -> bool {
        required_probes(flags, self).iter().all(|probe| match probe {
            Probe::Peer(urls) => self.peers.contains_key(urls),
            Probe::Client(url) => self.clients.contains_key(url),
            Probe::Alias { join_url, .. } => {
                self.has_no_member_at(join_url) || self.aliases.contains_key(probe)
            }
            Probe::Backup | Probe::Destination => true,
        })
    }

    /// The former peers that may still have their data.
    pub(crate) fn peers_with_data(&self) -> impl Iterator<Item = &FormerPeer> {
        self.evidence.witnesses.iter().filter(|peer| !peer.has_lost_data(self))
    }

    pub(super) fn table_at(&self, peer_urls: &[String]) -> Option<&MemberTableView> {
        match self.peers.get(peer_urls)? {
            PeerProbeResult::Running(table) => Some(table),
            _ => None,
        }
    }

    pub(super) fn peer_tables(&self) -> impl Iterator<Item = (&Vec<String>, &MemberTableView)> {
        self.peers.keys().filter_map(|urls| Some((urls, self.table_at(urls)?)))
    }

    pub(super) fn client_tables(&self) -> impl Iterator<Item = (&String, &MemberTableView)> {
        self.clients.iter().filter_map(|(url, reply)| match reply {
            ClientProbeResult::Quorum { table, .. } => Some((url, table)),
            ClientProbeResult::NoQuorum { table, .. } => Some((url, table.as_ref()?)),
            _ => None,
        })
    }

    pub(super) fn quorum_tables(&self) -> impl Iterator<Item = (&String, &MemberTableView)> {
        let has_majority = |url| matches!(self.clients[url], ClientProbeResult::Quorum { .. });
        self.client_tables().filter(move |(url, _)| has_majority(*url))
    }

    /// The member tables of the clusters that the flags point to. Other clusters are known only
    /// from a stray incoming connection.
    pub(super) fn configured_tables<'a>(
        &'a self,
        flags: &'a JoinFlags,
    ) -> impl Iterator<Item = &'a MemberTableView> {
        let is_named = |(urls, table): &(&Vec<String>, &MemberTableView)| {
            let is_given =
                |it: &Member| it.client_ur_ls.iter().any(|it| flags.join_urls.contains(it));
            flags.other_initial_members().any(|initial_member| initial_member.peer_ur_ls == **urls)
                || table.own_ids().is_some_and(|ids| flags.matches(ids))
                || table.other_members().any(is_given)
                || self.client_tables().any(|(_, given)| given.is_same_cluster(table))
        };
        let of_peers = self.peer_tables().filter(is_named).map(|(_, table)| table);
        self.client_tables().map(|(_, table)| table).chain(of_peers)
    }

    /// The incoming peers that have data, and may be trying to reach this member.
    pub(super) fn incoming_former_peers<'a>(
        &'a self,
        flags: &'a JoinFlags,
    ) -> impl Iterator<Item = &'a Hello> {
        self.incoming_peers.iter().filter(|caller| match self.peers.get(&caller.peer_urls) {
            Some(PeerProbeResult::Empty(_)) => false,
            Some(PeerProbeResult::Running(table)) => {
                let called = table.response.members.iter().find(|it| it.id == caller.to);
                called.is_none_or(|it| it.name.is_empty() || it.name == flags.name)
            }
            _ => true,
        })
    }

    /// Whether no member serves clients at `url`.
    pub(super) fn has_no_member_at(&self, url: &str) -> bool {
        match self.clients.get(url) {
            Some(ClientProbeResult::NoListener(_)) => true,
            // A service mesh's sidecar accepts connections even if nothing listens behind it. So an
            // inconclusive URL counts as having no member if it is an alias of an empty member's
            // client URL.
            Some(ClientProbeResult::Inconclusive(_)) => {
                self.alias_probes(url).any(|probe| self.aliases.get(&probe) == Some(&true))
            }
            _ => false,
        }
    }

    fn alias_probes(&self, join_url: &str) -> impl Iterator<Item = Probe> {
        let empty = self.peers.values().filter_map(|reply| match reply {
            PeerProbeResult::Itself(newcomer) | PeerProbeResult::Empty(newcomer) => Some(newcomer),
            _ => None,
        });
        let probe =
            |url: &String| Probe::Alias { join_url: join_url.to_owned(), client_url: url.clone() };
        empty.flat_map(|newcomer| &newcomer.client_urls).map(probe)
    }
}

impl ClientProbeResult {
    /// Why the probe did not return a member table backed by a quorum.
    pub(crate) fn cause(&self) -> Option<&str> {
        match self {
            ClientProbeResult::Quorum { .. } => None,
            ClientProbeResult::NoQuorum { cause, .. }
            | ClientProbeResult::AuthRejected(cause)
            | ClientProbeResult::Inconclusive(cause)
            | ClientProbeResult::NoListener(cause) => Some(cause),
        }
    }
}

impl MemberTableView {
    /// Whether the table lists this member. A record with a different name is stale: it belongs to
    /// an earlier member at the same address.
    pub(super) fn lists_self(&self, flags: &JoinFlags) -> bool {
        self.own_record.as_ref().is_some_and(|own| own.name.is_empty() || own.name == flags.name)
    }

    /// Whether the table lists this member as an initial member that has never run.
    pub(super) fn awaits_first_start(&self, flags: &JoinFlags) -> bool {
        self.own_record
            .as_ref()
            .is_some_and(|own| own.name == flags.name && own.client_ur_ls.is_empty())
    }

    /// Whether the member's log has an entry from a leader, so that its cluster is bootstrapped.
    pub(crate) fn has_had_leader(&self) -> bool {
        let last = self.response.raft.as_ref().and_then(|raft| raft.last_log_id);
        // Release 0.7.0 reports just who has started.
        last.is_some_and(|last| last.term > 0)
            || self.response.members.iter().any(|member| !member.client_ur_ls.is_empty())
    }

    pub(super) fn own_ids(&self) -> Option<MemberIdentity> {
        let member_id = self.own_record.as_ref()?.id;
        Some(MemberIdentity { cluster_id: self.response.cluster_id, member_id })
    }

    pub(super) fn other_members(&self) -> impl Iterator<Item = &Member> {
        let own_id = self.own_record.as_ref().map(|own| own.id);
        self.response.members.iter().filter(move |member| Some(member.id) != own_id)
    }

    pub(super) fn has_member(&self, id: u64, peer_urls: &[String]) -> bool {
        self.response.members.iter().any(|it| it.id == id && it.peer_ur_ls == peer_urls)
    }

    /// Whether both tables belong to the same cluster. The cluster ID is not enough: a copy started
    /// with `--force-new-cluster` keeps the original's ID, but has none of its members at the same
    /// address.
    pub(super) fn is_same_cluster(&self, other: &MemberTableView) -> bool {
        self.response.cluster_id == other.response.cluster_id
            && self.response.members.iter().any(|it| other.has_member(it.id, &it.peer_ur_ls))
    }
}
