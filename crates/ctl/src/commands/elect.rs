//! `elect`: runs for leader until a signal, or with `-l` shows the leaders.

use coracle_api::etcdserverpb::{RangeResponse, ResponseHeader, WatchCreateRequest};
use coracle_api::mvccpb::KeyValue;
use coracle_api::mvccpb::event::EventType;

use super::failover::{Cluster, attempt};
use super::renewal::PER_TTL;
use super::session::{DEFAULT_TTL, Ended, Session, Turn, canceled, first_of};
use super::watches::Watches;
use super::{Context, Exit, Failure};
use crate::args::{Command, Flag};
use crate::format::Output;

pub(super) const COMMAND: Command = Command {
    name: "elect",
    usage: "<election-name> [proposal]",
    short: "Observes and participates in leader election",
    long: "",
    flags: &FLAGS,
    subcommands: &[],
    run: Some(|context| Box::pin(elect(context))),
};

static FLAGS: [Flag; 1] = [Flag::switch("listen", "observation mode").short('l')];

async fn elect(context: &Context<'_>) -> Result<(), Failure> {
    let listen = context.parsed.is_on("listen");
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
    let cluster = Cluster::wait_for(context).await?;
    let mut session = Session::begin(&cluster, DEFAULT_TTL, PER_TTL).await?;
    if let Some(proposal) = proposal {
        return campaign(context, &mut session, name, proposal).await;
    }
    let mut observing = Box::pin(observe(&cluster, name));
    loop {
        match session.run(&mut observing).await {
            Ended::Signalled => return Ok(()),
            Ended::Done(Err(failure)) => return Err(failure),
            // An observer has no key that depends on the lease.
            Ended::Expired => {}
            _ => return Err(Failure::new(Exit::Error, "elect: observer lost")),
        }
    }
}

async fn campaign(
    context: &Context<'_>,
    session: &mut Session<'_>,
    name: &[u8],
    proposal: &[u8],
) -> Result<(), Failure> {
    let expired = || Failure::new(Exit::Error, "elect: session expired");
    let place = session.queue_up(name, proposal).await?;
    match session.run(place.wait(None)).await {
        Ended::Done(Ok(Turn::Ours(elected))) => context.show(&Output::Get(elected))?,
        Ended::Done(Ok(_)) | Ended::Expired | Ended::Overdue => return Err(expired()),
        Ended::Done(Err(failure)) => {
            place.abandon().await;
            return Err(failure);
        }
        Ended::Signalled => {
            place.leave().await?;
            return Err(canceled());
        }
    }
    match session.run(std::future::pending::<()>()).await {
        Ended::Expired | Ended::Overdue => Err(expired()),
        _ => Ok(place.leave().await?),
    }
}

/// Shows every leader and each value that it proclaims.
async fn observe(cluster: &Cluster<'_>, name: &[u8]) -> Result<(), Failure> {
    let (context, request) = (cluster.context, first_of(name));
    loop {
        let found = cluster.persist(attempt!(range, request)).await?;
        let header = found.header;
        let (leader, seen) = match found.kvs.into_iter().next() {
            Some(leader) => {
                let seen = header.unwrap_or_default().revision;
                show(context, header, leader.clone())?;
                (leader, seen)
            }
            None => {
                let Some(leader) = first_put(cluster, name, header).await? else { continue };
                let seen = leader.mod_revision;
                (leader, seen)
            }
        };
        follow(cluster, leader, seen + 1).await?;
    }
}

/// Shows a read of the leader's key like Go's observer, without `count`.
fn show(
    context: &Context<'_>,
    header: Option<ResponseHeader>,
    kv: KeyValue,
) -> Result<(), Failure> {
    context.show(&Output::Get(RangeResponse { header, kvs: vec![kv], ..RangeResponse::default() }))
}

/// Waits for the first key in the empty queue, and shows it. Returns `None` after a compaction,
/// when the caller must read the queue again.
async fn first_put(
    cluster: &Cluster<'_>,
    name: &[u8],
    read: Option<ResponseHeader>,
) -> Result<Option<KeyValue>, Failure> {
    let queue = first_of(name);
    let mut watches = Watches::open_without_leader(cluster);
    watches.follow(WatchCreateRequest {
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
            return Err(Failure::new(Exit::Error, "elect: observer lost"));
        }
        watches.settle(&reply);
        let puts = reply.events.into_iter().filter(|event| event.r#type() == EventType::Put);
        if let Some(kv) = puts.filter_map(|event| event.kv).next() {
            let revision = kv.mod_revision;
            let header = reply.header.map(|header| ResponseHeader { revision, ..header });
            show(cluster.context, header, kv.clone())?;
            return Ok(Some(kv));
        }
    }
}

/// Shows what the leader proclaims, until its key is deleted.
async fn follow(
    cluster: &Cluster<'_>,
    leader: KeyValue,
    start_revision: i64,
) -> Result<(), Failure> {
    let mut watches = Watches::open_without_leader(cluster);
    watches.follow(WatchCreateRequest {
        key: leader.key,
        start_revision,
        ..WatchCreateRequest::default()
    });
    loop {
        let reply = watches.next().await?;
        // A compaction that overtook the watch hides events, so the caller reads the key again.
        if reply.canceled {
            return Ok(());
        }
        watches.settle(&reply);
        for event in reply.events {
            if event.r#type() == EventType::Delete {
                return Ok(());
            }
            show(cluster.context, reply.header, event.kv.unwrap_or_default())?;
        }
    }
}
