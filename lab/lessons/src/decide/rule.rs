//! The rules in Figure 2 of the Raft paper, used to select and explain quiz situations. The
//! decision itself comes from the real node.

use coracle_core::platform::SplitMix64;

use super::{Decision, Entry, Message, NODES, Question, QuizRound, Situation};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    StaleCandidate,
    HasVoted,
    OlderLastTerm,
    ShorterLog,
    NewerLastTerm,
    LogAtLeastAsLong,
    StaleLeader,
    PrevEntryMissing,
    PrevTermMismatch,
    ReplacesConflicting,
    AppendsNewEntries,
    NoNewEntries,
    Majority,
    NoMajority,
    EarlierTerm,
}

impl Question {
    /// The rules that a quiz series covers. Some appear twice, so that "yes" is the correct answer
    /// half of the time.
    pub fn rules(self) -> &'static [Rule] {
        use Rule::*;
        match self {
            Question::Vote => &[
                StaleCandidate,
                HasVoted,
                OlderLastTerm,
                ShorterLog,
                NewerLastTerm,
                NewerLastTerm,
                LogAtLeastAsLong,
                LogAtLeastAsLong,
            ],
            Question::Append => &[
                StaleLeader,
                PrevEntryMissing,
                PrevTermMismatch,
                ReplacesConflicting,
                AppendsNewEntries,
                NoNewEntries,
            ],
            Question::Commit => &[Majority, Majority, NoMajority, EarlierTerm],
        }
    }
}

impl QuizRound {
    /// The rule that this round is about. A series covers all rules of its question, then repeats
    /// them in a different order.
    pub fn rule(self) -> Rule {
        let mut rules = self.question.rules().to_vec();
        let count = rules.len() as u64;
        let mut random = SplitMix64(SplitMix64(!self.seed).next_u64() ^ (self.number / count));
        rules.sort_by_cached_key(|_| random.next_u64());
        rules[(self.number % count) as usize]
    }
}

impl Situation {
    /// The first rule in the order of Figure 2 that decides this situation.
    pub fn rule(&self) -> Rule {
        match &self.message {
            Message::RequestVote { last } => self.vote_rule(*last),
            Message::AppendEntries { previous, entries } => self.append_rule(*previous, entries),
            Message::Stored { .. } => match self.quorum_index() {
                index if index <= self.node.commit => Rule::NoMajority,
                index if self.node.log.term(index) == Some(self.node.term) => Rule::Majority,
                _ => Rule::EarlierTerm,
            },
        }
    }

    /// The decision that the Raft paper prescribes, according to [`Situation::rule`].
    pub fn paper_decision(&self) -> Decision {
        use Rule::*;
        match self.rule() {
            NewerLastTerm | LogAtLeastAsLong | ReplacesConflicting | AppendsNewEntries
            | NoNewEntries => Decision::Yes,
            StaleCandidate | HasVoted | OlderLastTerm | ShorterLog => Decision::No,
            StaleLeader | PrevEntryMissing | PrevTermMismatch => Decision::No,
            Majority => Decision::Commit(self.quorum_index()),
            NoMajority | EarlierTerm => Decision::Commit(self.node.commit),
        }
    }

    /// The highest index that the leader knows to be replicated on a majority, once it has handled
    /// the message.
    pub fn quorum_index(&self) -> u64 {
        let has_majority = |index: &u64| self.replica_count(*index) > usize::from(NODES / 2);
        (0..=self.last_entry().index).rfind(has_majority).unwrap_or(0)
    }

    /// The number of nodes on which the leader knows the entry at this index to be stored, once it
    /// has handled the message.
    pub fn replica_count(&self, entry: u64) -> usize {
        let is_confirmed = matches!(self.message, Message::Stored { index } if index >= entry);
        let followers = self.node.followers.iter();
        1 + followers
            .filter(|it| it.matched >= entry || is_confirmed && it.node == self.from)
            .count()
    }

    fn vote_rule(&self, theirs: Entry) -> Rule {
        let own = self.last_entry();
        let has_voted = self.node.voted_for.is_some_and(|candidate| candidate != self.from);
        match () {
            () if self.term < self.node.term => Rule::StaleCandidate,
            () if self.term == self.node.term && has_voted => Rule::HasVoted,
            () if theirs.term < own.term => Rule::OlderLastTerm,
            () if theirs.term > own.term => Rule::NewerLastTerm,
            () if theirs.index < own.index => Rule::ShorterLog,
            () => Rule::LogAtLeastAsLong,
        }
    }

    fn append_rule(&self, previous: Entry, entries: &[Entry]) -> Rule {
        let log = &self.node.log;
        let is_missing = |entry: &Entry| log.term(entry.index).is_none();
        let conflicts = |entry: &Entry| log.term(entry.index).is_some_and(|it| it != entry.term);
        match () {
            () if self.term < self.node.term => Rule::StaleLeader,
            () if is_missing(&previous) => Rule::PrevEntryMissing,
            () if conflicts(&previous) => Rule::PrevTermMismatch,
            () if entries.iter().any(conflicts) => Rule::ReplacesConflicting,
            () if entries.iter().any(is_missing) => Rule::AppendsNewEntries,
            () => Rule::NoNewEntries,
        }
    }
}
