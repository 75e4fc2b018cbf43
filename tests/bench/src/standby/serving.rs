//! What clients of a standby wait for, and the work that they no longer cause at etcd.

use coracle_api::etcdserverpb::compare::TargetUnion;
use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::{Compare, RequestOp, TxnRequest, TxnResponse};
use futures_util::future::{try_join_all, try_join3};
use tokio::time::{MissedTickBehavior, interval};

use super::*;
use crate::kubernetes::objects::{Generator, PODS_PREFIX, pod_key, prefix_range};
use crate::load::{call_all, median};
use crate::process;

const ROUND_TRIP: Duration = Duration::from_millis(40);
const SAMPLES: usize = 25;
const OBJECTS: usize = 5_000;
/// The keys in a page of a list, as in the API server's pager.
const PAGE_KEYS: i64 = 500;
const API_SERVERS: usize = 3;
/// The kinds of objects that an API server watches besides pods.
const QUIET_KINDS: usize = 60;
const UPDATE_INTERVAL: Duration = Duration::from_millis(10);
const LIST_INTERVAL: Duration = Duration::from_millis(500);
const LOAD_TIME: Duration = Duration::from_secs(20);

fn start_etcd_with_objects(programs: &Programs) -> Result<Cluster> {
    let (etcd, mut objects) = (start_etcd(programs)?, Generator::new());
    let put = move |number| {
        framed(&PutRequest { key: pod_key(number), value: objects.value(None), ..<_>::default() })
    };
    call_all(&etcd.endpoints(), Rpc::Put, (0..OBJECTS).map(put)).map(|()| etcd)
}

/// The median latency of requests from the standby's site, where etcd is a round trip away.
pub(super) fn latency(programs: &Programs) -> Result<String> {
    let etcd = start_etcd_with_objects(programs)?;
    let link = Link::new(address(&etcd), ROUND_TRIP)?;
    let standby = start_standby(programs, link.address)?;
    let get = RangeRequest { key: pod_key(0), ..<_>::default() };
    let list = RangeRequest { limit: PAGE_KEYS, ..prefix_range(PODS_PREFIX) };
    let put = PutRequest { key: "probe".into(), ..<_>::default() };
    let mut text = table_head(&["etcd 40 ms away", "directly", "through a standby"]);
    for (name, rpc, request) in [
        ("linearizable get", Rpc::Range, framed(&get)),
        ("linearizable list of 4 MB", Rpc::Range, framed(&list)),
        ("put", Rpc::Put, framed(&put)),
    ] {
        let measure = |endpoint| {
            block_on(async {
                let mut client = Connection::open(endpoint).await?.unary_client(rpc)?;
                let mut times = Vec::new();
                for _ in 0..SAMPLES {
                    let began = Instant::now();
                    client.call(request.clone()).await?;
                    times.push(began.elapsed().as_secs_f64());
                }
                Ok(Unit::Time.format(median(&mut times)))
            })
        };
        text +=
            &format!("| {name} | {} | {} |\n", measure(link.address)?, measure(address(&standby))?);
    }
    Ok(text)
}

/// Calls `step` once per `period`, for [`LOAD_TIME`].
async fn repeat(period: Duration, mut step: impl AsyncFnMut() -> Result<()>) -> Result<()> {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    for _ in 0..LOAD_TIME.as_millis() / period.as_millis() {
        ticks.tick().await;
        step().await?;
    }
    Ok(())
}

async fn list_pods(connection: &Connection) -> Result<()> {
    let (mut request, mut count) =
        (RangeRequest { limit: PAGE_KEYS, ..prefix_range(PODS_PREFIX) }, 0);
    loop {
        let page: RangeResponse = connection.unary(Rpc::Range, &request).await?;
        count += page.kvs.len();
        let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
        request.key = [&last.key[..], b"\0"].concat().into();
        if request.revision == 0 {
            request.revision = page.header.unwrap_or_default().revision;
        }
    }
    ensure!(count == OBJECTS, "a list has {count} objects");
    Ok(())
}

/// Reads a pod, and replaces it unless it has changed, as the API server does.
async fn update_pod(connection: &Connection, objects: &mut Generator) -> Result<()> {
    let key = objects.choose(1, OBJECTS).remove(0);
    let read = RangeRequest { key: key.clone(), ..<_>::default() };
    let found: RangeResponse = connection.unary(Rpc::Range, &read).await?;
    let unchanged = TargetUnion::ModRevision(found.kvs.first().context("no pod")?.mod_revision);
    let put = PutRequest { key: key.clone(), value: objects.value(None), ..<_>::default() };
    let txn = TxnRequest {
        compare: vec![Compare::equal(key, unchanged)],
        success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
        failure: Vec::new(),
    };
    let response: TxnResponse = connection.unary(Rpc::Txn, &txn).await?;
    ensure!(response.succeeded, "an update has failed");
    Ok(())
}

async fn run_updates(endpoint: SocketAddr) -> Result<()> {
    let (writer, mut objects) = (Connection::open(endpoint).await?, Generator::new());
    repeat(UPDATE_INTERVAL, async || update_pod(&writer, &mut objects).await).await
}

async fn run_api_servers(endpoint: SocketAddr) -> Result<()> {
    let (is_done, mut watches) = (AtomicBool::new(false), Vec::new());
    for _ in 0..API_SERVERS {
        let connection = Connection::open(endpoint).await?;
        let quiet = (0..QUIET_KINDS).map(|number| format!("/registry/kind{number}/"));
        for prefix in quiet.chain([PODS_PREFIX.to_owned()]) {
            let RangeRequest { key, range_end, .. } = prefix_range(&prefix);
            let create = WatchCreateRequest { key, range_end, prev_kv: true, ..<_>::default() };
            watches.push(Watch::open(&connection, create).await?.drain(&is_done));
        }
    }
    let lister = Connection::open(endpoint).await?;
    let updates = async {
        run_updates(endpoint).await?;
        is_done.store(true, Ordering::Relaxed);
        Ok(())
    };
    let lists = repeat(LIST_INTERVAL, async || list_pods(&lister).await);
    try_join3(updates, lists, try_join_all(watches)).await.map(drop)
}

/// The CPU time of both clusters under the same updates, lists and watches.
pub(super) fn kubernetes(programs: &Programs) -> Result<String> {
    let mut text = table_head(&["API servers use", "etcd's CPU time", "the standby's"]);
    let etcd = start_etcd_with_objects(programs)?;
    let before = process::cpu(&etcd.process_ids())?;
    block_on(run_updates(address(&etcd)))?;
    let used = time(process::cpu(&etcd.process_ids())? - before);
    text += &format!("| etcd, without lists and watches | {used} | |\n");
    drop(etcd);
    for has_standby in [false, true] {
        let etcd = start_etcd_with_objects(programs)?;
        let standby = has_standby.then(|| start_standby(programs, address(&etcd))).transpose()?;
        let cpu = |cluster: Option<&Cluster>| {
            process::cpu(&cluster.map(Cluster::process_ids).unwrap_or_default())
        };
        let (etcd_before, standby_before) = (cpu(Some(&etcd))?, cpu(standby.as_ref())?);
        block_on(run_api_servers(address(standby.as_ref().unwrap_or(&etcd))))?;
        let used = time(cpu(Some(&etcd))? - etcd_before);
        text += &match &standby {
            None => format!("| etcd | {used} | |\n"),
            Some(it) => {
                format!("| a standby | {used} | {} |\n", time(cpu(Some(it))? - standby_before))
            }
        };
    }
    Ok(text)
}
