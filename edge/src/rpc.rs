//! etcd's unary RPCs as methods of the node, except those with long responses ([`crate::ranges`]).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use coracle_core::platform::step::StepRuntime;
use coracle_core::rpcs::{self, Effect};
use openraft_rt::AsyncRuntime;
use prost::Message;

use crate::node::EdgeNode;

/// Executes the RPC with the path `rpc`. The request and the reply are encoded.
pub(crate) async fn unary(
    node: &Arc<EdgeNode>,
    caller: &Caller,
    rpc: &str,
    request: Bytes,
) -> Result<Vec<u8>, Error> {
    let name = rpc.rsplit('/').next().unwrap_or(rpc);
    check_membership(name)?;
    coracle_step_node::call(node, caller, name, request).await
}

/// Rejects membership changes. The host starts one object for each number up to `CORACLE_MEMBERS`:
/// it would not start an added member, nor stop a removed one.
fn check_membership(name: &str) -> Result<(), Error> {
    match rpcs::find(name).is_some_and(|rpc| rpc.properties.effect == Effect::Membership) {
        true => {
            let text = "the members of a store at the edge cannot be changed one by one; \
                        CORACLE_MEMBERS is their number, 1 or 3: to change it, save a snapshot, \
                        deploy with the other number, and restore the snapshot";
            Err(Error::Other(Code::Unimplemented, text.to_owned()))
        }
        false => Ok(()),
    }
}

/// Decodes a request that the gateway has encoded.
pub(crate) fn decode<T: Message + Default>(data: Bytes) -> Result<T, Error> {
    T::decode(data).map_err(|error| Error::Other(Code::InvalidArgument, error.to_string()))
}

/// Returns the result of `work`, or a deadline error after `limit`.
pub(crate) async fn with_timeout<T: Send>(
    limit: Option<Duration>,
    work: impl Future<Output = Result<T, Error>> + Send,
) -> Result<T, Error> {
    let Some(limit) = limit else { return work.await };
    let late = |_| Error::Other(Code::DeadlineExceeded, "context deadline exceeded".to_owned());
    StepRuntime::timeout(limit, work).await.map_err(late)?
}
