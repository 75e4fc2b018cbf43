//! Changes the cluster's membership, with the RPCs that an operator would use.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use coracle_core::api::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
};
use coracle_core::error::{Code, Error};
use coracle_core::platform::step::StepRuntime;
use coracle_ctl::client::{Client, RpcError};
use futures_util::future::{Either, select};
use openraft_rt::AsyncRuntime;

use super::rpc::LabClient;
use crate::node::{member_url, node_name};
use crate::protocol::NodeNumber;

/// The maximum number of attempts, with [`RETRY_DELAY`] between them.
const ATTEMPTS_MAX: u32 = 150;
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How many attempts are cancelled early when `cancel_after` is set.
const CANCELLED_ATTEMPTS: u32 = 2;
/// The minimum timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A membership change that the laboratory's operator makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MembershipChange {
    /// Adds a learner to the cluster. The node's process may start afterwards.
    Add {
        node: NodeNumber,
    },
    /// Adds a voter to the cluster, without a learner phase.
    AddVoter {
        node: NodeNumber,
    },
    /// Promotes a learner, once it has caught up.
    Promote {
        node: NodeNumber,
    },
    Remove {
        node: NodeNumber,
    },
    /// Removes the member that lost its disk, and adds the same node as a new member.
    Replace {
        node: NodeNumber,
    },
}

impl MembershipChange {
    /// The node that is added, promoted, removed or replaced.
    pub(crate) fn node(self) -> NodeNumber {
        let (MembershipChange::Add { node }
        | MembershipChange::AddVoter { node }
        | MembershipChange::Promote { node }
        | MembershipChange::Remove { node }
        | MembershipChange::Replace { node }) = self;
        node
    }
}

/// Executes `operation` with retries, and returns an error message if it fails. A member queries
/// all its peers before a membership change, and waits two election timeouts for a peer that is
/// down. On a slow network the other messages add almost as much, so the request timeout must
/// exceed both together. With `cancel_after`, the first attempts cancel the change request after
/// that duration.
pub(super) async fn change_membership(
    client: LabClient,
    operation: MembershipChange,
    election_timeout: Duration,
    cancel_after: Option<Duration>,
) -> Result<(), String> {
    let client = client.with_operator_identity();
    let timeout = REQUEST_TIMEOUT.max(election_timeout * 5);
    let mut last_error = String::new();
    let mut removed_id = None;
    for number in 0..ATTEMPTS_MAX {
        let change_timeout =
            cancel_after.filter(|_| number < CANCELLED_ATTEMPTS).unwrap_or(timeout);
        // An unresponsive node may be disconnected, so each attempt starts with a different node.
        let timed =
            TimeoutClient { client: client.starting_at(number as usize), timeout, change_timeout };
        match try_change(&timed, operation, &mut removed_id).await {
            Ok(()) => return Ok(()),
            Err(AttemptError::Permanent(reason)) => return Err(reason.to_string()),
            Err(AttemptError::Retryable(reason)) => last_error = reason.to_string(),
        }
        StepRuntime::sleep(RETRY_DELAY).await;
    }
    Err(format!("given up: {last_error}"))
}

enum AttemptError {
    /// Another attempt may succeed: there is no leader, the cluster is unhealthy, or a learner has
    /// not caught up.
    Retryable(Error),
    Permanent(Error),
}

impl From<RpcError> for AttemptError {
    fn from(error: RpcError) -> AttemptError {
        let reason = Error::from_wire(error.code, error.message);
        // FailedPrecondition, Unavailable and DeadlineExceeded.
        match error.code {
            4 | 9 | 14 => AttemptError::Retryable(reason),
            _ => AttemptError::Permanent(reason),
        }
    }
}

/// A client whose requests have a timeout.
struct TimeoutClient {
    client: LabClient,
    timeout: Duration,
    /// The timeout of the requests that change the membership.
    change_timeout: Duration,
}

impl TimeoutClient {
    async fn list_members(&self, linearizable: bool) -> Result<Vec<Member>, AttemptError> {
        let response = self.client.member_list(MemberListRequest { linearizable });
        Ok(Self::with_timeout(self.timeout, response).await?.members)
    }

    async fn with_change_timeout<T>(
        &self,
        response: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, AttemptError> {
        Self::with_timeout(self.change_timeout, response).await
    }

    async fn with_timeout<T>(
        timeout: Duration,
        response: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, AttemptError> {
        match select(pin!(response), StepRuntime::sleep(timeout)).await {
            Either::Left((response, _)) => Ok(response?),
            Either::Right(_) => {
                let text = "no member answered in time".to_owned();
                Err(AttemptError::Retryable(Error::Other(Code::DeadlineExceeded, text)))
            }
        }
    }
}

/// Makes one attempt at the membership change. `removed_id` is the ID of the member that an earlier
/// attempt tried to remove.
async fn try_change(
    timed: &TimeoutClient,
    operation: MembershipChange,
    removed_id: &mut Option<u64>,
) -> Result<(), AttemptError> {
    match operation {
        MembershipChange::Add { node } => match member_of_node(timed, node).await? {
            // An earlier attempt succeeded, but its response was lost.
            Some(_) => Ok(()),
            None => add_learner(timed, node).await,
        },
        MembershipChange::AddVoter { node } => add_voter(timed, node).await,
        MembershipChange::Promote { node } => {
            let found = member_of_node(timed, node).await?;
            match found {
                Some(found) if found.is_learner => {
                    let request = MemberPromoteRequest { id: found.id };
                    timed.with_change_timeout(timed.client.member_promote(request)).await?;
                    Ok(())
                }
                Some(_) => Ok(()),
                None => {
                    let text = format!("{} is no member", node_name(node));
                    Err(AttemptError::Permanent(Error::Other(Code::NotFound, text)))
                }
            }
        }
        MembershipChange::Remove { node } => remove(timed, node, removed_id).await,
        MembershipChange::Replace { node } => {
            // A member without a name is the new one, because its process has not started yet.
            match member_of_node(timed, node).await? {
                Some(found) if found.name.is_empty() => return Ok(()),
                Some(_) => remove(timed, node, removed_id).await?,
                None => {}
            }
            add_learner(timed, node).await
        }
    }
}

async fn add_learner(timed: &TimeoutClient, node: NodeNumber) -> Result<(), AttemptError> {
    let request = MemberAddRequest { peer_ur_ls: vec![member_url(node)], is_learner: true };
    timed.with_change_timeout(timed.client.member_add(request)).await?;
    Ok(())
}

/// Adds a voter, unless an earlier attempt has done so. The cluster may then have no quorum until
/// the new member runs, so the member list is read with a serializable request.
async fn add_voter(timed: &TimeoutClient, node: NodeNumber) -> Result<(), AttemptError> {
    let peer_ur_ls = vec![member_url(node)];
    let is_new = |member: &Member| member.peer_ur_ls == peer_ur_ls && member.name.is_empty();
    if timed.list_members(false).await?.iter().any(is_new) {
        return Ok(());
    }
    let request = MemberAddRequest { peer_ur_ls, is_learner: false };
    match timed.with_change_timeout(timed.client.member_add(request)).await {
        // The unstarted member may have been added by an earlier attempt.
        Err(AttemptError::Permanent(reason @ Error::MemberNotEnoughStarted)) => {
            Err(AttemptError::Retryable(reason))
        }
        // The member that an earlier attempt added has since started, and so has a name.
        Err(AttemptError::Retryable(Error::PeerURLExist)) => Ok(()),
        response => response.map(drop),
    }
}

/// Removes the node's member. If an earlier attempt removed it but lost the response, a new member
/// may have the node's URL by now, and must not be removed.
async fn remove(
    timed: &TimeoutClient,
    node: NodeNumber,
    removed_id: &mut Option<u64>,
) -> Result<(), AttemptError> {
    let Some(found) = member_of_node(timed, node).await? else { return Ok(()) };
    if *removed_id.get_or_insert(found.id) == found.id {
        timed
            .with_change_timeout(timed.client.member_remove(MemberRemoveRequest { id: found.id }))
            .await?;
    }
    Ok(())
}

/// The member at the node's peer URL.
async fn member_of_node(
    timed: &TimeoutClient,
    node: NodeNumber,
) -> Result<Option<Member>, AttemptError> {
    let url = member_url(node);
    Ok(timed.list_members(true).await?.into_iter().find(|member| member.peer_ur_ls.contains(&url)))
}
