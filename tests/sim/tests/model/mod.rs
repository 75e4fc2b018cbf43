//! An exhaustive model of three members that start, vote, acknowledge, lose data and repair.
//!
//! The model checks the protocol's rules, not the implementation: it shares no code with `core`.
//! `--nocapture` shows each counterexample and the number of states.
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

const ALL_LOSS_KINDS: &[Loss] = &[Loss::Wipe, Loss::Rollback, Loss::CorruptLog, Loss::CorruptState];

/// Bounds for one data loss of any kind, with the most terms and entries.
const ONE_LOSS: Bounds = Bounds {
    initial_state: InitialState::Bootstrapped,
    terms: 3,
    entries: 3,
    loss_kinds: ALL_LOSS_KINDS,
    losses: 1,
    restarts: 0,
};
/// Bounds for one data loss plus an ordinary restart, which discards the peer reports that the
/// member received after the loss.
const LOSS_AND_RESTART: Bounds = Bounds { terms: 2, restarts: 1, ..ONE_LOSS };
/// Bounds for two data losses: a majority loses data, or one member loses it twice.
const TWO_LOSSES: Bounds = Bounds { terms: 2, entries: 2, losses: 2, ..ONE_LOSS };
/// Bounds for three data losses: two wiped members form a separate cluster, and then any member
/// needs a repair.
const THREE_LOSSES: Bounds = Bounds { terms: 1, entries: 2, losses: 3, ..ONE_LOSS };
/// Bounds for a data loss during bootstrap, when the members may not yet know that the others have
/// started.
const BOOTSTRAP: Bounds =
    Bounds { initial_state: InitialState::Empty, terms: 2, entries: 2, ..ONE_LOSS };

#[test]
fn v0_3_0_loses_a_write_when_a_wiped_member_votes() {
    let bounds = Bounds { loss_kinds: &[Loss::Wipe], ..ONE_LOSS };
    let found = Search::new(Rules::Release030, bounds).find_counterexample(WRITES_SURVIVE);
    let votes_at_once = |pair: &[Action]| match *pair {
        [Action::Start { member, .. }, Action::Elect { voter, .. }] => member == voter,
        _ => false,
    };
    assert!(found.actions.windows(2).any(votes_at_once));
}

#[test]
fn v0_3_0_rolled_back_member_acknowledges_a_deposed_leader() {
    let bounds = Bounds { loss_kinds: &[Loss::Rollback], terms: 2, ..ONE_LOSS };
    let found = Search::new(Rules::Release030, bounds).find_counterexample(WRITES_SURVIVE);
    let Some(Action::Replicate { leader, .. }) = found.actions.last() else { panic!("no commit") };
    let members = found.final_state.members;
    assert!(members.iter().any(|member| member.term > members[*leader].term));
}

#[test]
fn v0_3_0_diverged_member_keeps_replicating_and_serving() {
    let search =
        Search::new(Rules::Release030, Bounds { loss_kinds: &[Loss::Rollback], ..ONE_LOSS });
    assert!(
        search
            .find_counterexample(NO_CONFLICTING_APPENDS)
            .final_state
            .members
            .iter()
            .all(|member| member.serves())
    );
    search.find_counterexample(NO_SPLIT_BRAIN);
}

#[test]
fn v0_3_0_repair_deletes_the_last_copy_of_a_write() {
    let bounds = Bounds { loss_kinds: &[Loss::Wipe, Loss::CorruptLog], ..THREE_LOSSES };
    let found = Search::new(Rules::Release030, bounds).find_counterexample(LAST_COPY_IS_KEPT);
    assert!(matches!(found.actions.last(), Some(Action::Repair { .. })));
}

#[test]
fn v0_3_0_separately_bootstrapped_clusters_mix_their_logs() {
    let bounds = Bounds { loss_kinds: &[Loss::Wipe], terms: 1, entries: 1, ..TWO_LOSSES };
    let members = Search::new(Rules::Release030, bounds)
        .find_counterexample(NO_CONFLICTING_APPENDS)
        .final_state
        .members;
    let origins: Vec<_> = members.iter().filter_map(|member| member.log.entry_at(1)).collect();
    assert!(origins.iter().any(|origin| *origin != origins[0]));
}

#[test]
fn safety_holds_with_one_data_loss() {
    let reached =
        [RECOVERED_AFTER_LOSS, MEMBER_REPAIRED, TWO_MEMBERS_REJECT_CLIENTS, MAJORITY_SERVES];
    Search::new(Rules::Current, ONE_LOSS).prove(&reached);
}

#[test]
fn safety_holds_with_a_data_loss_and_a_restart() {
    Search::new(Rules::Current, LOSS_AND_RESTART).prove(&[
        RECOVERED_AFTER_LOSS,
        MEMBER_REPAIRED,
        MAJORITY_SERVES,
    ]);
}

#[test]
fn safety_holds_with_two_data_losses() {
    Search::new(Rules::Current, TWO_LOSSES).prove(&[
        MEMBER_REPAIRED,
        MAJORITY_SERVES,
        SEPARATE_CLUSTERS_MEET,
    ]);
}

#[test]
fn safety_holds_with_three_data_losses() {
    Search::new(Rules::Current, THREE_LOSSES).prove(&[
        MEMBER_REPAIRED,
        MAJORITY_SERVES,
        SEPARATE_CLUSTERS_MEET,
    ]);
}

#[test]
fn safety_holds_with_a_data_loss_during_bootstrap() {
    Search::new(Rules::Current, BOOTSTRAP).prove(&[
        RECOVERED_AFTER_LOSS,
        MEMBER_REPAIRED,
        SEPARATE_CLUSTERS_MEET,
    ]);
}

/// Each search uses bounds within which the tests above find no violation with all rules enabled.
///
/// `SecondOpinion` is not listed. It matters for a log that no longer has the entries that
/// `KeepOnlyMatchingLog` compares, and the model's logs are never shortened by a snapshot.
#[test]
fn disabling_any_rule_violates_a_safety_property() {
    for (rule, bounds, property) in [
        (Rule::CompareHistories, ONE_LOSS, NO_SPLIT_BRAIN),
        (Rule::RandomIds, TWO_LOSSES, NO_SPLIT_BRAIN),
        (Rule::CheckEntries, ONE_LOSS, NO_CONFLICTING_APPENDS),
        (Rule::CheckReusedTerms, ONE_LOSS, NO_CONFLICTING_APPENDS),
        (Rule::SkipDeposedLeaders, ONE_LOSS, NO_FALSE_ALARM),
        (Rule::CountFromDivergence, ONE_LOSS, NO_SPLIT_BRAIN),
        (Rule::RecheckTwoMajorities, TWO_LOSSES, NO_SPLIT_BRAIN),
        (Rule::AdoptHighestTerm, ONE_LOSS, WRITES_SURVIVE),
        (Rule::IgnoreDivergedReports, LOSS_AND_RESTART, NO_DIVERGED_VETO),
        (Rule::AwaitCommitOfTerm, ONE_LOSS, WRITES_SURVIVE),
        (Rule::EmptyMemberAsks, BOOTSTRAP, WRITES_SURVIVE),
        (Rule::ExtendHistory, TWO_LOSSES, HISTORY_IS_EXTENDED),
        (Rule::KeepOnlyMatchingLog, THREE_LOSSES, NO_SPLIT_BRAIN),
        (Rule::KeepFiles, THREE_LOSSES, LAST_COPY_IS_KEPT),
    ] {
        Search::new(Rules::Without(rule), bounds).find_counterexample(property);
    }
}

/// No rule can prevent this lost write. A member cannot distinguish a rollback from a restart, and
/// after a restart it must not wait forever for a peer whose additional entries may be uncommitted.
#[test]
fn a_rollback_can_lose_a_write_if_the_longest_log_is_unreachable() {
    let search = Search::new(Rules::Current, Bounds { loss_kinds: &[Loss::Rollback], ..ONE_LOSS });
    Search { strict_durability: true, ..search }.find_counterexample(WRITES_SURVIVE);
}

/// Rule 8 of `coracle_core::raft` alone would protect a wiped member's writes only until the member
/// stops waiting for the longest log.
#[test]
fn repairing_a_wiped_member_keeps_writes_if_longest_log_is_unreachable() {
    let search = Search::new(Rules::Current, Bounds { loss_kinds: &[Loss::Wipe], ..ONE_LOSS });
    let search = Search { strict_durability: true, ..search };
    search.prove(&[RECOVERED_AFTER_LOSS, MEMBER_REPAIRED]);
    Search { rules: Rules::Without(Rule::RepairWiped), ..search }
        .find_counterexample(WRITES_SURVIVE);
}

mod long {
    use super::*;

    #[test]
    fn safety_holds_with_two_data_losses_and_longer_logs() {
        Search::new(Rules::Current, Bounds { entries: 3, ..TWO_LOSSES }).prove(&[MAJORITY_SERVES]);
    }

    #[test]
    fn safety_holds_with_three_data_losses_in_two_terms() {
        Search::new(Rules::Current, Bounds { terms: 2, ..THREE_LOSSES }).prove(&[MAJORITY_SERVES]);
    }

    #[test]
    fn safety_holds_with_a_data_loss_and_a_restart_in_three_terms() {
        Search::new(Rules::Current, Bounds { terms: 3, ..LOSS_AND_RESTART })
            .prove(&[RECOVERED_AFTER_LOSS]);
    }
}
