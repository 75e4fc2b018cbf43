//! Follows the calls of the student's commands, whose packets a lesson checks.

use std::collections::BTreeMap;

use crate::protocol::{Body, Method, Nanos, NodeNumber, Report};

/// The maximum number of open calls that are tracked.
const OPEN_CALLS_MAX: usize = 1_000;

/// The terminal's open calls, each with the web UI's ID for its command.
#[derive(Default)]
pub(super) struct LessonCalls(BTreeMap<u64, (u64, Method)>);

impl LessonCalls {
    /// Returns the report for a packet that the terminal sends to `node`, or has received from it.
    /// `command_of` maps a call to the web UI's ID for its command.
    pub(super) fn on_packet(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        body: &Body,
        command_of: impl FnOnce(u64) -> Option<u64>,
    ) -> Option<Report> {
        let open = &mut self.0;
        let call = match body {
            Body::Rpc { call, method, .. } | Body::RpcBy { call, method, .. }
                if *method != Method::Health =>
            {
                let id = command_of(*call)?;
                if open.len() == OPEN_CALLS_MAX {
                    open.pop_first();
                }
                open.insert(*call, (id, *method));
                call
            }
            Body::RpcRequest { call, .. }
            | Body::RpcReply { call, .. }
            | Body::RpcEnd { call, .. }
            | Body::RpcCancel { call } => call,
            _ => return None,
        };
        let (id, method) = *open.get(call)?;
        let is_stream = matches!(method, Method::Watch | Method::LeaseKeepAlive | Method::Snapshot);
        let body = match body {
            // Omit the snapshot's data, which the web UI receives separately as a file.
            Body::RpcReply { .. } if method == Method::Snapshot => {
                Body::RpcReply { call: *call, data: Vec::new() }
            }
            body => body.clone(),
        };
        let is_reply = matches!(body, Body::RpcReply { .. });
        if matches!(body, Body::RpcEnd { .. } | Body::RpcCancel { .. }) || is_reply && !is_stream {
            open.remove(call);
        }
        Some(Report::Packet { id, node, at, body })
    }

    /// Whether the call is a stream that stays open without waiting for a response.
    pub(super) fn is_long_lived(&self, call: u64) -> bool {
        matches!(self.0.get(&call), Some((_, Method::Watch | Method::LeaseKeepAlive)))
    }
}
