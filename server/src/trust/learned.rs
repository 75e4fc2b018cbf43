//! What a member without data asks, and the last answer to each question.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_core::api::coraclepb::{FoundBackup, Hello, MembersResponse, Newcomer};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::MemberIdentity;

use super::{Evidence, Flags, Witness};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Question {
    /// Whether the process at these peer URLs has data.
    Peer(Vec<String>),
    /// Which cluster answers at this client URL.
    Client(String),
    /// Whether a URL of `--join` is another name for the client URL of an empty member.
    Alias { join_url: String, client_url: String },
    /// Where the backup ends.
    Backup,
}

/// A question without an entry has no answer yet. In the texts of answers, a `String` is the cause.
#[derive(Clone, Default)]
pub(crate) struct Learned {
    pub(crate) peers: BTreeMap<Vec<String>, PeerAnswer>,
    pub(crate) clients: BTreeMap<String, ClientAnswer>,
    pub(crate) aliases: BTreeMap<Question, bool>,
    pub(crate) backup: Option<BackupAnswer>,
    pub(crate) received: Received,
    pub(crate) staged: Option<Staged>,
    /// The greetings of the members that are still calling.
    pub(crate) callers: Vec<Hello>,
    pub(crate) evidence: Evidence,
    /// For how long this member has listened for callers.
    pub(crate) listened: Duration,
}

#[derive(Clone, Debug)]
pub(crate) enum PeerAnswer {
    /// The asking process has answered.
    Itself(Newcomer),
    Empty(Newcomer),
    Running(Table),
    Silent(String),
}

#[derive(Clone, Debug)]
pub(crate) enum ClientAnswer {
    /// The linearizable table of the member with this ID.
    Majority { table: Table, member_id: u64 },
    /// A member answers that has no majority, refuses clients or is a learner.
    Minority {
        table: Option<Table>,
        cause: String,
        /// Whether the member has said that it reaches no leader.
        has_no_leader: bool,
    },
    /// A member refuses the user of `--join-user`.
    Refused(String),
    /// A connection stays open or times out, and no member answers.
    Unclear(String),
    /// No process listens.
    Absent(String),
}

/// A cluster's members, as one of them knows them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pub(crate) response: MembersResponse,
    /// The record with the asking member's peer URLs, or with other names for them.
    pub(crate) own: Option<Member>,
}

#[derive(Clone, Debug)]
pub(crate) enum BackupAnswer {
    /// The destination certainly has no backup.
    Missing,
    End(BackupEnd),
    /// The operator must choose among what these clusters have written.
    Ambiguous {
        cause: String,
        clusters: Vec<u64>,
    },
    Unavailable(String),
}

/// What the operator has stored in the data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Received {
    #[default]
    Nothing,
    /// From `snapshot receive`. A backup takes precedence.
    Snapshot,
    /// From `coracle restore`.
    Handover,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct BackupEnd {
    pub(crate) found: FoundBackup,
    /// The cluster that has written it.
    pub(crate) cluster_id: u64,
}

/// The state that [`Step::Stage`](super::Step::Stage) has read.
#[derive(Clone, Debug)]
pub(crate) struct Staged {
    pub(crate) found: FoundBackup,
    /// The members of the backed-up cluster that may have data.
    pub(crate) former_members: Vec<Member>,
}

/// What to ask, again and again. Answers lead to further questions.
pub(crate) fn questions(flags: &Flags, learned: &Learned) -> BTreeSet<Question> {
    let listed = learned.client_tables().flat_map(|(_, table)| table.others());
    let former = learned.staged.iter().flat_map(|staged| &staged.former_members);
    let members = flags.other_founders().chain(listed).chain(former);
    let peers = (members.map(|member| &member.peer_ur_ls))
        .chain(learned.evidence.witnesses.iter().map(|witness| &witness.peer_urls))
        .chain(learned.callers.iter().map(|caller| &caller.peer_urls))
        .chain([&flags.peer_urls]);
    let mut all: BTreeSet<Question> =
        peers.filter(|urls| !urls.is_empty()).cloned().map(Question::Peer).collect();
    all.extend(client_urls(flags, learned).cloned().map(Question::Client));
    for (join_url, answer) in &learned.clients {
        if matches!(answer, ClientAnswer::Unclear(_)) {
            all.extend(learned.alias_questions(join_url));
        }
    }
    all.extend(flags.starts_from_backup.then_some(Question::Backup));
    all
}

/// The URLs of `--join`, and those that a running founder or a refusing member there names.
fn client_urls<'a>(flags: &'a Flags, learned: &'a Learned) -> impl Iterator<Item = &'a String> {
    let tables = flags.other_founders().filter_map(|it| learned.table_at(&it.peer_ur_ls));
    let tables = tables.filter(|table| flags.may_found || table.lists(flags));
    let given = learned.client_tables().filter(|(url, _)| flags.join_urls.contains(url));
    let refusing = given.map(|(_, table)| table).filter(|table| table.response.refuses_clients);
    let named =
        tables.chain(refusing).flat_map(Table::others).flat_map(|member| &member.client_ur_ls);
    flags.join_urls.iter().chain(named.filter(|url| has_scheme_of(&flags.join_urls, url)))
}

/// Whether a member may call `url` with the password for `join_urls`. That must not leave in plain
/// text if the operator has chosen TLS.
pub(crate) fn has_scheme_of(join_urls: &[String], url: &str) -> bool {
    join_urls.iter().any(|given| given.split(':').next() == url.split(':').next())
}

impl Learned {
    /// Drops the answers that will not be renewed, because their question is no longer asked.
    pub(crate) fn keep_only(&mut self, asked: &BTreeSet<Question>) {
        self.peers.retain(|urls, _| asked.contains(&Question::Peer(urls.clone())));
        self.clients.retain(|url, _| asked.contains(&Question::Client(url.clone())));
        self.aliases.retain(|question, _| asked.contains(question));
    }

    /// Drops all answers, so that the next step rests on new ones.
    pub(crate) fn forget_answers(&mut self) {
        self.peers.clear();
        self.clients.clear();
        self.backup = None;
    }

    /// Whether each URL has answered, or has had its time.
    pub(super) fn has_heard_all(&self, flags: &Flags) -> bool {
        questions(flags, self).iter().all(|question| match question {
            Question::Peer(urls) => self.peers.contains_key(urls),
            Question::Client(url) => self.clients.contains_key(url),
            Question::Alias { join_url, .. } => {
                self.is_vacant(join_url) || self.aliases.contains_key(question)
            }
            Question::Backup => true,
        })
    }

    /// The witnesses that may still have their data.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = &Witness> {
        self.evidence.witnesses.iter().filter(|witness| !witness.has_lost_data(self))
    }

    pub(super) fn table_at(&self, peer_urls: &[String]) -> Option<&Table> {
        match self.peers.get(peer_urls)? {
            PeerAnswer::Running(table) => Some(table),
            _ => None,
        }
    }

    pub(super) fn peer_tables(&self) -> impl Iterator<Item = (&Vec<String>, &Table)> {
        self.peers.keys().filter_map(|urls| Some((urls, self.table_at(urls)?)))
    }

    pub(super) fn client_tables(&self) -> impl Iterator<Item = (&String, &Table)> {
        self.clients.iter().filter_map(|(url, answer)| match answer {
            ClientAnswer::Majority { table, .. } => Some((url, table)),
            ClientAnswer::Minority { table, .. } => Some((url, table.as_ref()?)),
            _ => None,
        })
    }

    pub(super) fn majorities(&self) -> impl Iterator<Item = (&String, &Table)> {
        let has_majority = |url| matches!(self.clients[url], ClientAnswer::Majority { .. });
        self.client_tables().filter(move |(url, _)| has_majority(*url))
    }

    /// The tables of the clusters that the flags lead to. Only a stray call leads to the others.
    pub(super) fn named_tables<'a>(&'a self, flags: &'a Flags) -> impl Iterator<Item = &'a Table> {
        let is_named = |(urls, table): &(&Vec<String>, &Table)| {
            let is_given =
                |it: &Member| it.client_ur_ls.iter().any(|it| flags.join_urls.contains(it));
            flags.other_founders().any(|founder| founder.peer_ur_ls == **urls)
                || table.own_ids().is_some_and(|ids| flags.fit(ids))
                || table.others().any(is_given)
                || self.client_tables().any(|(_, given)| given.is_of_same_cluster(table))
        };
        let of_peers = self.peer_tables().filter(is_named).map(|(_, table)| table);
        self.client_tables().map(|(_, table)| table).chain(of_peers)
    }

    /// The callers that have data, and may be calling for this member.
    pub(super) fn former_peers<'a>(&'a self, flags: &'a Flags) -> impl Iterator<Item = &'a Hello> {
        self.callers.iter().filter(|caller| match self.peers.get(&caller.peer_urls) {
            Some(PeerAnswer::Empty(_)) => false,
            Some(PeerAnswer::Running(table)) => {
                let called = table.response.members.iter().find(|it| it.id == caller.to);
                called.is_none_or(|it| it.name.is_empty() || it.name == flags.name)
            }
            _ => true,
        })
    }

    /// Whether no member serves clients at `url`.
    pub(super) fn is_vacant(&self, url: &str) -> bool {
        match self.clients.get(url) {
            Some(ClientAnswer::Absent(_)) => true,
            // A mesh's sidecar accepts connections for a port at which nothing listens.
            Some(ClientAnswer::Unclear(_)) => {
                self.alias_questions(url).any(|question| self.aliases.get(&question) == Some(&true))
            }
            _ => false,
        }
    }

    fn alias_questions(&self, join_url: &str) -> impl Iterator<Item = Question> {
        let empty = self.peers.values().filter_map(|answer| match answer {
            PeerAnswer::Itself(newcomer) | PeerAnswer::Empty(newcomer) => Some(newcomer),
            _ => None,
        });
        let question = |url: &String| Question::Alias {
            join_url: join_url.to_owned(),
            client_url: url.clone(),
        };
        empty.flat_map(|newcomer| &newcomer.client_urls).map(question)
    }
}

impl ClientAnswer {
    /// Why this is no list of a majority.
    pub(crate) fn cause(&self) -> Option<&str> {
        match self {
            ClientAnswer::Majority { .. } => None,
            ClientAnswer::Minority { cause, .. }
            | ClientAnswer::Refused(cause)
            | ClientAnswer::Unclear(cause)
            | ClientAnswer::Absent(cause) => Some(cause),
        }
    }
}

impl Table {
    /// Whether it has this member. A record with another name is left from the address's last user.
    pub(super) fn lists(&self, flags: &Flags) -> bool {
        self.own.as_ref().is_some_and(|own| own.name.is_empty() || own.name == flags.name)
    }

    /// Whether it has this member as a founder that has never run.
    pub(super) fn awaits(&self, flags: &Flags) -> bool {
        self.own.as_ref().is_some_and(|own| own.name == flags.name && own.client_ur_ls.is_empty())
    }

    pub(super) fn own_ids(&self) -> Option<MemberIdentity> {
        let member_id = self.own.as_ref()?.id;
        Some(MemberIdentity { cluster_id: self.response.cluster_id, member_id })
    }

    pub(super) fn others(&self) -> impl Iterator<Item = &Member> {
        let own_id = self.own.as_ref().map(|own| own.id);
        self.response.members.iter().filter(move |member| Some(member.id) != own_id)
    }

    pub(super) fn has(&self, id: u64, peer_urls: &[String]) -> bool {
        self.response.members.iter().any(|it| it.id == id && it.peer_ur_ls == peer_urls)
    }

    /// A forced copy has the ID of its original, but none of its members at the same address.
    pub(super) fn is_of_same_cluster(&self, other: &Table) -> bool {
        self.response.cluster_id == other.response.cluster_id
            && self.response.members.iter().any(|it| other.has(it.id, &it.peer_ur_ls))
    }
}
