//! Observes the primary for a while, to find the writes and renewals that do not pass the standby.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use super::client::Endpoint;
use super::context::{Context, Problem};
use super::{control, leases};
use crate::api::coraclepb::ForwardedTraffic;
use crate::api::coraclepb::standby_peer_request::Request;
use crate::api::mvccpb::event::EventType;
use crate::platform::yield_now;
use crate::standby::traffic::LeaseSample;

const DEFAULT_OBSERVATION: Duration = Duration::from_secs(5);
/// The default observation is extended up to here for the leases whose renewal is due by then.
const EXTENDED_OBSERVATION: Duration = Duration::from_secs(30);
pub(super) const MAX_OBSERVATION: Duration = Duration::from_mins(10);
/// How long the response to a forwarded call may trail its effect.
const RESPONSE_DELAY: Duration = Duration::from_millis(500);
/// How many keys a message names.
const NAMED_KEYS: usize = 10;

#[derive(Default)]
pub(super) struct Findings {
    pub obstacles: Vec<String>,
    pub warnings: Vec<String>,
}

pub(super) fn forget_old_traffic(context: &Context) {
    let before = context.clock.now().saturating_sub(MAX_OBSERVATION * 2);
    context.forwarded.lock().forget(before, |id| context.state.lessor.exists(id));
}

/// What all members have forwarded.
#[derive(Default)]
struct Traffic {
    revisions: BTreeSet<i64>,
    renewals: BTreeMap<i64, Duration>,
}

impl Traffic {
    /// A member that does not respond has forwarded nothing, so its requests count as direct.
    async fn collect(context: &Context, after: i64) -> Traffic {
        let ask = |id| control::call_member(context, id, Request::ForwardedAfter(after));
        let responses = join_all(context.peers.peer_ids().into_iter().map(ask)).await;
        let (now, mut traffic) = (context.clock.now(), Traffic::default());
        let own = context.forwarded.lock().report(after, now);
        let reports = responses.into_iter().flatten().filter_map(|response| response.forwarded);
        for ForwardedTraffic { revisions, renewals } in reports.chain([own]) {
            traffic.revisions.extend(revisions);
            for renewal in renewals {
                let last = traffic.renewals.entry(renewal.id).or_default();
                *last = now.saturating_sub(Duration::from_millis(renewal.millis_ago)).max(*last);
            }
        }
        traffic
    }

    fn explains(&self, sample: &LeaseSample) -> bool {
        sample.is_explained_by(self.renewals.get(&sample.id).copied())
    }
}

/// Observes for `duration`, or by default for a time that depends on the leases.
pub(super) async fn observe(
    context: &Context,
    term: u64,
    endpoint: Endpoint<'_>,
    duration: Option<Duration>,
) -> Result<Findings, Problem> {
    let (began, first) = (context.clock.now(), endpoint.read_revision(0).await?);
    let ids = Vec::from_iter(leases::list(endpoint).await?);
    let earlier = leases::sample(context, endpoint, &ids).await?;
    leases::propose(context, term, leases::corrections(context, &earlier)).await?;

    let traffic = Traffic::collect(context, i64::MAX).await;
    let due = earlier.iter().filter(|it| !traffic.explains(it)).map(LeaseSample::renewal_due);
    let extended = due.filter(|due| *due <= began + EXTENDED_OBSERVATION).max().unwrap_or_default();
    let shortest =
        context.clock.now() + duration.unwrap_or(DEFAULT_OBSERVATION).min(MAX_OBSERVATION);
    let end = if duration.is_some() { shortest } else { shortest.max(extended) };

    let mut findings = observe_until(context, endpoint, first.revision, &earlier, shortest).await?;
    if findings.obstacles.is_empty() && end > shortest {
        findings = observe_until(context, endpoint, first.revision, &earlier, end).await?;
    }
    if !findings.obstacles.is_empty()
        && endpoint.read_revision(0).await?.raft_term != first.raft_term
    {
        let text = "the primary has elected a leader meanwhile, which renews all leases; retry";
        findings.obstacles.push(text.to_owned());
    }
    Ok(findings)
}

async fn observe_until(
    context: &Context,
    endpoint: Endpoint<'_>,
    after: i64,
    earlier: &[LeaseSample],
    end: Duration,
) -> Result<Findings, Problem> {
    context.runtime.sleep(end.saturating_sub(context.clock.now())).await;
    let last = context.revision();
    let ids = Vec::from_iter(leases::list(endpoint).await?);
    let later = leases::sample(context, endpoint, &ids).await?;
    context.runtime.sleep(RESPONSE_DELAY).await;
    let traffic = Traffic::collect(context, after).await;
    let mut findings = Findings::default();

    let direct = (after + 1..=last).filter(|revision| !traffic.revisions.contains(revision));
    let written = directly_written(context, endpoint, direct).await?;
    if !written.is_empty() {
        findings.obstacles.push(format!(
            "clients still write {} at the primary directly; move them to the standby's endpoints",
            name_keys(&written)
        ));
    }
    let earlier = BTreeMap::from_iter(earlier.iter().map(|sample| (sample.id, sample)));
    let (mut renewed, mut undecided) = (Vec::new(), 0);
    for sample in later.iter().filter(|sample| !traffic.explains(sample)) {
        match earlier.get(&sample.id).filter(|earlier| !earlier.was_renewed_by(sample)) {
            Some(earlier) => undecided += usize::from(earlier.renewal_due() > sample.at),
            None => renewed.push(sample.id),
        }
    }
    if let Some(first) = renewed.first() {
        let lessor = &context.state.lessor;
        let keys =
            BTreeSet::from_iter(renewed.iter().filter_map(|id| lessor.first_key_from(*id, b"")));
        let held = if keys.is_empty() { "no keys".to_owned() } else { name_keys(&keys) };
        findings.obstacles.push(format!(
            "clients still grant or renew leases at the primary directly ({} in all, such as \
             {first:016x}, with {held}); move them to the standby's endpoints",
            renewed.len()
        ));
    }
    if undecided > 0 {
        findings.warnings.push(format!(
            "some leases ({undecided} in all) were not due for renewal during the observation, so \
             their holders may use the primary directly; a longer --observe would show that"
        ));
    }
    Ok(findings)
}

/// The first key of each of the `revisions`, unless the end of a lease has caused it.
async fn directly_written(
    context: &Context,
    endpoint: Endpoint<'_>,
    revisions: impl Iterator<Item = i64>,
) -> Result<BTreeSet<Bytes>, Problem> {
    let store = &context.state.store;
    let (mut written, mut deleted) = (BTreeSet::new(), BTreeMap::new());
    for revision in revisions {
        let events = context.or_stop(store.events_of(revision, 0..1))?.unwrap_or_default();
        let Some(event) = events.into_iter().next().map(|first| first.event) else { continue };
        let is_delete = event.r#type() == EventType::Delete;
        let key = event.kv.unwrap_or_default().key;
        match context.or_stop(store.value_at(&key, revision - 1))?.filter(|_| is_delete) {
            Some(former) if former.lease != 0 => _ = deleted.insert(former.lease, key),
            _ => _ = written.insert(key),
        }
        if written.len() > NAMED_KEYS {
            break;
        }
        yield_now().await;
    }
    let living =
        leases::sample(context, endpoint, &Vec::from_iter(deleted.keys().copied())).await?;
    written.extend(living.iter().filter_map(|lease| deleted.remove(&lease.id)));
    Ok(written)
}

fn name_keys(keys: &BTreeSet<Bytes>) -> String {
    let named = Vec::from_iter(keys.iter().take(NAMED_KEYS).map(|key| coracle_api::go::quote(key)));
    named.join(", ") + if keys.len() > NAMED_KEYS { " and more" } else { "" }
}
