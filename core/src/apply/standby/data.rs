//! Applies the steps that copy the primary's revisions, leases and accounts.

use bytes::Bytes;

use crate::api::coraclepb::{
    AccountChanges, GrantedLease, LeaseChanges, LeaseRecord, PrimaryAuth, SeedState, StagedChanges,
    StagedPublication, StandbyRecord, StandbyStop, StoredChange,
};
use crate::api::mvccpb::Event;
use crate::api::mvccpb::event::EventType;
use crate::apply::ReplicatedState;
use crate::apply::lease::lease_record_key;
use crate::auth::StoredAuth;
use crate::backend::Bucket;
use crate::error::Fatal;
use crate::key_range::KeyRange;
use crate::mvcc::{LeaseMove, Revision};
use crate::standby::assembler::revision_of;
use crate::standby::{StandbyRole, continuity};
use crate::watch::RevisionEvents;

impl ReplicatedState {
    /// Applies whole revisions. At one that cannot follow the current state, the standby stops.
    pub(super) fn replicate(
        &self,
        record: &mut StandbyRecord,
        events: Vec<Event>,
        unix_millis: u64,
    ) -> bool {
        for events in events.chunk_by(|one, next| revision_of(one) == revision_of(next)) {
            let revision = self.store.current_revision();
            if record.staged_attempt != 0 || revision_of(&events[0]) != revision + 1 {
                return false;
            }
            if !continuity::follows(&self.store, &events[0]) {
                record.stop_following(StandbyStop::other_history(revision));
                return false;
            }
            let (mut txn, mut first_lease) = (self.store.write(), None);
            for (event, kv) in events.iter().filter_map(|it| Some((it, it.kv.as_ref()?))) {
                if event.r#type() == EventType::Delete {
                    let detach = &mut |lease, key: &[u8]| {
                        first_lease.get_or_insert(lease);
                        self.lessor.detach(lease, key);
                    };
                    txn.delete_range(&KeyRange::Key(&kv.key), detach);
                } else {
                    let from = txn.put(kv.key.clone(), kv.value.clone(), kv.lease);
                    self.move_to_lease(LeaseMove { key: &kv.key, from, to: kv.lease });
                }
            }
            _ = self.publish(Ok(((), txn.commit())));
            self.timeline.record_revision(unix_millis);
            if events.iter().all(|event| event.r#type() == EventType::Delete) {
                self.doubt_if_empty(first_lease.unwrap_or(0));
            }
        }
        true
    }

    fn move_to_lease(&self, LeaseMove { key, from, to }: LeaseMove<'_>) {
        if from == to {
            return;
        }
        self.lessor.detach(from, key);
        if to != 0 {
            // An event has only the lease's ID, and replication must not wait for its TTL.
            if !self.lessor.exists(to) {
                self.upsert_lease(LeaseRecord::provisional(to));
            }
            self.lessor.attach(to, Bytes::copy_from_slice(key));
        }
    }

    /// The end of a lease has no event of its own, so a revision that empties one may be its end.
    fn doubt_if_empty(&self, id: i64) {
        let emptied = self.lessor.lease_record(id).filter(|_| self.lessor.key_count(id) == 0);
        emptied.into_iter().for_each(|lease| self.upsert_lease(lease.emptied()));
    }

    /// Removes the leases that may have ended with the deletion of their keys. Otherwise their
    /// holders could go on renewing them, and believe that they still have those keys.
    pub(super) fn drop_doubtful_leases(&self, record: &mut StandbyRecord) {
        let doubtful = self.lessor.lease_records().into_iter().filter(LeaseRecord::is_doubtful);
        let (revoked, regrants) = (doubtful.map(|lease| lease.id).collect(), record.regrants);
        self.copy_leases(record, LeaseChanges { revoked, regrants, ..LeaseChanges::default() });
    }

    fn upsert_lease(&self, lease: LeaseRecord) {
        if self.lessor.lease_record(lease.id) != Some(lease) {
            self.lessor.upsert(lease);
            self.store_lease(lease.id);
        }
    }

    /// Whether the staged changes are the first `count` of `attempt`, above the revision `after`.
    fn has_staged(&self, record: &StandbyRecord, attempt: u64, after: i64, count: u64) -> bool {
        let expected = if count == 0 { 0 } else { attempt };
        after == self.store.current_revision()
            && (record.staged_attempt, record.staged_count) == (expected, count)
    }

    pub(super) fn stage(&self, record: &mut StandbyRecord, part: StagedChanges) -> bool {
        let StagedChanges { attempt, after, offset, changes } = part;
        let is_new = |change: &StoredChange| {
            Revision::from_stored_key(&change.revision).is_some_and(|it| it.main > after)
        };
        if !self.has_staged(record, attempt, after, offset) || !changes.iter().all(is_new) {
            return false;
        }
        (record.staged_attempt, record.staged_count) = (attempt, offset + changes.len() as u64);
        self.store.stage(changes.into_iter().map(|it| (it.revision, it.key_value)).collect());
        true
    }

    pub(super) fn discard_staged(&self, record: &mut StandbyRecord) -> Result<(), Fatal> {
        (record.staged_attempt, record.staged_count) = (0, 0);
        self.store.discard_staged()
    }

    pub(super) fn publish_staged(
        &self,
        record: &mut StandbyRecord,
        publication: StagedPublication,
    ) -> Result<bool, Fatal> {
        let StagedPublication { attempt, after, count, revision, compact_revision, seed } =
            publication;
        if !self.has_staged(record, attempt, after, count) || revision < after {
            return Ok(false);
        }
        (record.staged_attempt, record.staged_count) = (0, 0);
        let Some(SeedState { leases, accounts, position }) = seed else {
            let mut first_lease = None;
            self.store.publish_staged(revision, compact_revision, &mut |change| {
                first_lease.get_or_insert(change.from);
                self.move_to_lease(change);
            })?;
            self.doubt_if_empty(first_lease.unwrap_or(0));
            match revision == after + 1 {
                true => self.hub.publish(RevisionEvents::oversized(revision, (Bytes::new(), None))),
                false => self.hub.reset(revision),
            }
            return Ok(true);
        };
        // The permissions come first, so that no client reads the new keys under the old ones.
        accounts.into_iter().for_each(|accounts| self.copy_accounts(record, accounts));
        self.store.publish_staged(revision, compact_revision, &mut |_| ())?;
        self.replace_leases(leases);
        self.hub.reset(revision);
        (record.position, record.verified) = (position, None);
        if record.role() == StandbyRole::Seeding {
            record.role = StandbyRole::Following.into();
        }
        Ok(true)
    }

    fn replace_leases(&self, leases: Vec<GrantedLease>) {
        for former in self.lessor.lease_records() {
            self.backend.delete(Bucket::Lease, lease_record_key(former.id));
        }
        self.lessor
            .restore(leases.iter().copied().map(LeaseRecord::from), self.store.attachments());
        leases.iter().for_each(|lease| self.store_lease(lease.id));
    }

    /// A standby does not see renewals, so its checkpoints would shorten leases after a promotion.
    pub(super) fn clear_lease_checkpoints(&self) {
        for lease in self.lessor.lease_records().into_iter().filter(|it| it.remaining_ttl > 0) {
            self.upsert_lease(LeaseRecord { remaining_ttl: 0, ..lease });
        }
    }

    pub(super) fn copy_leases(&self, record: &mut StandbyRecord, changes: LeaseChanges) {
        let LeaseChanges { granted, revoked, regrants, is_forwarded } = changes;
        for lease in granted {
            record.regrants += u64::from(is_forwarded && self.lessor.exists(lease.id));
            self.upsert_lease(lease.into());
        }
        // A lease that still has keys is removed later, after their deletes have arrived.
        for id in revoked.into_iter().filter(|_| regrants == record.regrants) {
            if self.lessor.key_count(id) == 0 && self.lessor.revoke(id).is_ok() {
                self.backend.delete(Bucket::Lease, lease_record_key(id));
            }
        }
    }

    pub(super) fn copy_accounts(&self, record: &mut StandbyRecord, changes: AccountChanges) {
        let AccountChanges { auth, users, roles, passwords, logged_out, .. } = changes;
        let PrimaryAuth { is_enabled: enabled, revision } = auth.unwrap_or_default();
        self.auth.copy_from(StoredAuth { enabled, revision, users, roles }, &logged_out);
        self.hub.require_recheck();
        (record.auth, record.passwords) = (auth, passwords);
        record.account_changes += 1;
    }

    pub(super) fn own_auth_status(&self) -> PrimaryAuth {
        PrimaryAuth { is_enabled: self.auth.is_enabled(), revision: self.auth.revision() }
    }
}

impl From<GrantedLease> for LeaseRecord {
    fn from(GrantedLease { id, ttl }: GrantedLease) -> LeaseRecord {
        LeaseRecord { id, ttl, remaining_ttl: 0 }
    }
}
