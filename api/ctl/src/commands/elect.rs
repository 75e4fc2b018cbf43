//! `elect`: campaigns and holds the leadership until a signal, or with `-l` prints the leaders.

use coracle_api::etcdserverpb::{RangeResponse, ResponseHeader, WatchCreateRequest};
use coracle_api::mvccpb::KeyValue;
use coracle_api::mvccpb::event::EventType;

use super::failover::{FailoverClient, attempt};
use super::renewal::RENEWALS_PER_TTL;
use super::session::{
    DEFAULT_TTL, Session, SessionEvent, WaitOutcome, canceled_error, first_key_request,
};
use super::watches::Watches;
use super::{Command, Context, Failure};
use crate::args::Flag;
use crate::format::Output;

pub(super) const COMMAND: Command =
    Command::new("elect", "Observes and participates in leader election")
        .usage("<election-name> [proposal]")
        .flags(&FLAGS)
        .run(|context| Box::pin(elect(context)));

static FLAGS: [Flag; 1] = [Flag::switch("listen", "observation mode").short('l')];

async fn elect(context: &Context<'_>) -> Result<(), Failure> {
    let listen = context.parsed.is_enabled("listen");
    let (name, proposal) = match context.arguments() {
        [name] if listen => (name, None),
        [_] => return Err(Failure::arguments("no proposal argument but -l not set")),
        [_, _] if listen => return Err(Failure::arguments("proposal given but -l is set")),
        [name, proposal] => (name, Some(proposal)),
        _ => {
            return Err(Failure::arguments(
                "elect takes one election name argument and an optional proposal argument",
            ));
        }
    };
    let cluster = FailoverClient::wait_for_member(context).await?;
    let mut session = Session::start(&cluster, DEFAULT_TTL, RENEWALS_PER_TTL).await?;
    if let Some(proposal) = proposal {
        return campaign(&mut session, name, proposal).await;
    }
    let mut observing = Box::pin(observe(&cluster, name));
    loop {
        match session.run(&mut observing).await {
            SessionEvent::Signalled => return Ok(()),
            SessionEvent::Done(Err(failure)) => return Err(failure),
            // An observer ignores the session's expiry, because it has no key attached to the
            // lease.
            SessionEvent::Expired => {}
            _ => return Err(Failure::error("elect: observer lost")),
        }
    }
}

async fn campaign(session: &mut Session<'_>, name: &[u8], proposal: &[u8]) -> Result<(), Failure> {
    let expired = Failure::error("elect: session expired");
    let entry = session.enqueue(name, proposal).await?;
    match session.run(entry.wait(None)).await {
        SessionEvent::Done(Ok(WaitOutcome::Acquired(elected))) => {
            session.hold(&entry, elected, expired).await
        }
        SessionEvent::Done(Ok(_)) | SessionEvent::Expired | SessionEvent::Overdue => Err(expired),
        SessionEvent::Done(Err(failure)) => {
            entry.dequeue_best_effort().await;
            Err(failure)
        }
        SessionEvent::Signalled => {
            entry.dequeue().await?;
            Err(canceled_error())
        }
    }
}

/// Prints every leader and each value that it proclaims.
async fn observe(cluster: &FailoverClient<'_>, name: &[u8]) -> Result<(), Failure> {
    let (context, request) = (cluster.context, first_key_request(name));
    loop {
        let found = cluster.call_with_retry(attempt!(range, request)).await?;
        let header = found.header;
        let (leader, last_revision) = match found.kvs.into_iter().next() {
            Some(leader) => {
                let last_revision = header.unwrap_or_default().revision;
                print_leader(context, header, leader.clone())?;
                (leader, last_revision)
            }
            None => {
                let Some(leader) = wait_for_leader(cluster, name, header).await? else { continue };
                let last_revision = leader.mod_revision;
                (leader, last_revision)
            }
        };
        follow_leader(cluster, leader, last_revision + 1).await?;
    }
}

/// Prints the leader's key as a range response without `count`, like Go's observer.
fn print_leader(
    context: &Context<'_>,
    header: Option<ResponseHeader>,
    kv: KeyValue,
) -> Result<(), Failure> {
    context.show(&Output::Get(RangeResponse { header, kvs: vec![kv], ..RangeResponse::default() }))
}

/// Waits for the first key in the empty queue, and prints it. Returns `None` after a compaction,
/// when the caller must read the queue again.
async fn wait_for_leader(
    cluster: &FailoverClient<'_>,
    name: &[u8],
    read: Option<ResponseHeader>,
) -> Result<Option<KeyValue>, Failure> {
    let queue = first_key_request(name);
    let mut watches = Watches::open_without_leader(cluster);
    watches.add(WatchCreateRequest {
        key: queue.key,
        range_end: queue.range_end,
        start_revision: read.unwrap_or_default().revision + 1,
        ..WatchCreateRequest::default()
    });
    loop {
        let reply = watches.next().await?;
        if reply.compact_revision != 0 {
            return Ok(None);
        }
        if reply.canceled {
            return Err(Failure::error("elect: observer lost"));
        }
        watches.advance(&reply);
        let puts = reply.events.into_iter().filter(|event| event.r#type() == EventType::Put);
        if let Some(kv) = puts.filter_map(|event| event.kv).next() {
            let revision = kv.mod_revision;
            let header = reply.header.map(|header| ResponseHeader { revision, ..header });
            print_leader(cluster.context, header, kv.clone())?;
            return Ok(Some(kv));
        }
    }
}

/// Prints the values that the leader proclaims, until its key is deleted.
async fn follow_leader(
    cluster: &FailoverClient<'_>,
    leader: KeyValue,
    start_revision: i64,
) -> Result<(), Failure> {
    let mut watches = Watches::open_without_leader(cluster);
    watches.add(WatchCreateRequest {
        key: leader.key,
        start_revision,
        ..WatchCreateRequest::default()
    });
    loop {
        let reply = watches.next().await?;
        // The watch was cancelled because a compaction removed its events, so the caller must read
        // the key again.
        if reply.canceled {
            return Ok(());
        }
        watches.advance(&reply);
        for event in reply.events {
            if event.r#type() == EventType::Delete {
                return Ok(());
            }
            print_leader(cluster.context, reply.header, event.kv.unwrap_or_default())?;
        }
    }
}
