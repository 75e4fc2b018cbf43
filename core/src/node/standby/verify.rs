//! Proves that the standby is exact, by comparing the primary's own hash with its hash.

use std::time::Duration;

use super::client::{Endpoint, path};
use super::context::{Context, POLL_INTERVAL, Problem};
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::standby_stop::Cause;
use crate::api::coraclepb::{StandbyStop, StandbyVerification};
use crate::api::etcdserverpb::{HashKvRequest, HashKvResponse};
use crate::error::Error;
use crate::mvcc::HashKvSteps;
use crate::platform::run_in_steps;

/// The primary reads its whole store for a hash.
const HASH_TIMEOUT: Duration = Duration::from_mins(10);
const MIN_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_hours(1);
/// How many rounds must find no member with the standby's hash. While etcd compacts a store without
/// live keys, its hash depends on its progress.
const MISMATCHES_BEFORE_STOP: u32 = 2;

/// Spaces out the hashes that have proved nothing.
#[derive(Default)]
pub(super) struct Backoff {
    delay: Duration,
    due_at: Duration,
}

impl Backoff {
    pub(super) fn is_due(&self, now: Duration) -> bool {
        now >= self.due_at
    }

    pub(super) fn record_failure(&mut self, now: Duration) {
        self.delay = (self.delay * 2).clamp(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        self.due_at = now + self.delay;
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal {
        revision: i64,
    },
    Different {
        revision: i64,
    },
    /// The two have no revision and compact revision in common.
    Inconclusive,
}

/// Compares after each seed, and then once per `--compare-interval`, until the hashes differ.
///
/// A comparison outlives the session: etcd stalls writes while it hashes, which can end a session,
/// and the next one must not make it start over.
pub(super) async fn run(context: &Context, term: u64) -> StandbyStop {
    let (mut backoff, mut mismatches) = (Backoff::default(), 0);
    loop {
        let (interval, now) =
            (context.config.compare_interval, context.cluster_clock.cluster_time());
        let age = |it: StandbyVerification| Duration::from_millis(now.abs_diff(it.unix_millis));
        let is_due =
            context.record().verified.is_none_or(|it| !interval.is_zero() && age(it) >= interval);
        let followed = context.progress.lock().verified;
        if let Some(index) = followed.filter(|_| is_due && backoff.is_due(context.clock.now())) {
            match verify(context, term, context.client.at(index)).await {
                Ok(Comparison::Equal { .. }) => (backoff, mismatches) = (Backoff::default(), 0),
                Ok(Comparison::Different { revision })
                    if mismatches + 1 >= MISMATCHES_BEFORE_STOP =>
                {
                    return StandbyStop::new(Cause::OtherHash, format!("at revision {revision}"));
                }
                compared => {
                    mismatches += u32::from(matches!(compared, Ok(Comparison::Different { .. })));
                    let result = format!("{compared:?}");
                    crate::log!(info, result, "the hashes are compared again later");
                    backoff.record_failure(context.clock.now());
                }
            }
        }
        context.runtime.sleep(POLL_INTERVAL / 4).await;
    }
}

/// Compares with `first`. If that differs, any other member may vouch for the standby, because the
/// members of etcd 3.5.0 to 3.5.2 can diverge from each other.
async fn verify(context: &Context, term: u64, first: Endpoint<'_>) -> Result<Comparison, Problem> {
    let mut compared = compare(context, first, context.revision()).await?;
    let mut diverged_endpoint = String::new();
    for other in context.client.all().filter(|other| other.index != first.index) {
        if matches!(compared, Comparison::Different { .. })
            && other.read_revision(0).await.is_ok()
            && let Ok(equal @ Comparison::Equal { .. }) =
                compare(context, other, context.revision()).await
        {
            (compared, diverged_endpoint) = (equal, first.url().to_owned());
        }
    }
    if let Comparison::Equal { revision } = compared {
        crate::log!(info, revision, "the standby's hash equals the primary's");
        let unix_millis = context.cluster_clock.cluster_time();
        let verified = StandbyVerification { revision, unix_millis, diverged_endpoint };
        context.propose(term, Step::Verified(verified)).await?;
    }
    Ok(compared)
}

/// Compares the hashes at `revision` or, if that is compacted, at the primary's current revision.
pub(super) async fn compare(
    context: &Context,
    endpoint: Endpoint<'_>,
    revision: i64,
) -> Result<Comparison, Problem> {
    // At its compact revision, etcd fails, or returns the hash from before the compaction.
    let is_compacted = revision > 1 && endpoint.compaction_after(revision - 1).await?.is_some();
    let request = HashKvRequest { revision: if is_compacted { 0 } else { revision } };
    let theirs: HashKvResponse =
        match endpoint.with_timeout(HASH_TIMEOUT).call(path::HASH_KV, request).await {
            Err(failure) if failure.is(&Error::Compacted) => return Ok(Comparison::Inconclusive),
            response => response?,
        };
    let revision = match [request.revision, theirs.hash_revision].into_iter().find(|it| *it != 0) {
        Some(revision) => revision,
        None => theirs.header.unwrap_or_default().revision,
    };
    _ = context
        .runtime
        .timeout(POLL_INTERVAL, context.wait_until(|| context.revision() >= revision))
        .await;
    let store = context.state.store.clone();
    let mut steps = HashKvSteps::new(revision).with_compact_revision(theirs.compact_revision);
    let own = run_in_steps(&context.backend_worker, move || steps.step(&store)).await;
    Ok(match context.or_stop(own)? {
        Ok(own) if own.hash == theirs.hash => Comparison::Equal { revision },
        Ok(_) => Comparison::Different { revision },
        Err(_) => Comparison::Inconclusive,
    })
}
