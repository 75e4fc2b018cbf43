//! Triggers the errors in etcd's error table (`api/src/error.rs`) and checks their codes and
//! messages. Errors that also exist in etcd 3.5.1 are triggered on both servers.
//!
//! | errors | triggered by |
//! |---|---|
//! | errors of keys, leases, members and maintenance; `request timed out` | this file |
//! | `no leader`, `invalid client api version`, `rpc not supported for learner` | `services.rs` |
//! | `cluster has a downgrade job in progress` | `services.rs` |
//! | errors of users, roles, tokens and permissions | the tests of authentication |
//!
//! `tests/data/errors.txt` names a test for each error.

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::alarm_request::AlarmAction;
use coracle_core::api::etcdserverpb::request_op::Request as OpRequest;
use coracle_core::api::etcdserverpb::*;
use coracle_tests::cluster::{Cluster, ServerKind, wait_for_membership_change};
use coracle_tests::grpc::{KvClient, MaintenanceClient};
use coracle_tests::raw::{RawClient, leader_index};
use coracle_tests::side_by_side::run_on_both_concurrently;
use prost::Message;
use tonic::Code;

use crate::block_on;

/// A call, and the error that it must cause.
struct ErrorCase {
    path: &'static str,
    request: Vec<u8>,
    code: Code,
    message: &'static str,
    /// Whether etcd 3.5.1 returns the same error.
    same_in_etcd: bool,
}

fn case(path: &'static str, request: impl Message, code: Code, message: &'static str) -> ErrorCase {
    ErrorCase { path, request: request.encode_to_vec(), code, message, same_in_etcd: true }
}

fn coracle_only(case: ErrorCase) -> ErrorCase {
    ErrorCase { same_in_etcd: false, ..case }
}

fn put_request() -> PutRequest {
    PutRequest { key: "k".into(), value: "v".into(), ..Default::default() }
}

fn range_request() -> RangeRequest {
    RangeRequest { key: "k".into(), ..Default::default() }
}

fn txn_with_puts(count: usize) -> TxnRequest {
    let op = |n: usize| {
        let put = PutRequest { key: format!("k{n}").into(), ..Default::default() };
        RequestOp { request: Some(OpRequest::RequestPut(put)) }
    };
    TxnRequest { success: (0..count).map(op).collect(), ..Default::default() }
}

/// KV requests that must fail, on a store whose revision 2 is compacted.
fn kv_cases() -> Vec<ErrorCase> {
    use Code::{InvalidArgument, NotFound, OutOfRange};
    let (kv_range, kv_put) = ("/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put");
    let (txn, compact) = ("/etcdserverpb.KV/Txn", "/etcdserverpb.KV/Compact");
    let empty_key = "etcdserver: key is not provided";
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    let future = "etcdserver: mvcc: required revision is a future revision";
    let no_key = "etcdserver: key not found";
    let no_lease = "etcdserver: requested lease not found";
    let twice = TxnRequest {
        success: [txn_with_puts(1).success, txn_with_puts(1).success].concat(),
        ..Default::default()
    };
    let nothing = TxnRequest { success: vec![RequestOp::default()], ..Default::default() };
    vec![
        case(kv_range, RangeRequest::default(), InvalidArgument, empty_key),
        case(kv_put, PutRequest::default(), InvalidArgument, empty_key),
        case(
            "/etcdserverpb.KV/DeleteRange",
            DeleteRangeRequest::default(),
            InvalidArgument,
            empty_key,
        ),
        case(
            kv_put,
            PutRequest { key: "none".into(), ignore_value: true, ..Default::default() },
            InvalidArgument,
            no_key,
        ),
        case(txn, nothing, InvalidArgument, no_key),
        case(
            kv_put,
            PutRequest { ignore_value: true, ..put_request() },
            InvalidArgument,
            "etcdserver: value is provided",
        ),
        case(
            kv_put,
            PutRequest { ignore_lease: true, lease: 1, ..put_request() },
            InvalidArgument,
            "etcdserver: lease is provided",
        ),
        case(
            txn,
            txn_with_puts(129),
            InvalidArgument,
            "etcdserver: too many operations in txn request",
        ),
        case(txn, twice, InvalidArgument, "etcdserver: duplicate key given in txn request"),
        coracle_only(case(
            kv_range,
            RangeRequest { sort_order: 9, ..range_request() },
            InvalidArgument,
            "etcdserver: invalid sort option",
        )),
        case(kv_range, RangeRequest { revision: 2, ..range_request() }, OutOfRange, compacted),
        case(kv_range, RangeRequest { revision: 999, ..range_request() }, OutOfRange, future),
        case(compact, CompactionRequest { revision: 2, physical: false }, OutOfRange, compacted),
        case(compact, CompactionRequest { revision: 999, physical: false }, OutOfRange, future),
        case(kv_put, PutRequest { lease: 77, ..put_request() }, NotFound, no_lease),
        case(
            kv_put,
            PutRequest { value: vec![0; 1_572_864].into(), ..put_request() },
            InvalidArgument,
            "etcdserver: request is too large",
        ),
    ]
}

fn lease_and_member_cases(member: u64) -> Vec<ErrorCase> {
    use Code::{FailedPrecondition, InvalidArgument, NotFound, OutOfRange};
    let grant = "/etcdserverpb.Lease/LeaseGrant";
    let (add, remove) = ("/etcdserverpb.Cluster/MemberAdd", "/etcdserverpb.Cluster/MemberRemove");
    let no_member = "etcdserver: member not found";
    let urls = |url: &str| vec![url.to_owned()];
    vec![
        case(
            "/etcdserverpb.Lease/LeaseRevoke",
            LeaseRevokeRequest { id: 77 },
            NotFound,
            "etcdserver: requested lease not found",
        ),
        case(
            grant,
            LeaseGrantRequest { id: 5, ttl: 600 },
            FailedPrecondition,
            "etcdserver: lease already exists",
        ),
        case(
            grant,
            LeaseGrantRequest { id: 0, ttl: 9_000_000_001 },
            OutOfRange,
            "etcdserver: too large lease TTL",
        ),
        case(
            add,
            MemberAddRequest { peer_ur_ls: urls("no url"), is_learner: false },
            InvalidArgument,
            "etcdserver: given member URLs are invalid",
        ),
        case(remove, MemberRemoveRequest { id: 77 }, NotFound, no_member),
        case(
            remove,
            MemberRemoveRequest { id: member },
            Code::Unknown,
            "etcdserver: re-configuration failed due to not enough started members",
        ),
        case(
            "/etcdserverpb.Cluster/MemberUpdate",
            MemberUpdateRequest { id: 77, peer_ur_ls: urls("http://127.0.0.1:1") },
            NotFound,
            no_member,
        ),
        case(
            "/etcdserverpb.Cluster/MemberPromote",
            MemberPromoteRequest { id: member },
            FailedPrecondition,
            "etcdserver: can only promote a learner member",
        ),
        case(
            "/etcdserverpb.Maintenance/MoveLeader",
            MoveLeaderRequest { target_id: 77 },
            FailedPrecondition,
            "etcdserver: bad leader transferee",
        ),
        case(
            "/etcdserverpb.Maintenance/Downgrade",
            DowngradeRequest { action: 0, version: "x".into() },
            InvalidArgument,
            "etcdserver: wrong downgrade target version format",
        ),
        case(
            "/etcdserverpb.Maintenance/Downgrade",
            DowngradeRequest { action: 0, version: "3.1".into() },
            InvalidArgument,
            "etcdserver: invalid downgrade target version",
        ),
    ]
}

/// Requests that must fail in a cluster whose learner is not running.
fn learner_cases(learner: u64, own_url: &str) -> Vec<ErrorCase> {
    use Code::FailedPrecondition;
    let add = "/etcdserverpb.Cluster/MemberAdd";
    let one = |url: &str| MemberAddRequest { peer_ur_ls: vec![url.to_owned()], is_learner: true };
    vec![
        case(
            add,
            one("http://127.0.0.1:2"),
            FailedPrecondition,
            "etcdserver: too many learner members in cluster",
        ),
        case(add, one(own_url), FailedPrecondition, "etcdserver: Peer URLs already exists"),
        case(
            "/etcdserverpb.Cluster/MemberPromote",
            MemberPromoteRequest { id: learner },
            FailedPrecondition,
            "etcdserver: can only promote a learner member which is in sync with leader",
        ),
    ]
}

async fn check_cases(kind: ServerKind, client: &RawClient, cases: Vec<ErrorCase>) -> Result<()> {
    for case in cases {
        if kind == ServerKind::Etcd && !case.same_in_etcd {
            continue;
        }
        let actual = match client.call(case.path, case.request.into()).await {
            Ok(_) => (Code::Ok, String::new()),
            Err(status) => (status.code(), status.message().to_owned()),
        };
        let expected = (case.code, case.message.to_owned());
        ensure!(actual == expected, "{kind:?} {}: {actual:?} is not {expected:?}", case.path);
    }
    Ok(())
}

/// Like [`check_cases`], for membership changes that reach Raft.
async fn check_membership_cases(
    kind: ServerKind,
    cluster: &Cluster,
    cases: Vec<ErrorCase>,
) -> Result<()> {
    let client = RawClient::connect(cluster.endpoint(0)).await?;
    for case in cases {
        wait_for_membership_change(&cluster.client_address(0))?;
        check_cases(kind, &client, vec![case]).await?;
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn single_member_errors_match_etcd() {
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let cluster = Cluster::start(kind, 1).expect("a cluster starts");
        block_on(async {
            let client = RawClient::connect(cluster.endpoint(0)).await?;
            let mut kv = KvClient::new(client.channel());
            for _ in 0..3 {
                kv.put(put_request()).await?;
            }
            kv.compact(CompactionRequest { revision: 3, physical: true }).await?;
            let lease = LeaseGrantRequest { id: 5, ttl: 600 }.encode_to_vec();
            client.call("/etcdserverpb.Lease/LeaseGrant", lease.into()).await?;
            check_cases(kind, &client, kv_cases()).await?;
            let mut maintenance = MaintenanceClient::new(client.channel());
            let status = maintenance.status(StatusRequest {}).await?.into_inner();
            let member = status.header.context("a header")?.member_id;
            check_membership_cases(kind, &cluster, lease_and_member_cases(member)).await?;

            let url = format!("http://{}", cluster.peer_address(0));
            let peer_ur_ls = vec!["http://127.0.0.1:1".to_owned()];
            let add = MemberAddRequest { peer_ur_ls, is_learner: true }.encode_to_vec();
            wait_for_membership_change(&cluster.client_address(0))?;
            let added = client.call("/etcdserverpb.Cluster/MemberAdd", add.into()).await?;
            let learner = MemberAddResponse::decode(added)?.member.context("a member")?.id;
            check_membership_cases(kind, &cluster, learner_cases(learner, &url)).await
        });
    }
}

#[test]
#[ignore = "needs etcd"]
fn mnt_02_mnt_03_alarm_errors_match_etcd() {
    use Code::{DataLoss, ResourceExhausted};
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let cluster = Cluster::start(kind, 1).expect("a cluster starts");
        block_on(async {
            let client = RawClient::connect(cluster.endpoint(0)).await?;
            let mut maintenance = MaintenanceClient::new(client.channel());
            let full = "etcdserver: mvcc: database space exceeded";
            for (alarm, code, text) in [
                (AlarmType::Nospace, ResourceExhausted, full),
                (AlarmType::Corrupt, DataLoss, "etcdserver: corrupt cluster"),
            ] {
                let request = |action: AlarmAction| AlarmRequest {
                    action: action as i32,
                    member_id: 7,
                    alarm: alarm as i32,
                };
                maintenance.alarm(request(AlarmAction::Activate)).await?;
                let path = "/etcdserverpb.KV/Put";
                check_cases(kind, &client, vec![case(path, put_request(), code, text)]).await?;
                maintenance.alarm(request(AlarmAction::Deactivate)).await?;
            }
            Ok(())
        });
    }
}

#[test]
#[ignore = "needs etcd"]
fn quorum_loss_errors_match_etcd() {
    use Code::{DeadlineExceeded, FailedPrecondition, Unavailable, Unknown};
    run_on_both_concurrently(|kind| {
        let mut cluster = Cluster::start(kind, 3).expect("a cluster starts");
        block_on(async {
            let mut clients = Vec::new();
            for index in 0..3 {
                clients.push(RawClient::connect(cluster.endpoint(index)).await?);
            }
            let follower = (leader_index(&clients).await? + 1) % 3;
            let path = "/etcdserverpb.Maintenance/MoveLeader";
            let request = MoveLeaderRequest { target_id: 7 };
            let not_leader = "etcdserver: not leader";
            let cases = vec![case(path, request, FailedPrecondition, not_leader)];
            check_cases(kind, &clients[follower], cases).await?;
            let others: Vec<usize> = (0..3).filter(|index| *index != follower).collect();
            for index in others {
                cluster.kill(index)?;
            }
            let client = &clients[follower];
            // Send the read first. A member that has just lost its leader may still forward a put
            // to it, and then cannot know whether the put took effect.
            let mut actual = Vec::new();
            for (path, request) in [
                ("/etcdserverpb.KV/Range", range_request().encode_to_vec()),
                ("/etcdserverpb.KV/Put", put_request().encode_to_vec()),
            ] {
                let status = client.call(path, request.into()).await.err().context("no quorum")?;
                actual.push((status.code(), status.message().to_owned()));
            }
            // Newer versions of grpc-go return `DeadlineExceeded` here; etcd 3.5.1 returns
            // `Unknown`.
            let deadline_code = if kind == ServerKind::Etcd { Unknown } else { DeadlineExceeded };
            let expected = [
                (Unavailable, "etcdserver: request timed out"),
                (deadline_code, "context deadline exceeded"),
            ];
            let expected = expected.map(|(code, text)| (code, text.to_owned()));
            ensure!(actual == expected, "{kind:?} {actual:?}");
            Ok(())
        });
    });
}

#[test]
#[ignore = "needs etcd"]
fn cl_01_peer_urls_are_trimmed_and_sorted_and_have_no_path() {
    const MEMBER_ADD_PATH: &str = "/etcdserverpb.Cluster/MemberAdd";
    let add = |urls: &[&str]| MemberAddRequest {
        peer_ur_ls: urls.iter().map(|url| (*url).to_owned()).collect(),
        is_learner: true,
    };
    let (invalid, taken) =
        ("etcdserver: given member URLs are invalid", "etcdserver: Peer URLs already exists");
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let cluster = Cluster::start(kind, 1).expect("a cluster starts");
        block_on(async {
            let client = RawClient::connect(cluster.endpoint(0)).await?;
            let path = case(
                MEMBER_ADD_PATH,
                add(&["http://127.0.0.1:1/"]),
                Code::InvalidArgument,
                invalid,
            );
            check_cases(kind, &client, vec![path]).await?;
            let two = add(&["http://127.0.0.1:2", " http://127.0.0.1:1"]);
            let added = client.call(MEMBER_ADD_PATH, two.encode_to_vec().into()).await?;
            let added = MemberAddResponse::decode(added)?.member.context("a member")?;
            ensure!(added.peer_ur_ls == ["http://127.0.0.1:1", "http://127.0.0.1:2"], "{added:?}");
            let again = add(&["http://127.0.0.1:2 "]);
            let again = case(MEMBER_ADD_PATH, again, Code::FailedPrecondition, taken);
            check_membership_cases(kind, &cluster, vec![again]).await
        });
    }
}

/// The server checks whether it is safe to add a member before it validates the new member.
#[test]
#[ignore = "needs etcd"]
fn cl_01_member_add_is_rejected_while_a_voter_is_unstarted_or_down() {
    const ADD: &str = "/etcdserverpb.Cluster/MemberAdd";
    let add = |url: &str| MemberAddRequest { peer_ur_ls: vec![url.to_owned()], is_learner: false };
    let not_started = "etcdserver: re-configuration failed due to not enough started members";
    let unhealthy = "etcdserver: unhealthy cluster";
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let cluster = Cluster::start(kind, 1).expect("a cluster starts");
        block_on(async {
            let client = RawClient::connect(cluster.endpoint(0)).await?;
            client.call(ADD, add("http://127.0.0.1:1").encode_to_vec().into()).await?;
            let mut cases = Vec::new();
            for url in ["http://127.0.0.1:1", "http://127.0.0.1:2"] {
                cases.push(case(ADD, add(url), Code::Unknown, not_started));
            }
            check_cases(kind, &client, cases).await
        });
        let mut cluster = Cluster::start(kind, 3).expect("a cluster starts");
        cluster.kill(2).expect("it is killed");
        block_on(async {
            for index in 0..2 {
                let client = RawClient::connect(cluster.endpoint(index)).await?;
                let case = case(ADD, add("http://127.0.0.1:1"), Code::Unavailable, unhealthy);
                check_cases(kind, &client, vec![case]).await?;
            }
            Ok(())
        });
    }
}
