//! Reads where the members of the primary are in their history, without changing their data.

use std::pin::pin;
use std::time::Duration;

use coracle_api::standby::{STANDBY_STATUS_PATH, StandbyStatus, StandbyStatusRequest};
use futures_util::future::{Either, select};
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::client::{Endpoint, Failure, Responses, path};
use super::context::{Context, Problem};
use crate::api::coraclepb::standby_stop::Cause;
use crate::api::coraclepb::{KeyWitness, PrimaryPosition, StandbyStop};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::cluster::Version;
use crate::error::{Code, Error};
use crate::standby::continuity::{KnownHistory, Observation};

/// How long the other members have to respond, once a good one is found.
const CHOICE_DELAY: Duration = Duration::from_millis(100);
/// How long a commit index may trail the revision in a status.
const INDEX_DELAY: Duration = Duration::from_millis(300);

/// A member of the primary that has a leader.
pub(super) struct Member<'a> {
    pub endpoint: Endpoint<'a>,
    pub status: pb::StatusResponse,
    pub seen: Observation,
    /// `None` for etcd.
    pub coracle: Option<StandbyStatus>,
}

impl<'a> Member<'a> {
    pub(super) async fn probe(endpoint: Endpoint<'a>) -> Result<Member<'a>, Problem> {
        let status = endpoint.status().await?;
        check_version(endpoint, &status.version).await?;
        let coracle = endpoint.standby_status().await?;
        let mut member = Member { endpoint, status, seen: Observation::default(), coracle };
        member.read_position().await.map(|()| member)
    }

    /// Observes the member again.
    pub(super) async fn refresh(&mut self) -> Result<(), Problem> {
        self.status = self.endpoint.status().await?;
        self.read_position().await
    }

    async fn read_position(&mut self) -> Result<(), Problem> {
        let header = self.endpoint.read_revision(0).await?;
        let is_standby = self.coracle.as_ref().is_some_and(|it| it.role().is_standby());
        let index = self.status.raft_applied_index;
        let position = PrimaryPosition { index, revision: header.revision, is_standby };
        self.seen = Observation { cluster_id: header.cluster_id, position, committed: 0 };
        self.read_commit_index().await
    }

    async fn read_commit_index(&mut self) -> Result<(), Problem> {
        self.status = self.endpoint.status().await?;
        self.seen.committed = self.status.raft_index.max(self.status.raft_applied_index);
        Ok(())
    }

    /// Fails unless the last observation continues `known`, which must have been read before it.
    pub(super) async fn check(
        &mut self,
        context: &Context,
        known: &KnownHistory,
    ) -> Result<(), Problem> {
        if known.check(&self.seen).is_err_and(|stop| stop.cause() != Cause::OtherCluster) {
            context.runtime.sleep(INDEX_DELAY).await;
            self.read_commit_index().await?;
        }
        known.check(&self.seen).map_err(Problem::Diverged)
    }

    /// Fails if a witness differs at `revision`. If the member has compacted that revision, only
    /// the keys that have not changed since can be compared. Returns whether any was.
    pub(super) async fn check_witnesses(
        &self,
        revision: i64,
        witnesses: &[KeyWitness],
    ) -> Result<bool, Problem> {
        let read = |revision| {
            let range = |it: &KeyWitness| pb::RangeRequest {
                key: it.key.clone(),
                revision,
                ..<_>::default()
            };
            let first = |mut response: pb::RangeResponse| response.kvs.pop();
            self.endpoint.call_each(path::RANGE, witnesses.iter().map(range).collect(), first)
        };
        let (found, is_compacted) = match read(revision).await {
            Err(failure) if failure.is(&Error::Compacted) => (read(0).await?, true),
            found => (found?, false),
        };
        let mut compared = Vec::from_iter(witnesses.iter().zip(&found));
        compared.retain(|(_, found)| {
            !is_compacted || found.as_ref().is_some_and(|kv| kv.mod_revision <= revision)
        });
        match compared.iter().all(|(own, found)| **own == KeyWitness::new(&own.key, found.as_ref()))
        {
            true => Ok(!compared.is_empty()),
            false => Err(Problem::Diverged(StandbyStop::other_history(revision))),
        }
    }

    pub(super) fn revision(&self) -> i64 {
        self.seen.position.revision
    }

    pub(super) fn is_leader(&self) -> bool {
        self.status.header.is_some_and(|header| header.member_id == self.status.leader)
    }

    pub(super) fn product(&self) -> String {
        match self.coracle {
            Some(_) => "Coracle".to_owned(),
            None => format!("etcd {}", self.status.version),
        }
    }

    /// Whether a watch that begins at the compact revision may lack that revision's deletes.
    pub(super) fn drops_compacted_deletes(&self) -> bool {
        let patch = self.status.version.strip_prefix("3.5.").map(str::parse::<u32>);
        is_3_4(&self.status.version) || patch.is_some_and(|patch| !patch.is_ok_and(|it| it >= 16))
    }

    /// The member IDs of the `CORRUPT` alarms. Listing them takes a log entry, which the status
    /// mostly saves.
    pub(super) async fn corrupt_alarms(&self) -> Result<Vec<u64>, Failure> {
        match self.status.errors.is_empty() {
            true => Ok(Vec::new()),
            false => self.endpoint.corrupt_alarm(AlarmAction::Get, 0).await,
        }
    }
}

/// The cheapest linearizable read, at `revision` unless that is 0.
pub(super) fn revision_query(revision: i64) -> pb::RangeRequest {
    pb::RangeRequest { key: "\0".into(), count_only: true, revision, ..<_>::default() }
}

fn is_3_4(version: &str) -> bool {
    version.starts_with("3.4.")
}

async fn check_version(endpoint: Endpoint<'_>, version: &str) -> Result<(), Problem> {
    let url = endpoint.url();
    if version.parse::<Version>().ok() < "3.4.0".parse().ok() {
        let text = format!("the primary at {url} runs etcd {version}; upgrade it to 3.4 or later");
        return Err(Problem::Retry(text));
    }
    match is_3_4(version) {
        true => endpoint.require_no_auth().await,
        false => Ok(()),
    }
}

/// Runs `probe` on all endpoints. Returns the results that have arrived shortly after the first
/// success, or else all.
pub(super) async fn probe_all<'a, T, F: Future<Output = Result<T, Problem>>>(
    context: &'a Context,
    probe: impl Fn(Endpoint<'a>) -> F,
) -> Vec<Result<T, Problem>> {
    let mut pending = FuturesUnordered::from_iter(context.client.all().map(probe));
    let mut results = Vec::new();
    while !results.iter().any(Result::is_ok)
        && let Some(result) = pending.next().await
    {
        results.push(result);
    }
    let mut delay = pin!(context.runtime.sleep(CHOICE_DELAY));
    while let Either::Left((Some(result), _)) = select(pending.next(), delay.as_mut()).await {
        results.push(result);
    }
    results
}

/// Chooses among the `results` of [`probe_all`]. A follower is best, because a watch costs it
/// least. Of the problems, a divergence matters most.
pub(super) fn choose<'a>(results: Vec<Result<Member<'a>, Problem>>) -> Result<Member<'a>, Problem> {
    let rank = |result: &Result<Member<'_>, Problem>| match result {
        Ok(member) => (u8::from(member.is_leader()), String::new()),
        Err(Problem::Diverged(_)) => (2, String::new()),
        // The order is fixed, so that the reported problem does not change with each attempt.
        Err(problem) => (3 + u8::from(problem.is_unconnected()), problem.to_string()),
    };
    results.into_iter().min_by_key(rank).expect("there is an endpoint")
}

impl<'a> Endpoint<'a> {
    async fn status(self) -> Result<pb::StatusResponse, Failure> {
        self.even_without_leader().call(path::STATUS, pb::StatusRequest {}).await
    }

    /// `None` for etcd, and for releases of Coracle without standbys.
    pub(super) async fn standby_status(self) -> Result<Option<StandbyStatus>, Failure> {
        match self.even_without_leader().call(STANDBY_STATUS_PATH, StandbyStatusRequest {}).await {
            Err(failure) if failure.has_code(Code::Unimplemented) => Ok(None),
            status => status.map(Some),
        }
    }

    /// etcd 3.4 does not report changes of users, so a standby could not keep them current.
    pub(super) async fn require_no_auth(self) -> Result<(), Problem> {
        match self.authenticate(&pb::AuthenticateRequest::default()).await {
            Err(failure) if failure.is(&Error::AuthNotEnabled) => Ok(()),
            Err(failure) if !failure.is_denied() => Err(failure.into()),
            _ => Err(Problem::Retry(format!(
                "the primary at {} runs etcd 3.4 with authentication, whose changes a standby \
                 cannot see; upgrade it to 3.5 or later",
                self.url()
            ))),
        }
    }

    /// The header of a [`revision_query`].
    pub(super) async fn read_revision(self, revision: i64) -> Result<pb::ResponseHeader, Failure> {
        let response: pb::RangeResponse = self.call(path::RANGE, revision_query(revision)).await?;
        Ok(response.header.unwrap_or_default())
    }

    /// The compact revision, if that is above `known`.
    pub(super) async fn compaction_after(self, known: i64) -> Result<Option<i64>, Problem> {
        let known = known.max(1);
        match self.read_revision(known).await {
            Err(failure) if failure.is(&Error::Compacted) => {}
            read => return read.map(|_| None).map_err(Problem::from),
        }
        // Only a watcher is told the compact revision.
        let create =
            pb::WatchCreateRequest { key: "\0".into(), start_revision: known, ..<_>::default() };
        let mut responses = self.watch(create);
        loop {
            let response = responses.expect_next().await?;
            if response.compact_revision != 0 {
                return Ok(Some(response.compact_revision));
            }
            self.check_not_canceled(&response)?;
        }
    }

    pub(super) fn watch(self, create: pb::WatchCreateRequest) -> Responses<'a, pb::WatchResponse> {
        let request_union = Some(RequestUnion::CreateRequest(create));
        self.open(path::WATCH, pb::WatchRequest { request_union })
    }

    pub(super) fn check_not_canceled(self, response: &pb::WatchResponse) -> Result<(), Problem> {
        if response.compact_revision != 0 {
            return Err(Problem::Restart("the primary has compacted past the standby"));
        }
        if !response.canceled {
            return Ok(());
        }
        let reason = &response.cancel_reason;
        let message = reason.split_once("desc = ").map_or(&reason[..], |(_, message)| message);
        Err(self.failure(Error::from_wire(Code::Unknown as u32, message.to_owned())).into())
    }

    /// Raises, disarms or lists `CORRUPT` alarms, and returns their member IDs.
    pub(super) async fn corrupt_alarm(
        self,
        action: AlarmAction,
        id: u64,
    ) -> Result<Vec<u64>, Failure> {
        let alarm = pb::AlarmType::Corrupt.into();
        let request = pb::AlarmRequest { action: action.into(), member_id: id, alarm };
        let response: pb::AlarmResponse = self.call(path::ALARM, request).await?;
        Ok(response.alarms.iter().filter(|it| it.alarm == alarm).map(|it| it.member_id).collect())
    }

    /// Whether the primary rejects a write that would change nothing. The alarm alone does not
    /// prove that: in etcd 3.5, a change of `NOSPACE` lifts its effect.
    pub(super) async fn is_fenced(self) -> Result<bool, Failure> {
        use pb::compare::TargetUnion;
        use pb::request_op::Request;
        let delete = pb::DeleteRangeRequest { key: "\0".into(), ..<_>::default() };
        let txn = pb::TxnRequest {
            compare: vec![pb::Compare::equal("\0", TargetUnion::Version(-1))],
            success: vec![pb::RequestOp { request: Some(Request::RequestDeleteRange(delete)) }],
            failure: Vec::new(),
        };
        match self.call::<pb::TxnResponse>(path::TXN, txn).await {
            Err(failure) if failure.is(&Error::Corrupt) => Ok(true),
            written => written.map(|_| false),
        }
    }
}
