//! Detects a client that waited for a frozen or isolated member while a majority was serving.
//!
//! A frozen member reports its calls only when it resumes. Whether a client had already abandoned a
//! call is therefore inferred from the events just after the member resumes.

use super::{Check, Coverage, Finding, FindingKind, Row, Severity, copy_name, format_seconds};
use crate::history::{Call, History, Outage, RunId, Watch};
use crate::pluralize;
use crate::record::{CallOutcome, Impairment, Micros, SECOND, Target};

/// How long a client may wait for a frozen or isolated member. This allows for gRPC's minimum
/// keepalive interval of 10 s, plus the keepalive timeout.
pub const MAX_MEMBER_WAIT: Micros = 15 * SECOND;
/// How long keepalive pings may take to detect a frozen member. Kubernetes pings after 30 s, with a
/// timeout of 10 s.
pub const MAX_FROZEN_WAIT: Micros = 41 * SECOND;
/// A client that sends nothing for this long may have a request without a deadline.
const MIN_SILENCE: Micros = 12 * SECOND;
/// The time within which a resumed member reports the calls that it received while frozen.
const RESUME_WINDOW: Micros = SECOND;

/// A period in which one member was frozen or isolated while the others were serving.
struct OutageEpisode<'a> {
    history: &'a History,
    outage: &'a Outage,
    member: usize,
    from: Micros,
    until: Micros,
}

struct ClientWait {
    run: RunId,
    since: Micros,
    until: Micros,
    evidence_row: Row,
    key: Option<bytes::Bytes>,
    kind: WaitKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitKind {
    Stream,
    Call,
    /// The client retried, but only on the frozen or isolated member.
    Retries,
}

fn outage_episodes(history: &History) -> impl Iterator<Item = OutageEpisode<'_>> {
    history.outages.iter().filter_map(|outage| {
        let Target::Member(member) = outage.target else { return None };
        matches!(outage.impairment, Impairment::Frozen | Impairment::Isolated).then_some(())?;
        let (from, until) = (outage.majority_available_at?, outage.until.unwrap_or(history.now));
        Some(OutageEpisode { history, outage, member, from, until })
    })
}

/// Whether a program copy is currently waiting for a bad member, in which case the supervisor keeps
/// the fault active. A frozen member does not report cancellations, so only its streams count,
/// and the copies that have fallen silent.
pub fn is_any_copy_waiting(history: &History) -> bool {
    let mut current = outage_episodes(history).filter(|episode| episode.outage.until.is_none());
    current.any(|episode| {
        let mut waits = episode.waits().into_iter().filter(|wait| wait.until == history.now);
        waits.any(|wait| !episode.is_frozen() || wait.kind == WaitKind::Stream)
            || episode.has_silenced_a_copy()
    })
}

pub(super) fn check(history: &History) -> Check {
    let (mut findings, mut used) = (Vec::new(), 0);
    for episode in outage_episodes(history).filter(|episode| episode.outage.until.is_some()) {
        let mut waits = episode.waits();
        let has_call = episode.calls().any(|call| call.member == episode.member);
        used += usize::from(has_call || !episode.outage.send_times.is_empty());
        waits.retain(|wait| wait.until >= wait.since + MAX_MEMBER_WAIT);
        waits.sort_by_key(|wait| {
            (
                wait.run,
                !episode.never_gave_up(wait),
                episode.is_frozen() == (wait.kind == WaitKind::Retries),
                wait.since,
            )
        });
        waits.dedup_by_key(|wait| wait.run);
        findings.extend(waits.into_iter().map(|wait| episode.finding(wait)));
    }
    let coverage = match used {
        0 if outage_episodes(history).next().is_none() => {
            Coverage::NotChecked("no member was frozen or isolated alone".to_owned())
        }
        0 => Coverage::NotChecked("no copy used the frozen or isolated member".to_owned()),
        used => Coverage::Checked(format!(
            "{} frozen or isolated",
            pluralize(used, "member was", "members were")
        )),
    };
    Check {
        kind: FindingKind::BadMember,
        subject: "bad members",
        claim: "no copy stayed on a bad member",
        coverage,
        findings,
        is_pending: false,
    }
}

fn end_time(call: &Call) -> Option<Micros> {
    call.end.as_ref().map(|(at, _)| *at)
}

fn is_stream(call: &Call) -> bool {
    matches!(call.method.as_str(), "Watch" | "LeaseKeepAlive" | "Observe")
}

impl OutageEpisode<'_> {
    fn is_frozen(&self) -> bool {
        self.outage.impairment == Impairment::Frozen
    }

    /// Whether a copy has been silent for long since it sent something to the frozen member.
    fn has_silenced_a_copy(&self) -> bool {
        let history = self.history;
        self.outage.send_times.iter().any(|(copy, times)| {
            let sent = times.last().copied().unwrap_or(history.now);
            let mut later = history.calls.iter().rev().take_while(|call| call.began_at > sent);
            history.now > sent + MIN_SILENCE && later.all(|it| history.runs[it.run].copy != *copy)
        })
    }

    fn is_in_resume_window(&self, time: Micros) -> bool {
        self.is_frozen() && (self.until..self.until + RESUME_WINDOW).contains(&time)
    }

    /// The calls that were open during the fault, or were reported right after it.
    fn calls(&self) -> impl Iterator<Item = &Call> {
        self.history.calls.iter().filter(|call| {
            (call.began_at < self.until
                || (self.is_in_resume_window(call.began_at) && call.first_sent_at.is_some()))
                && end_time(call).is_none_or(|end| end > self.outage.from)
        })
    }

    fn waits(&self) -> Vec<ClientWait> {
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            self.calls().partition(|call| call.member == self.member);
        let watches = self.history.watches.iter().filter(|watch| watch.member == self.member);
        let mut waits = Vec::from_iter(watches.filter_map(|watch| self.watch_wait(watch)));
        waits.extend(here.iter().filter_map(|call| self.call_wait(call, &elsewhere)));
        let runs = 0..self.history.runs.len();
        waits.extend(runs.filter_map(|run| self.retry_wait(run, &here, &elsewhere)));
        for wait in &mut waits {
            wait.until = wait.until.min(self.history.run_end_time(wait.run));
        }
        waits.retain(|wait| wait.since < wait.until);
        waits
    }

    fn watch_wait(&self, watch: &Watch) -> Option<ClientWait> {
        let (history, start) = (self.history, self.outage.from);
        let end = watch.end.as_ref().map_or(Micros::MAX, |end| end.at);
        let is_served = watch.last_event_at.is_some_and(|at| at >= self.until);
        let was_abandoned =
            self.is_in_resume_window(end) && watch.failure().is_none() && !is_served;
        (watch.created_at < self.until && end > start && !was_abandoned).then_some(())?;
        let others = history.watches.iter().filter(|other| {
            other.run == watch.run
                && other.member != self.member
                && other.range.overlaps(&watch.range)
        });
        let others = others.filter(|other| other.end.as_ref().is_none_or(|end| end.at > start));
        let reads =
            history.runs[watch.run].observations.reads_since(start.max(watch.created_at)).iter();
        let reads = reads.filter(|it| it.member != self.member && it.range.covers(&watch.range));
        let moved = others.map(|it| it.requested_at).chain(reads.map(|it| it.observation.at)).min();
        Some(ClientWait {
            run: watch.run,
            since: self.from.max(watch.created_at),
            until: self.until.min(end).min(moved.unwrap_or(Micros::MAX)),
            evidence_row: Row::for_watch(history, watch),
            key: Some(watch.range.start.clone()),
            kind: WaitKind::Stream,
        })
    }

    fn call_wait(&self, call: &Call, elsewhere: &[&Call]) -> Option<ClientWait> {
        let history = self.history;
        let responded = call.response.as_ref().filter(|_| !is_stream(call)).map(|it| it.at);
        let was_abandoned = responded.is_none()
            && call.end.as_ref().is_some_and(|(at, it)| {
                self.is_in_resume_window(*at) && *it == CallOutcome::Cancelled
            });
        let has_short_deadline = call.timeout.is_some_and(|timeout| timeout < MAX_MEMBER_WAIT);
        (call.method != "Watch" && !was_abandoned && !has_short_deadline).then_some(())?;
        let sent = if call.began_at < self.until { call.began_at } else { call.first_sent_at? };
        let renewals = history.renewals.iter().filter(|it| it.at > self.outage.from);
        let renewals = renewals.map(|it| (it.at, &history.calls[it.call]));
        let mut renewals = renewals.filter(|(_, other)| other.run == call.run);
        let moved = if call.method == "LeaseKeepAlive" {
            // A keep-alive stream can stay open without leases, in which case nothing waits on it.
            let is_own = |(at, other): &(Micros, &Call)| {
                std::ptr::eq(*other, call) && *at < self.until + RESUME_WINDOW
            };
            renewals.clone().any(|renewal| is_own(&renewal)).then_some(())?;
            renewals.find(|(_, other)| other.member != self.member).map(|(at, _)| at)
        } else {
            let alike =
                elsewhere.iter().filter(|it| it.run == call.run && it.method == call.method);
            alike.map(|other| other.began_at).find(|began| *began > sent)
        };
        let limits = [responded, end_time(call), moved].into_iter().flatten();
        Some(ClientWait {
            run: call.run,
            since: self.from.max(sent),
            until: limits.fold(self.until, Micros::min),
            evidence_row: Row { revision: None, ..Row::for_call(history, call) },
            key: None,
            kind: if is_stream(call) { WaitKind::Stream } else { WaitKind::Call },
        })
    }

    /// Detects a run that retried on the frozen or isolated member and tried no other, and returns
    /// how long it waited.
    fn retry_wait(&self, run: RunId, here: &[&Call], elsewhere: &[&Call]) -> Option<ClientWait> {
        let own = here.iter().filter(|call| call.run == run);
        let others = elsewhere.iter().filter(|call| call.run == run);
        let (example, attempts) = if self.is_frozen() {
            // Skip a client with an open call on another member: the bytes that it sent to the
            // frozen one may be just keepalive pings.
            let is_open_elsewhere = |call: &&&Call| {
                call.began_at < self.from && end_time(call).is_none_or(|end| end > self.until)
            };
            others.clone().find(is_open_elsewhere).is_none().then_some(())?;
            let waiting = own.filter(|call| call.began_at > self.outage.from || is_stream(call));
            (
                waiting.min_by_key(|call| call.first_sent_at.unwrap_or(call.began_at))?,
                self.outage.send_times.get(&self.history.runs[run].copy)?.clone(),
            )
        } else {
            let failed =
                own.filter(|call| call.began_at > self.outage.from && call.response.is_none());
            let failed = Vec::from_iter(failed);
            let last_end = end_time(failed.last()?).unwrap_or(self.until).min(self.until);
            let began = failed.iter().map(|call| call.began_at);
            (failed[0], began.chain((failed.len() > 1).then_some(last_end)).collect())
        };
        let since = self.from.max(*attempts.first()?);
        // Assume that the client keeps retrying if the fault is still active, or if its last
        // attempt was in the second half of the wait.
        let persists = self.outage.until.is_none() || *attempts.last()? > (since + self.until) / 2;
        let moved = others.map(|call| call.began_at).filter(|began| *began > since).min();
        persists.then(|| ClientWait {
            run,
            since,
            until: self.until.min(moved.unwrap_or(Micros::MAX)),
            evidence_row: Row { revision: None, ..Row::for_call(self.history, example) },
            key: None,
            kind: WaitKind::Retries,
        })
    }

    /// Whether the client would have waited for ever. One that retries recovers when its endpoint
    /// does, which may be a load balancer.
    fn never_gave_up(&self, wait: &ClientWait) -> bool {
        let patience = if self.is_frozen() { MAX_FROZEN_WAIT } else { MAX_MEMBER_WAIT };
        wait.kind != WaitKind::Retries
            && wait.until == self.until
            && wait.until >= wait.since + patience
    }

    fn finding(&self, wait: ClientWait) -> Finding {
        let severity = if self.never_gave_up(&wait) { Severity::Error } else { Severity::Warning };
        let (history, member) = (self.history, self.member + 1);
        let (copy, state) = (copy_name(history, wait.run), self.outage.impairment.name());
        let (from, until) = (format_seconds(self.outage.from), format_seconds(self.until));
        let waited = format!("{:.1} s", (wait.until - wait.since) as f64 / SECOND as f64);
        let proof = Row { at: wait.since, ..wait.evidence_row }.into_proof(match wait.kind {
            WaitKind::Retries => format!("not served for {waited}; no other member was tried"),
            _ => format!("no response for {waited}, but not sent to another member"),
        });
        let served = Vec::from_iter(self.calls().filter(|call| {
            call.member != self.member
                && !is_stream(call)
                && call
                    .response
                    .as_ref()
                    .is_some_and(|it| (wait.since..wait.until).contains(&it.at))
        }));
        let samples = served.first().into_iter().chain(served.last().filter(|_| served.len() > 1));
        let evidence = [proof].into_iter().chain(samples.map(|call| Row::for_call(history, call)));
        Finding {
            severity,
            key: wait.key,
            until: Some(wait.until),
            action: format!(
                "stayed on {} {state} member",
                if self.is_frozen() { "a" } else { "an" }
            ),
            label: format!("waits for member {member}"),
            explanation: vec![
                format!("member {member} was {state} from {from} to {until}"),
                format!("the others kept serving, but {copy} waited for {waited}"),
            ],
            evidence: evidence.collect(),
            fix: match (wait.kind, self.is_frozen()) {
                (WaitKind::Retries, _) => {
                    "give the client all endpoints, and retry a failed request on another member"
                }
                (WaitKind::Call, _) => {
                    "give each request a deadline, and retry it on another member"
                }
                (WaitKind::Stream, true) => {
                    "give the client all endpoints and short gRPC keepalive pings (every 10 s, \
                     with a 3 s timeout), so that it drops a silent connection"
                }
                (WaitKind::Stream, false) => {
                    "require a leader (WithRequireLeader in Go, or the metadata hasleader: true), \
                     and open the stream on another member when it fails"
                }
            },
            ..Finding::error(FindingKind::BadMember, history, wait.run, wait.since)
        }
    }
}
