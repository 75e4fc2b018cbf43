//! What the members do in each step of the model. A request and its response are one step.

use super::log::{Entry, Log};
use super::rules::{Loss, Rule, Rules};
use super::state::{
    Divergence, Event, MEMBERS, Member, PeerReports, Role, State, peers_of, third_member,
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum DiskState {
    Intact,
    /// The files have suffered `loss`. For a rollback, `kept` is the number of log entries that
    /// remain.
    After {
        loss: Loss,
        kept: u8,
    },
}

/// One step of the model. A member that is down or isolated simply takes part in no step.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    /// The member restarts and queries the others. `reached` says which of them respond in time.
    Start {
        member: usize,
        files: DiskState,
        reached: [bool; 2],
    },
    /// Any request that changes nothing in Raft, such as a pre-vote.
    Contact {
        one: usize,
        other: usize,
    },
    Elect {
        candidate: usize,
        voter: usize,
    },
    Write {
        leader: usize,
    },
    /// The leader sends its entries up to `last`, and its commit index.
    Replicate {
        leader: usize,
        follower: usize,
        last: u8,
    },
    Repair {
        member: usize,
        source: usize,
    },
}

pub(super) struct Step {
    pub(super) rules: Rules,
    /// Whether acknowledged writes must also survive when a restarted member stops waiting for the
    /// longest log (rule 8).
    pub(super) strict_durability: bool,
    pub(super) state: State,
}

impl Step {
    pub(super) fn apply(mut self, action: Action) -> State {
        self.state.events = 0;
        match action {
            Action::Start { member, files, reached } => self.start(member, files, reached),
            Action::Contact { one, other } => _ = self.contact(one, other),
            Action::Elect { candidate, voter } => self.elect(candidate, voter),
            Action::Write { leader } => self.write(leader),
            Action::Replicate { leader, follower, last } => {
                self.replicate(leader, follower, last);
            }
            Action::Repair { member, source } => self.repair(member, source),
        }
        self.state.forget_unused_reports();
        self.state
    }

    fn start(&mut self, id: usize, files: DiskState, reached: [bool; 2]) {
        let member = &mut self.state.members[id];
        member.reports = PeerReports::default();
        // A member with an empty log restarts as a follower, because an empty data directory cannot
        // record that a repair is pending.
        if member.role == Role::Leader || member.log.len == 0 {
            member.role = Role::Follower;
        }
        match files {
            DiskState::Intact => self.state.restarts += 1,
            DiskState::After { loss, kept } => self.apply_data_loss(id, loss, kept),
        }
        let mut has_all_answers = true;
        for (peer, is_reached) in peers_of(id).into_iter().zip(reached) {
            let answers = is_reached && self.state.members[peer].runs_raft();
            has_all_answers &= answers;
            if answers && self.state.members[id].runs_raft() {
                self.query_peer(id, peer);
            }
        }
        let is_unaware = self.state.members[id].runs_raft() && !has_all_answers;
        self.state
            .guarantee
            .take_if(|guarantee| is_unaware && guarantee.recovering_member == Some(id as u8));
    }

    fn apply_data_loss(&mut self, id: usize, loss: Loss, kept: u8) {
        let state = &mut self.state;
        state.losses += 1;
        state.has_loss_after_divergence |= state.has_divergence();
        state
            .guarantee
            .take_if(|guarantee| guarantee.recovering_member.is_some_and(|it| it != id as u8));
        if let Some(guarantee) = &mut state.guarantee {
            guarantee.recovering_member = Some(id as u8);
        }
        let member = &mut state.members[id];
        match loss {
            Loss::Wipe => *member = Member::default(),
            Loss::Rollback => {
                let log = member.log.prefix(kept);
                let commit = member.commit.min(kept);
                *member = Member { log, commit, term: log.last_log_id().term, ..Member::default() };
            }
            Loss::CorruptLog => {
                member.role = Role::LacksLog;
                member.log = member.applied();
                member.term = 0;
            }
            Loss::CorruptState => member.role = Role::LacksState,
        }
    }

    fn query_peer(&mut self, id: usize, peer: usize) {
        let differs = !self.contact(id, peer);
        let peer = self.state.members[peer];
        let member = &mut self.state.members[id];
        let asks = member.log.len > 0 || self.rules.includes(Rule::EmptyMemberAsks);
        if !asks
            || !member.runs_raft()
            || (differs && self.rules.includes(Rule::IgnoreDivergedReports))
        {
            return;
        }
        if self.rules.includes(Rule::AdoptHighestTerm) {
            member.term = member.term.max(peer.term);
        }
        member.reports.longest_log = member.reports.longest_log.max(peer.log.last_log_id());
        member.reports.committed = member.reports.committed.max(peer.log.id(peer.commit));
        let is_diverged = member.applied().contradicts(&peer.applied());
        let is_vetoed = member.log.last_log_id() < peer.log.id(peer.commit);
        self.state.record(Event::ObeyedDivergedCommit, is_diverged && is_vetoed);
    }

    /// The divergence checks before every request and response. Returns whether Raft sees the
    /// message.
    fn contact(&mut self, one: usize, other: usize) -> bool {
        self.detect_wipe(one, other);
        self.detect_wipe(other, one);
        let first = self.state.members[one];
        let second = self.state.members[other];
        if !first.runs_raft() || !second.runs_raft() {
            return false;
        }
        let divergence = first.applied().divergence(&second.applied(), self.rules);
        let divergence = divergence.filter(|_| self.rules.includes(Rule::CompareHistories));
        match divergence {
            Some(index) => self.record_divergence(one, other, index),
            None => {
                self.record_agreement(one, other);
                self.record_agreement(other, one);
            }
        }
        self.state.record(Event::BothServed, self.state.serve_different_data(one, other));
        divergence.is_none()
    }

    fn detect_wipe(&mut self, id: usize, peer: usize) {
        let knows = self.state.members[peer].knows_has_started(id);
        let member = &mut self.state.members[id];
        if member.log.len == 0 && knows && self.rules.includes(Rule::RepairWiped) {
            *member = Member { role: Role::LacksLog, ..Member::default() };
        }
    }

    fn record_divergence(&mut self, one: usize, other: usize, index: u8) {
        let members = &mut self.state.members;
        let settled = Some(Divergence { index, has_majority: true });
        let first_claims = members[one].divergences[other] == settled;
        let second_claims = members[other].divergences[one] == settled;
        let must_recheck =
            first_claims && second_claims && self.rules.includes(Rule::RecheckTwoMajorities);
        members[one].divergences[other] =
            Some(Divergence { index, has_majority: first_claims && !must_recheck });
        members[other].divergences[one] =
            Some(Divergence { index, has_majority: second_claims && !must_recheck });
    }

    fn record_agreement(&mut self, id: usize, peer: usize) {
        let shared = self.state.members[id].commit.min(self.state.members[peer].commit);
        let divergences = &mut self.state.members[id].divergences;
        divergences[peer].take_if(|divergence| shared >= divergence.index);
        if let Some(divergence) = &mut divergences[third_member(id, peer)] {
            divergence.has_majority |=
                shared >= divergence.index || !self.rules.includes(Rule::CountFromDivergence);
        }
    }

    fn elect(&mut self, candidate: usize, voter: usize) {
        if !self.contact(candidate, voter) {
            return;
        }
        let first = self.state.members[candidate];
        let second = self.state.members[voter];
        let end = first.log.last_log_id();
        if end < second.log.last_log_id()
            || end < first.reports.committed.max(second.reports.committed)
        {
            return;
        }
        // Rule 8 waits for the longest log only for a limited time.
        let gives_up = |id: u8| {
            let id = usize::from(id);
            (id == candidate || id == voter) && end < self.state.members[id].reports.longest_log
        };
        let is_given_up =
            self.state.guarantee.and_then(|it| it.recovering_member).is_some_and(gives_up);
        if is_given_up && !self.strict_durability {
            self.state.guarantee = None;
        }
        let term = first.term.max(second.term) + 1;
        self.become_follower(voter, term);
        self.become_follower(candidate, term);
        self.state.members[candidate].role = Role::Leader;
        self.state.members[candidate].reports = PeerReports::default();
        self.write(candidate);
    }

    fn become_follower(&mut self, id: usize, term: u8) {
        self.state.members[id].term = term;
        self.state.members[id].role = Role::Follower;
    }

    /// Appends an entry. A member announces that it has started through the leader, so the entry
    /// marks it as `published` only after it has accepted a leader.
    fn write(&mut self, leader: usize) {
        let members = &mut self.state.members;
        let term = members[leader].term;
        let origin = members[leader].log.entry_at(1);
        let follows = |id: &usize| origin.is_some() && members[*id].log.entry_at(1) == origin;
        let known = members[leader].log.entries().last().map_or(0, |entry| entry.published);
        let published =
            MEMBERS.into_iter().filter(follows).fold(known | 1 << leader, |all, id| all | 1 << id);
        let earlier = members[leader].log.entries().last().filter(|entry| entry.term == term);
        let random_id =
            earlier.map_or(self.state.losses * 3 + leader as u8, |entry| entry.random_id);
        members[leader].log.push(Entry { term, random_id, published });
    }

    /// Returns whether the follower has acknowledged the entries.
    fn replicate(&mut self, from: usize, to: usize, last: u8) -> bool {
        if !self.contact(from, to) {
            return false;
        }
        let leader = self.state.members[from];
        let follower = self.state.members[to];
        let sent = leader.log.prefix(last);
        let is_deposed = leader.term < follower.term;
        let is_skipped = is_deposed && self.rules.includes(Rule::SkipDeposedLeaders);
        if let Some(index) = self.find_conflict(&sent, &follower).filter(|_| !is_skipped) {
            self.record_divergence(from, to, index);
            return false;
        }
        if is_deposed {
            self.become_follower(from, follower.term);
            return false;
        }
        self.state.record(Event::FollowedOtherEntries, sent.contradicts(&follower.applied()));
        self.become_follower(to, leader.term);
        let follower = &mut self.state.members[to];
        // openraft compares only terms, and accepts any term at a committed index.
        for (index, entry) in (1..).zip(sent.entries()).skip(usize::from(follower.commit)) {
            if follower.log.id(index) != sent.id(index) {
                follower.log = follower.log.prefix(index - 1);
                follower.log.push(*entry);
            }
        }
        follower.commit = follower.commit.max(leader.commit.min(last));
        let is_commit_current = leader.log.id(leader.commit).term == leader.term;
        if is_commit_current || !self.rules.includes(Rule::AwaitCommitOfTerm) {
            follower.reports = PeerReports::default();
        }
        if sent.last_log_id().term == leader.term {
            self.state.members[from].commit = leader.commit.max(last);
            self.acknowledge(sent, to);
        }
        true
    }

    fn find_conflict(&self, sent: &Log, follower: &Member) -> Option<u8> {
        let committed = sent.divergence(&follower.applied(), self.rules);
        let reused = sent.reused_term(&follower.log, self.rules);
        let committed = committed.filter(|_| self.rules.includes(Rule::CheckEntries));
        committed.or(reused.filter(|_| self.rules.includes(Rule::CheckReusedTerms)))
    }

    /// The leader acknowledges all entries in `log` to their clients; `follower` has them too.
    fn acknowledge(&mut self, log: Log, follower: usize) {
        let Some(mut guarantee) = self.state.guarantee else { return };
        self.state.record(Event::LostWrite, log.contradicts(&guarantee.acknowledged));
        if log.starts_with(&guarantee.acknowledged) {
            guarantee.acknowledged = log;
            let is_complete = self.state.members[follower].reports == PeerReports::default();
            guarantee.recovering_member.take_if(|id| usize::from(*id) == follower && is_complete);
        }
        self.state.guarantee = Some(guarantee);
    }

    fn repair(&mut self, id: usize, from: usize) {
        let member = self.state.members[id];
        let witness = third_member(id, from);
        let offered = self.state.members[from].applied();
        let keeps_log = member.role == Role::LacksState
            && offered.len > 0
            && member.log.id(offered.len) == offered.last_log_id()
            && (self.extends(&member.log, &offered)
                || !self.rules.includes(Rule::KeepOnlyMatchingLog));
        if !keeps_log && !self.commit_barrier(from, witness) {
            return;
        }
        let source = self.state.members[from];
        let state = source.applied();
        let is_confirmed = self.state.members[witness].runs_raft()
            && self.extends(&self.state.members[witness].applied(), &state);
        // If the third member (the witness) has acknowledged the barrier entry, that already
        // confirms the fetched state.
        let is_trusted = match member.role {
            Role::LacksState => {
                is_confirmed || !keeps_log || !self.rules.includes(Rule::SecondOpinion)
            }
            _ => {
                self.extends(&state, &member.applied()) || !self.rules.includes(Rule::ExtendHistory)
            }
        };
        if !is_trusted || member.is_rejecting() || source.is_rejecting() {
            return;
        }
        let mut repaired = Member { log: state, commit: state.len, ..Member::default() };
        repaired.term = if keeps_log { member.term } else { source.term };
        if keeps_log {
            member
                .log
                .entries()
                .iter()
                .skip(state.len.into())
                .for_each(|it| repaired.log.push(*it));
        }
        self.state.members[id] = repaired;
        self.record_repair_events(id, &member, witness);
        if keeps_log {
            // The log may be an older copy, so the member queries its peers, as after any restart.
            self.query_peer(id, from);
            self.query_peer(id, witness);
        }
    }

    /// Commits the barrier that a repair needs before the member may vote again. In `core` it is a
    /// new entry, which also defeats candidates whose votes are in flight. In the model no vote is
    /// in flight between steps, so the leader's last entry suffices.
    fn commit_barrier(&mut self, from: usize, witness: usize) -> bool {
        let source = self.state.members[from];
        source.role == Role::Leader && self.replicate(from, witness, source.log.len)
    }

    fn extends(&self, later: &Log, earlier: &Log) -> bool {
        later.len >= earlier.len && later.divergence(earlier, self.rules).is_none()
    }

    fn record_repair_events(&mut self, id: usize, before: &Member, witness: usize) {
        let history = before.applied();
        let members = self.state.members;
        let is_gone = |index| {
            members.iter().all(|member| member.log.entry_at(index) != history.entry_at(index))
        };
        let deletes = (1..=history.len).any(is_gone) && !self.rules.includes(Rule::KeepFiles);
        self.state.record(Event::DeletedLastCopy, deletes);
        let is_outvoted = before.role == Role::LacksState
            && members[witness].log.starts_with(&members[id].applied());
        self.state
            .record(Event::ReplacedHistory, !members[id].log.starts_with(&history) && !is_outvoted);
        self.state.record(Event::Repaired, true);
        if let Some(guarantee) = &mut self.state.guarantee
            && members[id].log.starts_with(&guarantee.acknowledged)
        {
            guarantee.recovering_member.take_if(|incomplete| usize::from(*incomplete) == id);
        }
    }
}
