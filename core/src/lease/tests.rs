//! Tests the lessor's replicated state and its lease clock, with the time passed as an argument.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;

use super::{Lessor, Renewal};
use crate::api::coraclepb::LeaseRecord;
use crate::api::etcdserverpb::LeaseCheckpoint;
use crate::error::Error;
use crate::limits::MAX_LEASE_TTL;

const NO_EXTENSION: Duration = Duration::ZERO;

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A leader's lessor with these leases (ID, TTL), which all start at `now`.
fn primary_lessor(now: Duration, leases: &[(i64, i64)]) -> Lessor {
    let lessor = Lessor::default();
    for &(id, ttl) in leases {
        lessor.grant(id, ttl).unwrap();
    }
    promote(&lessor, now, NO_EXTENSION);
    lessor
}

fn lease_keys(lessor: &Lessor, id: i64) -> Vec<Bytes> {
    let mut keys = Vec::new();
    assert_eq!(lessor.visit_keys(id, b"", &mut |key| keys.push(key.clone())), None);
    keys
}

fn listed_ids(lessor: &Lessor) -> Vec<i64> {
    let mut sort_keys = Vec::new();
    assert_eq!(lessor.list(i64::MIN, &mut sort_keys), None);
    sort_keys.sort();
    sort_keys.iter().map(|sort_key| sort_key.id).collect()
}

fn remaining_seconds(lessor: &Lessor, id: i64, now: Duration) -> i64 {
    lessor.time_to_live(id, now).unwrap().remaining
}

#[test]
fn lease_01_grant_rejects_zero_and_duplicate_ids_and_accepts_negative_ones() {
    let lessor = Lessor::default();
    assert_eq!(lessor.grant(0, 10), Err(Error::LeaseNotFound));
    assert_eq!(lessor.grant(-7, 10), Ok(()));
    assert_eq!(lessor.grant(-7, 20), Err(Error::LeaseExist));
    assert!(lessor.exists(-7));
    assert!(!lessor.exists(7));
}

#[test]
fn lease_02_grant_rejects_a_too_large_ttl() {
    let lessor = Lessor::default();
    assert_eq!(lessor.grant(1, MAX_LEASE_TTL + 1), Err(Error::LeaseTTLTooLarge));
    assert_eq!(lessor.grant(1, MAX_LEASE_TTL), Ok(()));
    promote(&lessor, at(1), at(1));
    assert_eq!(remaining_seconds(&lessor, 1, at(1)), MAX_LEASE_TTL + 1);
}

#[test]
fn lease_03_leases_expire_in_deadline_order_up_to_the_batch_limit() {
    let lessor = primary_lessor(at(100), &[(1, 30), (2, 10), (3, 20), (4, 20)]);
    assert_eq!(lessor.take_expired(at(109), 10), []);
    assert_eq!(lessor.take_expired(at(130), 3), [2, 3, 4]);
    assert_eq!(lessor.take_expired(at(130), 3), [1]);
    assert_eq!(lessor.take_expired(at(130), 3), []);
}

#[test]
fn lease_03_a_lease_whose_revoke_was_lost_is_reported_again() {
    let lessor = primary_lessor(at(0), &[(1, 2)]);
    assert_eq!(lessor.take_expired(at(2), 10), [1]);
    assert_eq!(lessor.take_expired(at(4), 10), []);
    assert_eq!(lessor.take_expired(at(5), 10), [1]);
    lessor.revoke(1).unwrap();
    assert_eq!(lessor.take_expired(at(100), 10), []);
}

#[test]
fn lease_03_only_the_leader_has_a_clock() {
    let lessor = primary_lessor(at(0), &[(1, 2)]);
    assert!(lessor.is_primary());
    lessor.demote();
    assert!(!lessor.is_primary());
    assert_eq!(lessor.take_expired(at(1000), 10), []);
    assert_eq!(lessor.renew(1, at(1)), Renewal::NotPrimary);
    assert_eq!(remaining_seconds(&lessor, 1, at(1000)), 2);
}

#[test]
fn lease_04_revoke_returns_the_keys_sorted() {
    let lessor = Lessor::default();
    lessor.grant(1, 10).unwrap();
    for key in ["c", "a", "b", "d"] {
        lessor.attach(1, Bytes::from(key));
    }
    lessor.detach(1, b"b");
    lessor.detach(1, b"unknown");
    assert_eq!(Vec::from_iter(lessor.revoke(1).unwrap()), ["a", "c", "d"]);
    assert_eq!(lessor.revoke(1), Err(Error::LeaseNotFound));
}

#[test]
fn lease_04_attach_and_detach_ignore_unknown_leases() {
    let lessor = Lessor::default();
    lessor.attach(0, Bytes::from("a"));
    lessor.attach(9, Bytes::from("a"));
    lessor.detach(9, b"a");
    lessor.grant(9, 10).unwrap();
    assert_eq!(Vec::from_iter(lessor.revoke(9).unwrap()), Vec::<Bytes>::new());
}

#[test]
fn lease_05_renewal_gives_the_full_ttl() {
    let lessor = primary_lessor(at(0), &[(1, 10)]);
    let renewed = Renewal::Renewed { ttl: 10, clear_checkpoint: false };
    assert_eq!(lessor.renew(1, at(9)), renewed);
    assert_eq!(lessor.take_expired(at(18), 10), []);
    assert_eq!(remaining_seconds(&lessor, 1, at(18)), 1);
    assert_eq!(lessor.take_expired(at(19), 10), [1]);
    assert_eq!(lessor.renew(2, at(9)), Renewal::NotFound);
}

#[test]
fn lease_05_an_expired_lease_does_not_revive() {
    let lessor = primary_lessor(at(0), &[(1, 10)]);
    assert_eq!(lessor.renew(1, at(10)), Renewal::Expired);
    assert_eq!(lessor.take_expired(at(10), 10), [1]);
    assert_eq!(lessor.renew(1, at(11)), Renewal::Expired);
    assert_eq!(remaining_seconds(&lessor, 1, at(12)), 0);
    lessor.revoke(1).unwrap();
    assert_eq!(lessor.renew(1, at(12)), Renewal::NotFound);
}

#[derive(Default)]
struct CountingWaker(AtomicUsize);

impl Wake for CountingWaker {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn lease_05_renewing_an_expired_lease_waits_until_it_is_revoked() {
    let lessor = primary_lessor(at(0), &[(1, 10), (2, 10)]);
    let count = Arc::new(CountingWaker::default());
    let waker = Waker::from(count.clone());
    let mut context = Context::from_waker(&waker);
    let mut first = pin!(lessor.wait_revoked(1));
    let mut second = pin!(lessor.wait_revoked(2));
    assert!(first.as_mut().poll(&mut context).is_pending());
    assert!(first.as_mut().poll(&mut context).is_pending());
    assert!(second.as_mut().poll(&mut context).is_pending());
    lessor.revoke(1).unwrap();
    assert_eq!(count.0.load(Ordering::Relaxed), 1);
    assert!(first.as_mut().poll(&mut context).is_ready());
    assert!(second.as_mut().poll(&mut context).is_pending());
    // Demotion wakes the other waiter, because the new leader is now responsible for its lease.
    lessor.demote();
    assert_eq!(count.0.load(Ordering::Relaxed), 2);
    assert!(second.as_mut().poll(&mut context).is_ready());
}

#[test]
fn lease_08_the_clock_of_a_new_term_replaces_the_old_one() {
    let lessor = primary_lessor(at(0), &[(1, 10)]);
    let mut settled = pin!(lessor.wait_revoked(1));
    let count = Arc::new(CountingWaker::default());
    let waker = Waker::from(count.clone());
    let mut context = Context::from_waker(&waker);
    assert_eq!(lessor.renew(1, at(10)), Renewal::Expired);
    assert!(settled.as_mut().poll(&mut context).is_pending());
    promote(&lessor, at(11), NO_EXTENSION);
    assert_eq!(remaining_seconds(&lessor, 1, at(11)), 10);
    // The task that was waiting for a revocation under the old clock is woken.
    assert_eq!(count.0.load(Ordering::Relaxed), 1);
    assert!(settled.as_mut().poll(&mut context).is_ready());
    let renewed = lessor.renew(1, at(12));
    assert_eq!(renewed, Renewal::Renewed { ttl: 10, clear_checkpoint: false });
}

#[test]
fn lease_06_time_to_live_counts_whole_seconds_and_sorts_keys() {
    let lessor = primary_lessor(at(0), &[(1, 10)]);
    lessor.attach(1, Bytes::from("b"));
    lessor.attach(1, Bytes::from("a"));
    let known = lessor.time_to_live(1, Duration::from_millis(500)).unwrap();
    assert_eq!((known.granted, known.remaining), (10, 9));
    assert_eq!(lease_keys(&lessor, 1), ["a", "b"]);
    assert_eq!(remaining_seconds(&lessor, 1, Duration::from_millis(9_999)), 0);
    assert_eq!(remaining_seconds(&lessor, 1, at(20)), 0);
    assert_eq!(lessor.time_to_live(2, at(0)), None);
}

#[test]
fn lease_07_the_leader_lists_the_next_to_expire_first() {
    let lessor = primary_lessor(at(0), &[(1, 30), (2, 10), (3, 20)]);
    assert_eq!(listed_ids(&lessor), [2, 3, 1]);
    assert_eq!(lessor.count(), 3);
    lessor.renew(2, at(9));
    lessor.renew(2, at(18));
    assert_eq!(listed_ids(&lessor), [3, 2, 1]);
    lessor.demote();
    assert_eq!(listed_ids(&lessor), [1, 2, 3]);
    // Leases with equal deadlines are ordered by when they were granted.
    let lessor = primary_lessor(at(0), &[(5, 10), (3, 10), (4, 10)]);
    assert_eq!(listed_ids(&lessor), [5, 3, 4]);
}

#[test]
fn lease_08_new_leader_resets_leases_to_ttl_plus_election_timeout() {
    let lessor = primary_lessor(at(0), &[(1, 10)]);
    lessor.demote();
    promote(&lessor, at(100), at(1));
    assert_eq!(lessor.take_expired(at(110), 10), []);
    assert_eq!(lessor.take_expired(at(111), 10), [1]);
}

#[test]
fn lease_08_a_checkpointed_lease_resumes_with_its_remaining_ttl() {
    let lessor = primary_lessor(at(0), &[(1, 1000)]);
    assert_eq!(lessor.due_checkpoints(at(299), 10), []);
    let checkpoints = lessor.due_checkpoints(at(300), 10);
    assert_eq!(checkpoints, [LeaseCheckpoint { id: 1, remaining_ttl: 700 }]);
    lessor.checkpoint(1, 700);
    assert_eq!(lessor.lease_records(), [LeaseRecord { id: 1, ttl: 1000, remaining_ttl: 700 }]);
    lessor.demote();
    promote(&lessor, at(5000), NO_EXTENSION);
    assert_eq!(remaining_seconds(&lessor, 1, at(5000)), 700);
    // A renewal must clear the checkpoint, which takes another entry.
    assert_eq!(lessor.renew(1, at(5001)), Renewal::Renewed { ttl: 1000, clear_checkpoint: true });
    assert_eq!(remaining_seconds(&lessor, 1, at(5001)), 1000);
    lessor.checkpoint(1, 0);
    assert_eq!(lessor.renew(1, at(5002)), Renewal::Renewed { ttl: 1000, clear_checkpoint: false });
}

#[test]
fn lease_08_renewal_clears_an_in_flight_checkpoint() {
    let lessor = primary_lessor(at(0), &[(1, 1000)]);
    assert_eq!(lessor.due_checkpoints(at(300), 10).len(), 1);
    // The checkpoint is proposed but not applied yet, so the renewal must still propose an entry
    // that clears it.
    let renewed = |clear_checkpoint| Renewal::Renewed { ttl: 1000, clear_checkpoint };
    assert_eq!(lessor.renew(1, at(301)), renewed(true));
    lessor.checkpoint(1, 700);
    lessor.checkpoint(1, 0);
    assert_eq!(lessor.renew(1, at(302)), renewed(false));
    // Another leader's log may lack the checkpoint, so after a promotion only applied checkpoints
    // count.
    assert_eq!(lessor.due_checkpoints(at(602), 10).len(), 1);
    promote(&lessor, at(603), NO_EXTENSION);
    assert_eq!(lessor.renew(1, at(604)), renewed(false));
}

#[test]
fn lease_08_long_leases_are_checkpointed_every_five_minutes() {
    let lessor = primary_lessor(at(0), &[(1, 300), (2, 700), (3, 901)]);
    assert_eq!(lessor.due_checkpoints(at(300), 1), [LeaseCheckpoint { id: 2, remaining_ttl: 400 }]);
    assert_eq!(lessor.due_checkpoints(at(300), 9), [LeaseCheckpoint { id: 3, remaining_ttl: 601 }]);
    assert_eq!(lessor.due_checkpoints(at(599), 9), []);
    let second = lessor.due_checkpoints(at(600), 9);
    assert_eq!(
        second.iter().map(|c| (c.id, c.remaining_ttl)).collect::<Vec<_>>(),
        [(2, 100), (3, 301)]
    );
    let third = lessor.due_checkpoints(at(900), 9);
    assert_eq!(third, [LeaseCheckpoint { id: 3, remaining_ttl: 1 }]);
    assert_eq!(lessor.due_checkpoints(at(2000), 9), []);
}

#[test]
fn lease_08_leases_that_are_renewed_in_time_have_no_checkpoints() {
    let lessor = primary_lessor(at(0), &[(1, 600)]);
    for renewal in 1..20 {
        lessor.renew(1, at(200 * renewal));
        assert_eq!(lessor.due_checkpoints(at(200 * renewal + 199), 9), []);
    }
}

#[test]
fn lease_08_after_a_promotion_at_most_750_leases_expire_in_a_second() {
    let lessor = Lessor::default();
    for id in 1..=5000 {
        lessor.grant(id, if id % 10 == 0 { 12 } else { 10 }).unwrap();
    }
    promote(&lessor, at(0), NO_EXTENSION);
    while lessor.advance(at(0)) {}
    let mut per_tick = Vec::new();
    for tick in 0..400 {
        let now = Duration::from_millis(50 * tick);
        let expired = lessor.take_expired(now, usize::MAX);
        assert!(expired.is_empty() || now >= at(10));
        for &id in &expired {
            assert!(id % 10 != 0 || now >= at(12));
            lessor.revoke(id).unwrap();
        }
        per_tick.push(expired.len());
    }
    assert_eq!(per_tick.iter().sum::<usize>(), 5000);
    assert!(per_tick.windows(20).all(|second| second.iter().sum::<usize>() <= 750));
}

#[test]
fn lease_08_new_lease_lives_at_least_its_ttl() {
    let lessor = primary_lessor(at(0), &[]);
    lessor.grant(1, 10).unwrap();
    lessor.tick(at(5));
    lessor.grant(2, 10).unwrap();
    assert_eq!(lessor.take_expired(at(14), 10), []);
    assert_eq!(lessor.take_expired(at(15), 10), [1]);
    assert_eq!(lessor.take_expired(at(23), 10), [1]);
    assert_eq!(lessor.take_expired(at(24), 10), [2]);
}

#[test]
fn lease_records_and_attachments_survive_a_restart() {
    let lessor = Lessor::default();
    lessor.grant(2, 20).unwrap();
    lessor.grant(1, 10).unwrap();
    lessor.checkpoint(2, 7);
    let records = lessor.lease_records();
    assert_eq!(lessor.lease_record(2), Some(records[1]));
    assert_eq!(lessor.lease_record(3), None);
    let attachments = [(2, Bytes::from("b")), (2, Bytes::from("a")), (99, Bytes::from("x"))];
    let lessor = Lessor::open(records, attachments);
    assert!(!lessor.is_primary());
    promote(&lessor, at(0), NO_EXTENSION);
    assert_eq!(remaining_seconds(&lessor, 2, at(0)), 7);
    assert_eq!(Vec::from_iter(lessor.revoke(2).unwrap()), ["a", "b"]);
    assert_eq!(lessor.revoke(99), Err(Error::LeaseNotFound));
}

#[test]
fn lease_restore_replaces_everything() {
    let lessor = primary_lessor(at(0), &[(1, 10), (2, 10)]);
    lessor.attach(1, Bytes::from("old"));
    lessor.restore([LeaseRecord { id: 1, ttl: 30, remaining_ttl: 0 }], [(1, Bytes::from("new"))]);
    assert!(!lessor.is_primary());
    assert_eq!(listed_ids(&lessor), [1]);
    assert_eq!(lease_keys(&lessor, 1), ["new"]);
}

#[test]
fn lease_08_new_leader_serves_during_incremental_promotion() {
    for steps_before in 0..12 {
        let lessor = Lessor::default().with_step_keys(8);
        (1..=10).for_each(|id| lessor.grant(id, 10).unwrap());
        promote(&lessor, at(0), at(1));
        assert_eq!(lessor.take_expired(at(1_000), 10), [], "no lease has a deadline yet");
        (0..steps_before).for_each(|_| _ = lessor.advance(at(1)));
        assert_eq!(remaining_seconds(&lessor, 10, at(5)), 6);
        assert_eq!(lessor.renew(7, at(5)), Renewal::Renewed { ttl: 10, clear_checkpoint: false });
        [8, 9].into_iter().for_each(|id| _ = lessor.revoke(id).unwrap());
        lessor.grant(9, 60).unwrap();
        while lessor.advance(at(6)) {}
        assert_eq!(lessor.take_expired(at(10), 10), []);
        assert_eq!(lessor.take_expired(at(11), 10), [1, 2, 3, 4, 5, 6, 10]);
        assert_eq!([7, 9].map(|id| remaining_seconds(&lessor, id, at(11))), [4, 55]);
    }
}

#[test]
fn lease_08_demotion_cancels_promotion_and_frees_clock_incrementally() {
    let lessor = Lessor::default().with_step_keys(8);
    (1..=20).for_each(|id| lessor.grant(id, 10).unwrap());
    promote(&lessor, at(0), NO_EXTENSION);
    (0..15).for_each(|_| assert!(lessor.advance(at(0))));
    lessor.demote();
    let steps = std::iter::repeat_with(|| lessor.advance(at(1))).take_while(|more| *more).count();
    assert!((2..20).contains(&steps), "{steps}");
    assert!(!lessor.is_primary() && !lessor.has_expired(1, at(100)));
}

/// Starts the clock of a leader that has nothing left to apply when it is elected.
fn promote(lessor: &Lessor, now: Duration, extend: Duration) {
    lessor.record_elected(1, now);
    assert!(lessor.promote(1, now, extend));
}

#[test]
fn lease_08_clock_starts_once_per_term_after_the_leader_catches_up() {
    for (caught_up, deadline) in [(100, 112), (101, 112), (130, 140)] {
        let lessor = Lessor::default();
        lessor.grant(1, 10).unwrap();
        lessor.record_elected(2, at(100));
        assert_eq!(lessor.take_expired(at(caught_up), 10), []);
        assert!(!lessor.promote(1, at(caught_up), at(2)));
        assert!(lessor.promote(2, at(caught_up), at(2)));
        assert!(!lessor.promote(2, at(caught_up + 1), at(2)));
        assert_eq!(lessor.next_expiry(), Some(at(deadline)));
    }
    let lessor = Lessor::default();
    lessor.record_elected(2, at(0));
    lessor.demote();
    assert!(!lessor.promote(2, at(1), at(2)));
}

#[test]
fn lease_05_an_in_flight_renewal_extends_a_lease_but_does_not_revive_it() {
    let lessor = Lessor::default();
    lessor.grant(1, 10).unwrap();
    promote(&lessor, at(0), NO_EXTENSION);
    lessor.extend_for_renewal(1, at(9), at(7));
    assert_eq!(lessor.take_expired(at(18), 10), []);
    assert_eq!(lessor.take_expired(at(20), 10), [1]);
    lessor.extend_for_renewal(1, at(20), at(7));
    assert_eq!(lessor.renew(1, at(21)), Renewal::Expired);
    assert_eq!(lessor.expiry_lag(at(21)), at(2));
    lessor.revoke(1).unwrap();
    assert_eq!(lessor.expiry_lag(at(21)), at(0));
}
