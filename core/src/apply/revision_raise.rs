//! `RevisionRaise`: completes a [recovery](crate::recovery).

use super::ReplicatedState;
use crate::api::coraclepb::RevisionRaise;
use crate::api::mvccpb::KeyValue;
use crate::error::Fatal;
use crate::key_range::KeyRange;
use crate::protocol;
use crate::recovery::MAX_REVISION;

impl ReplicatedState {
    /// Applies `raise`. Applying it again changes nothing, so a leader can retry it.
    pub(crate) fn raise_revision(&self, raise: RevisionRaise) -> Result<(), Fatal> {
        self.members.protocol.set(protocol::RECOVERY)?;
        let may_raise = self.prepare_standby_for(&raise);
        if may_raise && (self.store.current_revision() + 1..=MAX_REVISION).contains(&raise.revision)
        {
            self.recoveries.record_raised_revision(raise.revision);
            self.store.skip_to_revision(raise.revision);
            if raise.committed_revision != 0 {
                // A client has seen the revision at which it compacted, so that one was committed.
                self.rewrite_keys_after(
                    raise.committed_revision.max(self.store.compact_revision()),
                )?;
            }
            let revision = self.store.current_revision();
            let compacted = self.store.compact(revision);
            compacted.map_err(|it| Fatal::Invariant(format!("compaction at {revision}: {it}")))?;
            self.hub.reset(revision);
        }
        self.recoveries.complete(raise);
        Ok(())
    }

    /// Moves the keys that were written after the revision `committed` to new revisions, in order.
    ///
    /// A survivor cannot tell whether the last entries of its log were committed. If they were,
    /// dropping them would lose acknowledged writes. If not, the lost members have given their
    /// revisions to other writes, and a key must not keep such a revision as its fencing token.
    fn rewrite_keys_after(&self, committed: i64) -> Result<(), Fatal> {
        let read = |key: &[u8]| self.store.value_at(key, self.store.current_revision());
        let mut order = Vec::new();
        for key in self.store.keys_changed_after(committed) {
            let Some(kv) = read(&key)?.filter(|kv| kv.mod_revision > committed) else { continue };
            let is_new = kv.create_revision > committed;
            order.push((if is_new { kv.create_revision } else { kv.mod_revision }, key));
        }
        order.sort_unstable();
        for (_, key) in order {
            let Some(KeyValue { value, lease, create_revision, .. }) = read(&key)? else {
                continue;
            };
            if create_revision > committed {
                let mut txn = self.store.write();
                // The key stays attached to its lease, because it is put again at once.
                txn.delete_range(&KeyRange::Key(&key), &mut |_, _| ());
                txn.commit();
            }
            let mut txn = self.store.write();
            txn.put(key, value, lease);
            txn.commit();
        }
        Ok(())
    }
}
