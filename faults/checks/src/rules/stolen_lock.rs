//! Only its holder ends a lock: no other copy deletes or overwrites the lock's key unconditionally.

use coracle_api::etcdserverpb::Compare;
use coracle_api::etcdserverpb::compare::{CompareResult, TargetUnion};

use super::{Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name};
use crate::history::{Call, Change, History, LockTenure};
use crate::pluralize;

pub(super) fn check(history: &History) -> Check {
    let tenures = history.tenures();
    let findings = tenures.iter().filter_map(|tenure| {
        let end = tenure.until?;
        let call = history.writer_of(end)?;
        let is_foreign = history.runs[call.run].copy != history.runs[tenure.run].copy;
        (is_foreign && !compares_key(call, end)).then(|| finding(history, tenure, end, call))
    });
    let ends = tenures.iter().filter_map(|tenure| tenure.until);
    let expiries = ends.filter(|end| history.expired_put(end).is_some()).count();
    let expired = |count| format!("{} lost a lock", pluralize(count, "holder", "holders"));
    Check {
        kind: FindingKind::StolenLock,
        subject: "stolen locks",
        claim: "no copy removed another's lock",
        findings: findings.collect(),
        coverage: Coverage::counted(expiries, expired, "no holder lost a lock"),
        is_pending: false,
    }
}

/// A comparison shows that the writer knew whose lock it ended, as in a deliberate takeover, unless
/// it asks only that the key exist.
fn compares_key(call: &Call, change: &Change) -> bool {
    let accepts_any_holder = |it: &Compare| {
        use TargetUnion::{CreateRevision, Lease, ModRevision, Version};
        matches!(it.result(), CompareResult::Greater | CompareResult::NotEqual)
            && matches!(
                it.target_union,
                None | Some(CreateRevision(0) | Lease(0) | ModRevision(0) | Version(0))
            )
    };
    call.requested().comparisons.iter().any(|it| it.key == change.key && !accepts_any_holder(it))
}

fn finding(history: &History, tenure: &LockTenure<'_>, end: &Change, call: &Call) -> Finding {
    let (copy, holder) = (copy_name(history, call.run), copy_name(history, tenure.run));
    let verb = if end.value.is_some() { "overwrote" } else { "deleted" };
    Finding {
        key: Some(end.key.clone()),
        action: format!("{verb} {holder}'s lock {}", tenure.name()),
        label: "removes a lock".to_owned(),
        explanation: vec![
            format!("{holder} held the lock, and its lease was alive"),
            format!("{copy} {verb} the key whatever its owner, so both may have had the lock"),
        ],
        evidence: vec![
            Row::for_acquisition(history, tenure),
            Row::for_call(history, call).into_proof(format!("{verb} {holder}'s key")),
        ],
        fix: "change the lock's key only in a transaction that compares its create revision with \
              the one at acquisition, or release the lock by revoking its lease",
        recipe: Recipe::Locks,
        ..Finding::error(FindingKind::StolenLock, history, call.run, end.at)
    }
}
