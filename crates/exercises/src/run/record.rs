//! Writes what happens in a run into its journal.

use coracle_core::api::etcdserverpb::response_op::Response;
use coracle_core::api::etcdserverpb::{
    DeleteRangeResponse, LeaseRevokeRequest, LeaseRevokeResponse, TxnResponse,
};
use coracle_lab::protocol::Method;

use super::Run;
use super::requests::Connection;
use crate::cluster::Seen;
use crate::describe::{self, VALUE_LETTERS_MAX, clipped, decoded, joined};
use crate::event::{Blame, Event, Kind, Lane, Words};
use crate::journal::{Access, Handling, Outcome, Row};
use crate::sandbox::Client;
use crate::schedule::{Effect, Loss};
use crate::store::{Change, Store};

fn has_written(response: &TxnResponse) -> bool {
    response.responses.iter().any(|operation| match &operation.response {
        Some(Response::ResponsePut(_)) => true,
        Some(Response::ResponseDeleteRange(it)) => it.deleted > 0,
        Some(Response::ResponseTxn(it)) => has_written(it),
        Some(Response::ResponseRange(_)) | None => false,
    })
}

fn access(connection: &Connection, reply: &[u8]) -> Access {
    // All responses begin with their header, and this one has no other field.
    let revision = decoded::<LeaseRevokeResponse>(reply).header.unwrap_or_default().revision;
    let is_write = match connection.method {
        Method::LeaseRevoke => {
            return Access::Revoke { lease: decoded::<LeaseRevokeRequest>(&connection.data).id };
        }
        Method::Put => true,
        Method::DeleteRange => decoded::<DeleteRangeResponse>(reply).deleted > 0,
        Method::Txn => has_written(&decoded(reply)),
        _ => false,
    };
    if is_write { Access::Write { revision } } else { Access::Read { revision } }
}

impl Run {
    /// Records an event that belongs to no client.
    pub(super) fn record(&mut self, kind: Kind, text: &str) -> &mut Row {
        self.journal.add(Event::new(self.now, kind, Words::same(text)))
    }

    pub(super) fn record_of(
        &mut self,
        client: Client,
        kind: Kind,
        words: Words,
        line: Option<u32>,
    ) -> &mut Row {
        self.journal.add(Event { client: Some(client), line, ..Event::new(self.now, kind, words) })
    }

    /// Records that a client does what `phrase` says.
    pub(super) fn tell(&mut self, client: Client, kind: Kind, phrase: &str) {
        self.record_of(client, kind, Words::about(client, phrase), None);
    }

    /// Records what the nodes have done, without a check and without telling a client.
    pub(super) fn record_seen(&mut self, seen: Seen) {
        match seen {
            Seen::Revision(store) => self.record_revision(store),
            Seen::Reply { call, data } => self.record_reply(call, &data),
            Seen::Error { call, message, .. } => self.record_error(call, &message),
        }
    }

    /// Makes `store` the present one.
    pub(super) fn record_revision(&mut self, store: Store) {
        let revision = store.revision;
        let changes = store.changes(&self.store);
        let text = match &changes[..] {
            [] => format!("Revision {revision}: the store has no keys"),
            _ => format!("Revision {revision}: {}", joined(&changes, ", ", Change::phrase)),
        };
        let value = |key: &&str| store.get(key).map(|value| clipped(value, VALUE_LETTERS_MAX));
        let values = self.plan.shown.iter().map(value).collect();
        self.record(Kind::Revision { revision, changes, values, is_requested: false }, &text);
        self.store = store;
    }

    /// Records the state of the resource, if that has changed.
    pub(super) fn record_resource(&mut self) {
        let lines = self.checker.resource();
        let Some(name) = self.plan.resource.filter(|_| lines != self.resource) else { return };
        let state = if lines.is_empty() { "idle".to_owned() } else { lines.join(", ") };
        self.resource.clone_from(&lines);
        self.record(Kind::Resource { lines }, &format!("State of {name}: {state}"));
    }

    /// Adds the event of the failure, unless a revision or the resource already shows it.
    pub(super) fn record_failure(&mut self, line: Option<u32>) {
        if self.journal.rows.iter().any(|row| row.event.blame == Some(Blame::Fails)) {
            return;
        }
        let event =
            Event::new(self.now, Kind::Failure, Words::new("The check fails", "the check fails"));
        self.journal.add(Event { client: self.acting, line, blame: Some(Blame::Fails), ..event });
    }

    pub(super) fn record_reply(&mut self, call: u64, data: &[u8]) {
        let Some(connection) = self.connections.get(&call).or(self.abandoned.get(&call)) else {
            return;
        };
        let mut words = describe::reply(connection.method, &connection.data, data);
        // The transaction of `etcd.lock` also succeeds while another client has the lock.
        if connection.is_of_lock && connection.method == Method::Txn {
            words.label = "queued".to_owned();
        }
        self.record_answer(call, access(connection, data), words);
    }

    pub(super) fn record_error(&mut self, call: u64, message: &str) {
        let reason = message.trim_start_matches("etcdserver: ");
        self.record_answer(call, Access::Refused, Words::same(&format!("error: {reason}")));
    }

    /// Of a watch, it records only the first answer.
    fn record_answer(&mut self, call: u64, access: Access, words: Words) {
        let is_open = self.connections.contains_key(&call);
        let Some(connection) = self.connections.get(&call).or(self.abandoned.get(&call)) else {
            return;
        };
        let Connection { client, row, effect, .. } = *connection;
        let handling = Handling { time: self.now, before: self.journal.rows.len(), access };
        let arrives = self.now + self.processes[client.0].delay;
        let Some(exchange) = self.journal.exchange(row).filter(|it| it.handling.is_none()) else {
            return;
        };
        exchange.handling = Some(handling);
        exchange.answer = is_open.then_some(Outcome { time: arrives, words });
        if effect == Some(Effect::Connection(Loss::Answer)) {
            exchange.loss = Some(Loss::Answer);
        }
    }

    /// Records what the watch in `row` reports.
    pub(super) fn record_report(&mut self, client: Client, row: usize, data: &[u8]) {
        let Some(events) = describe::events(data, self.plan.subject) else { return };
        let words = Words::new(&format!("{client}'s watch reports {}", events.text), &events.label);
        let line = self.journal.rows[row].event.line;
        self.record_of(client, Kind::Answer { from: Lane::Store, is_lost: false }, words, line);
    }
}
