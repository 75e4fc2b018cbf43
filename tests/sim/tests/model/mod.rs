//! An exhaustive model of three members that start, vote, acknowledge, lose data and repair.
//!
//! It checks the rules, not the code: it shares nothing with `core`. `--nocapture` shows each
//! counterexample and the number of states.
//!
//! A request and its response are one step. The model has no clocks, snapshots or membership
//! changes, and at most three terms, three entries and three losses. Instead of the running digest
//! it has two rules that compare entries before they are applied, `CheckReusedTerms` and
//! `KeepOnlyMatchingLog`; real members detect these cases at the first message afterwards.

mod log;
mod rules;
mod search;
mod state;
mod steps;

use rules::{Bounds, InitialState, Loss, Rule, Rules};
use search::*;
use steps::Action;

const ALL_KINDS: &[Loss] = &[Loss::Wipe, Loss::Rollback, Loss::CorruptLog, Loss::CorruptState];

/// One loss of any kind, in the longest runs.
const ONE_LOSS: Bounds = Bounds {
    initial_state: InitialState::Bootstrapped,
    terms: 3,
    entries: 3,
    kinds: ALL_KINDS,
    losses: 1,
    restarts: 0,
};
/// A second restart discards the reports that the member received after the first.
const RESTART: Bounds = Bounds { terms: 2, restarts: 1, ..ONE_LOSS };
/// A majority loses data, or one member twice.
const TWO_LOSSES: Bounds = Bounds { terms: 2, entries: 2, losses: 2, ..ONE_LOSS };
/// Two wiped members form another cluster, and then any member needs a repair.
const THREE_LOSSES: Bounds = Bounds { terms: 1, entries: 2, losses: 3, ..ONE_LOSS };
/// A loss during bootstrap, when the members may not yet know that the others have started.
const BOOTSTRAP: Bounds =
    Bounds { initial_state: InitialState::Empty, terms: 2, entries: 2, ..ONE_LOSS };

#[test]
fn in_0_3_0_a_wiped_member_votes_at_once_and_a_write_is_lost() {
    let bounds = Bounds { kinds: &[Loss::Wipe], ..ONE_LOSS };
    let found = Search::new(Rules::Release030, bounds).refute(WRITES_SURVIVE);
    let votes_at_once = |pair: &[Action]| match *pair {
        [Action::Start { member, .. }, Action::Elect { voter, .. }] => member == voter,
        _ => false,
    };
    assert!(found.actions.windows(2).any(votes_at_once));
}

#[test]
fn in_0_3_0_a_rolled_back_member_acknowledges_a_deposed_leader() {
    let bounds = Bounds { kinds: &[Loss::Rollback], terms: 2, ..ONE_LOSS };
    let found = Search::new(Rules::Release030, bounds).refute(WRITES_SURVIVE);
    let Some(Action::Replicate { leader, .. }) = found.actions.last() else { panic!("no commit") };
    let members = found.end.members;
    assert!(members.iter().any(|member| member.term > members[*leader].term));
}

#[test]
fn in_0_3_0_a_diverged_member_follows_and_serves() {
    let search = Search::new(Rules::Release030, Bounds { kinds: &[Loss::Rollback], ..ONE_LOSS });
    assert!(search.refute(NO_MIXING).end.members.iter().all(|member| member.serves()));
    search.refute(ONE_SIDE_SERVES);
}

#[test]
fn in_0_3_0_a_repair_deletes_the_only_copy() {
    let bounds = Bounds { kinds: &[Loss::Wipe, Loss::CorruptLog], ..THREE_LOSSES };
    let found = Search::new(Rules::Release030, bounds).refute(LAST_COPY_IS_KEPT);
    assert!(matches!(found.actions.last(), Some(Action::Repair { .. })));
}

#[test]
fn in_0_3_0_separately_bootstrapped_clusters_mix() {
    let bounds = Bounds { kinds: &[Loss::Wipe], terms: 1, entries: 1, ..TWO_LOSSES };
    let members = Search::new(Rules::Release030, bounds).refute(NO_MIXING).end.members;
    let origins: Vec<_> = members.iter().filter_map(|member| member.log.at(1)).collect();
    assert!(origins.iter().any(|origin| *origin != origins[0]));
}

#[test]
fn the_rules_hold_with_one_loss() {
    let reached = [WRITE_AFTER_LOSS, REPAIRED, BOTH_REJECT, MAJORITY_SERVES];
    Search::new(Rules::Current, ONE_LOSS).prove(&reached);
}

#[test]
fn the_rules_hold_with_a_loss_and_a_restart() {
    Search::new(Rules::Current, RESTART).prove(&[WRITE_AFTER_LOSS, REPAIRED, MAJORITY_SERVES]);
}

#[test]
fn the_rules_hold_with_two_losses() {
    Search::new(Rules::Current, TWO_LOSSES).prove(&[REPAIRED, MAJORITY_SERVES, TWO_ORIGINS]);
}

#[test]
fn the_rules_hold_with_three_losses() {
    Search::new(Rules::Current, THREE_LOSSES).prove(&[REPAIRED, MAJORITY_SERVES, TWO_ORIGINS]);
}

#[test]
fn the_rules_hold_during_bootstrap() {
    Search::new(Rules::Current, BOOTSTRAP).prove(&[WRITE_AFTER_LOSS, REPAIRED, TWO_ORIGINS]);
}

/// Each search uses bounds within which the tests above find no violation with all rules enabled.
///
/// `SecondOpinion` is not listed. It matters for a log that no longer has the entries that
/// `KeepOnlyMatchingLog` compares, and the model's logs are never shortened by a snapshot.
#[test]
fn each_rule_is_needed() {
    for (rule, bounds, property) in [
        (Rule::CompareHistories, ONE_LOSS, ONE_SIDE_SERVES),
        (Rule::RandomIds, TWO_LOSSES, ONE_SIDE_SERVES),
        (Rule::CheckEntries, ONE_LOSS, NO_MIXING),
        (Rule::CheckReusedTerms, ONE_LOSS, NO_MIXING),
        (Rule::SkipDeposedLeaders, ONE_LOSS, NO_FALSE_ALARM),
        (Rule::CountFromDivergence, ONE_LOSS, ONE_SIDE_SERVES),
        (Rule::RecheckTwoMajorities, TWO_LOSSES, ONE_SIDE_SERVES),
        (Rule::AdoptHighestTerm, ONE_LOSS, WRITES_SURVIVE),
        (Rule::IgnoreDivergedReports, RESTART, NO_DIVERGED_VETO),
        (Rule::AwaitCommitOfTerm, ONE_LOSS, WRITES_SURVIVE),
        (Rule::EmptyMemberAsks, BOOTSTRAP, WRITES_SURVIVE),
        (Rule::ExtendHistory, TWO_LOSSES, HISTORY_IS_EXTENDED),
        (Rule::KeepOnlyMatchingLog, THREE_LOSSES, ONE_SIDE_SERVES),
        (Rule::KeepFiles, THREE_LOSSES, LAST_COPY_IS_KEPT),
    ] {
        Search::new(Rules::Without(rule), bounds).refute(property);
    }
}

/// No rule can prevent this. The member cannot distinguish a rollback from a restart, and after a
/// restart it must not wait forever for a member whose additional entries may be uncommitted.
#[test]
fn a_rollback_can_lose_a_write_if_the_longest_log_is_unreachable() {
    let search = Search::new(Rules::Current, Bounds { kinds: &[Loss::Rollback], ..ONE_LOSS });
    Search { guarantees_without_longest_log: true, ..search }.refute(WRITES_SURVIVE);
}

/// Rule 8 of `coracle_core::raft` alone would protect a wiped member's writes only until the member
/// stops waiting for the longest log.
#[test]
fn a_wiped_member_that_rejoins_through_repair_does_not_need_the_longest_log() {
    let search = Search::new(Rules::Current, Bounds { kinds: &[Loss::Wipe], ..ONE_LOSS });
    let search = Search { guarantees_without_longest_log: true, ..search };
    search.prove(&[WRITE_AFTER_LOSS, REPAIRED]);
    Search { rules: Rules::Without(Rule::RepairWiped), ..search }.refute(WRITES_SURVIVE);
}

mod long {
    use super::*;

    #[test]
    fn the_rules_hold_with_two_losses_in_longer_logs() {
        Search::new(Rules::Current, Bounds { entries: 3, ..TWO_LOSSES }).prove(&[MAJORITY_SERVES]);
    }

    #[test]
    fn the_rules_hold_with_three_losses_in_two_terms() {
        Search::new(Rules::Current, Bounds { terms: 2, ..THREE_LOSSES }).prove(&[MAJORITY_SERVES]);
    }

    #[test]
    fn the_rules_hold_with_a_loss_and_a_restart_in_three_terms() {
        Search::new(Rules::Current, Bounds { terms: 3, ..RESTART }).prove(&[WRITE_AFTER_LOSS]);
    }
}
