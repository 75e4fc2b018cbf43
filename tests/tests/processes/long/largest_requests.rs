//! Sends each RPC with its largest arguments to members that have 1 GB of data and 512 MB of
//! memory. Each request must be served or rejected with a clear error, and no member may crash.
//!
//! The test also prints the worst latency of concurrent small reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::raw::{BytesCodec, RawClient};
use futures_util::{StreamExt, stream};
use prost::Message;
use tonic::{Code, Status};

use crate::large_data::call;

const LEASE_ID: i64 = 7;
/// A request size just below `--max-request-bytes`.
const LARGEST_REQUEST_BYTES: usize = 1_500_000;

/// The method, a description of the request, and the request.
type RequestCase = (String, &'static str, Vec<u8>);

fn case(method: &str, what: &'static str, request: impl Message) -> RequestCase {
    (format!("etcdserverpb.{method}"), what, request.encode_to_vec())
}

fn txn(ops: impl IntoIterator<Item = Op>) -> TxnRequest {
    TxnRequest {
        success: ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect(),
        ..<_>::default()
    }
}

fn put_request(key: String, bytes: usize) -> PutRequest {
    PutRequest { key: key.into(), value: vec![1; bytes].into(), lease: LEASE_ID, ..<_>::default() }
}

fn range_request(key: &'static str, end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: end.into(), ..<_>::default() }
}

/// Puts 800 values of 1 MB with the prefix `l`, and 200,000 of 1 kB with the prefix `s`, all with
/// one lease.
async fn populate_store(client: &RawClient) -> Result<()> {
    call::<()>(client, "Lease/LeaseGrant", LeaseGrantRequest { id: LEASE_ID, ttl: 100_000 })
        .await?;
    for number in 0..800 {
        call::<()>(client, "KV/Put", put_request(format!("l{number:03}"), 1_000_000)).await?;
    }
    for first in (0..200_000).step_by(125) {
        call::<()>(
            client,
            "KV/Txn",
            txn((first..first + 125)
                .map(|n| Op::RequestPut(put_request(format!("s{n:06}"), 1_000)))),
        )
        .await?;
    }
    Ok(())
}

fn read_cases() -> Vec<RequestCase> {
    let all = || range_request("a", "z");
    let sorted = |sort_target, limit| RangeRequest { sort_target, sort_order: 2, limit, ..all() };
    let (keys, many) =
        (RangeRequest { keys_only: true, ..all() }, |it| txn(vec![Op::RequestRange(it); 128]));
    let create = WatchCreateRequest {
        key: "a".into(),
        range_end: "z".into(),
        start_revision: 1,
        prev_kv: true,
        ..<_>::default()
    };
    vec![
        case("KV/Range", "all", all()),
        case("KV/Range", "all keys", keys.clone()),
        case("KV/Range", "sorted by revision", sorted(3, 0)),
        case("KV/Range", "sorted by value", sorted(4, 0)),
        case("KV/Range", "the ten greatest values", sorted(4, 10)),
        case("KV/RangeStream", "all", all()),
        case("KV/RangeStream", "sorted by value", sorted(4, 0)),
        case("KV/Txn", "all, 128 times", many(all())),
        case("KV/Txn", "all keys, 128 times", many(keys)),
        case("KV/Txn", "compares all values 128 times", with_compares(txn([]))),
        case(
            "Watch/Watch",
            "the whole history",
            WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) },
        ),
        case(
            "Lease/LeaseTimeToLive",
            "with keys",
            LeaseTimeToLiveRequest { id: LEASE_ID, keys: true },
        ),
        case("Lease/LeaseKeepAlive", "", LeaseKeepAliveRequest { id: LEASE_ID }),
    ]
}

fn with_compares(txn: TxnRequest) -> TxnRequest {
    let differs = Compare {
        key: "a".into(),
        range_end: "z".into(),
        target: 3,
        result: 3,
        target_union: None,
    };
    TxnRequest { compare: vec![differs; 128], ..txn }
}

fn write_cases() -> Vec<RequestCase> {
    let small = || Op::RequestPut(put_request("put".into(), 1));
    let reading = |it, times| txn([vec![small()], vec![Op::RequestRange(it); times]].concat());
    let nested = |op: &dyn Fn(usize) -> Op| {
        let inner = |first: usize| Op::RequestTxn(txn((0..40).map(|n| op(first * 40 + n))));
        txn((0..40).map(|first| Op::RequestTxn(txn((0..40).map(|n| inner(first * 40 + n))))))
    };
    let delete = |end: &'static str, prev_kv| DeleteRangeRequest {
        key: "l".into(),
        range_end: end.into(),
        prev_kv,
    };
    vec![
        case(
            "KV/Put",
            "1.5 MB",
            PutRequest { prev_kv: true, ..put_request("l000".into(), LARGEST_REQUEST_BYTES) },
        ),
        case("KV/Txn", "a put and 127 ranges", reading(range_request("a", "z"), 127)),
        case("KV/Txn", "a put and 65 MB", reading(range_request("l", "l065"), 1)),
        case("KV/Txn", "a put and 250 MB", reading(range_request("l", "l250"), 1)),
        case("KV/Txn", "a put and 200,000 values", reading(range_request("s", "t"), 1)),
        case("KV/Txn", "a put after comparing all", with_compares(txn([small()]))),
        case(
            "KV/Txn",
            "64,000 reads of 1 MB",
            nested(&|_| Op::RequestRange(range_request("l001", ""))),
        ),
        case("KV/Txn", "64,000 puts", nested(&|n| Op::RequestPut(put_request(format!("n{n}"), 0)))),
        case("KV/DeleteRange", "all, with values", delete("z", true)),
        case("KV/DeleteRange", "250 MB, with values", delete("l250", true)),
        case("KV/DeleteRange", "65 MB, with values", delete("l065", true)),
        case("KV/DeleteRange", "165,000 keys", delete("s100000", false)),
        case("Lease/LeaseRevoke", "100,000 keys", LeaseRevokeRequest { id: LEASE_ID }),
        case("KV/Compact", "all", CompactionRequest { revision: 2_406, physical: true }),
    ]
}

/// Returns a case for each RPC that is not in `covered`. If the request's first field is a name, it
/// is as long as possible.
fn remaining_cases(covered: &[RequestCase]) -> Vec<RequestCase> {
    let long_name = AuthRoleAddRequest { name: "x".repeat(LARGEST_REQUEST_BYTES) }.encode_to_vec();
    let rest = coracle_core::rpcs::ALL
        .iter()
        .map(|rpc| rpc.path.trim_start_matches('/'))
        .filter(|it| covered.iter().all(|case| case.0 != *it));
    // Skip `Observe`: it watches single keys and never finishes.
    rest.filter(|it| !it.ends_with("/Observe"))
        .map(|method| {
            let has_name = ["Auth/", "Lock/", "/Campaign", "/Leader", "/MemberAdd"]
                .iter()
                .any(|it| method.contains(it));
            (method.to_owned(), "", if has_name { long_name.clone() } else { Vec::new() })
        })
        .collect()
}

/// Sends a request and returns the total size of its responses, in bytes.
async fn send(client: &RawClient, method: &str, request: Vec<u8>) -> Result<Result<usize, Status>> {
    let mut grpc = tonic::client::Grpc::new(client.channel()).max_decoding_message_size(usize::MAX);
    grpc.ready().await?;
    let (requests, path) = (stream::iter([Bytes::from(request)]), format!("/{method}").parse()?);
    let read = async {
        let (mut responses, mut bytes) = (
            grpc.streaming(tonic::Request::new(requests), path, BytesCodec).await?.into_inner(),
            0,
        );
        // A watch never finishes, so stop after 1 GB.
        while (bytes < 1_000_000_000 || !method.ends_with("Watch"))
            && let Some(response) = responses.next().await
        {
            bytes += response?.len();
        }
        Ok(bytes)
    };
    Ok(read.await)
}

/// Reads a small key in a loop, with its own runtime and connection, and records the worst latency
/// in `longest_ms`. Returns when a read fails.
fn probe_read_latency(endpoint: String, longest_ms: Arc<AtomicU64>) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let client = RawClient::connect(endpoint).await?;
        loop {
            let begun = Instant::now();
            call::<()>(&client, "KV/Range", range_request("a", "")).await?;
            longest_ms.fetch_max(begun.elapsed().as_millis() as u64, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
}

fn peak_memory_mb(cluster: &Cluster, index: usize) -> Option<u64> {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", cluster.process_id(index)?)).ok()?;
    let kilobytes: u64 = status.split_once("VmHWM:")?.1.split_whitespace().next()?.parse().ok()?;
    Some(kilobytes >> 10)
}

#[tokio::test]
#[ignore = "needs --long"]
async fn no_request_crashes_a_member() -> Result<()> {
    let mut cluster = Cluster::new(ServerKind::Coracle, 3, "http", &["--front-threads=1"])?;
    cluster.set_wrapper(&["sh", "-c", "ulimit -d 524288 && exec \"$@\"", "sh"]);
    let mut cluster = cluster.start_and_wait()?;
    let client = RawClient::connect(cluster.endpoint(0)).await?;
    populate_store(&client).await.with_context(|| cluster.log_tails())?;
    let waits = [0, 1].map(|index| {
        let (endpoint, wait) = (cluster.endpoint(index), Arc::new(AtomicU64::new(0)));
        (wait.clone(), std::thread::spawn(move || probe_read_latency(endpoint, wait)))
    });
    println!("\n| request | outcome | small reads here, elsewhere (ms) | peak memory (MB) |");
    for (method, what, request) in
        [read_cases(), remaining_cases(&[read_cases(), write_cases()].concat()), write_cases()]
            .concat()
    {
        let outcome = match send(&client, &method, request).await? {
            Ok(bytes) => format!("{bytes} bytes"),
            Err(status) if matches!(status.code(), Code::Unavailable | Code::Internal) => {
                anyhow::bail!("{method} {what}: {status}\n{}", cluster.log_tails())
            }
            Err(status) => format!("{:.70}", status.message()),
        };
        cluster.wait_healthy().with_context(|| format!("{method} {what}"))?;
        ensure!(waits.iter().all(|(_, reader)| !reader.is_finished()), "{method}: a read failed");
        let waits = waits.each_ref().map(|(wait, _)| wait.swap(0, Ordering::Relaxed));
        let peaks = [0, 1].map(|index| peak_memory_mb(&cluster, index).unwrap_or(0));
        println!("| {method} {what} | {outcome} | {waits:?} | {peaks:?} |");
    }
    Ok(())
}
