//! The names, captions and labels of the pictures. A caption is also a picture's text alternative.

use coracle_lessons::lesson::Picture;

pub(crate) use super::overflow_label;
use super::plural;

pub(crate) const DELETED: &str = "deleted";
pub(crate) const NOT_WRITTEN: &str = "not written yet";
pub(crate) const EXITED: &str = "has exited";
pub(crate) const FORMER_CLIENT: &str = "an earlier command";
/// The maximum number of characters of a key or a value.
const SHORT_CHARS_MAX: usize = 44;

/// The name of a picture for tests and style sheets.
pub(crate) fn id(picture: Picture) -> String {
    format!("{picture:?}").to_lowercase()
}

/// Truncates a key or a value, and makes its control characters visible.
pub(crate) fn abbreviate(bytes: &[u8]) -> String {
    ellipsize(&String::from_utf8_lossy(bytes), SHORT_CHARS_MAX)
}

/// Splits a key after its prefix. A long key is elided in the middle, because keys often differ
/// only at their ends.
pub(crate) fn split_key(key: &[u8], prefix: &[u8]) -> (String, String) {
    const HEAD_CHARS: usize = SHORT_CHARS_MAX / 2 - 1;
    let mut letters: Vec<char> =
        ellipsize(&String::from_utf8_lossy(key), usize::MAX).chars().collect();
    let mut marked = String::from_utf8_lossy(prefix).chars().count().min(letters.len());
    if let Some(excess) = letters.len().checked_sub(SHORT_CHARS_MAX).filter(|excess| *excess > 0) {
        letters.drain(HEAD_CHARS..HEAD_CHARS + excess);
        letters[HEAD_CHARS] = '…';
        marked = marked.min(HEAD_CHARS + 1).max(marked.saturating_sub(excess));
    }
    (letters[..marked].iter().collect(), letters[marked..].iter().collect())
}

/// Truncates a text to at most `max` characters, with an ellipsis.
pub(crate) fn ellipsize(text: &str, max: usize) -> String {
    let visible = |letter: char| if letter.is_control() { '·' } else { letter };
    match text.chars().nth(max) {
        Some(_) => text.chars().take(max.saturating_sub(1)).map(visible).chain(['…']).collect(),
        None => text.chars().map(visible).collect(),
    }
}

pub(crate) fn value(bytes: &[u8]) -> String {
    if bytes.is_empty() { "\"\"".to_owned() } else { abbreviate(bytes) }
}

pub(crate) fn more_keys(count: u64) -> String {
    format!("{} not shown", plural(count, "more key"))
}

pub(crate) fn stale_note(is_past: bool) -> &'static str {
    match is_past {
        true => "No node was running at this moment.",
        false => "No node with the latest data is running. This is the last known state.",
    }
}

pub(crate) mod keys {
    use coracle_lab::protocol::Method;
    use coracle_lab::protocol::queries::activity::{Call, KeyRange};
    use coracle_lab::protocol::queries::history::StoreHistory;

    use super::{abbreviate, plural};

    pub(crate) const NONE: &str = "Keys appear here, in sorted order.";
    pub(crate) const EMPTY_RANGE: &str = "no keys here";

    /// The caption of the keys picture. `covered` is the number of keys in the call's range, or
    /// `None` if the picture has only part of the store.
    pub(crate) fn caption(
        call: Option<&Call>,
        covered: Option<usize>,
        store: &StoreHistory,
    ) -> String {
        let count = store.count;
        let keys = plural(count, "key");
        let Some(call) = call else {
            return match count {
                0 => "The store is empty.".to_owned(),
                _ => format!("The store has {keys}, in one sorted list."),
            };
        };
        let label = &call.label;
        let older = |at| format!("{label} read revision {at}. These are the current keys.");
        match (&call.reply, covered) {
            (None, _) => format!("{label} is waiting for a response."),
            (Some(reply), _) if reply.is_error => format!("{label} failed: {}.", reply.label),
            (Some(_), _) if call.revision > 0 => older(call.revision),
            (Some(reply), _) if call.method == Method::Range && reply.revision < store.revision => {
                older(reply.revision)
            }
            (Some(_), Some(covered)) if call.method == Method::Range => {
                format!("{label} covers {covered} of {keys}.")
            }
            (Some(reply), _) => format!("{label}: {}. The store has {keys}.", reply.label),
        }
    }

    /// The labels of the beginning and the end of a range.
    pub(crate) fn range_bounds(range: &KeyRange) -> (String, Option<String>) {
        let key = abbreviate(&range.key);
        let from = if range.key == [0] {
            "from the first key".into()
        } else {
            format!("from “{key}”")
        };
        match range.end.as_slice() {
            [] => (format!("only “{key}”"), None),
            [0] => (from, Some("to the last key".into())),
            end => (from, Some(format!("up to “{}”, exclusive", abbreviate(end)))),
        }
    }
}

pub(crate) mod revisions {
    use coracle_lab::protocol::queries::Key;
    use coracle_lab::protocol::queries::history::{KeyHistory, KeyVersion, StoreHistory};

    use super::{DELETED, NOT_WRITTEN, abbreviate, value};

    pub(crate) const NONE: &str = "Each write adds a bar at its revision.";
    pub(crate) const AXIS: &str = "revision";
    pub(crate) const COMPACTED: &str = "compacted";

    /// The caption of the revisions picture. `read` is the revision of the latest get, and its
    /// error.
    pub(crate) fn caption(store: &StoreHistory, read: Option<(i64, Option<&str>)>) -> String {
        let more = match read {
            Some((at, Some(_))) if at < store.compact_revision => {
                format!(" Revision {at} has been compacted and cannot be read.")
            }
            Some((at, Some(_))) => format!(" The read at revision {at} failed."),
            Some((at, None)) if at < store.revision => format!(" The read saw revision {at}."),
            _ if store.compact_revision > 1 => {
                format!(" History before {} is compacted.", store.compact_revision)
            }
            _ => String::new(),
        };
        format!("The store is at revision {}.{more}", store.revision.max(1))
    }

    /// The label of a column. A raised revision does not fit, but the caption has it in full.
    pub(crate) fn tick(revision: i64) -> String {
        if revision < 10_000 { revision.to_string() } else { format!("…{:02}", revision % 100) }
    }

    pub(crate) fn read_marker(revision: i64) -> String {
        format!("read at {revision}")
    }

    pub(crate) fn watcher_at(next: i64, is_open: bool) -> String {
        format!("watcher {} {next}", if is_open { "waits from" } else { "ended before" })
    }

    pub(crate) fn cancelled_watch(revision: i64) -> String {
        format!("watch from {revision} cancelled")
    }

    /// The fields of a key at the newest revision.
    pub(crate) fn key_fields(key: Option<&Key>, is_expected: bool) -> String {
        let Some(key) = key else { return if is_expected { NOT_WRITTEN } else { DELETED }.into() };
        let Key { create_revision, mod_revision, version, lease, .. } = key;
        let lease = if *lease == 0 { "" } else { " · lease" };
        format!("create {create_revision} · mod {mod_revision} · version {version}{lease}")
    }

    /// Describes the whole picture for screen readers.
    pub(crate) fn aria_label(keys: &[KeyHistory], newest: i64) -> String {
        let version = |KeyVersion { of, last }: &KeyVersion| {
            let end = if *last < newest { format!(" to {last}") } else { " on".to_owned() };
            format!("{} from revision {}{end}", value(&of.value), of.mod_revision)
        };
        let key = |key: &KeyHistory| {
            let versions: Vec<_> = key
                .versions
                .iter()
                .map(version)
                .chain([key_fields(key.at(newest), key.versions.is_empty())])
                .collect();
            format!(" {}: {}.", abbreviate(&key.key), versions.join(", "))
        };
        format!("Keys over revisions.{}", keys.iter().map(key).collect::<String>())
    }
}

pub(crate) mod leases {
    use coracle_lab::protocol::queries::Lease;

    use super::plural;

    pub(crate) const NONE: &str = "No leases yet. When a lease expires, its keys are deleted.";
    pub(crate) const EXPIRED: &str = "The lease is gone, and its keys are deleted.";
    pub(crate) const LEASE: &str = "Lease";
    pub(crate) const NOT_GRANTED: &str = "not granted yet";
    pub(crate) const NO_CLIENT: &str = "no client";
    pub(crate) const NO_KEYS: &str = "no keys";
    pub(crate) const HOLDS: &str = "holds";

    pub(crate) fn multiple_leases_caption(count: usize) -> String {
        format!("There are {count} leases. When one expires, its keys are deleted.")
    }

    pub(crate) fn live_caption(lease: &Lease, is_renewed: bool) -> String {
        let keys = plural(lease.keys.len() as u64, "key");
        match (is_renewed, lease.left_ms) {
            (_, None) => format!("The lease holds {keys}. Only a leader tracks its TTL."),
            (true, _) => format!("The lease is being renewed, which keeps {keys} alive."),
            (false, Some(left)) => {
                format!(
                    "Nothing renews the lease. It expires in {} s, deleting {keys}.",
                    seconds(left)
                )
            }
        }
    }

    fn seconds(millis: f64) -> u64 {
        (millis / 1e3).ceil() as u64
    }

    pub(crate) fn title(ttl: i64) -> String {
        format!("Lease of {ttl} s")
    }

    pub(crate) fn remaining_ttl(exists: bool, millis: Option<f64>, is_past: bool) -> String {
        match millis {
            _ if !exists => "ended".to_owned(),
            Some(millis) => format!("{} s left", seconds(millis)),
            None if is_past => "time not recorded".to_owned(),
            None => "no leader".to_owned(),
        }
    }

    pub(crate) fn renewals(count: u64, is_renewed: bool) -> String {
        if is_renewed { format!("renewed {count}×") } else { "no renewal".to_owned() }
    }
}

pub(crate) mod watchers {
    use coracle_lab::protocol::NodeNumber;
    use coracle_lab::protocol::queries::activity::Watcher;

    use super::{abbreviate, plural};

    pub(crate) const WATCHER: &str = "Watcher";
    pub(crate) const EVENTS_PLACEHOLDER: &str = "Its events appear here.";
    pub(crate) const WAITING: &str = "waiting for a change";

    pub(crate) fn caption(watchers: &[&Watcher]) -> String {
        let Some(last) = watchers.last() else { return "No client is watching yet.".to_owned() };
        let name = if watchers.len() > 1 { "The newest watcher" } else { "The watcher" };
        match last.compacted {
            0 => format!("{name} has received {}.", plural(last.count, "event")),
            _ => format!("{name} was cancelled."),
        }
    }

    pub(crate) fn description(watcher: &Watcher) -> String {
        let key = abbreviate(&watcher.range.key);
        let keys = match watcher.range.end.as_slice() {
            [] => key,
            [0] if watcher.range.key == [0] => "all keys".to_owned(),
            _ => format!("{key}…"),
        };
        let from = if watcher.start > 0 {
            format!(" from revision {}", watcher.start)
        } else {
            String::new()
        };
        format!("{keys}{from}, at node {}", watcher.origin.node)
    }

    pub(crate) fn omitted(count: u64) -> String {
        format!("{} not shown", plural(count, "event"))
    }

    pub(crate) fn disconnected(node: NodeNumber) -> String {
        format!("No connection: node {node} is down.")
    }

    pub(crate) fn compacted(revision: i64) -> String {
        format!("Revisions before {revision} are compacted.")
    }
}

pub(crate) mod transaction {
    use coracle_lab::protocol::queries::activity::{Comparison, Operand, Operator, Reply};

    use super::abbreviate;

    pub(crate) const NONE: &str = "No transaction has run yet.";
    pub(crate) const NOT_RUN: &str = "This transaction has not run yet.";
    pub(crate) const IF: &str = "If";
    pub(crate) const NO_COMPARISON: &str = "no comparison: always true";
    pub(crate) const EMPTY_BRANCH: &str = "nothing";
    pub(crate) const TRUE: &str = "✓ true";
    pub(crate) const FALSE: &str = "✗ false";

    pub(crate) fn caption(succeeded: Option<bool>, is_error: bool) -> &'static str {
        match succeeded {
            Some(true) => "SUCCESS: all comparisons held.",
            Some(false) => "FAILURE: a comparison did not hold.",
            None if is_error => "The transaction returned an error.",
            None => "The transaction is waiting for a response.",
        }
    }

    pub(crate) fn branch(is_success: bool, is_taken: Option<bool>) -> String {
        let state = is_taken.map_or("", |is_taken| if is_taken { " · done" } else { " · skipped" });
        format!("{}{state}", if is_success { "Then" } else { "Else" })
    }

    fn operand(operand: &Operand) -> (&'static str, String) {
        match operand {
            Operand::Value(value) => ("value", abbreviate(value)),
            Operand::Version(number) => ("version", number.to_string()),
            Operand::Create(number) => ("create", number.to_string()),
            Operand::Mod(number) => ("mod", number.to_string()),
            Operand::Lease(id) => ("lease", format!("{id:x}")),
        }
    }

    /// Formats a comparison in etcdctl's syntax.
    pub(crate) fn comparison(comparison: &Comparison) -> String {
        let operator = match comparison.operator {
            Operator::Equal => "=",
            Operator::NotEqual => "!=",
            Operator::Less => "<",
            Operator::Greater => ">",
        };
        let (field, wanted) = operand(&comparison.operand);
        format!("{field}(\"{}\") {operator} \"{wanted}\"", abbreviate(&comparison.key))
    }

    /// Describes the actual value against which a comparison was evaluated.
    pub(crate) fn actual_value(field: Option<&Operand>, exists: bool) -> String {
        match field.filter(|_| exists).map(operand) {
            Some((field, value)) => format!("{field} was {value}"),
            None => "the key did not exist".to_owned(),
        }
    }

    pub(crate) fn results(replies: &[&Reply]) -> String {
        let result = |it: &&Reply| if it.is_error { "error".to_owned() } else { it.label.clone() };
        format!(
            "Latest results: {}",
            replies.iter().map(result).collect::<Vec<_>>().join(", then ")
        )
    }
}

pub(crate) mod queue {
    use coracle_lab::protocol::queries::Key;

    use super::abbreviate;

    pub(crate) const NONE: &str =
        "The queue is empty. The first key in it holds the lock or wins the election.";
    pub(crate) const PLACEHOLDERS: [&str; 3] =
        ["First: its turn", "Second: waiting", "Third: waiting"];
    pub(crate) const NO_TOKEN: &str = "free";
    pub(crate) const LEFT_QUEUE: &str = "has left the queue";
    pub(crate) const NOT_QUEUED: &str = "Not in the queue";
    pub(crate) const STALE_HOLDER: &str = "still believes it is first";

    pub(crate) fn caption(name: &[u8], waiters: &[&Key]) -> String {
        let Some(head) = waiters.first() else { return NONE.to_owned() };
        let (name, token) = (abbreviate(name), head.create_revision);
        let head = match head.value.is_empty() {
            true => format!("Token {token} holds the lock “{name}”."),
            false => format!("{} leads “{name}”, with token {token}.", abbreviate(&head.value)),
        };
        match waiters.len() - 1 {
            0 => head,
            1 => format!("{head} One more is waiting."),
            more => format!("{head} {more} more are waiting."),
        }
    }

    pub(crate) fn title(name: &[u8]) -> String {
        format!("Keys under {}/, by create revision", abbreviate(name))
    }

    /// The title of a waiter's card. `before` is the fencing token of the waiter ahead of it. Only
    /// the keys of an election have values.
    pub(crate) fn waiter_title(before: Option<i64>, value: &[u8]) -> String {
        match (before, value) {
            (None, []) => "Holds the lock".to_owned(),
            (None, value) => format!("{} leads", abbreviate(value)),
            (Some(token), []) => format!("Waits for token {token}"),
            (Some(token), value) => format!("{} waits for token {token}", abbreviate(value)),
        }
    }

    pub(crate) fn token(revision: i64) -> String {
        format!("token {revision}")
    }
}

pub(crate) mod kubernetes {
    use super::{abbreviate, plural};

    pub(crate) const NONE: &str = "There are no keys of the form /registry/KIND/NAMESPACE/NAME.";
    pub(crate) const DESIRED: &str = "desired";
    pub(crate) const ACTUAL: &str = "actual pods";
    pub(crate) const NO_DEPLOYMENT: &str = "no deployment";
    pub(crate) const NO_CONTROLLER: &str = "no controller";
    pub(crate) const NO_PODS: &str = "no pods";
    pub(crate) const POD: &str = "pod";
    pub(crate) const MISSING: &str = "missing";

    pub(crate) fn caption(namespace: &str, wanted: Option<usize>, pods: usize) -> String {
        let (namespace, has) = (abbreviate(namespace.as_bytes()), plural(pods as u64, "pod"));
        match wanted {
            Some(wanted) if wanted == pods => {
                format!("Namespace {namespace} has its desired {has}.")
            }
            Some(wanted) => format!("Namespace {namespace} has {has}, but should have {wanted}."),
            None => format!("etcd holds a deployment in {namespace} with no replica count."),
        }
    }

    pub(crate) fn namespace(name: &str) -> String {
        format!("Namespace {}", abbreviate(name.as_bytes()))
    }

    /// The key prefix of a namespace's pods.
    pub(crate) fn pod_prefix(namespace: &str) -> String {
        format!("/registry/pods/{}/", abbreviate(namespace.as_bytes()))
    }

    pub(crate) fn replica_count(count: Option<usize>) -> String {
        count.map_or_else(|| "invalid".to_owned(), |count| plural(count as u64, "pod"))
    }
}

pub(crate) mod storage {
    pub(crate) const DATABASE: &str = "Database and quota";
    pub(crate) const ALARM: &str = "NOSPACE alarm: writes are rejected";
    pub(crate) const SNAPSHOT: &str = "Snapshot";
    pub(crate) const SAVED: &str = "a copy of the whole store, outside the cluster";
    pub(crate) const NOT_SAVED: &str = "not saved yet";

    pub(crate) fn caption(is_full: bool, is_saved: bool) -> &'static str {
        match (is_full, is_saved) {
            (true, _) => "The store has reached its quota, and the alarm is raised.",
            (false, true) => "A snapshot of the store is saved.",
            (false, false) => "No alarm is raised.",
        }
    }

    fn bytes(count: u64) -> String {
        match count {
            ..10_000_000 => format!("{} kB", count.div_ceil(1_000)),
            _ => format!("{} MiB", count >> 20),
        }
    }

    pub(crate) fn size(size: u64, quota: u64) -> String {
        format!("{} of {}", bytes(size), bytes(quota))
    }

    pub(crate) fn usage_breakdown(used: u64, free: u64) -> String {
        format!("{} hold keys and their history; a defrag can free {}", bytes(used), bytes(free))
    }
}
