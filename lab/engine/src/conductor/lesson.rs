//! Lesson support: reports the packets of the student's commands, and pauses time for input.
//! Neither affects the run.

use std::collections::BTreeMap;

use super::Conductor;
use crate::protocol::{Body, LessonMode, Method, Nanos, NodeNumber, Report};

/// The maximum number of open calls that are tracked.
const OPEN_CALLS_MAX: usize = 1_000;

/// The terminal's open calls, each with the web UI's ID for its command.
#[derive(Default)]
pub(super) struct LessonCalls(BTreeMap<u64, (u64, Method)>);

impl Conductor {
    /// Reports a packet that the terminal sends to `node`, or has received from it.
    pub(super) fn report_packet(&mut self, at: Nanos, node: NodeNumber, body: &Body) {
        if self.pacer.lesson == LessonMode::Off {
            return;
        }
        let open = &mut self.lesson_calls.0;
        let call = match body {
            Body::Rpc { call, method, .. } | Body::RpcBy { call, method, .. }
                if *method != Method::Health =>
            {
                let own = self.client.command_of(*call);
                let Some(id) = own.and_then(|own| self.command_ids.get(&own)) else { return };
                if open.len() == OPEN_CALLS_MAX {
                    open.pop_first();
                }
                open.insert(*call, (*id, *method));
                call
            }
            Body::RpcRequest { call, .. }
            | Body::RpcReply { call, .. }
            | Body::RpcEnd { call, .. }
            | Body::RpcCancel { call } => call,
            _ => return,
        };
        let Some((id, method)) = open.get(call).copied() else { return };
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
        self.reports.push(Report::Packet { id, node, at, body });
        self.pacer.settle_after(at);
    }

    /// Whether a command is waiting for a response, in which case a lesson must not pause time.
    pub(super) fn awaits_response(&self) -> bool {
        let is_unary = |call: &u64| {
            let method = self.lesson_calls.0.get(call).map(|(_, method)| *method);
            !matches!(method, Some(Method::Watch | Method::LeaseKeepAlive))
        };
        self.client.open_calls().iter().any(|(_, call)| is_unary(call))
    }

    /// The virtual time at which a lesson pauses to wait for the student, if it does.
    pub(super) fn lesson_pause_time(&self) -> Option<Nanos> {
        self.pacer
            .lesson_pause_time()
            .filter(|_| !self.awaits_response())
            .map(|at| at.max(self.now))
    }
}
