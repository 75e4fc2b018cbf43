//! Applies lease commands: changes the replicated part of the lessor and the stored records, and
//! deletes the keys of a revoked lease.

use bytes::Bytes;
use prost::Message;

use super::ReplicatedState;
use crate::api::coraclepb::LeaseRecord;
use crate::api::etcdserverpb as pb;
use crate::api::reply::{Outcome, Reply, Revocation};
use crate::backend::{Bucket, Contents};
use crate::error::{Error, Fatal};
use crate::key_range::KeyRange;
use crate::mvcc::CommittedTxn;

/// Reads the stored leases.
pub(super) fn load_records(contents: &dyn Contents) -> Result<Vec<LeaseRecord>, Fatal> {
    let decode = |(_, value): (Bytes, Bytes)| {
        LeaseRecord::decode(value)
            .map_err(|error| Fatal::Backend(format!("a stored lease: {error}")))
    };
    contents.all_entries(Bucket::Lease)?.into_iter().map(decode).collect()
}

impl ReplicatedState {
    pub(super) fn lease_grant(&self, request: &pb::LeaseGrantRequest) -> Outcome {
        self.lessor.grant(request.id, request.ttl)?;
        self.store_lease(request.id);
        Ok(Reply::LeaseGrant(pb::LeaseGrantResponse {
            header: None,
            id: request.id,
            ttl: request.ttl,
            error: String::new(),
        }))
    }

    /// Deletes the lease and its keys, in key order and in one revision. LEASE-04.
    pub(super) fn lease_revoke(
        &self,
        request: &pb::LeaseRevokeRequest,
    ) -> Result<Result<(Revocation, CommittedTxn), Error>, Fatal> {
        let keys = match self.lessor.revoke(request.id) {
            Ok(keys) => keys,
            Err(error) => return Ok(Err(error)),
        };
        self.backend.delete(Bucket::Lease, lease_record_key(request.id));
        let mut txn = self.store.write();
        let mut deleted = 0;
        for key in keys {
            deleted += txn.delete_range(&KeyRange::new(&key, b""), &mut |_, _| {}) as u64;
        }
        let committed = txn.commit();
        let header = super::header(committed.revision);
        Ok(Ok((Revocation { response: pb::LeaseRevokeResponse { header }, deleted }, committed)))
    }

    pub(super) fn lease_checkpoint(
        &self,
        index: u64,
        request: &pb::LeaseCheckpointRequest,
    ) -> Outcome {
        for checkpoint in &request.checkpoints {
            self.lessor.checkpoint(checkpoint.id, checkpoint.remaining_ttl);
            self.lessor.set_checkpoint_index(checkpoint.id, index);
            self.store_lease(checkpoint.id);
        }
        Ok(Reply::LeaseCheckpoint)
    }

    pub(super) fn store_lease(&self, id: i64) {
        if let Some(record) = self.lessor.lease_record(id) {
            self.backend.put(Bucket::Lease, lease_record_key(id), record.encode_to_vec().into());
        }
    }
}

pub(super) fn lease_record_key(id: i64) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}
