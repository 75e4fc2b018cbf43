//! A watcher of all keys, which resumes on random members of one site.

use std::time::Duration;

use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use coracle_core::platform::SplitMix64;

use super::Site;
use super::machines::Machines;
use super::records::Records;
use super::rpc::{CallId, Request};
use crate::check::{self, WatchLog};

pub(super) struct Watcher {
    pub site: Site,
    pub call: Option<CallId>,
    pub next_revision: i64,
    /// The index of its log in the records.
    log: usize,
}

impl Watcher {
    pub(super) fn new(site: Site, start_revision: i64, records: &mut Records) -> Watcher {
        let (log, all) = (records.watches.len(), bytes::Bytes::from("\0"));
        let name = format!("{log} in the {site:?}");
        let (key, range_end) = (all.clone(), all);
        let new = WatchLog { name, key, range_end, start_revision, ..WatchLog::default() };
        records.watches.push((site, new));
        Watcher { site, call: None, next_revision: start_revision, log }
    }

    pub(super) fn connect(&mut self, machines: &mut Machines<'_>, random: &mut SplitMix64) {
        self.disconnect(machines);
        let (key, range_end, start_revision) = ("\0".into(), "\0".into(), self.next_revision);
        let create = WatchCreateRequest { key, range_end, start_revision, ..<_>::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let request = Request { requires_leader: true, ..Request::new("Watch", &request) };
        self.call = Some(machines.call(machines.random_member(self.site, random), request));
    }

    pub(super) fn disconnect(&mut self, machines: &mut Machines<'_>) {
        self.call.take().into_iter().for_each(|call| machines.cancel(call));
    }

    pub(super) fn receive(
        &mut self,
        response: WatchResponse,
        machines: &mut Machines<'_>,
        records: &mut Records,
    ) {
        if response.canceled {
            self.disconnect(machines);
            *self =
                Watcher::new(self.site, response.compact_revision.max(self.next_revision), records);
        } else if let Some(last) = response.events.last().and_then(|event| event.kv.as_ref()) {
            self.next_revision = last.mod_revision + 1;
            records.watches[self.log].1.responses.push(check::WatchResponse {
                received: Duration::from_nanos(machines.now),
                connection: self.call.unwrap_or_default() as usize,
                header_revision: response.header.unwrap_or_default().revision,
                events: response.events,
            });
        }
    }
}
