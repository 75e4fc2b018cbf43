//! Counts how often the sequences contained each operation, option and error.

use std::collections::BTreeMap;
use std::fmt;

use coracle_core::api::etcdserverpb::*;

use super::operation::{Operation, Outcome};

/// The minimum TTL that a server grants with the sequences' election timeout, in seconds.
const MIN_TTL: i64 = 8;
/// Transactions with more operations than this only test `--max-txn-ops`; their options are not
/// counted.
const MAX_COUNTED_TXN_OPS: usize = 50;

/// Coverage counters for one or more operation sequences.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// Operations by name.
    pub operations: BTreeMap<String, u64>,
    /// How often each option was used, keyed by request and field name.
    pub options: BTreeMap<String, u64>,
    /// Error counts, keyed by message with numbers masked.
    pub errors: BTreeMap<String, u64>,
    /// Operations that succeeded.
    pub succeeded: u64,
    /// Events that watchers received.
    pub events: u64,
    /// The number of `HashKV` responses whose hash matches the reference's, and the number that do
    /// not.
    pub hashes: (u64, u64),
}

impl Coverage {
    /// The total number of operations.
    pub fn total(&self) -> u64 {
        self.operations.values().sum()
    }

    /// The share of operations that succeeded, in percent.
    pub fn success_percent(&self) -> u64 {
        self.succeeded * 100 / self.total().max(1)
    }

    /// Adds the counts of another sequence.
    pub fn add(&mut self, other: &Coverage) {
        let maps = [
            (&mut self.operations, &other.operations),
            (&mut self.options, &other.options),
            (&mut self.errors, &other.errors),
        ];
        for (mine, others) in maps {
            for (name, count) in others {
                *mine.entry(name.clone()).or_default() += count;
            }
        }
        self.succeeded += other.succeeded;
        self.events += other.events;
        self.hashes.0 += other.hashes.0;
        self.hashes.1 += other.hashes.1;
    }

    /// Counts an operation and its response.
    pub fn count(&mut self, operation: &Operation, outcome: &Outcome) {
        let name = operation_name(operation);
        *self.operations.entry(name).or_default() += 1;
        match outcome {
            Outcome::Error { code, message } => {
                self.count_error(format!("{code} {}", mask_numbers(message)))
            }
            Outcome::Watch(reply) if reply.created && reply.canceled => {
                self.count_error(format!("watch {}", reply.cancel_reason));
            }
            Outcome::CommandOutput(lines) if !outcome.is_ok() => {
                let exit = lines.last().map_or("", String::as_str);
                self.count_error(format!("ctl {exit}"));
            }
            Outcome::Settled(received) => {
                self.succeeded += 1;
                for one in received {
                    self.events += one.events.len() as u64;
                    if one.canceled.is_some() {
                        self.count_error("watch canceled by compaction".to_string());
                    }
                }
            }
            _ => self.succeeded += 1,
        }
        self.count_options(operation);
    }

    /// Counts an operation that was sent as JSON.
    pub fn count_json(&mut self) {
        self.count_option("in JSON", true);
    }

    fn count_error(&mut self, text: String) {
        *self.errors.entry(text).or_default() += 1;
    }

    fn count_option(&mut self, name: &str, used: bool) {
        let count = self.options.entry(name.to_string()).or_default();
        *count += u64::from(used);
    }

    fn count_options(&mut self, operation: &Operation) {
        match operation {
            Operation::Range(request) => self.count_range(request),
            Operation::Put(request) => self.count_put(request),
            Operation::DeleteRange(request) => self.count_delete_range(request),
            Operation::Txn(request) => self.count_txn(request),
            Operation::Compact(request) => self.count_option("compact.physical", request.physical),
            Operation::LeaseGrant(request) => {
                self.count_option("grant.id chosen by the server", request.id == 0);
                self.count_option("grant.negative id", request.id < 0);
                self.count_option("grant.TTL below the minimum", request.ttl < MIN_TTL);
            }
            Operation::LeaseTimeToLive(request) => {
                self.count_option("timetolive.keys", request.keys)
            }
            Operation::WatchCreate { request, .. } | Operation::JsonWatch(request) => {
                self.count_watch(request);
            }
            _ => {}
        }
    }

    fn count_bounds(&mut self, name: &str, key: &[u8], end: &[u8]) {
        let from_key = end == b"\0";
        self.count_option(&format!("{name}.single key"), end.is_empty());
        self.count_option(&format!("{name}.from key"), from_key);
        self.count_option(&format!("{name}.interval"), !end.is_empty() && !from_key && end > key);
        self.count_option(&format!("{name}.reversed"), !end.is_empty() && !from_key && end <= key);
    }

    fn count_range(&mut self, request: &RangeRequest) {
        self.count_bounds("range", &request.key, &request.range_end);
        self.count_option("range.limit", request.limit > 0);
        self.count_option("range.negative limit", request.limit < 0);
        self.count_option("range.revision", request.revision > 0);
        self.count_option("range.negative revision", request.revision < 0);
        for (order, name) in ["none", "ascend", "descend"].iter().enumerate() {
            self.count_option(&format!("range.order {name}"), request.sort_order == order as i32);
        }
        for (target, name) in ["key", "version", "create", "mod", "value"].iter().enumerate() {
            self.count_option(
                &format!("range.target {name}"),
                request.sort_target == target as i32,
            );
        }
        self.count_option("range.unknown sort", request.sort_order > 2 || request.sort_target > 4);
        self.count_option("range.serializable", request.serializable);
        self.count_option("range.keys_only", request.keys_only);
        self.count_option("range.count_only", request.count_only);
        self.count_option("range.min_mod_revision", request.min_mod_revision > 0);
        self.count_option("range.max_mod_revision", request.max_mod_revision > 0);
        self.count_option("range.min_create_revision", request.min_create_revision > 0);
        self.count_option("range.max_create_revision", request.max_create_revision > 0);
    }

    fn count_put(&mut self, request: &PutRequest) {
        self.count_option("put.lease", request.lease != 0);
        self.count_option("put.prev_kv", request.prev_kv);
        self.count_option("put.ignore_value", request.ignore_value);
        self.count_option("put.ignore_lease", request.ignore_lease);
        self.count_option("put.empty value", request.value.is_empty());
    }

    fn count_delete_range(&mut self, request: &DeleteRangeRequest) {
        self.count_bounds("delete", &request.key, &request.range_end);
        self.count_option("delete.prev_kv", request.prev_kv);
    }

    fn count_txn(&mut self, request: &TxnRequest) {
        let sizes = [request.compare.len(), request.success.len(), request.failure.len()];
        if sizes.into_iter().any(|size| size > MAX_COUNTED_TXN_OPS) {
            return;
        }
        for compare in &request.compare {
            self.count_compare(compare);
        }
        for operation in request.success.iter().chain(&request.failure) {
            match &operation.request {
                Some(request_op::Request::RequestRange(range)) => self.count_range(range),
                Some(request_op::Request::RequestPut(put)) => self.count_put(put),
                Some(request_op::Request::RequestDeleteRange(delete)) => {
                    self.count_delete_range(delete)
                }
                Some(request_op::Request::RequestTxn(txn)) => {
                    self.count_option("txn.nested", true);
                    self.count_txn(txn);
                }
                None => self.count_option("txn.operation without content", true),
            }
        }
        self.count_option("txn.no compares", request.compare.is_empty());
        self.count_option(
            "txn.empty branch",
            request.success.is_empty() || request.failure.is_empty(),
        );
    }

    fn count_compare(&mut self, compare: &Compare) {
        for (target, name) in ["version", "create", "mod", "value", "lease"].iter().enumerate() {
            self.count_option(&format!("compare.target {name}"), compare.target == target as i32);
        }
        for (result, name) in ["equal", "greater", "less", "not equal"].iter().enumerate() {
            self.count_option(&format!("compare.result {name}"), compare.result == result as i32);
        }
        let unknown = compare.target > 4 || compare.result > 3;
        self.count_option("compare.unknown target or result", unknown);
        self.count_option("compare.range_end", !compare.range_end.is_empty());
        self.count_option("compare.union unset", compare.target_union.is_none());
    }

    fn count_watch(&mut self, request: &WatchCreateRequest) {
        self.count_bounds("watch", &request.key, &request.range_end);
        self.count_option("watch.start now", request.start_revision == 0);
        self.count_option("watch.start at a revision", request.start_revision > 0);
        self.count_option("watch.negative start", request.start_revision < 0);
        self.count_option("watch.progress_notify", request.progress_notify);
        self.count_option("watch.filter noput", request.filters.contains(&0));
        self.count_option("watch.filter nodelete", request.filters.contains(&1));
        self.count_option("watch.prev_kv", request.prev_kv);
        self.count_option("watch.fragment", request.fragment);
        self.count_option("watch.own id", request.watch_id != 0);
    }
}

fn operation_name(operation: &Operation) -> String {
    let name = match operation {
        Operation::Range(_) => "Range",
        Operation::Put(_) => "Put",
        Operation::DeleteRange(_) => "DeleteRange",
        Operation::Txn(_) => "Txn",
        Operation::Compact(_) => "Compact",
        Operation::LeaseGrant(_) => "LeaseGrant",
        Operation::LeaseRevoke(_) => "LeaseRevoke",
        Operation::LeaseKeepAlive(_) => "LeaseKeepAlive",
        Operation::LeaseTimeToLive(_) => "LeaseTimeToLive",
        Operation::LeaseLeases => "LeaseLeases",
        Operation::HashKv(_) => "HashKV",
        Operation::Status => "Status",
        Operation::Defragment => "Defragment",
        Operation::MemberList(_) => "MemberList",
        Operation::MemberAdd(_) => "MemberAdd",
        Operation::MemberRemove(_) => "MemberRemove",
        Operation::MemberUpdate(_) => "MemberUpdate",
        Operation::MemberPromote(_) => "MemberPromote",
        Operation::MoveLeader(_) => "MoveLeader",
        Operation::Alarm { .. } => "Alarm",
        Operation::WatchCreate { .. } => "watch create",
        Operation::WatchCancel { .. } => "watch cancel",
        Operation::WatchProgress { .. } => "watch progress",
        Operation::WatchReset { .. } => "watch reset",
        Operation::Settle => "watch settle",
        Operation::AwaitAbsence(_) => "wait for expiry",
        Operation::JsonWatch(_) => "watch in JSON",
        Operation::Line { line, .. } => return format!("ctl {}", line.command()),
        Operation::Auth { call, .. } => return call.name(),
    };
    name.to_owned()
}

/// The text with every number masked, so that messages that differ only in a size count as one
/// error.
fn mask_numbers(text: &str) -> String {
    let mut masked = String::with_capacity(text.len());
    for character in text.chars() {
        match character.is_ascii_digit() {
            false => masked.push(character),
            true if masked.ends_with('#') => {}
            true => masked.push('#'),
        }
    }
    masked
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} operations, {} % successful, {} watch events, HashKV {} equal, {} different",
            self.total(),
            self.success_percent(),
            self.events,
            self.hashes.0,
            self.hashes.1
        )?;
        let tables = [
            ("operations", &self.operations),
            ("options", &self.options),
            ("errors", &self.errors),
        ];
        for (title, counts) in tables {
            writeln!(f, "  {title}")?;
            for (name, count) in counts {
                writeln!(f, "  {count:>8}  {name}")?;
            }
        }
        Ok(())
    }
}
