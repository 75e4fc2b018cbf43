//! What the members do in each step of the model. A request and its answer are one step.

use super::log::{Entry, Log};
use super::rules::{Loss, Rule, Rules};
use super::state::{Event, Finding, MEMBERS, Member, Reports, Role, State, others, third};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Files {
    Intact,
    /// After a rollback, the log has `kept` entries.
    After {
        loss: Loss,
        kept: u8,
    },
}

/// A member that is down or cut off is one that takes part in no step.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    /// The member stops, starts, and asks the others. `reached` says which of them answer in time.
    Start {
        member: usize,
        files: Files,
        reached: [bool; 2],
    },
    /// Any request that changes nothing in Raft, such as a pre-vote.
    Meet {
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
    /// Whether acknowledged writes must also survive when rule 8 gives up the longest log.
    pub(super) promises_without_longest_log: bool,
    pub(super) state: State,
}

impl Step {
    pub(super) fn take(mut self, action: Action) -> State {
        self.state.events = 0;
        match action {
            Action::Start { member, files, reached } => self.start(member, files, reached),
            Action::Meet { one, other } => _ = self.meet(one, other),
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

    fn start(&mut self, id: usize, files: Files, reached: [bool; 2]) {
        let member = &mut self.state.members[id];
        member.reports = Reports::default();
        // An empty directory does not record that the member was told to return by a repair.
        if member.role == Role::Leader || member.log.len == 0 {
            member.role = Role::Follower;
        }
        match files {
            Files::Intact => self.state.restarts += 1,
            Files::After { loss, kept } => self.lose(id, loss, kept),
        }
        let mut has_all_answers = true;
        for (peer, is_reached) in others(id).into_iter().zip(reached) {
            let answers = is_reached && self.state.members[peer].runs_raft();
            has_all_answers &= answers;
            if answers && self.state.members[id].runs_raft() {
                self.ask(id, peer);
            }
        }
        let is_unaware = self.state.members[id].runs_raft() && !has_all_answers;
        self.state.promise.take_if(|promise| is_unaware && promise.incomplete == Some(id as u8));
    }

    fn lose(&mut self, id: usize, loss: Loss, kept: u8) {
        let state = &mut self.state;
        state.losses += 1;
        state.has_loss_after_finding |= state.has_finding();
        state.promise.take_if(|promise| promise.incomplete.is_some_and(|it| it != id as u8));
        if let Some(promise) = &mut state.promise {
            promise.incomplete = Some(id as u8);
        }
        let member = &mut state.members[id];
        match loss {
            Loss::Wipe => *member = Member::default(),
            Loss::Rollback => {
                let log = member.log.prefix(kept);
                let commit = member.commit.min(kept);
                *member = Member { log, commit, term: log.end().term, ..Member::default() };
            }
            Loss::DamagedLog => {
                member.role = Role::LacksLog;
                member.log = member.applied();
                member.term = 0;
            }
            Loss::DamagedState => member.role = Role::LacksState,
        }
    }

    fn ask(&mut self, id: usize, peer: usize) {
        let differs = !self.meet(id, peer);
        let peer = self.state.members[peer];
        let member = &mut self.state.members[id];
        let asks = member.log.len > 0 || self.rules.have(Rule::EmptyMemberAsks);
        if !asks || !member.runs_raft() || (differs && self.rules.have(Rule::IgnoreForeignReports))
        {
            return;
        }
        if self.rules.have(Rule::EnterHighestTerm) {
            member.term = member.term.max(peer.term);
        }
        member.reports.longest = member.reports.longest.max(peer.log.end());
        member.reports.committed = member.reports.committed.max(peer.log.id(peer.commit));
        let is_foreign = member.applied().contradicts(&peer.applied());
        let is_vetoed = member.log.end() < peer.log.id(peer.commit);
        self.state.note(Event::ObeyedForeignCommit, is_foreign && is_vetoed);
    }

    /// The checks before every request and answer. Returns whether Raft sees the message.
    fn meet(&mut self, one: usize, other: usize) -> bool {
        self.tell_of_earlier_start(one, other);
        self.tell_of_earlier_start(other, one);
        let first = self.state.members[one];
        let second = self.state.members[other];
        if !first.runs_raft() || !second.runs_raft() {
            return false;
        }
        let difference = first.applied().difference(&second.applied(), self.rules);
        let difference = difference.filter(|_| self.rules.have(Rule::CompareHistories));
        match difference {
            Some(index) => self.record_difference(one, other, index),
            None => {
                self.record_agreement(one, other);
                self.record_agreement(other, one);
            }
        }
        self.state.note(Event::BothServed, self.state.serve_different_data(one, other));
        difference.is_none()
    }

    fn tell_of_earlier_start(&mut self, id: usize, peer: usize) {
        let knows = self.state.members[peer].knows_start_of(id);
        let member = &mut self.state.members[id];
        if member.log.len == 0 && knows && self.rules.have(Rule::RepairWiped) {
            *member = Member { role: Role::LacksLog, ..Member::default() };
        }
    }

    fn record_difference(&mut self, one: usize, other: usize, index: u8) {
        let members = &mut self.state.members;
        let settled = Some(Finding { index, has_majority: true });
        let first_claims = members[one].findings[other] == settled;
        let second_claims = members[other].findings[one] == settled;
        let doubts = first_claims && second_claims && self.rules.have(Rule::DoubtTwoMajorities);
        members[one].findings[other] =
            Some(Finding { index, has_majority: first_claims && !doubts });
        members[other].findings[one] =
            Some(Finding { index, has_majority: second_claims && !doubts });
    }

    fn record_agreement(&mut self, id: usize, peer: usize) {
        let shared = self.state.members[id].commit.min(self.state.members[peer].commit);
        let findings = &mut self.state.members[id].findings;
        findings[peer].take_if(|finding| shared >= finding.index);
        if let Some(finding) = &mut findings[third(id, peer)] {
            finding.has_majority |=
                shared >= finding.index || !self.rules.have(Rule::CountFromDifference);
        }
    }

    fn elect(&mut self, candidate: usize, voter: usize) {
        if !self.meet(candidate, voter) {
            return;
        }
        let first = self.state.members[candidate];
        let second = self.state.members[voter];
        let end = first.log.end();
        if end < second.log.end() || end < first.reports.committed.max(second.reports.committed) {
            return;
        }
        // Rule 8 waits for the longest log only for a limited time.
        let gives_up = |id: u8| {
            let id = usize::from(id);
            (id == candidate || id == voter) && end < self.state.members[id].reports.longest
        };
        let is_given_up = self.state.promise.and_then(|it| it.incomplete).is_some_and(gives_up);
        if is_given_up && !self.promises_without_longest_log {
            self.state.promise = None;
        }
        let term = first.term.max(second.term) + 1;
        self.enter(voter, term);
        self.enter(candidate, term);
        self.state.members[candidate].role = Role::Leader;
        self.state.members[candidate].reports = Reports::default();
        self.write(candidate);
    }

    fn enter(&mut self, id: usize, term: u8) {
        self.state.members[id].term = term;
        self.state.members[id].role = Role::Follower;
    }

    /// A member publishes its start through the leader, so only after it has accepted one.
    fn write(&mut self, leader: usize) {
        let members = &mut self.state.members;
        let term = members[leader].term;
        let origin = members[leader].log.at(1);
        let follows = |id: &usize| origin.is_some() && members[*id].log.at(1) == origin;
        let known = members[leader].log.entries().last().map_or(0, |entry| entry.published);
        let published =
            MEMBERS.into_iter().filter(follows).fold(known | 1 << leader, |all, id| all | 1 << id);
        let earlier = members[leader].log.entries().last().filter(|entry| entry.term == term);
        let random = earlier.map_or(self.state.losses * 3 + leader as u8, |entry| entry.random);
        members[leader].log.push(Entry { term, random, published });
    }

    /// Returns whether the follower has acknowledged the entries.
    fn replicate(&mut self, from: usize, to: usize, last: u8) -> bool {
        if !self.meet(from, to) {
            return false;
        }
        let leader = self.state.members[from];
        let follower = self.state.members[to];
        let sent = leader.log.prefix(last);
        let is_deposed = leader.term < follower.term;
        let is_spared = is_deposed && self.rules.have(Rule::SpareDeposedLeaders);
        if let Some(index) = self.contradiction(&sent, &follower).filter(|_| !is_spared) {
            self.record_difference(from, to, index);
            return false;
        }
        if is_deposed {
            self.enter(from, follower.term);
            return false;
        }
        self.state.note(Event::FollowedOtherEntries, sent.contradicts(&follower.applied()));
        self.enter(to, leader.term);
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
        if is_commit_current || !self.rules.have(Rule::AwaitCommitOfTerm) {
            follower.reports = Reports::default();
        }
        if sent.end().term == leader.term {
            self.state.members[from].commit = leader.commit.max(last);
            self.acknowledge(sent, to);
        }
        true
    }

    fn contradiction(&self, sent: &Log, follower: &Member) -> Option<u8> {
        let committed = sent.difference(&follower.applied(), self.rules);
        let reused = sent.reused_term(&follower.log, self.rules);
        let committed = committed.filter(|_| self.rules.have(Rule::CheckEntries));
        committed.or(reused.filter(|_| self.rules.have(Rule::CheckReusedTerms)))
    }

    /// The leader answers the clients of all entries in `log`, which `follower` has too.
    fn acknowledge(&mut self, log: Log, follower: usize) {
        let Some(mut promise) = self.state.promise else { return };
        self.state.note(Event::LostWrite, log.contradicts(&promise.acknowledged));
        if log.begins_with(&promise.acknowledged) {
            promise.acknowledged = log;
            let is_complete = self.state.members[follower].reports == Reports::default();
            promise.incomplete.take_if(|id| usize::from(*id) == follower && is_complete);
        }
        self.state.promise = Some(promise);
    }

    fn repair(&mut self, id: usize, from: usize) {
        let member = self.state.members[id];
        let witness = third(id, from);
        let offered = self.state.members[from].applied();
        let keeps_log = member.role == Role::LacksState
            && offered.len > 0
            && member.log.id(offered.len) == offered.end()
            && (self.continues(&member.log, &offered)
                || !self.rules.have(Rule::KeepOnlyMatchingLog));
        if !keeps_log && !self.commit_barrier(from, witness) {
            return;
        }
        let source = self.state.members[from];
        let state = source.applied();
        let is_confirmed = self.state.members[witness].runs_raft()
            && self.continues(&self.state.members[witness].applied(), &state);
        // The witness that has acknowledged a barrier has thereby agreed with the state.
        let is_trusted = match member.role {
            Role::LacksState => is_confirmed || !keeps_log || !self.rules.have(Rule::SecondOpinion),
            _ => self.continues(&state, &member.applied()) || !self.rules.have(Rule::ContinuePast),
        };
        if !is_trusted || member.refuses() || source.refuses() {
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
        self.judge_repair(id, &member, witness);
        if keeps_log {
            // The log may be an older copy, so the start after the repair asks as every start does.
            self.ask(id, from);
            self.ask(id, witness);
        }
    }

    /// The real barrier is a new entry, which also defeats candidates whose votes are under way.
    /// No vote is under way between two steps, so the leader's last entry serves as the barrier.
    fn commit_barrier(&mut self, from: usize, witness: usize) -> bool {
        let source = self.state.members[from];
        source.role == Role::Leader && self.replicate(from, witness, source.log.len)
    }

    fn continues(&self, later: &Log, earlier: &Log) -> bool {
        later.len >= earlier.len && later.difference(earlier, self.rules).is_none()
    }

    fn judge_repair(&mut self, id: usize, before: &Member, witness: usize) {
        let past = before.applied();
        let members = self.state.members;
        let is_gone = |index| members.iter().all(|member| member.log.at(index) != past.at(index));
        let deletes = (1..=past.len).any(is_gone) && !self.rules.have(Rule::KeepFiles);
        self.state.note(Event::DeletedLastCopy, deletes);
        let is_outvoted = before.role == Role::LacksState
            && members[witness].log.begins_with(&members[id].applied());
        self.state.note(Event::ReplacedPast, !members[id].log.begins_with(&past) && !is_outvoted);
        self.state.note(Event::Repaired, true);
        if let Some(promise) = &mut self.state.promise
            && members[id].log.begins_with(&promise.acknowledged)
        {
            promise.incomplete.take_if(|incomplete| usize::from(*incomplete) == id);
        }
    }
}
