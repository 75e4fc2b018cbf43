//! Checks the learner's reads and watches against a goal.

use std::cmp::Ordering;

use coracle_core::api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_core::api::mvccpb::KeyValue;
use coracle_lab::protocol::queries::activity::KeyRange;

use super::goals::ExecutedCommand;
use super::mismatch::{CheckResult, Mismatch, abbreviate, first_match, pluralize, require};
use super::transcript::{Call, Transcript, Watcher, key_range};
use crate::condition::{Read, Watch, matches, matches_any};

/// Whether a range contains all keys with a prefix.
pub(super) fn covers_prefix(range: &KeyRange, prefix: &str) -> bool {
    // Keys in lessons are printable, so a range that extends past `~` effectively covers the
    // prefix.
    range.contains(prefix.as_bytes()) && range.contains(format!("{prefix}~").as_bytes())
}

fn is_filtered(get: &RangeRequest) -> bool {
    [get.min_mod_revision, get.max_mod_revision, get.min_create_revision, get.max_create_revision]
        != [0; 4]
}

/// Checks whether any `get` in a call reads `keys`. `shows_fields` is whether the output includes
/// revisions.
pub(super) fn check_read(
    expected: &Read,
    keys: &[String],
    call: &Call,
    shows_fields: bool,
) -> CheckResult {
    first_match(call.gets().map(|(get, found)| {
        check_request(expected, keys, get)?;
        let Some(found) = found else { return Ok(()) };
        let is_past = get.revision > 0 && get.revision < call.revision;
        require(expected.past || !is_past, || "This goal is about the current revision.".into())?;
        check_response(expected, keys, get, found)?;
        require(!expected.fields || shows_fields, || {
            "This output does not show revisions; -w fields or -w json does.".into()
        })
    }))
}

fn check_request(expected: &Read, keys: &[String], get: &RangeRequest) -> CheckResult {
    let range = key_range(&get.key, &get.range_end);
    for key in keys.iter().chain(&expected.absent) {
        require(range.contains(key.as_bytes()), || format!("The request does not cover {key}."))?;
    }
    if let Some(prefix) = &expected.prefix {
        let is_covered = match expected.filtered {
            true => range.contains(prefix.as_bytes()) && is_filtered(get),
            false => covers_prefix(&range, prefix),
        };
        require(is_covered, || format!("The request does not cover all keys under {prefix}."))?;
    }
    require(expected.serializable.is_none_or(|it| it == get.serializable), || {
        match get.serializable {
            true => "This goal needs a plain read, without --consistency=s.".into(),
            false => "This goal needs the node's own view: --consistency=s.".into(),
        }
    })
}

fn check_response(
    expected: &Read,
    keys: &[String],
    get: &RangeRequest,
    found: &RangeResponse,
) -> CheckResult {
    let kv = |key: &str| found.kvs.iter().find(|kv| kv.key == key.as_bytes());
    for key in keys {
        // A count-only read of a single key proves that the key exists.
        let is_counted = get.count_only && get.range_end.is_empty() && found.count == 1;
        match kv(key) {
            Some(kv) => check_key_value(expected, get, kv)?,
            None if is_counted
                && expected.value.is_empty()
                && !expected.fields
                && !expected.past => {}
            None => return Err(Mismatch::Request(format!("The response does not contain {key}."))),
        }
    }
    if expected.only {
        let is_wanted = |kv: &&KeyValue| keys.iter().any(|key| kv.key == key.as_bytes());
        if let Some(other) = found.kvs.iter().find(|kv| !is_wanted(kv)) {
            return Err(Mismatch::Request(format!(
                "{} does not belong in it.",
                abbreviate(&other.key)
            )));
        }
    }
    let is_whole = !found.more && !is_filtered(get) && (!get.count_only || found.count == 0);
    if let Some(key) = &expected.absent {
        require(kv(key).is_none(), || format!("{key} exists."))?;
        require(is_whole, || format!("This response does not show whether {key} exists."))?;
    }
    if let Some(prefix) = expected.prefix.as_ref().filter(|_| !expected.filtered) {
        require(is_whole, || "The response does not list all the keys.".into())?;
        let count = found.kvs.iter().filter(|kv| kv.key.starts_with(prefix.as_bytes())).count();
        require(expected.count.is_none_or(|bounds| bounds.contains(count as i64)), || {
            format!(
                "{prefix} has {} in it, which is not what the goal needs.",
                pluralize(count, "key")
            )
        })?;
    }
    Ok(())
}

fn check_key_value(expected: &Read, get: &RangeRequest, kv: &KeyValue) -> CheckResult {
    let key = abbreviate(&kv.key);
    require(expected.value.is_empty() || !get.keys_only, || "The response has no values.".into())?;
    require(matches_any(&expected.value, &kv.value), || {
        format!("This is not the value of {key} that the goal is about.")
    })?;
    let fields = [
        ("CreateRevision", expected.create_revision, kv.create_revision),
        ("ModRevision", expected.mod_revision, kv.mod_revision),
        ("Version", expected.version, kv.version),
    ];
    for (name, bounds, number) in fields {
        let side = match bounds.map(|bounds| bounds.compare(number)) {
            Some(Ordering::Less) => "higher",
            Some(Ordering::Greater) => "lower",
            _ => continue,
        };
        return Err(Mismatch::Request(format!(
            "{key} has {name} {number}; the goal needs a {side} one."
        )));
    }
    Ok(())
}

/// Checks a watcher of `run`. `all` are the transcripts of all commands of the step.
pub(super) fn check_watch(
    expected: &Watch,
    watcher: &Watcher,
    run: &dyn ExecutedCommand,
    all: &[&Transcript],
) -> CheckResult {
    for key in &expected.key {
        let is_covered = watcher.range.contains(key.as_bytes());
        require(is_covered, || format!("The watch does not cover {key}."))?;
    }
    if let Some(prefix) = &expected.prefix {
        let is_covered = covers_prefix(&watcher.range, prefix);
        require(is_covered, || format!("The watch does not cover all keys under {prefix}."))?;
    }
    require(watcher.is_compacted == expected.compacted, || match expected.compacted {
        true => "This goal needs a watch from a compacted revision.".into(),
        false => "A watch must start at a revision that the store still has.".into(),
    })?;
    require(watcher.start_revision > 0 || watcher.is_compacted, || {
        "No node has accepted the watch yet.".into()
    })?;
    match expected.from.map(|bounds| bounds.compare(watcher.start_revision)) {
        Some(Ordering::Less) => require(false, || "The watch starts too early.".into())?,
        Some(Ordering::Greater) => require(false, || "The watch starts too late.".into())?,
        _ => {}
    }
    if expected.resumes {
        let prefix = expected.prefix.as_deref().unwrap_or_default();
        let lists = |call: &Call| {
            call.gets().any(|(get, found)| {
                let read_at = if get.revision > 0 { get.revision } else { call.revision };
                let is_list = covers_prefix(&key_range(&get.key, &get.range_end), prefix);
                is_list && found.is_some() && read_at + 1 == watcher.requested_revision
            })
        };
        require(all.iter().flat_map(|it| &it.calls).any(lists), || {
            "With --rev, the watch must start right after the revision of your list.".into()
        })?;
    }
    check_events(expected, watcher, run)
}

/// Checks the events and progress notifications that a watcher has received.
fn check_events(expected: &Watch, watcher: &Watcher, run: &dyn ExecutedCommand) -> CheckResult {
    let mut events = watcher.events.iter();
    for pattern in &expected.events {
        let with_value = format!("{pattern} *");
        let fits =
            |event: &String| [pattern, &with_value].iter().any(|it| matches(it, event.as_bytes()));
        require(events.any(fits), || {
            let kind = if pattern.starts_with("del") { "a deletion" } else { "a write" };
            let key = pattern.split(' ').nth(1).unwrap_or_default().replace('*', "…");
            format!("This goal is still waiting for {kind} of {key} in the watch's output.")
        })?;
    }
    require(!expected.only || watcher.event_count == expected.events.len(), || {
        format!(
            "This goal needs a watch that reports {}.",
            pluralize(expected.events.len(), "change")
        )
    })?;
    // `watch` also requests notifications for its own failover, and does not print those.
    let has_progress = |bounds: crate::condition::Bounds| {
        watcher.progress.is_some_and(|at| bounds.contains(at))
            && run.output(false).contains("progress notify")
    };
    require(expected.progress.is_none_or(has_progress), || {
        "The watch has not received the progress notification that the goal needs.".into()
    })
}
