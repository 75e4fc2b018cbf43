//! Builds the record of a run step by step, with a small model of the store.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::response_op::Response;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{self as pb, RangeRequest, ResponseHeader, WatchCreateRequest};
use coracle_api::mvccpb::{Event as StoreEvent, KeyValue};
use coracle_checks::history::History;
use coracle_checks::keys::KeyRange;
use coracle_checks::record::{
    Blob, CallId, CallOutcome, Event, EventKind, Impairment, Micros, SECOND, Target,
};
use coracle_checks::report::{Report, Setup};
use prost::Message;

pub(crate) struct Script {
    pub(crate) history: History,
    now: Micros,
    calls: usize,
    pub(crate) revision: i64,
    keys: BTreeMap<Bytes, KeyValue>,
    /// The member that receives the next calls.
    pub(crate) member: usize,
}

fn blob(message: &impl Message) -> Blob {
    Blob(message.encode_to_vec().into())
}

pub(crate) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) fn prefix_request(text: &str) -> RangeRequest {
    let range_end = KeyRange::prefix(text.as_bytes()).end.unwrap();
    RangeRequest { key: bytes(text), range_end, ..RangeRequest::default() }
}

impl Script {
    /// Creates a run in which two program copies have started and the first fault has begun.
    pub(crate) fn new() -> Script {
        let mut script = Script::before_faults();
        script.begin_fault();
        script
    }

    pub(crate) fn before_faults() -> Script {
        let (history, keys) = Default::default();
        let mut script = Script { history, now: 0, calls: 0, revision: 1, keys, member: 0 };
        (0..2).for_each(|copy| script.record(EventKind::Started { copy }));
        script
    }

    pub(crate) fn begin_fault(&mut self) {
        let [name, verb, object] = ["pause-holder", "Pause", "the holder"].map(str::to_owned);
        self.record(EventKind::StepBegan { name, verb, object });
    }

    pub(crate) fn record(&mut self, kind: EventKind) {
        self.now += 1_000;
        self.history.apply(Event { at: self.now, kind });
    }

    pub(crate) fn wait(&mut self, seconds: u64) {
        self.now += seconds * SECOND;
        self.history.advance(self.now);
    }

    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { revision: self.revision, ..ResponseHeader::default() })
    }

    pub(crate) fn send(&mut self, copy: usize, method: &str, request: &impl Message) -> CallId {
        let (member, method, call) = (self.member, method.to_owned(), self.calls);
        self.calls += 1;
        self.record(EventKind::Begin { copy, member, method, timeout: None, sent: None });
        self.record(EventKind::Request { call, message: blob(request) });
        call
    }

    fn respond(&mut self, call: CallId, response: &impl Message) {
        self.record(EventKind::Response { call, message: blob(response), is_lost: false });
    }

    pub(crate) fn end(&mut self, call: CallId, outcome: CallOutcome) {
        self.record(EventKind::End { call, ending: outcome });
    }

    /// Changes the store; `None` deletes the key.
    pub(crate) fn change(&mut self, key: &str, value: Option<&str>, lease: i64) -> StoreEvent {
        self.revision += 1;
        let before = self.keys.remove(key.as_bytes());
        let mut kv =
            KeyValue { key: bytes(key), mod_revision: self.revision, ..KeyValue::default() };
        if let Some(value) = value {
            kv.create_revision = before.map_or(self.revision, |it| it.create_revision);
            (kv.value, kv.lease) = (bytes(value), lease);
            self.keys.insert(bytes(key), kv.clone());
        }
        let event = StoreEvent { r#type: value.is_none().into(), kv: Some(kv), prev_kv: None };
        let response = pb::WatchResponse { events: vec![event.clone()], ..Default::default() };
        self.record(EventKind::Changes { message: blob(&response) });
        event
    }

    pub(crate) fn rewrite(&mut self, key: &str) -> StoreEvent {
        let KeyValue { value, lease, .. } = self.keys[key.as_bytes()].clone();
        let event = self.change(key, Some(str::from_utf8(&value).unwrap()), lease);
        self.record(EventKind::Rewritten { revision: self.revision });
        event
    }

    /// Sends a put, and returns a closure that applies it and responds.
    pub(crate) fn send_put<'a>(
        &mut self,
        copy: usize,
        key: &'a str,
        value: &'a str,
        lease: i64,
    ) -> impl FnOnce(&mut Script) + use<'a> {
        let put = pb::PutRequest { key: bytes(key), value: bytes(value), lease, ..<_>::default() };
        let call = self.send(copy, "Put", &put);
        move |script| {
            script.change(key, Some(value), lease);
            script.respond(call, &pb::PutResponse { header: script.header(), prev_kv: None });
            script.end(call, CallOutcome::Finished);
        }
    }

    pub(crate) fn put(&mut self, copy: usize, key: &str, value: &str, lease: i64) {
        self.send_put(copy, key, value, lease)(self);
    }

    /// Applies a put, but fails it with a timeout.
    pub(crate) fn put_and_lose_response(&mut self, copy: usize, key: &str, value: &str) {
        let put = pb::PutRequest { key: bytes(key), value: bytes(value), ..<_>::default() };
        let call = self.send(copy, "Put", &put);
        self.change(key, Some(value), 0);
        let message = blob(&pb::PutResponse { header: self.header(), prev_kv: None });
        self.record(EventKind::Response { call, message, is_lost: true });
        self.end(call, CallOutcome::Failed("etcdserver: request timed out".to_owned()));
    }

    /// Puts a leased key in a transaction that compares the key's create revision with 0.
    pub(crate) fn put_if(&mut self, copy: usize, result: CompareResult, key: &str, lease: i64) {
        let compare = vec![pb::Compare {
            key: bytes(key),
            result: result.into(),
            target: CompareTarget::Create.into(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..<_>::default()
        }];
        let put = pb::PutRequest { key: bytes(key), lease, ..<_>::default() };
        let success = vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }];
        let call =
            self.send(copy, "Txn", &pb::TxnRequest { compare, success, failure: Vec::new() });
        let succeeded = self.keys.contains_key(key.as_bytes()) != (result == CompareResult::Equal);
        let responses = Vec::from_iter(succeeded.then(|| {
            self.change(key, Some(""), lease);
            pb::ResponseOp { response: Some(Response::ResponsePut(<_>::default())) }
        }));
        self.respond(call, &pb::TxnResponse { header: self.header(), succeeded, responses });
        self.end(call, CallOutcome::Finished);
    }

    pub(crate) fn delete(&mut self, copy: usize, key: &str) {
        let request = pb::DeleteRangeRequest { key: bytes(key), ..<_>::default() };
        let call = self.send(copy, "DeleteRange", &request);
        self.change(key, None, 0);
        self.respond(
            call,
            &pb::DeleteRangeResponse { header: self.header(), deleted: 1, prev_kvs: Vec::new() },
        );
        self.end(call, CallOutcome::Finished);
    }

    /// Begins a step whose fault lasts for `seconds`.
    pub(crate) fn outage(&mut self, target: Target, impairment: Impairment, seconds: u64) {
        self.begin_fault();
        self.record(EventKind::Impaired { target, impairment });
        self.wait(seconds);
        self.record(EventKind::Healed);
    }

    pub(crate) fn reject_as_compacted(&mut self, watch: CallId) {
        let (header, compact_revision) = (self.header(), self.revision);
        self.respond(
            watch,
            &pb::WatchResponse { header, canceled: true, compact_revision, ..<_>::default() },
        );
    }

    pub(crate) fn get(&mut self, copy: usize, request: RangeRequest) {
        let call = self.send(copy, "Range", &request);
        let range = KeyRange::new(&request.key, &request.range_end);
        let mut kvs =
            Vec::from_iter(self.keys.values().filter(|it| range.contains(&it.key)).cloned());
        let more = (1..kvs.len() as i64).contains(&request.limit);
        kvs.truncate(if more { request.limit as usize } else { usize::MAX });
        self.respond(call, &pb::RangeResponse { header: self.header(), kvs, more, count: 0 });
        self.end(call, CallOutcome::Finished);
    }

    pub(crate) fn watch(&mut self, copy: usize, text: &str, start_revision: i64) -> CallId {
        let RangeRequest { key, range_end, .. } = prefix_request(text);
        self.create_watch(
            copy,
            WatchCreateRequest { key, range_end, start_revision, ..<_>::default() },
        )
    }

    pub(crate) fn create_watch(&mut self, copy: usize, create: WatchCreateRequest) -> CallId {
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let call = self.send(copy, "Watch", &request);
        let header = self.header();
        self.respond(call, &pb::WatchResponse { header, created: true, ..Default::default() });
        call
    }

    pub(crate) fn deliver(&mut self, watch: CallId, event: StoreEvent) {
        self.respond(watch, &pb::WatchResponse { events: vec![event], ..Default::default() });
    }

    pub(crate) fn grant(&mut self, copy: usize, id: i64, is_renewed: bool) {
        let call = self.send(copy, "LeaseGrant", &pb::LeaseGrantRequest { ttl: 10, id });
        self.respond(call, &pb::LeaseGrantResponse { id, ttl: 10, ..Default::default() });
        if is_renewed {
            let call = self.send(copy, "LeaseKeepAlive", &pb::LeaseKeepAliveRequest { id });
            self.end(call, CallOutcome::Finished);
        }
    }

    /// Advances the time by a minute, ends the run and returns its report.
    pub(crate) fn report(mut self, ignores: &[&str]) -> Report {
        self.wait(60);
        self.report_now(ignores)
    }

    fn report_now(mut self, ignores: &[&str]) -> Report {
        self.record(EventKind::Stopped { revision: self.revision });
        let ignores = ignores.iter().map(|text| text.parse().unwrap()).collect();
        let setup = Setup { copies: 2, members: 3, ignores, ..Setup::default() };
        Report::new(&self.history, &setup, None, vec![vec!["</pre><script>\x1b[2J".to_owned()]])
    }

    /// The findings, labelled as in the terminal: `error[missed-change]`.
    pub(crate) fn findings(mut self) -> Vec<String> {
        self.wait(60);
        self.findings_now()
    }

    pub(crate) fn findings_now(self) -> Vec<String> {
        let findings = self.report_now(&[]).findings.into_iter();
        findings.map(|it| format!("{:?}[{}]", it.severity, it.kind.name()).to_lowercase()).collect()
    }
}
