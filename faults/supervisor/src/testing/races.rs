//! Provokes the race between a client's read and its next page or watch, which random faults miss.
//!
//! One key is rewritten with its current value, because an arbitrary value could break a program
//! that decodes it. That happens only before a request that may skip it, so a program that pins its
//! pages and watches to a revision never sees such a write.

use std::collections::HashMap;
use std::time::Duration;

use coracle_api::etcdserverpb::{PutRequest, PutResponse};
use coracle_checks::keys::KeyRange;
use coracle_checks::record::EventKind;
use coracle_checks::rules::{FindingKind, IgnoreRule};
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, timeout};

use crate::local_cluster::LocalCluster;
use crate::local_cluster::members::Member;
use crate::local_cluster::recorder::Recorder;

/// The longest time a request is held, for example when its member has just lost its leader.
const MAX_HOLD_TIME: Duration = Duration::from_secs(1);
/// The minimum interval between provoked races on one copy's key range, since a program may respond
/// to each event with a new watch.
const MIN_INTERVAL: Duration = Duration::from_millis(250);

/// Provokes the races until the future is dropped.
pub(super) async fn race_reads(
    cluster: &LocalCluster,
    recorder: &Recorder,
    ignores: &[IgnoreRule],
) {
    let (mut held, mut next_races) = (recorder.hold_reads(), HashMap::new());
    let races = stream::poll_fn(|cx| held.poll_recv(cx)).for_each_concurrent(None, |read| {
        let now = Instant::now();
        next_races.retain(|_, next| *next > now);
        let race_key = (read.recorded.copy, read.range.clone());
        let is_due = !next_races.contains_key(&race_key);
        next_races.entry(race_key).or_insert(now + MIN_INTERVAL);
        let member = &cluster.members[read.recorded.member];
        async move {
            if is_due && member.status().await.is_some_and(|status| status.leader.is_some()) {
                // Ignore a failed rewrite: the rules also find a gap in which nothing changed.
                _ = timeout(MAX_HOLD_TIME, rewrite_key(member, recorder, &read.range, ignores))
                    .await;
            }
            drop(read);
        }
    });
    races.await;
}

/// Rewrites a key in `range` with its current value, if there is one. `member` has applied the
/// write when this returns.
async fn rewrite_key(
    member: &Member,
    recorder: &Recorder,
    range: &KeyRange,
    ignores: &[IgnoreRule],
) -> Option<()> {
    recorder.reach(member.revision().await.ok()?).await;
    let key = recorder.with_history(|history| history.least_active_key(range))?;
    if ignores.iter().any(|ignore| ignore.matches(FindingKind::MissedChange, Some(&key))) {
        return None;
    }
    let put = PutRequest { key, ignore_value: true, ignore_lease: true, ..PutRequest::default() };
    let revision = member.call::<PutResponse>("Put", &put).await.ok()?.header?.revision;
    recorder.record(EventKind::Rewritten { revision });
    Some(())
}
