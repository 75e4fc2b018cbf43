//! Slow consumers, large backlogs, many watchers (WATCH-15).

use std::sync::atomic::Ordering;

use futures_util::FutureExt;

use super::{Harness, summarize, watch_on, with_start_revision};
use crate::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use crate::limits::{WATCH_RING_BYTES, WATCH_RING_REVISIONS, WATCH_STREAM_LAG};
use crate::watch::WatchOptions;

#[test]
fn watch_15_stalled_stream_neither_blocks_writes_nor_grows() {
    let harness = Harness::new();
    let mut stuck = harness.stream();
    stuck.watch(watch_on("a"));
    for value in 0..20_000 {
        harness.put("a", &value.to_string());
    }
    let (revisions, bytes) = harness.hub.ring_size();
    assert_eq!(revisions, WATCH_RING_REVISIONS);
    assert!(bytes <= WATCH_RING_BYTES);
    assert!(!stuck.stream.is_backlogged());
    // The stalled stream resumes, and gets everything from the history and then from the ring.
    let events: usize = stuck.drain().iter().map(|response| response.events.len()).sum();
    assert_eq!(events, 20_000);
}

#[test]
fn watch_15_the_ring_is_bounded_in_bytes_and_keeps_the_newest_revision() {
    let options = WatchOptions { ring_bytes: 10_000, ..WatchOptions::default() };
    let harness = Harness::with_options(options);
    for _ in 0..100 {
        harness.put("a", &"x".repeat(1_000));
        assert!(harness.hub.ring_size().1 <= 10_000);
    }
    assert!(harness.hub.ring_size().0 > 5);
    harness.put("a", &"x".repeat(20_000));
    assert_eq!(harness.hub.ring_size().0, 1);
}

#[test]
fn watch_15_long_backlog_does_not_starve_other_watchers() {
    let harness = Harness::with_ring(16);
    for value in 2..=50_000 {
        harness.put("a", &value.to_string());
    }
    let mut client = harness.stream();
    client.watch(with_start_revision(2, watch_on("a")));
    client.watch(with_start_revision(49_000, watch_on("b")));
    client.watch(watch_on("b"));
    harness.put("b", "now");
    let responses: Vec<_> = client.drain().iter().map(summarize).collect();
    let first = |watcher: &str| responses.iter().position(|r| r.starts_with(watcher)).unwrap();
    assert!(first("w2@50001 PUT b=now") <= 1);
    assert!(first("w1@50001 PUT b=now") <= 3);
    assert!(responses.len() > 40);
}

#[test]
fn watch_15_watchers_at_the_same_revision_share_one_read() {
    let harness = Harness::with_ring(1);
    for value in 2..=3_000 {
        harness.put("a", &value.to_string());
    }
    let reads = |watchers: i64| {
        let mut client = harness.stream();
        for watcher in 0..watchers {
            client.watch(with_start_revision(2 + watcher % 7, watch_on("a")));
        }
        let before = harness.store.reads.load(Ordering::Relaxed);
        let events: usize = client.drain().iter().map(|response| response.events.len()).sum();
        assert_eq!(events, (0..watchers).map(|w| usize::try_from(2_999 - w % 7).unwrap()).sum());
        harness.store.reads.load(Ordering::Relaxed) - before
    };
    let alone = reads(1);
    let together = reads(40);
    // Many watchers need more reads, because a batch has a limited number of events, but far fewer
    // than one read per watcher.
    assert!(together < 6 * alone, "{alone} reads for one watcher, {together} for 40");
}

#[test]
fn watch_15_a_stream_that_lags_gets_several_revisions_in_one_response() {
    let harness = Harness::new();
    let mut client = harness.stream();
    client.watch(watch_on("a"));
    for _ in 0..WATCH_STREAM_LAG {
        harness.put("a", "1");
    }
    assert_eq!(client.drain().len(), WATCH_STREAM_LAG);
    for _ in 0..WATCH_STREAM_LAG + 1 {
        harness.put("a", "1");
    }
    let responses = client.drain();
    assert_eq!(responses.len(), 1);
    assert_eq!(responses[0].events.len(), WATCH_STREAM_LAG + 1);
}

#[test]
fn watch_15_a_client_that_sends_without_reading_gets_backpressure() {
    let harness = Harness::new();
    let mut client = harness.stream();
    client.watch(watch_on("a"));
    let requests = (0..).take_while(|_| {
        client.request_progress();
        !client.stream.is_backlogged()
    });
    assert!(requests.count() < 1_000);
    client.drain();
    assert!(!client.stream.is_backlogged());
}

#[test]
fn watch_15_event_reaches_ten_thousand_watchers_on_one_stream() {
    let harness = Harness::new();
    let mut client = harness.stream();
    for watcher in 0..10_000 {
        client.watch(match watcher % 3 {
            0 => watch_on("a"),
            1 => watch_on("a*"),
            _ => watch_on(&format!("b{watcher}*")),
        });
    }
    harness.put("a", "1");
    assert_eq!(client.drain().len(), 6_667);
}

#[test]
fn streams_share_cached_prev_kv_until_compaction() {
    let harness = Harness::new();
    harness.put("a", "old");
    let mut clients = [(); 4].map(|()| harness.stream());
    for client in &mut clients {
        client.watch(WatchCreateRequest { prev_kv: true, ..watch_on("a") });
    }
    let revision = harness.put("a", "new");
    let mut previous = clients.iter_mut().map(|it| it.drain().remove(0).events.remove(0).prev_kv);
    assert!(previous.by_ref().take(3).all(|kv| kv.unwrap().value == "old"));
    assert_eq!(harness.store.lookups.load(Ordering::Relaxed), 1);
    harness.store.compact(revision);
    assert_eq!(previous.next(), Some(None));
}

#[test]
fn reused_responses_equal_freshly_built_ones() {
    let harness = Harness::new();
    harness.put("a", "old");
    let [mut plain, mut repeating] = [(); 2].map(|()| harness.stream());
    let previous = WatchCreateRequest { prev_kv: true, ..watch_on("a") };
    for request in [
        watch_on("a"),
        watch_on("a"),
        watch_on("a"),
        previous.clone(),
        previous,
        watch_on("b"),
        watch_on("a"),
    ] {
        plain.watch(request.clone());
        repeating.watch(request);
    }
    harness.apply(&[("a", Some("1")), ("b", Some("2"))]);
    harness.put("a", "3");
    let mut responses = Vec::new();
    let mut made = 0;
    while let Some(response) = repeating.stream.next().now_or_never() {
        let response = response.unwrap().unwrap();
        made += 1;
        responses.push(response.clone());
        while let Some(watch_id) = repeating.stream.take_identical_response() {
            responses.push(WatchResponse { watch_id, ..response.clone() });
        }
    }
    assert_eq!(responses, plain.drain());
    assert_eq!((made, responses.len(), harness.hub.stats().events), (7, 13, 26));
}

#[test]
fn watch_15_large_revision_reaches_many_watchers_once_in_order() {
    let keys = Vec::from_iter((0..10).map(|number| format!("k{number}")));
    let changes = Vec::from_iter(keys.iter().map(|key| (key.as_str(), Some("1"))));
    for start in [0, 2] {
        let harness =
            Harness::with_options(WatchOptions { step_keys: 10, ..WatchOptions::default() });
        let write = || [harness.put("k9", "0"), harness.apply(&changes), harness.put("k9", "2")];
        let mut client = harness.stream();
        (start > 0).then(write);
        for number in 0..200 {
            client.create(with_start_revision(start, watch_on(["k*", "k9", "other"][number % 3])));
        }
        (start == 0).then(write);
        let mut values = vec![String::new(); 200];
        for response in client.drain() {
            let kvs = response.events.into_iter().flat_map(|event| event.kv);
            values[response.watch_id as usize].extend(kvs.map(|kv| char::from(kv.value[0])));
        }
        let expected = ["011111111112", "012", ""].into_iter().cycle().take(200);
        assert_eq!(values, Vec::from_iter(expected));
    }
}
