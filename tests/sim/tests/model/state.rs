//! The state of the model: three members, and what an observer has recorded for the properties.

use super::log::{Entry, Log, LogId};
use super::rules::InitialState;

pub(super) const MEMBERS: [usize; 3] = [0, 1, 2];

/// The member that is neither `one` nor `other`.
pub(super) fn third_member(one: usize, other: usize) -> usize {
    3 - one - other
}

pub(super) fn peers_of(member: usize) -> [usize; 2] {
    [(member + 1) % 3, (member + 2) % 3]
}

#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
pub(super) enum Role {
    #[default]
    Follower,
    Leader,
    /// Under repair, with a readable applied state. After a wipe, that state is empty.
    LacksLog,
    /// Under repair, with a readable log.
    LacksState,
}

/// A member's durable record that another member has diverged from it.
#[derive(Clone, Copy, Debug, Hash, PartialEq)]
pub(super) struct Divergence {
    pub(super) index: u8,
    pub(super) has_majority: bool,
}

/// What the other voters have reported to a restarted member (rule 8 of `coracle_core::raft`).
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
pub(super) struct PeerReports {
    pub(super) longest_log: LogId,
    pub(super) committed: LogId,
}

/// One member of the model. It stores no vote, because an election is a single step, so it votes
/// only when it enters a term.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
pub(super) struct Member {
    pub(super) role: Role,
    pub(super) term: u8,
    pub(super) log: Log,
    /// The commit index, which is also the applied index: the model applies an entry as soon as it
    /// is known to be committed.
    pub(super) commit: u8,
    pub(super) divergences: [Option<Divergence>; 3],
    pub(super) reports: PeerReports,
}

impl Member {
    pub(super) fn applied(&self) -> Log {
        self.log.prefix(self.commit)
    }

    pub(super) fn runs_raft(&self) -> bool {
        matches!(self.role, Role::Follower | Role::Leader)
    }

    pub(super) fn is_rejecting(&self) -> bool {
        self.divergences.iter().flatten().any(|divergence| !divergence.has_majority)
    }

    pub(super) fn serves(&self) -> bool {
        self.runs_raft() && !self.is_rejecting()
    }

    pub(super) fn knows_has_started(&self, member: usize) -> bool {
        self.applied().entries().iter().any(|entry| entry.published & (1 << member) != 0)
    }
}

/// The acknowledged writes that must survive. It is tracked only while the preconditions of the
/// durability guarantee still hold.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
pub(super) struct DurabilityGuarantee {
    pub(super) acknowledged: Log,
    /// The member that has lost data, until it has caught up with the whole log of a current
    /// leader.
    pub(super) recovering_member: Option<u8>,
}

/// Something that happened in a step, and that a property checks.
#[derive(Clone, Copy, Debug, Hash, PartialEq)]
pub(super) enum Event {
    LostWrite,
    BothServed,
    FollowedOtherEntries,
    DeletedLastCopy,
    ReplacedHistory,
    ObeyedDivergedCommit,
    Repaired,
}

#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
pub(super) struct State {
    pub(super) members: [Member; 3],
    pub(super) losses: u8,
    pub(super) restarts: u8,
    pub(super) guarantee: Option<DurabilityGuarantee>,
    /// A member has lost data after divergence was detected, so it may count for both sides in
    /// turn.
    pub(super) has_loss_after_divergence: bool,
    /// One bit for each `Event` of the last step.
    pub(super) events: u8,
}

impl State {
    pub(super) fn new(initial_state: InitialState) -> State {
        let mut member = Member::default();
        if matches!(initial_state, InitialState::Bootstrapped) {
            member.log.push(Entry { term: 1, random_id: 0, published: 0b111 });
            member.term = 1;
            member.commit = 1;
        }
        let guarantee =
            Some(DurabilityGuarantee { acknowledged: member.log, recovering_member: None });
        let mut state = State { members: [member; 3], guarantee, ..State::default() };
        if matches!(initial_state, InitialState::Bootstrapped) {
            state.members[0].role = Role::Leader;
        }
        state
    }

    /// Clears `reports.longest_log` on all but the member that lost data, which reduces the state
    /// space. Any member may stop waiting for the longest log, so the field matters only for the
    /// durability guarantee.
    pub(super) fn forget_unused_reports(&mut self) {
        let incomplete =
            self.guarantee.and_then(|guarantee| guarantee.recovering_member).map(usize::from);
        for id in MEMBERS.into_iter().filter(|id| Some(*id) != incomplete) {
            self.members[id].reports.longest_log = LogId::default();
        }
    }

    pub(super) fn record(&mut self, event: Event, has_happened: bool) {
        self.events |= u8::from(has_happened) << event as u8;
    }

    pub(super) fn has_event(&self, event: Event) -> bool {
        self.events & (1 << event as u8) != 0
    }

    pub(super) fn has_divergence(&self) -> bool {
        self.members.iter().any(|member| member.divergences.iter().any(Option::is_some))
    }

    pub(super) fn serve_different_data(&self, one: usize, other: usize) -> bool {
        let one = &self.members[one];
        let other = &self.members[other];
        one.serves() && other.serves() && one.applied().contradicts(&other.applied())
    }
}
