//! Runs the Stateright model checker, which explores every state within the bounds.

use stateright::{Checker, HasDiscoveries, Model, Property};

use super::rules::{Bounds, Loss, Rules};
use super::state::{Event, MEMBERS, Role, State, peers_of};
use super::steps::{Action, DiskState, Step};

/// Safety property: acknowledged writes are durable. It holds while at most one member lacks data
/// at a time, that member reaches both peers at each of its starts, and it does not stop waiting
/// for the longest log.
pub(super) const WRITES_SURVIVE: &str = "no acknowledged write is lost";
/// Safety property: no split brain. It holds after each message exchange, and also between
/// exchanges unless there is a further data loss.
pub(super) const NO_SPLIT_BRAIN: &str = "members that have met do not serve different data";
pub(super) const NO_CONFLICTING_APPENDS: &str =
    "no member accepts entries that contradict its applied ones";
pub(super) const LAST_COPY_IS_KEPT: &str = "no member deletes the last copy of a committed write";
pub(super) const HISTORY_IS_EXTENDED: &str =
    "a repair drops applied writes only if they are unreadable and both other members agree";
pub(super) const NO_FALSE_ALARM: &str = "no difference is reported without a loss";
pub(super) const NO_DIVERGED_VETO: &str = "the commit of a member that differs blocks no election";

pub(super) const RECOVERED_AFTER_LOSS: &str = "a member that lost data is complete again";
pub(super) const MEMBER_REPAIRED: &str = "a member is repaired";
pub(super) const TWO_MEMBERS_REJECT_CLIENTS: &str = "two members refuse while the third lags";
pub(super) const MAJORITY_SERVES: &str = "a majority serves while the third member refuses";
pub(super) const SEPARATE_CLUSTERS_MEET: &str = "members of two origins have found each other";

#[derive(Clone, Copy, Debug)]
pub(super) struct Search {
    pub(super) rules: Rules,
    pub(super) bounds: Bounds,
    /// Extends [`WRITES_SURVIVE`] to runs in which a restarted member stops waiting for the longest
    /// log (rule 8).
    pub(super) strict_durability: bool,
}

pub(super) struct Counterexample {
    pub(super) actions: Vec<Action>,
    pub(super) final_state: State,
}

impl Search {
    pub(super) fn new(rules: Rules, bounds: Bounds) -> Search {
        Search { rules, bounds, strict_durability: false }
    }

    /// Returns a short run that violates `property`. Panics if there is none.
    pub(super) fn find_counterexample(self, property: &'static str) -> Counterexample {
        let checker = self.checker().finish_when(HasDiscoveries::AnyOf([property].into()));
        let path = checker.spawn_bfs().join().discovery(property);
        let path = path.unwrap_or_else(|| panic!("\"{property}\" holds in {self:?}"));
        let final_state = *path.last_state();
        let actions = path.into_actions();
        println!("{:?} breaks \"{property}\":", self.rules);
        actions.iter().for_each(|action| println!("  {action:?}"));
        Counterexample { actions, final_state }
    }

    /// Panics unless every safety property holds in all states, and each property in `reached`
    /// holds in at least one.
    pub(super) fn prove(self, reached: &[&'static str]) {
        let checker = self.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        println!("{} states within {:?}", checker.unique_state_count(), self.bounds);
        let discoveries = checker.discoveries();
        for property in self.properties().iter().filter(|it| it.expectation.discovery_is_failure())
        {
            if let Some(path) = discoveries.get(property.name) {
                panic!("\"{}\" is broken by {path}{:#?}", property.name, path.last_state());
            }
        }
        for name in reached {
            assert!(discoveries.contains_key(name), "in no state, {name}");
        }
    }

    fn add_start_actions(&self, state: &State, member: usize, actions: &mut Vec<Action>) {
        let mut start = |files, asks: bool| {
            let choices = [[false, false], [true, true], [true, false], [false, true]];
            for reached in choices.into_iter().take(if asks { 4 } else { 1 }) {
                actions.push(Action::Start { member, files, reached });
            }
        };
        let own = &state.members[member];
        if state.restarts < self.bounds.restarts {
            start(DiskState::Intact, true);
        }
        if state.losses == self.bounds.losses || own.term == 0 || !own.runs_raft() {
            return;
        }
        for &loss in self.bounds.loss_kinds {
            match loss {
                Loss::Wipe => start(DiskState::After { loss, kept: 0 }, true),
                Loss::Rollback => {
                    (1..=own.log.len).for_each(|kept| start(DiskState::After { loss, kept }, true));
                }
                Loss::CorruptLog | Loss::CorruptState if own.commit > 0 => {
                    start(DiskState::After { loss, kept: 0 }, false);
                }
                Loss::CorruptLog | Loss::CorruptState => {}
            }
        }
    }
}

impl Model for Search {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::new(self.bounds.initial_state)]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for id in MEMBERS {
            self.add_start_actions(state, id, actions);
            let member = &state.members[id];
            let has_room = member.log.len < self.bounds.entries;
            if member.role == Role::Leader && member.serves() && has_room {
                actions.push(Action::Write { leader: id });
            }
            for peer in peers_of(id).into_iter().filter(|peer| state.members[*peer].runs_raft()) {
                if !member.runs_raft() {
                    actions.push(Action::Repair { member: id, source: peer });
                    continue;
                }
                if id < peer {
                    actions.push(Action::Contact { one: id, other: peer });
                }
                if has_room && member.term.max(state.members[peer].term) < self.bounds.terms {
                    actions.push(Action::Elect { candidate: id, voter: peer });
                }
                if member.role == Role::Leader {
                    let send = |last| Action::Replicate { leader: id, follower: peer, last };
                    actions.extend((member.commit.max(1)..=member.log.len).map(send));
                }
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let Search { rules, strict_durability, .. } = *self;
        let next = Step { rules, strict_durability, state: *state }.apply(action);
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Search>> {
        vec![
            Property::<Self>::always(WRITES_SURVIVE, |_, state| !state.has_event(Event::LostWrite)),
            Property::<Self>::always(NO_SPLIT_BRAIN, |_, state| has_no_split_brain(state)),
            Property::<Self>::always(NO_CONFLICTING_APPENDS, |_, it| {
                !it.has_event(Event::FollowedOtherEntries)
            }),
            Property::<Self>::always(LAST_COPY_IS_KEPT, |_, it| {
                !it.has_event(Event::DeletedLastCopy)
            }),
            Property::<Self>::always(HISTORY_IS_EXTENDED, |_, state| {
                !state.has_event(Event::ReplacedHistory)
            }),
            Property::<Self>::always(NO_FALSE_ALARM, |_, it| it.losses > 0 || !it.has_divergence()),
            Property::<Self>::always(NO_DIVERGED_VETO, |_, it| {
                !it.has_event(Event::ObeyedDivergedCommit)
            }),
            Property::<Self>::sometimes(RECOVERED_AFTER_LOSS, |_, state| {
                let is_complete = state.guarantee.is_some_and(|it| it.recovering_member.is_none());
                state.losses > 0 && is_complete
            }),
            Property::<Self>::sometimes(MEMBER_REPAIRED, |_, state| {
                state.has_event(Event::Repaired)
            }),
            Property::<Self>::sometimes(TWO_MEMBERS_REJECT_CLIENTS, |_, state| {
                rejecting_count(state) == 2
                    && state.members.iter().any(|it| it.serves() && it.commit < 2)
            }),
            Property::<Self>::sometimes(MAJORITY_SERVES, |_, state| {
                let is_settled = |id: usize| {
                    let member = &state.members[id];
                    member.serves() && member.divergences.iter().any(Option::is_some)
                };
                MEMBERS.into_iter().filter(|id| is_settled(*id)).count() == 2
                    && rejecting_count(state) == 1
            }),
            Property::<Self>::sometimes(SEPARATE_CLUSTERS_MEET, |_, state| {
                let mut divergences = state.members.iter().flat_map(|member| member.divergences);
                divergences
                    .any(|divergence| divergence.is_some_and(|divergence| divergence.index == 1))
            }),
        ]
    }
}

fn rejecting_count(state: &State) -> usize {
    state.members.iter().filter(|member| member.is_rejecting()).count()
}

fn has_no_split_brain(state: &State) -> bool {
    let both_serve = |one: usize| {
        let has_met = |other: &usize| state.members[one].divergences[*other].is_some();
        peers_of(one)
            .into_iter()
            .filter(has_met)
            .any(|other| state.serve_different_data(one, other))
    };
    !state.has_event(Event::BothServed)
        && (state.has_loss_after_divergence || !MEMBERS.into_iter().any(both_serve))
}
