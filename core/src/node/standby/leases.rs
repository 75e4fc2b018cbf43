//! Copies the primary's leases, of which a watch shows only the IDs of those with keys.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use super::client::{Endpoint, Failure, path};
use super::context::{Context, POLL_INTERVAL, Problem};
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{GrantedLease, LeaseChanges};
use crate::api::etcdserverpb as pb;
use crate::standby::traffic::LeaseSample;

/// How many known leases each round reads again. A lease that was revoked and granted again between
/// two rounds may have another TTL.
const RECHECKED_LEASES: usize = 32;
/// A round begins early for a put with an unknown lease, but not before this delay.
const MIN_ROUND_INTERVAL: Duration = Duration::from_millis(200);
/// Listing leases locks them at the primary, so the pause is this many times as long as that took.
const PAUSE_FACTOR: u32 = 5;
/// How long the primary may take to list its leases.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn run(
    context: &Context,
    term: u64,
    endpoint: Endpoint<'_>,
) -> Result<Infallible, Problem> {
    let mut next_rechecked = i64::MIN;
    loop {
        let lessor = &context.state.lessor;
        let next = |id: &i64| lessor.first_id_from(id.checked_add(1)?);
        let known = std::iter::successors(lessor.first_id_from(next_rechecked), next);
        let rechecked = Vec::from_iter(known.take(RECHECKED_LEASES));
        next_rechecked = rechecked.last().and_then(next).unwrap_or(i64::MIN);
        let began = context.clock.now();
        let listed = list(endpoint).await?;
        let pause = (context.clock.since(began) * PAUSE_FACTOR).max(MIN_ROUND_INTERVAL);
        propose(context, term, changes(context, endpoint, &listed, rechecked).await?).await?;
        context.runtime.sleep(pause).await;
        let rest = POLL_INTERVAL.saturating_sub(pause);
        _ = context.runtime.timeout(rest, context.has_new_leases.notified()).await;
    }
}

pub(super) async fn propose(
    context: &Context,
    term: u64,
    changes: LeaseChanges,
) -> Result<(), Problem> {
    match changes.granted.is_empty() && changes.revoked.is_empty() {
        true => Ok(()),
        false => context.propose(term, Step::Leases(changes)).await,
    }
}

/// The leases in the member's own state.
pub(super) async fn list(endpoint: Endpoint<'_>) -> Result<BTreeSet<i64>, Failure> {
    let endpoint = endpoint.with_timeout(LIST_TIMEOUT);
    let listed: pb::LeaseLeasesResponse =
        endpoint.call(path::LEASES, pb::LeaseLeasesRequest {}).await?;
    Ok(listed.leases.iter().map(|lease| lease.id).collect())
}

/// Asks the primary's leader about the leases in `ids`, and those in which the standby differs from
/// `listed`. A list may be stale, so it alone removes nothing.
pub(super) async fn changes(
    context: &Context,
    endpoint: Endpoint<'_>,
    listed: &BTreeSet<i64>,
    mut ids: Vec<i64>,
) -> Result<LeaseChanges, Failure> {
    let (lessor, regrants) = (&context.state.lessor, context.record().regrants);
    let doubtful = lessor.lease_records().into_iter();
    ids.extend(doubtful.filter(|it| it.is_doubtful() || !listed.contains(&it.id)).map(|it| it.id));
    ids.extend(listed.iter().filter(|id| !lessor.exists(**id)));
    ids.sort_unstable();
    ids.dedup();
    let samples = sample(context, endpoint, &ids).await?;
    let live = BTreeSet::from_iter(samples.iter().map(|sample| sample.id));
    ids.retain(|id| !live.contains(id) && lessor.exists(*id));
    Ok(LeaseChanges { revoked: ids, regrants, ..corrections(context, &samples) })
}

/// The leases among `samples` that the standby lacks, or has with another TTL.
pub(super) fn corrections(context: &Context, samples: &[LeaseSample]) -> LeaseChanges {
    let granted =
        samples.iter().map(|it| GrantedLease { id: it.id, ttl: it.granted.as_secs() as i64 });
    let is_new = |it: &GrantedLease| context.state.lessor.lease_record(it.id) != Some((*it).into());
    LeaseChanges { granted: granted.filter(is_new).collect(), ..LeaseChanges::default() }
}

/// The TTLs of those leases in `ids` that exist.
pub(super) async fn sample(
    context: &Context,
    endpoint: Endpoint<'_>,
    ids: &[i64],
) -> Result<Vec<LeaseSample>, Failure> {
    let requests = ids.iter().map(|&id| pb::LeaseTimeToLiveRequest { id, keys: false }).collect();
    let seconds = |ttl: i64| Duration::from_secs(ttl.max(0).unsigned_abs());
    // An expired lease that is not yet revoked has a negative TTL too.
    let sample = |it: pb::LeaseTimeToLiveResponse| {
        let (granted, remaining) = (seconds(it.granted_ttl), seconds(it.ttl));
        (it.granted_ttl > 0).then(|| LeaseSample {
            id: it.id,
            granted,
            remaining,
            at: context.clock.now(),
        })
    };
    let samples = endpoint.call_each(path::TIME_TO_LIVE, requests, sample).await?;
    Ok(samples.into_iter().flatten().collect())
}
