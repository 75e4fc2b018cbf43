//! Compares the learner's reads and watches with those that a goal wants.

use std::cmp::Ordering;

use coracle_core::api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_core::api::mvccpb::KeyValue;
use coracle_lab::looks::activity::KeyRange;

use super::miss::{Check, Miss, counted, first, need, shown};
use super::transcript::{Call, Transcript, Watcher, range};
use crate::condition::{Read, Watch, matches, matches_one};

/// Whether a range contains all keys with a prefix.
pub(super) fn covers(range: &KeyRange, prefix: &str) -> bool {
    // Names of keys are printable, so a range that ends after `~` is as good as the prefix.
    range.contains(prefix.as_bytes()) && range.contains(format!("{prefix}~").as_bytes())
}

fn is_filtered(get: &RangeRequest) -> bool {
    [get.min_mod_revision, get.max_mod_revision, get.min_create_revision, get.max_create_revision]
        != [0; 4]
}

/// Checks the gets of a call for `keys`. `shows_fields` tells whether the output has revisions.
pub(super) fn read(wanted: &Read, keys: &[String], call: &Call, shows_fields: bool) -> Check {
    first(call.gets().map(|(get, found)| {
        asks(wanted, keys, get)?;
        let Some(found) = found else { return Ok(()) };
        let is_past = get.revision > 0 && get.revision < call.revision;
        need(wanted.past || !is_past, || "This goal is about the current revision.".into())?;
        finds(wanted, keys, get, found)?;
        need(!wanted.fields || shows_fields, || {
            "This output does not show revisions; -w fields or -w json does.".into()
        })
    }))
}

fn asks(wanted: &Read, keys: &[String], get: &RangeRequest) -> Check {
    let range = range(&get.key, &get.range_end);
    for key in keys.iter().chain(&wanted.absent) {
        need(range.contains(key.as_bytes()), || format!("The request does not cover {key}."))?;
    }
    if let Some(prefix) = &wanted.prefix {
        let is_covered = match wanted.filtered {
            true => range.contains(prefix.as_bytes()) && is_filtered(get),
            false => covers(&range, prefix),
        };
        need(is_covered, || format!("The request does not cover all keys under {prefix}."))?;
    }
    need(wanted.serializable.is_none_or(|it| it == get.serializable), || match get.serializable {
        true => "This goal needs a plain read, without --consistency=s.".into(),
        false => "This goal needs the node's own view: --consistency=s.".into(),
    })
}

fn finds(wanted: &Read, keys: &[String], get: &RangeRequest, found: &RangeResponse) -> Check {
    let kv = |key: &str| found.kvs.iter().find(|kv| kv.key == key.as_bytes());
    for key in keys {
        // A count of one key shows that it exists.
        let is_counted = get.count_only && get.range_end.is_empty() && found.count == 1;
        match kv(key) {
            Some(kv) => has(wanted, get, kv)?,
            None if is_counted && wanted.value.is_empty() && !wanted.fields && !wanted.past => {}
            None => return Err(Miss::Request(format!("The response does not contain {key}."))),
        }
    }
    if wanted.only {
        let is_wanted = |kv: &&KeyValue| keys.iter().any(|key| kv.key == key.as_bytes());
        if let Some(other) = found.kvs.iter().find(|kv| !is_wanted(kv)) {
            return Err(Miss::Request(format!("{} does not belong in it.", shown(&other.key))));
        }
    }
    let is_whole = !found.more && !is_filtered(get) && (!get.count_only || found.count == 0);
    if let Some(key) = &wanted.absent {
        need(kv(key).is_none(), || format!("{key} exists."))?;
        need(is_whole, || format!("This response does not show whether {key} exists."))?;
    }
    if let Some(prefix) = wanted.prefix.as_ref().filter(|_| !wanted.filtered) {
        need(is_whole, || "The response does not list all the keys.".into())?;
        let count = found.kvs.iter().filter(|kv| kv.key.starts_with(prefix.as_bytes())).count();
        need(wanted.count.is_none_or(|bounds| bounds.contains(count as i64)), || {
            format!(
                "{prefix} has {} in it, which is not what the goal needs.",
                counted(count, "key")
            )
        })?;
    }
    Ok(())
}

fn has(wanted: &Read, get: &RangeRequest, kv: &KeyValue) -> Check {
    let key = shown(&kv.key);
    need(wanted.value.is_empty() || !get.keys_only, || "The response has no values.".into())?;
    need(matches_one(&wanted.value, &kv.value), || {
        format!("This is not the value of {key} that the goal is about.")
    })?;
    let fields = [
        ("CreateRevision", wanted.create_revision, kv.create_revision),
        ("ModRevision", wanted.mod_revision, kv.mod_revision),
        ("Version", wanted.version, kv.version),
    ];
    for (name, bounds, number) in fields {
        let side = match bounds.map(|bounds| bounds.place(number)) {
            Some(Ordering::Less) => "higher",
            Some(Ordering::Greater) => "lower",
            _ => continue,
        };
        return Err(Miss::Request(format!(
            "{key} has {name} {number}; the goal needs a {side} one."
        )));
    }
    Ok(())
}

/// Checks a watcher. `all` are the transcripts of all commands of the step.
pub(super) fn watch(wanted: &Watch, watcher: &Watcher, all: &[&Transcript]) -> Check {
    for key in &wanted.key {
        let is_covered = watcher.range.contains(key.as_bytes());
        need(is_covered, || format!("The watch does not cover {key}."))?;
    }
    if let Some(prefix) = &wanted.prefix {
        let is_covered = covers(&watcher.range, prefix);
        need(is_covered, || format!("The watch does not cover all keys under {prefix}."))?;
    }
    need(watcher.is_compacted == wanted.compacted, || match wanted.compacted {
        true => "This goal needs a watch from a compacted revision.".into(),
        false => "A watch must start at a revision that the store still has.".into(),
    })?;
    need(watcher.start > 0 || watcher.is_compacted, || {
        "No node has accepted the watch yet.".into()
    })?;
    match wanted.from.map(|bounds| bounds.place(watcher.start)) {
        Some(Ordering::Less) => need(false, || "The watch starts too early.".into())?,
        Some(Ordering::Greater) => need(false, || "The watch starts too late.".into())?,
        _ => {}
    }
    if wanted.resumes {
        let prefix = wanted.prefix.as_deref().unwrap_or_default();
        let lists = |call: &Call| {
            call.gets().any(|(get, found)| {
                let read_at = if get.revision > 0 { get.revision } else { call.revision };
                let is_list = covers(&range(&get.key, &get.range_end), prefix);
                is_list && found.is_some() && read_at + 1 == watcher.asked
            })
        };
        need(all.iter().flat_map(|it| &it.calls).any(lists), || {
            "With --rev, the watch must start right after the revision of your list.".into()
        })?;
    }
    told(wanted, watcher)
}

/// Checks what a watcher has received.
fn told(wanted: &Watch, watcher: &Watcher) -> Check {
    let mut events = watcher.events.iter();
    for pattern in &wanted.events {
        let with_value = format!("{pattern} *");
        let fits =
            |event: &String| [pattern, &with_value].iter().any(|it| matches(it, event.as_bytes()));
        need(events.any(fits), || {
            let kind = if pattern.starts_with("del") { "a deletion" } else { "a write" };
            let key = pattern.split(' ').nth(1).unwrap_or_default().replace('*', "…");
            format!("This goal is still waiting for {kind} of {key} in the watch's output.")
        })?;
    }
    need(!wanted.only || watcher.count == wanted.events.len(), || {
        format!("This goal needs a watch that reports {}.", counted(wanted.events.len(), "change"))
    })?;
    let is_told =
        |bounds: crate::condition::Bounds| watcher.progress.is_some_and(|at| bounds.contains(at));
    need(wanted.progress.is_none_or(is_told), || {
        "The watch has not received the progress notification that the goal needs.".into()
    })
}
