//! Records the events of a run in its journal.

use coracle_core::api::etcdserverpb::{
    DeleteRangeResponse, LeaseRevokeRequest, ResponseOp, TxnResponse,
};
use coracle_core::api::messages::HeaderOnly;
use coracle_core::humanize::truncated;
use coracle_lab::protocol::Method;

use super::Run;
use super::requests::Connection;
use crate::cluster::ClusterEvent;
use crate::describe::{self, VALUE_CHARS_MAX, decode_or_default, join_with};
use crate::event::{Blame, Event, EventKind, EventText, Lane};
use crate::journal::{ClientResult, Execution, Row, StoreAccess};
use crate::sandbox::Client;
use crate::schedule::{ConnectionLoss, FaultEffect};
use crate::store::{KeyChange, StoreState};

fn store_access(connection: &Connection, reply: &[u8]) -> StoreAccess {
    let revision = decode_or_default::<HeaderOnly>(reply).header.unwrap_or_default().revision;
    let is_write = match connection.method {
        Method::LeaseRevoke => {
            return StoreAccess::Revoke {
                lease: decode_or_default::<LeaseRevokeRequest>(&connection.data).id,
            };
        }
        Method::Put => true,
        Method::DeleteRange => decode_or_default::<DeleteRangeResponse>(reply).deleted > 0,
        Method::Txn => {
            decode_or_default::<TxnResponse>(reply).responses.iter().any(ResponseOp::has_written)
        }
        _ => false,
    };
    if is_write { StoreAccess::Write { revision } } else { StoreAccess::Read { revision } }
}

impl Run {
    /// Records an event that belongs to no client.
    pub(super) fn record(&mut self, kind: EventKind, text: &str) -> &mut Row {
        self.journal.add(Event::new(self.now, kind, EventText::with_same_label(text)))
    }

    pub(super) fn record_for_client(
        &mut self,
        client: Client,
        kind: EventKind,
        words: EventText,
        line: Option<u32>,
    ) -> &mut Row {
        self.journal.add(Event { client: Some(client), line, ..Event::new(self.now, kind, words) })
    }

    /// Records an event of `client`, described by the verb phrase `phrase`.
    pub(super) fn record_client_action(&mut self, client: Client, kind: EventKind, phrase: &str) {
        self.record_for_client(client, kind, EventText::with_subject(client, phrase), None);
    }

    /// Records an output of the cluster without checking it or delivering it to a client.
    pub(super) fn record_cluster_event(&mut self, cluster_event: ClusterEvent) {
        match cluster_event {
            ClusterEvent::Revision(store) => self.record_revision(store),
            ClusterEvent::Reply { call, data } => self.record_reply(call, &data),
            ClusterEvent::Error { call, message, .. } => self.record_error(call, &message),
        }
    }

    /// Records a new revision, and makes `store` the current state.
    pub(super) fn record_revision(&mut self, store: StoreState) {
        let revision = store.revision;
        let changes = store.changes(&self.store);
        let text = match &changes[..] {
            [] => format!("Revision {revision}: the store has no keys"),
            _ => format!(
                "Revision {revision}: {}",
                join_with(&changes, ", ", KeyChange::description)
            ),
        };
        let value = |key: &&str| store.get(key).map(|value| truncated(value, VALUE_CHARS_MAX));
        let values = self.plan.shown_keys.iter().map(value).collect();
        self.record(EventKind::Revision { revision, changes, values, is_requested: false }, &text);
        self.store = store;
    }

    /// Records the state of the resource, if that has changed.
    pub(super) fn record_resource(&mut self) {
        let lines = self.checker.resource_state();
        let Some(name) = self.plan.resource.filter(|_| lines != self.last_resource_state) else {
            return;
        };
        let state = if lines.is_empty() { "idle".to_owned() } else { lines.join(", ") };
        self.last_resource_state.clone_from(&lines);
        self.record(EventKind::Resource { lines }, &format!("State of {name}: {state}"));
    }

    /// Adds an event for the failure, unless a revision or resource event is already marked as
    /// failing.
    pub(super) fn record_failure(&mut self, line: Option<u32>) {
        if self.journal.rows.iter().any(|row| row.event.blame == Some(Blame::Fails)) {
            return;
        }
        let event = Event::new(
            self.now,
            EventKind::Failure,
            EventText::new("The check fails", "the check fails"),
        );
        self.journal.add(Event {
            client: self.active_client,
            line,
            blame: Some(Blame::Fails),
            ..event
        });
    }

    pub(super) fn record_reply(&mut self, call: u64, data: &[u8]) {
        let Some(connection) = self.connections.get(&call).or(self.closed_connections.get(&call))
        else {
            return;
        };
        let mut words = describe::reply(connection.method, &connection.data, data);
        // The transaction in `etcd.lock` only joins the wait queue, and succeeds even while another
        // client holds the lock, so label it "queued".
        if connection.is_lock_request && connection.method == Method::Txn {
            words.label = "queued".to_owned();
        }
        self.record_response(call, store_access(connection, data), words);
    }

    pub(super) fn record_error(&mut self, call: u64, message: &str) {
        let reason = message.trim_start_matches("etcdserver: ");
        self.record_response(
            call,
            StoreAccess::Rejected,
            EventText::with_same_label(&format!("error: {reason}")),
        );
    }

    /// Records the response to a call. For a watch, only the first response is recorded.
    fn record_response(&mut self, call: u64, store_access: StoreAccess, description: EventText) {
        let is_open = self.connections.contains_key(&call);
        let Some(connection) = self.connections.get(&call).or(self.closed_connections.get(&call))
        else {
            return;
        };
        let Connection { client, row, effect, .. } = *connection;
        let handling =
            Execution { time: self.now, next_row: self.journal.rows.len(), access: store_access };
        let arrives = self.now + self.processes[client.0].network_delay;
        let Some(exchange) = self.journal.request_record(row).filter(|it| it.execution.is_none())
        else {
            return;
        };
        exchange.execution = Some(handling);
        exchange.response = is_open.then_some(ClientResult { time: arrives, description });
        if effect == Some(FaultEffect::Connection(ConnectionLoss::Response)) {
            exchange.loss = Some(ConnectionLoss::Response);
        }
    }

    /// Records the events that the watch in `row` has received.
    pub(super) fn record_watch_events(&mut self, client: Client, row: usize, data: &[u8]) {
        let Some(events) = describe::watch_events(data, self.plan.main_key) else { return };
        let words =
            EventText::new(&format!("{client}'s watch reports {}", events.text), &events.label);
        let line = self.journal.rows[row].event.line;
        self.record_for_client(
            client,
            EventKind::Answer { from: Lane::Store, is_lost: false },
            words,
            line,
        );
    }
}
