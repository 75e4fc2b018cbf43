//! Decides whether the cluster at the primary's address continues the history that the standby has.
//!
//! A cluster that was wiped or restored can have the same ID, and can look like one that has merely
//! compacted. Its Raft index gives it away: that never falls, and each revision takes an entry.

use coracle_api::standby::{Promotion, StandbyRole, StandbyStatus};

use crate::api::coraclepb::standby_begin::Data;
use crate::api::coraclepb::standby_stop::Cause;
use crate::api::coraclepb::{KeyWitness, PrimaryPosition, StandbyStop};
use crate::api::mvccpb::event::EventType;
use crate::api::mvccpb::{Event, KeyValue};
use crate::error::Fatal;
use crate::mvcc::Store;

/// How many of the last changes give a [`KeyWitness`].
const WITNESSES: usize = 8;

/// What a member of the primary has reported in three consecutive calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Observation {
    pub cluster_id: u64,
    /// Its applied index, and then its revision in a linearizable read.
    pub position: PrimaryPosition,
    /// Its commit index after that read.
    pub committed: u64,
}

/// What a standby knows of its primary's history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownHistory {
    pub cluster_id: u64,
    /// The last revision that the standby has, read before the primary was observed.
    pub revision: i64,
    pub position: Option<PrimaryPosition>,
}

impl StandbyStop {
    pub(crate) fn new(cause: Cause, detail: String) -> StandbyStop {
        StandbyStop { cause: cause.into(), detail }
    }

    pub(crate) fn other_history(revision: i64) -> StandbyStop {
        let detail = format!("its revision {revision} differs from the standby's");
        StandbyStop::new(Cause::OtherHistory, detail)
    }

    /// The reason for the stop, with what the operator can do.
    pub(crate) fn describe(&self) -> String {
        let event = match self.cause() {
            Cause::OtherCluster => "another cluster is at the primary's address",
            Cause::OlderState => "the primary was wiped or restored",
            Cause::RaisedRevision => "the primary was restored with a raised revision",
            Cause::OtherHistory => "the primary has another history",
            Cause::OtherHash => "the primary's hash differs from the standby's",
        };
        format!(
            "{event} ({}), so the standby keeps its data; continue from it with `coracle ctl \
             standby failover`, or follow that cluster from empty data directories",
            self.detail
        )
    }
}

impl KnownHistory {
    pub(crate) fn check(&self, seen: &Observation) -> Result<(), StandbyStop> {
        let stop = |cause, detail| Err(StandbyStop::new(cause, detail));
        let Observation { cluster_id, position: PrimaryPosition { revision, .. }, committed } =
            *seen;
        if cluster_id != self.cluster_id {
            let detail = format!("its ID is {cluster_id:x}, not {:x}", self.cluster_id);
            return stop(Cause::OtherCluster, detail);
        }
        let earlier = self.position.unwrap_or_default();
        let known = self.revision.max(earlier.revision);
        if revision < known {
            return stop(
                Cause::OlderState,
                format!("its revision fell from {known} to {revision}"),
            );
        }
        let revisions = (revision - earlier.revision).unsigned_abs();
        let entries = committed.saturating_sub(earlier.index);
        if self.position.is_some_and(|it| !it.is_standby) && revisions > entries {
            // A restore starts a new log, so the number of entries says little.
            let detail = format!(
                "its revision rose from {} to {revision}, but its Raft index went from {} to \
                 {committed}",
                earlier.revision, earlier.index
            );
            let is_rewritten = committed < earlier.index && revisions <= committed;
            return stop(
                if is_rewritten { Cause::OlderState } else { Cause::RaisedRevision },
                detail,
            );
        }
        if committed < earlier.index {
            let detail = format!("its Raft index fell from {} to {committed}", earlier.index);
            return stop(Cause::OlderState, detail);
        }
        Ok(())
    }
}

/// What a cluster with data has in common with a Coracle `primary` that was promoted. `None` unless
/// that primary has taken over from this cluster, whose fence is `fenced_by`.
pub(crate) fn relation_to_successor(
    fenced_by: Option<u64>,
    revision: i64,
    primary: &StandbyStatus,
) -> Option<Data> {
    // Its fence proves the relation, because a standby fences only the history that it followed.
    let promotion = promotion_of(primary).filter(|it| Some(it.fence) == fenced_by)?;
    Some(if revision <= promotion.revision { Data::Prefix } else { Data::Diverged })
}

/// Whether `primary` has taken over from this standby's primary, with all of the `known` history.
pub(crate) fn succeeds(known: &KnownHistory, primary: &StandbyStatus) -> bool {
    primary.primary_cluster_id == known.cluster_id
        && promotion_of(primary).is_some_and(|promotion| known.revision <= promotion.revision)
}

pub(crate) fn promotion_of(primary: &StandbyStatus) -> Option<&Promotion> {
    primary.promotion.as_ref().filter(|_| primary.role() == StandbyRole::Promoted)
}

impl KeyWitness {
    pub(crate) fn new(key: &[u8], found: Option<&KeyValue>) -> KeyWitness {
        let checksum = |kv: &KeyValue| {
            let numbers = [kv.create_revision, kv.version, kv.lease].map(i64::to_le_bytes);
            crc32c::crc32c_append(crc32c::crc32c(&kv.value), numbers.as_flattened())
        };
        KeyWitness {
            key: key.to_vec().into(),
            mod_revision: found.map_or(0, |kv| kv.mod_revision),
            checksum: found.map_or(0, checksum),
        }
    }
}

/// The current state of the keys that were changed last.
pub(crate) fn witnesses(store: &Store) -> Result<Vec<KeyWitness>, Fatal> {
    let revision = store.current_revision();
    let mut keys = Vec::new();
    // Compacted revisions are left out, because members remove them at their own pace.
    for changed in (store.compact_revision().max(2)..=revision).rev().take(WITNESSES) {
        let events = store.events_of(changed, 0..1)?.unwrap_or_default();
        keys.extend(events.into_iter().filter_map(|it| it.event.kv).map(|kv| kv.key));
    }
    // The record of a raised revision has no key.
    keys.retain(|key| !key.is_empty());
    keys.sort_unstable();
    keys.dedup();
    let witness = |key: &[u8]| Ok(KeyWitness::new(key, store.value_at(key, revision)?.as_ref()));
    keys.iter().map(|key| witness(key)).collect()
}

/// Compares the events of the revision at which a watch resumes with those that the standby has.
pub(crate) struct Overlap {
    revision: i64,
    compared: u32,
}

impl Overlap {
    pub(crate) fn new(revision: i64) -> Overlap {
        Overlap { revision, compared: 0 }
    }

    /// Whether `events`, the next ones of the revision, are the standby's. With `is_last`, the
    /// standby must have no others.
    pub(crate) fn matches(
        &mut self,
        store: &Store,
        mut events: &[Event],
        is_last: bool,
    ) -> Result<bool, Fatal> {
        let own_from = |sub| store.events_of(self.revision, sub..u32::MAX);
        while !events.is_empty() {
            let own = own_from(self.compared)?.unwrap_or_default();
            let count = own.len().min(events.len());
            if count == 0 || !own.iter().zip(events).all(|(own, it)| is_same(&own.event, it)) {
                return Ok(false);
            }
            events = &events[count..];
            self.compared += count as u32;
        }
        Ok(!is_last || own_from(self.compared)?.is_ok_and(|rest| rest.is_empty()))
    }
}

fn is_same(own: &Event, received: &Event) -> bool {
    own.r#type == received.r#type && own.kv == received.kv
}

/// Whether `event` can be the first change after the current state of `store`.
pub(crate) fn follows(store: &Store, event: &Event) -> bool {
    let Some(kv) = &event.kv else { return false };
    match (event.r#type(), store.live_change(&kv.key)) {
        (EventType::Delete, live) => live.is_some(),
        (EventType::Put, None) => kv.create_revision == kv.mod_revision && kv.version == 1,
        (EventType::Put, Some(live)) => {
            kv.create_revision == live.create_revision && kv.version == live.version + 1
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(revision: i64, committed: u64, is_standby: bool) -> Result<(), Cause> {
        let earlier = PrimaryPosition { index: 1_000, revision: 500, is_standby };
        let known = KnownHistory { cluster_id: 7, revision: 490, position: Some(earlier) };
        let position = PrimaryPosition { index: committed, revision, is_standby: false };
        known.check(&Observation { cluster_id: 7, position, committed }).map_err(|it| it.cause())
    }

    #[test]
    fn a_primary_writes_at_most_one_revision_per_entry() {
        assert_eq!(verdict(500, 1_000, false), Ok(()));
        assert_eq!(verdict(600, 1_100, false), Ok(()));
        assert_eq!(verdict(601, 1_100, false), Err(Cause::RaisedRevision));
        assert_eq!(verdict(1_500, 8, false), Err(Cause::RaisedRevision));
        assert_eq!(verdict(601, 1_100, true), Ok(()), "a standby batches revisions");
    }

    #[test]
    fn a_primary_never_goes_back() {
        assert_eq!(verdict(499, 2_000, false), Err(Cause::OlderState));
        assert_eq!(verdict(500, 999, false), Err(Cause::OlderState));
        assert_eq!(verdict(700, 750, false), Err(Cause::OlderState), "wiped, and written again");
    }
}
