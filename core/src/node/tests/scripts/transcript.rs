//! Routes a script's messages, and prints them along with role changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::node::tests::cluster::SentMessage;
use crate::platform::step::{Executor, Tag};
use crate::sync::Mutex;
use crate::trace::{self, Event, Note, Role, VoteRejection};

/// Added to the cluster's own latency of 1 ms, so that a message takes 10 ms.
const EXTRA_LATENCY: Duration = Duration::from_millis(9);

/// A network fault that delays or drops the matching messages.
pub(super) struct LinkFault {
    endpoints: [Option<Tag>; 2],
    message_kinds: Vec<String>,
    /// The extra delay; `None` drops the messages.
    delay: Option<Duration>,
}

impl LinkFault {
    pub(super) fn new(
        from: &str,
        to: &str,
        message_kinds: Vec<String>,
        delay: Option<Duration>,
    ) -> LinkFault {
        LinkFault {
            endpoints: [from, to].map(|name| (name != "*").then(|| super::parse_tag(name))),
            message_kinds,
            delay,
        }
    }

    fn affects(&self, sent: SentMessage<'_>, kind: &str) -> bool {
        let is_named = |name: &String| name == kind || (name == "requests" && !sent.is_response);
        self.endpoints[0].is_none_or(|from| from == sent.from)
            && self.endpoints[1].is_none_or(|to| to == sent.to)
            && (self.message_kinds.is_empty() || self.message_kinds.iter().any(is_named))
    }
}

pub(super) struct Transcript {
    pub printed_kinds: Vec<String>,
    pub link_faults: Vec<LinkFault>,
    pub ids: BTreeMap<Tag, u64>,
    executor: Executor,
    start_time: Duration,
    roles: BTreeMap<Tag, Role>,
    /// Why each member rejected the vote request that it is about to respond to.
    rejections: BTreeMap<(Tag, u64), VoteRejection>,
    output: String,
}

impl Transcript {
    pub(super) fn new(executor: Executor) -> Transcript {
        let (printed_kinds, link_faults, ids, start_time, roles, rejections, text) =
            Default::default();
        Transcript {
            printed_kinds,
            link_faults,
            ids,
            executor,
            start_time,
            roles,
            rejections,
            output: text,
        }
    }

    pub(super) fn reset(&mut self) {
        (self.start_time, self.output) = (self.executor.now(), String::new());
        self.rejections.clear();
    }

    pub(super) fn print(&mut self, line: &str) {
        self.output +=
            &format!("{:5} {line}\n", (self.executor.now() - self.start_time).as_millis());
    }

    pub(super) fn take_output(&mut self) -> String {
        std::mem::take(&mut self.output)
    }

    pub(super) fn route(
        &mut self,
        sent: SentMessage<'_>,
        response: Option<&Response>,
    ) -> Option<Duration> {
        let (kind, fields) = describe(sent.request);
        let link = self.link_faults.iter().rfind(|link| link.affects(sent, kind));
        let delay = link.map_or(Some(Duration::ZERO), |link| link.delay);
        if self.printed_kinds.iter().any(|shown| shown == kind) {
            let text = match response {
                Some(response) => format!(": {}", self.describe_response(sent, response)),
                None => fields,
            };
            let fate = match delay {
                None => " (lost)".to_owned(),
                Some(Duration::ZERO) => String::new(),
                Some(delay) => format!(" (+{} ms)", delay.as_millis()),
            };
            self.print(&format!("n{} → n{} {kind}{text}{fate}", sent.from, sent.to));
        }
        Some(EXTRA_LATENCY + delay?)
    }

    fn describe_response(&mut self, sent: SentMessage<'_>, response: &Response) -> String {
        match response {
            Response::Vote(it) | Response::PreVote(it) if it.granted => "granted".to_owned(),
            Response::Vote(it) | Response::PreVote(it) => {
                let why = match self.rejections.remove(&(sent.from, self.ids[&sent.to])) {
                    None => return format!("last={}", format_log_id(it.last_log_id)),
                    Some(VoteRejection::OlderLog { .. }) => "has a longer log",
                    Some(VoteRejection::HasVoted { .. }) => "has voted",
                    Some(VoteRejection::OlderTerm { .. }) => "is in a later term",
                    Some(VoteRejection::HearsLeader { .. }) => "hears a leader",
                    Some(VoteRejection::KeepsPromise) => "keeps a promise from before its start",
                    Some(VoteRejection::MayLackEntries) => "may have lost entries",
                    Some(VoteRejection::StandsItself) => "stands itself",
                };
                format!("refused, {why}")
            }
            Response::AppendEntries(it) => {
                let mut text = it.kind().as_str_name().to_lowercase();
                if it.lease_millis > 0 {
                    text += &format!(", promises {} ms", it.lease_millis);
                }
                text + if it.cannot_call_leader { ", cannot call the leader" } else { "" }
            }
            Response::Propose(it) if it.results[0].error.is_some() => "refused".to_owned(),
            Response::ReadIndex(it) => it.index.to_string(),
            Response::MeasureLinks(it) => format!("{} ms", it.padded_micros / 1_000),
            Response::Error(status) => status.message.clone(),
            _ => "ok".to_owned(),
        }
    }
}

fn format_log_id(id: Option<pb::LogId>) -> String {
    id.map_or("none".to_owned(), |id| format!("{}@{}", id.index, id.term))
}

/// The kind of a request, and its fields.
fn describe(request: &Request) -> (&'static str, String) {
    let term = |vote: Option<pb::Vote>| vote.unwrap_or_default().term;
    let vote = |it: &pb::VoteRequest| {
        format!(" term={} last={}", term(it.vote), format_log_id(it.last_log_id))
    };
    match request {
        Request::AppendEntries(it) => {
            let entries = it.entries.iter().map(|it| format!(" {}", format_log_id(it.log_id)));
            let (previous, commit) =
                (format_log_id(it.prev_log_id), format_log_id(it.leader_commit));
            let kind = if it.entries.is_empty() { "Heartbeat" } else { "Append" };
            (kind, format!("{} prev={previous} commit={commit}", entries.collect::<String>()))
        }
        Request::PreVote(it) if term(it.vote) == 0 => ("LogEnd", String::new()),
        Request::PreVote(it) => ("PreVote", vote(it)),
        Request::Vote(it) => ("Vote", vote(it)),
        Request::TransferLeader(it) => {
            ("TakeOver", format!(" last={}", format_log_id(it.last_log_id)))
        }
        Request::ReadIndex(it) => ("ReadIndex", format!(" term={}", it.term)),
        Request::Propose(_) => ("Propose", String::new()),
        Request::MeasureLinks(_) => ("MeasureLinks", String::new()),
        _ => ("Other", String::new()),
    }
}

/// Receives the events of one member.
pub(super) struct TranscriptListener(pub Tag, pub Arc<Mutex<Transcript>>);

impl trace::Listener for TranscriptListener {
    fn event(&self, event: Event) {
        let (tag, mut transcript) = (self.0, self.1.lock());
        match event {
            // Ignored, because every member is briefly a learner during startup.
            Event::Role { role: Role::Learner, .. } => {}
            Event::Role { role, term, .. } if transcript.roles.get(&tag) != Some(&role) => {
                transcript.roles.insert(tag, role);
                transcript.print(&format!("n{tag} becomes {} in term {term}", role.name()));
            }
            Event::Note(Note::VoteRefused { candidate, why, .. }) => {
                transcript.rejections.insert((tag, candidate), why);
            }
            _ => {}
        }
    }
}
