//! The writes of the KV service, which go through the log.

use std::sync::Arc;

use super::admission::WriteAdmission;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::identity::Identity;
use crate::api::reply::{Outcome, Reply};
use crate::api::{etcdserverpb as pb, validate};
use crate::apply::{self};
use crate::auth::{AuthStore, Caller};
use crate::backend::Backend;
use crate::error::Error;
use crate::metrics::NodeMetrics;
use crate::mvcc::Store;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::header::HeaderBuilder;
use crate::node::request_path::propose::unexpected_reply;
use crate::node::request_path::router::Router;
use crate::node::response::budget::{Reservation, ResponseBudget};
use crate::node::task::compaction::Compactor;
use crate::node::task::quota::QuotaGuard;
use crate::platform::{Clock, Runtime};
use crate::quota::{put_cost, txn_cost};
use crate::raft::StateMachineContext;
use crate::trace::Trace;

/// The KV service. Its reads are in `range.rs` and `range_stream.rs`.
pub struct KvService {
    pub(super) headers: Arc<HeaderBuilder>,
    pub(super) router: Arc<Router>,
    pub(super) authenticator: Arc<Authenticator>,
    admission: Arc<WriteAdmission>,
    quota_guard: Arc<QuotaGuard>,
    compactor: Arc<Compactor>,
    pub(super) auth: Arc<AuthStore>,
    pub(super) backend: Arc<Backend>,
    pub(super) store: Arc<Store>,
    pub(super) config: Arc<NodeConfig>,
    pub(super) runtime: Runtime,
    pub(super) clock: Clock,
    pub(super) shared: Arc<StateMachineContext>,
    pub(super) response_budget: Arc<ResponseBudget>,
    pub(super) failure_policy: Arc<StorageFailurePolicy>,
    pub(super) trace: Trace,
    pub(super) metrics: Arc<NodeMetrics>,
}

impl KvService {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        router: &Arc<Router>,
        admission: &Arc<WriteAdmission>,
        quota_guard: &Arc<QuotaGuard>,
        compactor: &Arc<Compactor>,
    ) -> Arc<Self> {
        Arc::new(KvService {
            headers: path.headers.clone(),
            router: router.clone(),
            authenticator: path.authenticator.clone(),
            admission: admission.clone(),
            quota_guard: quota_guard.clone(),
            compactor: compactor.clone(),
            auth: handles.state.auth.clone(),
            backend: handles.state.backend.clone(),
            store: handles.state.store.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            shared: handles.shared.clone(),
            response_budget: handles.response_budget.clone(),
            failure_policy: handles.failure_policy.clone(),
            trace: handles.trace.clone(),
            metrics: handles.metrics.clone(),
        })
    }

    /// KV.Put. PUT-01 to PUT-04.
    pub async fn put(
        &self,
        by: &Caller,
        request: pb::PutRequest,
    ) -> Result<pb::PutResponse, Error> {
        validate::check_put(&request)?;
        self.quota_guard.check_quota(by, put_cost(&request)).await?;
        let who = self.authenticator.identify(by).await?;
        match self.router.write(by, &who, CommandRequest::Put(request)).await? {
            Reply::Put(mut response) => {
                response.header = Some(self.headers.at_revision(header_revision(&response.header)));
                Ok(response)
            }
            other => Err(unexpected_reply(other)),
        }
    }

    /// KV.DeleteRange. DEL-01, DEL-02.
    pub async fn delete_range(
        &self,
        by: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Error> {
        Ok(self.write_delete_range(by, request).await?.0)
    }

    /// Executes a DeleteRange. Also returns the memory reservation for the response, if it may be
    /// long.
    pub(super) async fn write_delete_range(
        &self,
        by: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<(pb::DeleteRangeResponse, Option<Reservation>), Error> {
        validate::check_delete_range(&request)?;
        let (who, request) =
            (self.authenticator.identify(by).await?, CommandRequest::DeleteRange(request));
        let reservation = self.admission.admit(&who, &request).await?;
        match self.router.write(by, &who, request).await? {
            Reply::DeleteRange(mut response) => {
                response.header = Some(self.headers.at_revision(header_revision(&response.header)));
                Ok((response, reservation))
            }
            other => Err(unexpected_reply(other)),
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

    /// Executes a transaction in which the host has guarded writes with compares. If it has a
    /// single put, only that key and value count towards the size limit, so that the compares do
    /// not make a value too large that a plain put accepts.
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
        // A transaction without puts may free space, so it is exempt from the quota check (MNT-02).
        let cost = txn_cost(&request);
        if cost > 0 {
            self.quota_guard.check_quota(by, cost).await?;
        }
        let (who, request) = (self.authenticator.identify(by).await?, CommandRequest::Txn(request));
        let reservation = self.admission.admit(&who, &request).await?;
        match self.router.write_with_limit(max_bytes, by, &who, request).await? {
            Reply::Txn(mut response) => {
                response.header = Some(self.headers.at_revision(header_revision(&response.header)));
                Ok((response, reservation))
            }
            other => Err(unexpected_reply(other)),
        }
    }

    /// Proposes a cleanup transaction on behalf of the caller `by`, with internal permissions.
    /// `request` must contain no reads.
    pub(super) async fn propose_cleanup(&self, by: &Caller, request: pb::TxnRequest) -> Outcome {
        self.router.write(by, &Identity::Internal, CommandRequest::Txn(request)).await
    }

    /// KV.Compact. CMP-01 to CMP-03. With `physical`, returns when this member has freed the space.
    pub async fn compact(
        &self,
        by: &Caller,
        request: pb::CompactionRequest,
    ) -> Result<pb::CompactionResponse, Error> {
        let physical = request.physical;
        let who = self.authenticator.identify(by).await?;
        let mut response =
            match self.router.write(by, &who, CommandRequest::Compaction(request)).await? {
                Reply::Compaction(response) => response,
                other => return Err(unexpected_reply(other)),
            };
        if physical {
            self.compactor.finish_compaction().await?;
        }
        response.header = Some(self.headers.at_revision(header_revision(&response.header)));
        Ok(response)
    }
}

/// The revision in a response's header.
fn header_revision(header: &Option<pb::ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}
