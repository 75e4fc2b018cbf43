//! What a lesson needs of the conductor: the packets of the learner's commands, and time that waits
//! while the learner types. Neither changes the run.

use std::collections::BTreeMap;

use super::Conductor;
use crate::protocol::{Body, LessonMode, Method, Nanos, NodeNumber, Report};

/// The maximum number of open calls that are followed.
const OPEN_MAX: usize = 1_000;

/// The open calls of the terminal, each with the page's number of its command.
#[derive(Default)]
pub(super) struct LessonCalls(BTreeMap<u64, (u64, Method)>);

impl Conductor {
    /// Reports a packet that the terminal sends to `node`, or has received from it.
    pub(super) fn report_packet(&mut self, at: Nanos, node: NodeNumber, body: &Body) {
        if self.pace.lesson == LessonMode::Off {
            return;
        }
        let open = &mut self.lesson_calls.0;
        let call = match body {
            Body::Rpc { call, method, .. } | Body::RpcBy { call, method, .. } => {
                let own = self.client.command_of(*call);
                let Some(id) = own.and_then(|own| self.commands.get(&own)) else { return };
                if open.len() == OPEN_MAX {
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
            // The page gets the file by itself.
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
        self.pace.settle_after(at);
    }

    /// Whether a command waits for an answer, which takes time even while time waits.
    pub(super) fn awaits_answer(&self) -> bool {
        let is_unary = |call: &u64| {
            let method = self.lesson_calls.0.get(call).map(|(_, method)| *method);
            !matches!(method, Some(Method::Watch | Method::LeaseKeepAlive))
        };
        self.client.calls().iter().any(|(_, call)| is_unary(call))
    }

    /// The time at which a lesson's time stands still, if it waits for the learner.
    pub(super) fn standstill(&self) -> Option<Nanos> {
        self.pace.standstill().filter(|_| !self.awaits_answer()).map(|at| at.max(self.now))
    }
}
