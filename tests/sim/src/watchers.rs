//! The watchers of a run: each reconnects to a random member when its watch ends, and all responses
//! are recorded.
//!
//! Some watch all keys from the first revision on. Together, their events are the history that the
//! checks use. Therefore only revisions that one of them has received may be compacted.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::WatchResponse as Reply;
use coracle_core::api::mvccpb::event::EventType;
use coracle_core::api::mvccpb::{Event, KeyValue};
use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{MILLISECOND, Nanos, NodeNumber};
use prost::Message;

use crate::check::{WatchLog, WatchResponse};
use crate::commands::{Command, CommandLine, Commands};
use crate::laboratory::Laboratory;
use crate::violation::{Property, Violation};

/// How long a watcher waits before it starts a new command after the last one ended.
const RECONNECT_DELAY: Nanos = 50 * MILLISECOND;
/// Number of watchers that watch only some of the keys.
const PARTIAL_WATCHERS: u64 = 3;

pub struct Watchers {
    random: SplitMix64,
    watchers: Vec<Watcher>,
    /// All changes that any watcher of all keys received, by revision.
    history: BTreeMap<i64, Vec<Event>>,
    /// The history has no gap up to this revision.
    watched_revision: i64,
    /// The probability, in percent, that a partial watcher restarts in each tick.
    restart_percent: u64,
    /// See [`Watchers::keep_one_connected`].
    keeps_one_connected: bool,
    pub violations: Vec<Violation>,
}

struct Watcher {
    log: WatchLog,
    /// The watcher's earlier logs, each of which ended because its next revision had been
    /// compacted.
    earlier_logs: Vec<WatchLog>,
    /// The running command and its node.
    command: Option<(u64, NodeNumber)>,
    /// When the watcher next opens its watch.
    reconnect_at: Nanos,
    /// The first revision that the watcher has not received yet.
    next_revision: i64,
}

impl Watcher {
    fn new(name: String, key: &str, range_end: &str, prev_kv: bool) -> Watcher {
        let log = WatchLog {
            name,
            key: Bytes::copy_from_slice(key.as_bytes()),
            range_end: Bytes::copy_from_slice(range_end.as_bytes()),
            start_revision: 1,
            prev_kv,
            ..WatchLog::default()
        };
        Watcher { log, earlier_logs: Vec::new(), command: None, reconnect_at: 0, next_revision: 1 }
    }

    fn watches_all(&self) -> bool {
        self.log.key == "\0"
    }

    fn command_line(&self) -> CommandLine {
        let mut line = match self.watches_all() {
            true => "watch '' --prefix".to_owned(),
            false => {
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                format!("watch {} {}", text(&self.log.key), text(&self.log.range_end))
            }
        };
        if self.log.prev_kv {
            line.push_str(" --prev-kv");
        }
        // Raise the command timeout, which applies to authentication: its four round trips can
        // exceed the default of 5 s.
        line.push_str(&format!(" --rev={} -w protobuf --command-timeout=20s", self.next_revision));
        CommandLine::new(line)
    }

    /// Continues at `revision`, because earlier revisions have been compacted.
    fn skip_to(&mut self, revision: i64) {
        let next = WatchLog {
            start_revision: revision,
            responses: Vec::new(),
            complete_through: 0,
            ..self.log.clone()
        };
        self.earlier_logs.push(std::mem::replace(&mut self.log, next));
        self.next_revision = revision;
    }
}

impl Watchers {
    pub fn new(seed: u64, nodes: NodeNumber) -> Watchers {
        let mut random = SplitMix64(seed ^ 0x3a7c);
        let full = (1..=nodes.max(2))
            .map(|number| Watcher::new(format!("of everything {number}"), "\0", "\0", true));
        let mut watchers: Vec<Watcher> = full.collect();
        for number in 1..=PARTIAL_WATCHERS {
            let (key, end) = match random.chance(50) {
                true => ("k", "l"),
                false => (["k0", "k1", "k2"][random.next_below(3) as usize], ""),
            };
            let name = format!("of a part {number}");
            watchers.push(Watcher::new(name, key, end, random.chance(50)));
        }
        let (history, violations) = (BTreeMap::new(), Vec::new());
        Watchers {
            random,
            watchers,
            history,
            watched_revision: 1,
            restart_percent: 1,
            keeps_one_connected: false,
            violations,
        }
    }

    /// Makes the partial watchers restart about three times per second.
    pub fn restart_often(&mut self) {
        self.restart_percent = 30;
    }

    /// Makes one watcher of all keys leave a member that is down, instead of waiting for it. If all
    /// of them waited, clients could not compact during the outage.
    pub fn keep_one_connected(&mut self) {
        self.keeps_one_connected = true;
    }

    /// The revision up to which all changes are known.
    pub fn watched_revision(&self) -> i64 {
        self.watched_revision
    }

    /// Whether each watcher of all keys has received all changes up to `revision`.
    pub fn have_reached(&self, revision: i64) -> bool {
        let all = self.watchers.iter().filter(|watcher| watcher.watches_all());
        all.into_iter().all(|watcher| watcher.next_revision > revision)
    }

    /// Restarts the watchers whose command has exited, on one of the running nodes `up`, and
    /// interrupts those whose node is no longer in `existing`.
    ///
    /// If `restarts_at`, the newest compacted revision, is given, some partial watchers also
    /// restart although their node is running, and some of them resume from that revision.
    pub fn tick(
        &mut self,
        lab: &mut Laboratory,
        commands: &mut Commands,
        existing: &[NodeNumber],
        up: &[NodeNumber],
        restarts_at: Option<i64>,
    ) {
        let now = lab.conductor.now();
        for (index, watcher) in self.watchers.iter_mut().enumerate() {
            let usable = if index == 0 && self.keeps_one_connected { up } else { existing };
            match watcher.command {
                Some((id, node)) if watcher.reconnect_at <= now => {
                    // Some watchers restart even though their member is still running.
                    let may_restart = restarts_at.is_some() && !watcher.watches_all();
                    if may_restart && self.random.chance(self.restart_percent)
                        || !usable.contains(&node)
                    {
                        lab.interrupt(id);
                        watcher.reconnect_at = Nanos::MAX;
                    }
                }
                None if watcher.reconnect_at <= now && !up.is_empty() => {
                    let node = up[self.random.next_below(up.len() as u64) as usize];
                    if let Some(compacted @ 1..) = restarts_at
                        && !watcher.watches_all()
                        && self.random.chance(30)
                    {
                        watcher.skip_to(compacted + i64::from(watcher.log.prev_kv));
                    }
                    let id = commands.start(lab, node, watcher.command_line());
                    watcher.command = Some((id, node));
                }
                _ => {}
            }
        }
    }

    /// Processes the output of a command; returns `false` if it is not a watcher's. `starts` is the
    /// node's current start count: a new process means a new connection.
    pub fn on_output(&mut self, id: u64, command: &Command, starts: u64, now: Nanos) -> bool {
        let is_own = |watcher: &&mut Watcher| watcher.command.is_some_and(|(own, _)| own == id);
        let Some(watcher) = self.watchers.iter_mut().find(is_own) else { return false };
        let connection = (id * 10_000 + starts) as usize;
        let mut compacted = 0;
        for chunk in &command.stdout_chunks {
            // For a progress notification, etcdctl prints a line of text before the response.
            let Ok(reply) = Reply::decode(Bytes::copy_from_slice(chunk)) else { continue };
            if reply.canceled {
                compacted = reply.compact_revision;
                continue;
            }
            let Some(header) = reply.header else { continue };
            if watcher.watches_all() {
                record_events(&mut self.history, &mut self.watched_revision, &reply.events);
            }
            if let Some(last) = reply.events.last().and_then(|event| event.kv.as_ref()) {
                watcher.next_revision = last.mod_revision + 1;
            }
            watcher.log.responses.push(WatchResponse {
                received: Duration::from_nanos(now),
                connection,
                header_revision: header.revision,
                events: reply.events,
            });
        }
        if command.exit_code.is_none() {
            return true;
        }
        watcher.command = None;
        watcher.reconnect_at = now + RECONNECT_DELAY;
        if compacted > watcher.next_revision {
            // The previous value of a change at the compacted revision itself may have been
            // compacted.
            watcher.skip_to(compacted + i64::from(watcher.log.prev_kv));
        } else if compacted > 0 {
            let detail = format!(
                "watcher {} was canceled at {} since {compacted} is compacted",
                watcher.log.name, watcher.next_revision
            );
            self.violations.push(Violation::new(Property::OrderedWatches, detail));
        }
        true
    }

    /// Returns the logs of all watchers, which must be complete up to revision `last`, and the
    /// merged event history.
    ///
    /// Events at revisions up to `compacted` may have come without their previous value. This
    /// function adds it.
    pub fn finish(self, last: i64, compacted: i64) -> (Vec<WatchLog>, Vec<Event>) {
        let mut values: BTreeMap<Bytes, KeyValue> = BTreeMap::new();
        let mut previous = BTreeMap::new();
        let mut history = Vec::new();
        for mut event in self.history.into_values().flatten() {
            let Some(kv) = event.kv.clone() else { continue };
            let former = match event.r#type() {
                EventType::Put => values.insert(kv.key.clone(), kv.clone()),
                EventType::Delete => values.remove(&kv.key),
            };
            if event.prev_kv.is_none() && kv.mod_revision <= compacted {
                event.prev_kv.clone_from(&former);
            }
            previous.insert((kv.mod_revision, kv.key), former);
            history.push(event);
        }
        let mut logs = Vec::new();
        for mut watcher in self.watchers {
            watcher.log.complete_through = last;
            logs.extend(watcher.earlier_logs);
            logs.push(watcher.log);
        }
        for log in logs.iter_mut().filter(|log| log.prev_kv) {
            for event in log.responses.iter_mut().flat_map(|response| &mut response.events) {
                let Some(kv) = event.kv.as_ref().filter(|kv| kv.mod_revision <= compacted) else {
                    continue;
                };
                if event.prev_kv.is_none() {
                    let known = previous.get(&(kv.mod_revision, kv.key.clone()));
                    event.prev_kv = known.cloned().flatten();
                }
            }
        }
        (logs, history)
    }
}

/// Adds the events of a watcher of all keys to the history.
fn record_events(
    history: &mut BTreeMap<i64, Vec<Event>>,
    watched_revision: &mut i64,
    events: &[Event],
) {
    let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
    for same in events.chunk_by(|one, other| revision(one) == revision(other)) {
        history.entry(revision(&same[0])).or_insert_with(|| same.to_vec());
    }
    while history.contains_key(&(*watched_revision + 1)) {
        *watched_revision += 1;
    }
}
