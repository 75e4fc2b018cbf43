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

/// The maximum number of attempts, with [`PAUSE`] between them.
const ATTEMPTS: u32 = 150;
const PAUSE: Duration = Duration::from_millis(200);
/// How many attempts are cancelled early, if any are.
const CANCELLED_ATTEMPTS: u32 = 2;
/// The minimum time limit of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A change of the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Adds a learner to the cluster. The node's process may start afterwards.
    Add {
        node: NodeNumber,
    },
    /// The same for a member that votes at once.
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

impl Operation {
    /// The node that it concerns.
    pub(crate) fn node(self) -> NodeNumber {
        let (Operation::Add { node }
        | Operation::AddVoter { node }
        | Operation::Promote { node }
        | Operation::Remove { node }
        | Operation::Replace { node }) = self;
        node
    }
}

/// Carries out `operation`; returns a sentence if it fails. Before a member changes the membership,
/// it asks all others, and waits two election timeouts for one that is down. The messages before
/// and after that take almost as long on a slow network. The time limit of a request is therefore
/// longer. With `cancel_after`, the first attempts wait only that long for the change itself.
pub(super) async fn operate(
    mut client: LabClient,
    operation: Operation,
    election_timeout: Duration,
    cancel_after: Option<Duration>,
) -> Result<(), String> {
    let timeout = REQUEST_TIMEOUT.max(election_timeout * 5);
    let mut last = String::new();
    let mut leaving = None;
    for number in 0..ATTEMPTS {
        let change_timeout =
            cancel_after.filter(|_| number < CANCELLED_ATTEMPTS).unwrap_or(timeout);
        // A node that does not answer may be disconnected, so each attempt begins with another
        // node.
        let asked =
            TimedClient { client: client.beginning_with(number as usize), timeout, change_timeout };
        match attempt(&asked, operation, &mut leaving).await {
            Ok(()) => return Ok(()),
            // Authentication is enabled. The client uses its rights only from here on, so that
            // saved experiments without users take the same course as before.
            Err(Refusal::Final(Error::UserEmpty)) if !client.is_operator() => {
                client = client.with_operators_rights();
                continue;
            }
            Err(Refusal::Final(reason)) => return Err(reason.to_string()),
            Err(Refusal::NotNow(reason)) => last = reason.to_string(),
        }
        StepRuntime::sleep(PAUSE).await;
    }
    Err(format!("given up: {last}"))
}

enum Refusal {
    /// Another attempt may succeed: there is no leader, the cluster is unhealthy, or a learner has
    /// not caught up.
    NotNow(Error),
    Final(Error),
}

impl From<RpcError> for Refusal {
    fn from(error: RpcError) -> Refusal {
        let reason = Error::from_wire(error.code, error.message);
        // FailedPrecondition, Unavailable and DeadlineExceeded.
        match error.code {
            4 | 9 | 14 => Refusal::NotNow(reason),
            _ => Refusal::Final(reason),
        }
    }
}

/// A client whose requests have a time limit.
struct TimedClient {
    client: LabClient,
    timeout: Duration,
    /// The limit of the requests that change the membership.
    change_timeout: Duration,
}

impl TimedClient {
    async fn list(&self, linearizable: bool) -> Result<Vec<Member>, Refusal> {
        let answer = self.client.member_list(MemberListRequest { linearizable });
        Ok(Self::wait(self.timeout, answer).await?.members)
    }

    async fn change<T>(
        &self,
        answer: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, Refusal> {
        Self::wait(self.change_timeout, answer).await
    }

    async fn wait<T>(
        timeout: Duration,
        answer: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, Refusal> {
        match select(pin!(answer), StepRuntime::sleep(timeout)).await {
            Either::Left((answer, _)) => Ok(answer?),
            Either::Right(_) => {
                let text = "no member answered in time".to_owned();
                Err(Refusal::NotNow(Error::Other(Code::DeadlineExceeded, text)))
            }
        }
    }
}

/// Makes one attempt. `leaving` is the ID of the member that an earlier attempt wanted to remove.
async fn attempt(
    asked: &TimedClient,
    operation: Operation,
    leaving: &mut Option<u64>,
) -> Result<(), Refusal> {
    match operation {
        Operation::Add { node } => match member(asked, node).await? {
            // An earlier attempt succeeded, but its answer was lost.
            Some(_) => Ok(()),
            None => add(asked, node).await,
        },
        Operation::AddVoter { node } => add_voter(asked, node).await,
        Operation::Promote { node } => {
            let found = member(asked, node).await?;
            match found {
                Some(found) if found.is_learner => {
                    let request = MemberPromoteRequest { id: found.id };
                    asked.change(asked.client.member_promote(request)).await?;
                    Ok(())
                }
                Some(_) => Ok(()),
                None => {
                    let text = format!("{} is no member", node_name(node));
                    Err(Refusal::Final(Error::Other(Code::NotFound, text)))
                }
            }
        }
        Operation::Remove { node } => remove(asked, node, leaving).await,
        Operation::Replace { node } => {
            // A member without a name is the new one, because its process has not started yet.
            match member(asked, node).await? {
                Some(found) if found.name.is_empty() => return Ok(()),
                Some(_) => remove(asked, node, leaving).await?,
                None => {}
            }
            add(asked, node).await
        }
    }
}

async fn add(asked: &TimedClient, node: NodeNumber) -> Result<(), Refusal> {
    let request = MemberAddRequest { peer_ur_ls: vec![member_url(node)], is_learner: true };
    asked.change(asked.client.member_add(request)).await?;
    Ok(())
}

/// Adds a voter, unless an earlier attempt has done so. The cluster may then have no quorum until
/// the new member runs, so the list is read without one.
async fn add_voter(asked: &TimedClient, node: NodeNumber) -> Result<(), Refusal> {
    let peer_ur_ls = vec![member_url(node)];
    let is_new = |member: &Member| member.peer_ur_ls == peer_ur_ls && member.name.is_empty();
    if asked.list(false).await?.iter().any(is_new) {
        return Ok(());
    }
    let request = MemberAddRequest { peer_ur_ls, is_learner: false };
    match asked.change(asked.client.member_add(request)).await {
        // The member that has not started may be the one of an earlier attempt.
        Err(Refusal::Final(reason @ Error::MemberNotEnoughStarted)) => Err(Refusal::NotNow(reason)),
        // The member of an earlier attempt has started meanwhile, and so has a name.
        Err(Refusal::NotNow(Error::PeerURLExist)) => Ok(()),
        answer => answer.map(drop),
    }
}

/// Removes the node's member. If an earlier attempt removed it without an answer, a new member may
/// have the node's URL by now, and stays.
async fn remove(
    asked: &TimedClient,
    node: NodeNumber,
    leaving: &mut Option<u64>,
) -> Result<(), Refusal> {
    let Some(found) = member(asked, node).await? else { return Ok(()) };
    if *leaving.get_or_insert(found.id) == found.id {
        asked.change(asked.client.member_remove(MemberRemoveRequest { id: found.id })).await?;
    }
    Ok(())
}

/// The member at the node's peer URL.
async fn member(asked: &TimedClient, node: NodeNumber) -> Result<Option<Member>, Refusal> {
    let url = member_url(node);
    Ok(asked.list(true).await?.into_iter().find(|member| member.peer_ur_ls.contains(&url)))
}
