//! A client that is bound to one member, makes one call at a time and records each call with its
//! outcome.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::etcdserverpb::RangeRequest;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use super::messages::{
    delete_request, key_values, put_request, range_request, revision_of, txn_request,
};
use super::recorder::{Recorder, was_never_sent};
use crate::check::{Operation, Outcome, Request, ResponseBody, Write};
use crate::grpc::KvClient;

/// The call timeout. When it expires, the client records the outcome as unknown, which the checker
/// accepts.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// A channel that connects on first use and reconnects after a failure.
pub(super) fn channel(endpoint: &str) -> Result<Channel, tonic::transport::Error> {
    Ok(Endpoint::from_shared(endpoint.to_owned())?.tcp_nodelay(true).connect_lazy())
}

pub(super) struct Client {
    recorder: Arc<Recorder>,
    name: String,
    member: usize,
    kv: KvClient<Channel>,
}

impl Client {
    pub(super) fn new(
        recorder: Arc<Recorder>,
        name: String,
        member: usize,
        endpoint: &str,
    ) -> Result<Client, tonic::transport::Error> {
        Ok(Client { recorder, name, member, kv: KvClient::new(channel(endpoint)?) })
    }

    /// Executes `request`, records it, and returns its outcome.
    pub(super) async fn call(&mut self, request: Request) -> Outcome {
        let process = self.recorder.process_id(self.member);
        let started_at = self.recorder.now();
        let result = self.send(&request).await;
        let completed_at = self.recorder.now();
        let same_process = self.recorder.process_id(self.member) == process;
        let outcome = match result {
            Ok((revision, answer)) => Outcome::Completed { revision, response: answer },
            Err(status) => {
                self.recorder.record_failure(&status);
                if was_never_sent(&status) { Outcome::Rejected } else { Outcome::Unknown }
            }
        };
        self.recorder.record_operation(Operation {
            client: self.name.clone(),
            process: same_process.then_some(process),
            request,
            started_at,
            completed_at,
            outcome: outcome.clone(),
        });
        outcome
    }

    async fn send(&mut self, request: &Request) -> Result<(i64, ResponseBody), Status> {
        match request {
            Request::Read { key, range_end, serializable } => {
                self.read(range_request(key, range_end, 0, *serializable)).await
            }
            Request::ReadAtRevision { key, range_end, at } => {
                self.read(range_request(key, range_end, *at, false)).await
            }
            Request::Write { guard: None, writes } if writes.len() == 1 => {
                self.write(&writes[0]).await
            }
            Request::Write { guard, writes } => {
                let request = txn_request(guard.as_ref(), writes);
                let response = with_call_timeout(self.kv.txn(request)).await?;
                let revision = revision_of(response.header)?;
                let answers = response.responses.into_iter().map(key_values);
                let answers = answers.collect::<Result<Vec<_>, Status>>()?;
                let answer = if response.succeeded {
                    ResponseBody::Written { previous: answers }
                } else {
                    ResponseBody::GuardFailed { current: answers.into_iter().flatten().next() }
                };
                Ok((revision, answer))
            }
        }
    }

    async fn read(&mut self, request: RangeRequest) -> Result<(i64, ResponseBody), Status> {
        let response = with_call_timeout(self.kv.range(request)).await?;
        let answer = ResponseBody::Read { kvs: response.kvs, count: response.count };
        Ok((revision_of(response.header)?, answer))
    }

    async fn write(&mut self, write: &Write) -> Result<(i64, ResponseBody), Status> {
        let (header, previous) = match write {
            Write::Put { key, value } => {
                let response = with_call_timeout(self.kv.put(put_request(key, value))).await?;
                (response.header, response.prev_kv.into_iter().collect())
            }
            Write::Delete { key, range_end } => {
                let request = delete_request(key, range_end);
                let response = with_call_timeout(self.kv.delete_range(request)).await?;
                (response.header, response.prev_kvs)
            }
        };
        Ok((revision_of(header)?, ResponseBody::Written { previous: vec![previous] }))
    }
}

async fn with_call_timeout<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(CALL_TIMEOUT, call).await {
        Ok(response) => Ok(response?.into_inner()),
        Err(_) => Err(Status::new(Code::DeadlineExceeded, "no answer in time")),
    }
}
