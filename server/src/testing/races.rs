//! Provokes the race between a read and its watch, which random faults would miss.
//!
//! Before a watch starts, one key in its range is written with its own value. An invented value
//! could break a program that decodes it.

use std::collections::HashMap;
use std::time::Duration;

use coracle_api::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use coracle_checks::keys::KeyRange;
use coracle_checks::record::Kind;
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep, timeout};

use crate::local_cluster::LocalCluster;
use crate::local_cluster::members::Member;
use crate::local_cluster::recorder::{HeldWatch, Recorder};

/// How long a watch is held at most, for example by a member that has just lost its leader.
const HOLD_LIMIT: Duration = Duration::from_secs(1);
/// The pauses between the races of one copy's range. A program may answer each event with a new
/// watch. One that names its revision cannot skip the rewrite, so it needs fewer races.
const PAUSE_FROM_NOW: Duration = Duration::from_millis(250);
const PAUSE_FROM_REVISION: Duration = Duration::from_secs(5);
const CHECK_EVERY: Duration = Duration::from_millis(2);

/// Races each new watch until the future is dropped.
pub(super) async fn race_watches(cluster: &LocalCluster, recorder: &Recorder) {
    let (mut held, mut next_races) = (recorder.hold_watches(), HashMap::new());
    let races = stream::poll_fn(|cx| held.poll_recv(cx)).for_each_concurrent(None, |watch| {
        let HeldWatch { of, request, .. } = &watch;
        let (range, now) = (KeyRange::new(&request.key, &request.range_end), Instant::now());
        let pause = if request.start_revision == 0 { PAUSE_FROM_NOW } else { PAUSE_FROM_REVISION };
        next_races.retain(|_, next| *next > now);
        let place = (of.copy, range.clone(), pause);
        let is_due = !next_races.contains_key(&place);
        next_races.entry(place).or_insert(now + pause);
        let member = &cluster.members[of.member];
        async move {
            if is_due && member.status().await.is_some_and(|status| status.leader.is_some()) {
                // Without the rewrite, the report says that there was nothing to check.
                _ = timeout(HOLD_LIMIT, rewrite(member, recorder, &range)).await;
            }
            drop(watch);
        }
    });
    races.await;
}

/// Rewrites a key in `range`, if there is one. `member` has applied that when this returns.
pub(super) async fn rewrite(member: &Member, recorder: &Recorder, range: &KeyRange) -> Option<()> {
    recorded_revision(member, recorder).await?;
    let key = recorder.ask(|history| history.quietest_key(range))?;
    let put = PutRequest { key, ignore_value: true, ignore_lease: true, ..PutRequest::default() };
    let revision = member.call::<PutResponse>("Put", &put).await.ok()?.header?.revision;
    recorder.record(Kind::Rewritten { revision });
    Some(())
}

/// The member's revision, after waiting up to [`HOLD_LIMIT`] for the record to reach it.
pub(super) async fn recorded_revision(member: &Member, recorder: &Recorder) -> Option<i64> {
    let read = RangeRequest { key: "-".into(), serializable: true, ..RangeRequest::default() };
    let revision = member.call::<RangeResponse>("Range", &read).await.ok()?.header?.revision;
    let deadline = Instant::now() + HOLD_LIMIT;
    while recorder.ask(|history| history.revision()) < revision && Instant::now() < deadline {
        sleep(CHECK_EVERY).await;
    }
    Some(revision)
}
