//! The clients for one server, which execute the operations.

use anyhow::{Context, Result};
use bytes::Bytes;
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::mvccpb::Event;
use tokio_stream::iter;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

use super::Protocol;
use super::auth::AuthSession;
use super::json::JsonClient;
use super::leases::LeaseAliases;
use super::operation::{OWN_PEER_URL, Operation, Outcome, ReceivedEvents};
use super::watch::{Expectation, WatchStream};
use crate::cli::{Line, Program, Shell};
use crate::cluster::{Cluster, wait_for_membership_change};
use crate::grpc::{ClusterClient, KvClient, LeaseClient, MaintenanceClient};
use crate::wait::{DEADLINE, eventually_async};

/// A server and this test's connections to it.
pub struct Server {
    /// The server's name in messages.
    pub name: &'static str,
    channel: Channel,
    kv: KvClient<Channel>,
    lease: LeaseClient<Channel>,
    cluster: ClusterClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
    address: String,
    peer_url: String,
    member_id: u64,
    /// Maps lease aliases to the ids that this server chose.
    pub leases: LeaseAliases,
    /// The last compacted revision.
    compacted: Option<i64>,
    json: JsonClient,
    /// Runs command lines against this server.
    pub shell: Shell,
    auth_session: AuthSession,
    streams: Vec<WatchStream>,
}

impl Server {
    /// Connects to the first member of `cluster`, with `streams` watch streams.
    pub async fn connect(name: &'static str, cluster: &Cluster, streams: usize) -> Result<Server> {
        let channel = Endpoint::from_shared(cluster.endpoint(0))?
            .timeout(DEADLINE)
            .tcp_nodelay(true)
            .connect()
            .await
            .context("connecting to a healthy member")?;
        let watch_channel = Endpoint::from_shared(cluster.endpoint(0))?.connect().await?;
        let mut clients = Server {
            name,
            kv: KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX),
            lease: LeaseClient::new(channel.clone()),
            cluster: ClusterClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel),
            address: cluster.client_address(0),
            peer_url: format!("http://{}", cluster.peer_address(0)),
            member_id: 0,
            leases: LeaseAliases::default(),
            compacted: None,
            json: JsonClient::new(cluster)?,
            shell: Shell::new(cluster)?,
            auth_session: AuthSession::new(cluster).await?,
            streams: (0..streams).map(|_| WatchStream::open(watch_channel.clone())).collect(),
            channel: watch_channel,
        };
        let status = clients.maintenance.status(StatusRequest {}).await?.into_inner();
        clients.member_id = status.header.context("a status has a header")?.member_id;
        Ok(clients)
    }

    /// Executes `operation`; returns the response with lease ids replaced by their aliases.
    ///
    /// # Errors
    /// If the response violates the protocol. An error response is a normal result.
    pub async fn execute(&mut self, operation: &Operation, protocol: Protocol) -> Result<Outcome> {
        let mut operation = operation.clone();
        self.leases.to_server(&mut operation);
        let picks_id = matches!(&operation, Operation::LeaseGrant(request) if request.id == 0);
        let mut outcome = match operation {
            Operation::WatchCreate { .. }
            | Operation::WatchCancel { .. }
            | Operation::WatchProgress { .. }
            | Operation::WatchReset { .. } => self.execute_watch(operation).await?,
            Operation::AwaitAbsence(key) => self.await_absence(key).await?,
            Operation::Auth { caller, call } => {
                self.auth_session.execute(protocol, &caller, &call).await?
            }
            operation => self.call_when_ready(operation, protocol).await?,
        };
        // A lease whose id the server has just chosen has no alias yet.
        if !picks_id {
            self.leases.from_server(&mut outcome);
        }
        Ok(outcome)
    }

    /// Runs `line`, which performs the operation `equivalent`, with `program`.
    pub fn run(
        &mut self,
        program: Program,
        line: &Line,
        equivalent: &Operation,
    ) -> Result<Outcome> {
        let output = Outcome::CommandOutput(self.shell.run(program, line)?);
        if let (Operation::Compact(request), true) = (equivalent, output.is_ok()) {
            self.compacted = Some(request.revision);
        }
        Ok(output)
    }

    /// Watches through the JSON gateway until `expectation` is met; returns the first response and
    /// the events of the others.
    pub async fn json_watch(
        &mut self,
        request: WatchCreateRequest,
        expectation: Expectation,
    ) -> Result<(WatchResponse, ReceivedEvents)> {
        let responses = self.json.watch(request, |responses| match expectation {
            _ if responses.is_empty() => false,
            Expectation::Events(count) => {
                responses.iter().map(|one| one.events.len()).sum::<usize>() >= count
            }
            _ => responses.iter().any(|response| response.canceled),
        });
        let mut responses = responses.await?.into_iter();
        let created = responses.next().context("a first response")?;
        let mut received =
            ReceivedEvents { stream: 0, watch_id: 0, events: Vec::new(), canceled: None };
        for response in responses {
            match response.canceled {
                true => received.canceled = Some(response),
                false => received.events.extend(response.events),
            }
        }
        Ok((created, received))
    }

    /// Sends a request. Before a membership change, waits until etcd is ready for it, because etcd
    /// may drop a change that closely follows another (DIFF-M2).
    async fn call_when_ready(
        &mut self,
        operation: Operation,
        protocol: Protocol,
    ) -> Result<Outcome> {
        let may_be_dropped = matches!(
            operation,
            Operation::MemberAdd(_)
                | Operation::MemberRemove(_)
                | Operation::MemberUpdate(_)
                | Operation::MemberPromote(_)
        );
        if may_be_dropped {
            wait_for_membership_change(&self.address)?;
        }
        self.call(operation, protocol).await
    }

    async fn call(&mut self, operation: Operation, protocol: Protocol) -> Result<Outcome> {
        let compaction = match &operation {
            Operation::Compact(request) => Some(request.revision),
            _ => None,
        };
        let in_json = match protocol {
            Protocol::Json => self.json.call(&operation).await,
            Protocol::Grpc => None,
        };
        let outcome = match in_json {
            Some(outcome) => outcome?,
            None => self.call_grpc(operation).await,
        };
        if matches!(outcome, Outcome::Compact(_)) {
            self.compacted = compaction;
        }
        Ok(outcome)
    }

    async fn call_grpc(&mut self, operation: Operation) -> Outcome {
        match operation {
            Operation::Range(request) => to_outcome(self.kv.range(request).await, Outcome::Range),
            Operation::Put(request) => to_outcome(self.kv.put(request).await, Outcome::Put),
            Operation::DeleteRange(request) => {
                to_outcome(self.kv.delete_range(request).await, Outcome::DeleteRange)
            }
            Operation::Txn(request) => to_outcome(self.kv.txn(request).await, Outcome::Txn),
            Operation::Compact(request) => {
                to_outcome(self.kv.compact(request).await, Outcome::Compact)
            }
            Operation::LeaseGrant(request) => {
                to_outcome(self.lease.lease_grant(request).await, Outcome::LeaseGrant)
            }
            Operation::LeaseRevoke(request) => {
                to_outcome(self.lease.lease_revoke(request).await, Outcome::LeaseRevoke)
            }
            Operation::LeaseKeepAlive(request) => self.keep_alive(request).await,
            Operation::LeaseTimeToLive(request) => {
                to_outcome(self.lease.lease_time_to_live(request).await, Outcome::LeaseTimeToLive)
            }
            Operation::LeaseLeases => {
                let request = LeaseLeasesRequest {};
                to_outcome(self.lease.lease_leases(request).await, Outcome::LeaseLeases)
            }
            other => self.call_cluster(other).await,
        }
    }

    async fn call_cluster(&mut self, operation: Operation) -> Outcome {
        match operation {
            Operation::HashKv(request) => {
                to_outcome(self.maintenance.hash_kv(request).await, Outcome::HashKv)
            }
            Operation::Status => {
                to_outcome(self.maintenance.status(StatusRequest {}).await, Outcome::Status)
            }
            Operation::Defragment => {
                let request = DefragmentRequest {};
                to_outcome(self.maintenance.defragment(request).await, Outcome::Defragment)
            }
            Operation::Alarm { action, alarm } => {
                let request = AlarmRequest {
                    action: action as i32,
                    member_id: self.member_id,
                    alarm: alarm as i32,
                };
                to_outcome(self.maintenance.alarm(request).await, Outcome::Alarm)
            }
            Operation::MoveLeader(request) => {
                to_outcome(self.maintenance.move_leader(request).await, Outcome::MoveLeader)
            }
            Operation::MemberList(request) => {
                to_outcome(self.cluster.member_list(request).await, Outcome::MemberList)
            }
            Operation::MemberAdd(mut request) => {
                self.substitute_peer_url(&mut request.peer_ur_ls);
                to_outcome(self.cluster.member_add(request).await, Outcome::MemberAdd)
            }
            Operation::MemberRemove(request) => {
                to_outcome(self.cluster.member_remove(request).await, Outcome::MemberRemove)
            }
            Operation::MemberUpdate(request) => {
                to_outcome(self.cluster.member_update(request).await, Outcome::MemberUpdate)
            }
            Operation::MemberPromote(request) => {
                to_outcome(self.cluster.member_promote(request).await, Outcome::MemberPromote)
            }
            other => unreachable!("{other:?} is executed elsewhere"),
        }
    }

    fn substitute_peer_url(&self, urls: &mut [String]) {
        for url in urls.iter_mut().filter(|url| *url == OWN_PEER_URL) {
            *url = self.peer_url.clone();
        }
    }

    /// Renews a lease once, on a new stream.
    async fn keep_alive(&mut self, request: LeaseKeepAliveRequest) -> Outcome {
        let reply = async {
            let stream = self.lease.lease_keep_alive(iter([request])).await?;
            let reply = stream.into_inner().message().await?;
            reply.map(Response::new).ok_or_else(|| Status::unknown("the stream ended"))
        };
        to_outcome(reply.await, Outcome::LeaseKeepAlive)
    }

    /// Reads `key` until it does not exist.
    async fn await_absence(&mut self, key: Bytes) -> Result<Outcome> {
        eventually_async("the deletion of a key", async || {
            let request = RangeRequest { key: key.clone(), ..Default::default() };
            let reply = self.kv.range(request).await?.into_inner();
            Ok((reply.count == 0).then_some(Outcome::Range(reply)))
        })
        .await
    }

    async fn execute_watch(&mut self, operation: Operation) -> Result<Outcome> {
        Ok(match operation {
            Operation::WatchCreate { stream, request } => {
                let ignored = self.compacted.filter(|revision| *revision == request.start_revision);
                Outcome::Watch(self.streams[stream].create(request, ignored).await?)
            }
            Operation::WatchCancel { stream, watch_id } => {
                match self.streams[stream].cancel(watch_id).await? {
                    Some(canceled) => Outcome::Watch(canceled),
                    None => Outcome::Done,
                }
            }
            Operation::WatchProgress { stream } => {
                Outcome::Progress(self.streams[stream].progress().await?)
            }
            Operation::WatchReset { stream } => {
                self.streams[stream] = WatchStream::open(self.channel.clone());
                Outcome::Done
            }
            other => unreachable!("{other:?} is executed elsewhere"),
        })
    }

    /// Waits until a watcher meets `expectation`, and drains its events; see
    /// [`WatchStream::take_events`].
    pub async fn take_events(
        &mut self,
        stream: usize,
        watch_id: i64,
        expectation: Expectation,
    ) -> Result<(Vec<Event>, Option<WatchResponse>)> {
        self.streams[stream].take_events(watch_id, expectation).await
    }
}

/// Converts a gRPC result to an [`Outcome`]; `wrap` converts the message of a successful call.
fn to_outcome<T>(reply: Result<Response<T>, Status>, wrap: impl FnOnce(T) -> Outcome) -> Outcome {
    match reply {
        Ok(response) => wrap(response.into_inner()),
        Err(status) => {
            let message = status.message().to_string();
            Outcome::Error { code: status.code() as i32, message }
        }
    }
}
