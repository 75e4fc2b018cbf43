//! What a running member would do with its flags after a loss of data.

use std::time::Duration;

use coracle_core::api::coraclepb::{Hello, MembersResponse, Newcomer};
use coracle_core::api::etcdserverpb::Member;

use super::reason::describe;
use super::{ClientAnswer, Flags, Learned, PeerAnswer, Question, Reason, Step, Table};
use super::{admission, questions};

/// A running member that pretends to have lost its disk. The client URLs are really asked. The
/// peers' answers follow from its own table, because it is connected to them anyway.
pub(crate) struct DryRun<'a> {
    flags: &'a Flags,
    own_id: u64,
    table: Table,
    learned: Learned,
}

impl<'a> DryRun<'a> {
    /// `listed` is the record that `flags` would find in the member's table, `response`.
    pub(crate) fn new(
        flags: &'a Flags,
        own_id: u64,
        response: MembersResponse,
        listed: Option<Member>,
    ) -> DryRun<'a> {
        let call = Hello { cluster_id: response.cluster_id, to: own_id, ..Hello::default() };
        let learned =
            Learned { callers: vec![call], listened: Duration::MAX, ..Learned::default() };
        DryRun { flags, own_id, table: Table { response, own: listed }, learned }
    }

    /// The next client URL to ask; `None` once the outcome is known.
    pub(crate) fn next_url(&mut self) -> Option<String> {
        let mut next = None;
        for question in questions(self.flags, &self.learned) {
            match question {
                Question::Peer(urls) => {
                    _ = self.learned.peers.insert(urls.clone(), self.peer(&urls))
                }
                Question::Client(url) if !self.learned.clients.contains_key(&url) => {
                    next = next.or(Some(url));
                }
                Question::Alias { .. } => _ = self.learned.aliases.insert(question, false),
                Question::Client(_) | Question::Backup => {}
            }
        }
        // The founders' answers may have led to further URLs.
        let is_open = |it: &Question| match it {
            Question::Client(url) => !self.learned.clients.contains_key(url),
            _ => false,
        };
        match next {
            _ if self.returns() => None,
            None if questions(self.flags, &self.learned).iter().any(is_open) => self.next_url(),
            next => next,
        }
    }

    pub(crate) fn note(&mut self, url: String, answer: ClientAnswer) {
        self.learned.clients.insert(url, answer);
    }

    fn peer(&self, urls: &[String]) -> PeerAnswer {
        if urls == self.flags.peer_urls {
            PeerAnswer::Itself(Newcomer::default())
        } else if self.table.others().any(|it| it.peer_ur_ls == urls && it.id != self.own_id) {
            PeerAnswer::Running(self.table.clone())
        } else {
            PeerAnswer::Silent("it is not a member".to_owned())
        }
    }

    fn returns(&self) -> bool {
        matches!(admission::decide(self.flags, &self.learned), Step::Return(listing)
            if listing.record.id == self.own_id
                && listing.table.cluster_id == self.table.response.cluster_id)
    }

    /// Why the member would not take its place again.
    pub(crate) fn join_failure(&self) -> Option<String> {
        let answers = || self.learned.clients.iter();
        let is_own = |(_, table): (_, &Table)| table.is_of_same_cluster(&self.table);
        if self.returns() {
            None
        } else if self.table.own_ids().is_none_or(|it| it.member_id != self.own_id)
            || !self.table.lists(self.flags)
        {
            Some("its --name or --initial-advertise-peer-urls differs from the member list".into())
        } else if let Some((_, ClientAnswer::Refused(cause))) =
            answers().find(|(_, answer)| matches!(answer, ClientAnswer::Refused(_)))
        {
            Some(Reason::Refused(cause.clone()).to_string())
        } else if self.learned.majorities().any(is_own) {
            Some("--join also points to another cluster".to_owned())
        } else {
            let given = answers().filter(|(url, _)| self.flags.join_urls.contains(url));
            let cause = given.filter_map(|(_, it)| it.cause()).max_by_key(|cause| cause.len());
            let cause = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
            Some(format!("no other member of its cluster responds at the --join URLs{cause}"))
        }
    }

    /// Why the members would wait instead of restoring after the loss of all disks.
    pub(crate) fn bootstrap_failure(&self) -> Option<String> {
        let members = &self.table.response.members;
        // A member that has not started yet has no name.
        let is_member = |founder: &&Member| {
            members.iter().any(|it| it.name == founder.name || it.peer_ur_ls == founder.peer_ur_ls)
        };
        let gone = self.flags.other_founders().find(|founder| !is_member(founder))?;
        let text = format!("it would wait for {}, which is in --initial-cluster", describe(gone));
        self.flags.may_found.then(|| format!("{text} but no longer a member"))
    }
}
