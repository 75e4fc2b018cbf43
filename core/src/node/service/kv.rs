//! The writes of the KV service, which go through the log.

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb as pb;
use crate::api::validate;
use crate::apply::{self, Reply};
use crate::auth::Caller;
use crate::error::{Error, Fatal};
use crate::node::Node;
use crate::node::propose::mismatch;
use crate::node::response_budget::Reservation;
use crate::quota::{put_cost, txn_cost};

impl Node {
    /// KV.Put. PUT-01 to PUT-04.
    pub async fn put(
        &self,
        by: &Caller,
        request: pb::PutRequest,
    ) -> Result<pb::PutResponse, Error> {
        validate::check_put(&request)?;
        self.check_quota(put_cost(&request)).await?;
        let who = self.identify(by).await?;
        match self.propose(&who, CommandRequest::Put(request)).await? {
            Reply::Put(mut response) => {
                response.header = Some(self.header(revision_of(&response.header)));
                Ok(response)
            }
            other => Err(mismatch(other)),
        }
    }

    /// KV.DeleteRange. DEL-01, DEL-02.
    pub async fn delete_range(
        &self,
        by: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Error> {
        Ok(self.write_deletion(by, request).await?.0)
    }

    /// Also returns the response's share of the memory, if it may be long.
    pub(super) async fn write_deletion(
        &self,
        by: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<(pb::DeleteRangeResponse, Option<Reservation>), Error> {
        validate::check_delete_range(&request)?;
        let (who, request) = (self.identify(by).await?, CommandRequest::DeleteRange(request));
        let share = self.admit(&who, &request).await?;
        match self.propose(&who, request).await? {
            Reply::DeleteRange(mut response) => {
                response.header = Some(self.header(revision_of(&response.header)));
                Ok((response, share))
            }
            other => Err(mismatch(other)),
        }
    }

    /// KV.Txn. TXN-01 to TXN-12. A transaction that only reads does not enter the log.
    pub async fn txn(
        &self,
        by: &Caller,
        request: pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Error> {
        match apply::is_read_only(&request) {
            true => self.read_only_txn(by, &request).await,
            false => Ok(self.write_txn(by, request, self.config.max_request_bytes).await?.0),
        }
    }

    /// A transaction that the host has built around writes. If it has a single put, only that key
    /// and value count as its size, so that every value that a put has stored can be written again.
    pub async fn guarded_write(
        &self,
        by: &Caller,
        request: pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Error> {
        if let [only] = &request.success[..]
            && let Some(pb::request_op::Request::RequestPut(put)) = &only.request
            && put.key.len() + put.value.len() <= self.config.max_request_bytes
        {
            return Ok(self.write_txn(by, request, usize::MAX).await?.0);
        }
        self.txn(by, request).await
    }

    pub(super) async fn write_txn(
        &self,
        by: &Caller,
        request: pb::TxnRequest,
        max_bytes: usize,
    ) -> Result<(pb::TxnResponse, Option<Reservation>), Error> {
        validate::check_txn(&request, self.config.max_txn_ops)?;
        // A transaction without puts may free space, so it passes without this check (MNT-02).
        let cost = txn_cost(&request);
        if cost > 0 {
            self.check_quota(cost).await?;
        }
        let (who, request) = (self.identify(by).await?, CommandRequest::Txn(request));
        let share = self.admit(&who, &request).await?;
        match self.propose_up_to(max_bytes, &who, request).await? {
            Reply::Txn(mut response) => {
                response.header = Some(self.header(revision_of(&response.header)));
                Ok((response, share))
            }
            other => Err(mismatch(other)),
        }
    }

    /// KV.Compact. CMP-01 to CMP-03. With `physical`, returns when this member has freed the space.
    pub async fn compact(
        &self,
        by: &Caller,
        request: pb::CompactionRequest,
    ) -> Result<pb::CompactionResponse, Error> {
        let physical = request.physical;
        let who = self.identify(by).await?;
        let mut response = match self.propose(&who, CommandRequest::Compaction(request)).await? {
            Reply::Compaction(response) => response,
            other => return Err(mismatch(other)),
        };
        if physical {
            self.finish_compaction().await?;
        }
        response.header = Some(self.header(revision_of(&response.header)));
        Ok(response)
    }

    /// After a failed read of the storage, stops the node or has it repair the damage.
    pub(in crate::node) fn or_stop<T>(&self, result: Result<T, Fatal>) -> Result<T, Error> {
        result.map_err(|fatal| self.healing.report(fatal))
    }
}

/// The revision in a response's header.
fn revision_of(header: &Option<pb::ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}
