//! Provokes the race between a client's read and its next watch, which random faults would miss.
//!
//! Before a watch starts, one key in its range is rewritten with its current value. An arbitrary
//! value could break a program that decodes it.

use std::collections::HashMap;
use std::time::Duration;

use coracle_api::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use coracle_checks::keys::KeyRange;
use coracle_checks::record::EventKind;
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep, timeout};

use crate::local_cluster::LocalCluster;
use crate::local_cluster::members::Member;
use crate::local_cluster::recorder::{HeldWatch, Recorder};

/// The longest time a watch is held, for example when its member has just lost its leader.
const MAX_HOLD_TIME: Duration = Duration::from_secs(1);
/// The minimum intervals between provoked races on one copy's key range, since a program may
/// respond to each event with a new watch. A watch with a start revision cannot miss the rewrite,
/// so its interval is longer.
const INTERVAL_WITHOUT_REVISION: Duration = Duration::from_millis(250);
const INTERVAL_WITH_REVISION: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Provokes a race for each new watch, until the future is dropped.
pub(super) async fn race_watches(cluster: &LocalCluster, recorder: &Recorder) {
    let (mut held, mut next_races) = (recorder.hold_watches(), HashMap::new());
    let races = stream::poll_fn(|cx| held.poll_recv(cx)).for_each_concurrent(None, |watch| {
        let HeldWatch { recorded, request, .. } = &watch;
        let (range, now) = (KeyRange::new(&request.key, &request.range_end), Instant::now());
        let pause = if request.start_revision == 0 {
            INTERVAL_WITHOUT_REVISION
        } else {
            INTERVAL_WITH_REVISION
        };
        next_races.retain(|_, next| *next > now);
        let race_key = (recorded.copy, range.clone(), pause);
        let is_due = !next_races.contains_key(&race_key);
        next_races.entry(race_key).or_insert(now + pause);
        let member = &cluster.members[recorded.member];
        async move {
            if is_due && member.status().await.is_some_and(|status| status.leader.is_some()) {
                // Ignore a failed rewrite: the report then says that there was nothing to check.
                _ = timeout(MAX_HOLD_TIME, rewrite_key(member, recorder, &range)).await;
            }
            drop(watch);
        }
    });
    races.await;
}

/// Rewrites a key in `range` with its current value, if there is one. `member` has applied the
/// write when this returns.
pub(super) async fn rewrite_key(
    member: &Member,
    recorder: &Recorder,
    range: &KeyRange,
) -> Option<()> {
    recorded_revision(member, recorder).await?;
    let key = recorder.with_history(|history| history.least_active_key(range))?;
    let put = PutRequest { key, ignore_value: true, ignore_lease: true, ..PutRequest::default() };
    let revision = member.call::<PutResponse>("Put", &put).await.ok()?.header?.revision;
    recorder.record(EventKind::Rewritten { revision });
    Some(())
}

/// The member's revision, after waiting up to [`MAX_HOLD_TIME`] for the recording to reach it.
pub(super) async fn recorded_revision(member: &Member, recorder: &Recorder) -> Option<i64> {
    let read = RangeRequest { key: "-".into(), serializable: true, ..RangeRequest::default() };
    let revision = member.call::<RangeResponse>("Range", &read).await.ok()?.header?.revision;
    let deadline = Instant::now() + MAX_HOLD_TIME;
    while recorder.with_history(|history| history.revision()) < revision
        && Instant::now() < deadline
    {
        sleep(CHECK_INTERVAL).await;
    }
    Some(revision)
}
