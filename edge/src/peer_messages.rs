//! Handles the messages of other members, and sends them notices of memory pressure.

use bytes::Bytes;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{PeerResponse, Status};
use coracle_core::error::Code;
use prost::Message;

use crate::context::Context;
use crate::isolate::NOTICE_TTL;
use crate::node::NODE_TAG;
use crate::peers::{Content, PeerEnvelope, is_allowed_from_any_cluster};
use crate::{cluster_token, restore};

/// Handles a message from another member, and returns the response. `message` is its ID.
pub(crate) async fn handle_message(context: &Context, message: u64, data: Bytes) -> Vec<u8> {
    let length = data.len() as u64;
    let Ok(PeerEnvelope { member_id, cluster_id, content: Some(content) }) =
        PeerEnvelope::decode(data)
    else {
        // An empty response would confirm a step of a restore.
        return b"this member does not know the message: try again after the deployment".to_vec();
    };
    let request = match content {
        Content::Request(request) => request,
        Content::Crowded(()) => {
            context.memory.isolate.receive_notice(context.now());
            return Vec::new();
        }
        Content::ClusterToken(()) => {
            // Start this member, because the first member chooses the cluster token only during its
            // startup.
            context.start();
            return cluster_token::response(context);
        }
        part => {
            return restore::handle_step(context, message, part).err().unwrap_or_default().into();
        }
    };
    let Ok(node) = context.node().await else { return Vec::new() };
    if cluster_id != node.cluster_id() && !is_allowed_from_any_cluster(&request) {
        // The sender may already belong to the cluster of a restore that this member has also
        // prepared; if so, adopt that state.
        restore::adopt_if_ready(context, message, cluster_id);
        let text = format!("this member belongs to cluster {:x}", node.cluster_id());
        let status = Status { code: Code::Unavailable as u32, message: text };
        return PeerResponse::new(Response::Error(status)).encode_to_vec();
    }
    let response = coracle_step_node::handle_peer(&node, member_id, request).await.encode_to_vec();
    context.peers.update_counts(member_id, |counts| {
        counts.received += length;
        counts.sent += response.len() as u64;
    });
    response
}

/// Notifies the other members if this one has reached its memory allowance.
pub(crate) fn notify_memory_pressure(context: &Context) {
    let memory = &context.memory;
    if memory.check_isolate(0).is_ok() || !memory.isolate.take_notice(context.now()) {
        return;
    }
    for to in context.peer_numbers() {
        let peers = context.peers.clone();
        context.executor.spawn(NODE_TAG, async move {
            // Ignore failures: notices are sent periodically.
            let _ = peers.send(to, Content::Crowded(()), NOTICE_TTL).await;
        });
    }
}
