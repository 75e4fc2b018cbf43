//! Observes packets and events for the web UI. Nothing here affects the run.
//!
//! | module | holds |
//! |---|---|
//! | this file | the messages of the next frame |
//! | `request_tracer` | the steps of clients' requests |
//! | `activity`, `entry_labels` | recent calls, watchers and leases; labels of log entries |
//! | `diagram`, `operations` | the space-time diagram, and its reads and writes |

mod activity;
mod diagram;
mod entry_labels;
mod operations;
mod request_tracer;

use std::collections::VecDeque;

use coracle_core::trace::Event;

use self::activity::ActivityRecorder;
pub(crate) use self::diagram::millis;
use self::request_tracer::RequestTracer;
use crate::protocol::queries::RequestsQuery;
use crate::protocol::queries::activity::{Activity, RequestOrigin};
use crate::protocol::queries::diagram::{Diagram, Exchange, TimeRange};
use crate::protocol::queries::requests::RequestTrace;
use crate::protocol::{
    Body, ClientCall, Flight, Lab, Nanos, NodeNumber, NodeView, PacketId, Record,
};

/// The maximum number of messages reported in one UI frame; the latest ones are kept.
const FRAME_MESSAGES_MAX: usize = 300;

/// What has happened to messages since the last frame.
#[derive(Default)]
pub(crate) struct FrameMessages {
    pub(crate) sent: VecDeque<Flight>,
    pub(crate) lost: Vec<(PacketId, Nanos)>,
    pub(crate) delayed: Vec<(PacketId, Nanos)>,
}

/// A packet between a client and a node, as it leaves or arrives.
#[derive(Clone, Copy)]
pub(crate) struct ClientPacket<'a> {
    pub(crate) at: Nanos,
    pub(crate) client: NodeNumber,
    pub(crate) node: NodeNumber,
    pub(crate) is_from_client: bool,
    /// When an arriving packet was sent, or `None` if the packet is leaving.
    pub(crate) sent: Option<Nanos>,
    pub(crate) body: &'a Body,
}

#[derive(Default)]
pub(crate) struct Observer {
    messages: FrameMessages,
    request_tracer: RequestTracer,
    /// Records the data for the diagrams. `None` unless the web UI displays the experiment.
    recorder: Option<ActivityRecorder>,
}

impl Observer {
    pub(crate) fn enable_pictures(&mut self) {
        self.recorder = Some(ActivityRecorder::default());
    }

    pub(crate) fn has_pictures(&self) -> bool {
        self.recorder.is_some()
    }

    pub(crate) fn on_record(&mut self, record: &Record) {
        if let Some(recorder) = &mut self.recorder {
            recorder.diagram.record(record);
        }
    }

    /// Records an event of `node`. `number_of` maps a member ID to its node.
    pub(crate) fn on_event(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        event: &Event,
        caller: Option<ClientCall>,
        number_of: impl Fn(u64) -> Option<NodeNumber>,
    ) {
        self.request_tracer.on_event(at, node, event, caller, number_of);
        if let Some(recorder) = &mut self.recorder {
            recorder.diagram.on_event(at, node, event);
            recorder.entry_labels.on_event(node, event, caller);
        }
    }

    /// Records a packet as a step of its request. `command` is the web UI's ID for the command
    /// whose call the packet opens.
    pub(crate) fn on_client_packet(&mut self, packet: ClientPacket<'_>, command: Option<u64>) {
        let ClientPacket { at, client, node, is_from_client, sent, body } = packet;
        match (&mut self.recorder, sent) {
            (Some(recorder), None) if is_from_client => recorder.on_packet_sent(at, client, body),
            (Some(recorder), Some(_)) if !is_from_client => {
                recorder.on_packet_received(at, client, body)
            }
            _ => {}
        }
        match (body, sent) {
            (Body::Rpc { call, method, data } | Body::RpcBy { call, method, data, .. }, None) => {
                self.request_tracer.on_request(at, (client, *call), node, *method, command);
                if let Some(recorder) = &mut self.recorder {
                    recorder.on_request(
                        *call,
                        RequestOrigin { client, command, node, at },
                        *method,
                        data,
                    );
                }
            }
            (Body::RpcReply { call, .. }, Some(sent)) => {
                self.request_tracer.on_watch_delivery(at, (client, *call), sent);
                self.request_tracer.on_packet(at, (client, node), body, false);
            }
            _ => self.request_tracer.on_packet(at, (client, node), body, sent.is_none()),
        }
    }

    pub(crate) fn on_sent(&mut self, mut flight: Flight, body: &Body, is_labelled: bool) {
        if let Some(recorder) = &mut self.recorder {
            if is_labelled {
                flight.label = recorder.label((flight.from, flight.to), flight.message.kind, body);
            }
            recorder.diagram.on_sent(&flight, body);
        }
        if self.messages.sent.len() == FRAME_MESSAGES_MAX {
            self.messages.sent.pop_front();
        }
        self.messages.sent.push_back(flight);
    }

    /// Reports a lost message to the web UI, unless the frame already has too many.
    pub(crate) fn on_lost(&mut self, id: PacketId, at: Nanos) {
        if self.messages.lost.len() < FRAME_MESSAGES_MAX {
            self.messages.lost.push((id, at));
        }
    }

    pub(crate) fn on_delayed(&mut self, id: PacketId, arrives: Nanos) {
        self.messages.delayed.push((id, arrives));
    }

    pub(crate) fn take_messages(&mut self) -> FrameMessages {
        std::mem::take(&mut self.messages)
    }

    /// Adds the labels of the node's latest entries, and its followers' progress.
    pub(crate) fn annotate(&self, node: &mut NodeView) {
        if let Some(recorder) = &self.recorder {
            node.tail = recorder.entry_labels.tail_labels(node.id, &node.log);
            node.followers = recorder.diagram.followers(node);
        }
    }

    /// Returns the time of the next snapshot, if one is due: that of the first change that the
    /// diagram has seen, or else `changed_at`.
    pub(crate) fn take_snapshot_time(&mut self, changed_at: Option<Nanos>) -> Option<Nanos> {
        self.recorder.as_mut()?.diagram.take_first_change().or(changed_at)
    }

    pub(crate) fn add_snapshot(&mut self, at: Nanos, lab: Lab) {
        if let Some(recorder) = &mut self.recorder {
            recorder.diagram.add_snapshot(at, lab);
        }
    }

    pub(crate) fn requests(
        &self,
        options: &RequestsQuery,
        voters: &[NodeNumber],
    ) -> Vec<RequestTrace> {
        let until_ms = options.until.map_or(f64::INFINITY, millis);
        let is_selected = |request: &RequestTrace| {
            request.begun_ms <= until_ms
                && options.client.is_none_or(|client| client == request.client)
                && (options.command.is_none() || options.command == request.command)
        };
        self.request_tracer.views(is_selected, options.limit as usize, voters, until_ms)
    }

    /// The space-time diagram at `now`. `members` maps member IDs to nodes.
    pub(crate) fn diagram(
        &self,
        range: TimeRange,
        now: Nanos,
        members: Vec<(u64, NodeNumber)>,
    ) -> Diagram {
        let Some(recorder) = &self.recorder else { return Diagram::default() };
        recorder.diagram.diagram(range, now, recorder.operations.to_json(), members)
    }

    pub(crate) fn exchange(&self, id: PacketId) -> Option<Exchange> {
        self.recorder.as_ref()?.diagram.exchange(id)
    }

    /// The cluster at an earlier time, and the messages that were in flight then.
    pub(crate) fn snapshot_at(&self, time: Nanos) -> Option<(Lab, Vec<Flight>)> {
        self.recorder.as_ref()?.diagram.snapshot_at(time)
    }

    pub(crate) fn activity(&self) -> Activity {
        self.recorder.as_ref().map(ActivityRecorder::activity).unwrap_or_default()
    }
}
