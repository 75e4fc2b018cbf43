//! The node on the step executor, compiled once for the laboratory, the edge and tests.
//!
//! Rust compiles a generic or `async` function in each crate that uses it. The three [`Node`]
//! methods wrapped below transitively call nearly all of the node and of openraft. The wrappers
//! return boxed futures, so that code is compiled only in this crate. This crate is separate from
//! the core, because the server does not need it. `#[inline(never)]` stops the compiler from
//! inlining the wrappers, and with them all their callees, into other crates.

#![forbid(unsafe_code)]

use std::sync::Arc;

use bytes::Bytes;
use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::node::{Node, NodeConfig, StandbySetup, StartError};
use coracle_core::platform::Platform;
use coracle_core::platform::step::StepRuntime;
use futures_util::future::BoxFuture;

pub type StepNode = Node;

pub type Starting = BoxFuture<'static, Result<Arc<StepNode>, StartError>>;

/// See [`Node::start`].
pub fn start(config: NodeConfig, platform: Arc<dyn Platform>) -> Starting {
    start_with(config, platform, None)
}

/// See [`Node::start_with`].
#[inline(never)]
pub fn start_with(
    config: NodeConfig,
    platform: Arc<dyn Platform>,
    standby: Option<StandbySetup>,
) -> Starting {
    Box::pin(Node::start_with::<StepRuntime>(config, platform, standby))
}

/// See [`Node::handle_peer`].
#[inline(never)]
pub fn handle_peer(
    node: &Arc<StepNode>,
    from: u64,
    request: PeerRequest,
) -> BoxFuture<'_, PeerResponse> {
    Box::pin(node.handle_peer(from, request))
}

/// See [`Node::call`].
#[inline(never)]
pub fn call<'a>(
    node: &'a Arc<StepNode>,
    by: &'a Caller,
    name: &'a str,
    request: Bytes,
) -> BoxFuture<'a, Result<Vec<u8>, Error>> {
    Box::pin(node.call(by, name, request))
}
