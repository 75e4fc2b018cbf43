//! Tests behaviour that all gRPC services share, and the small services: health, downgrade,
//! streamed ranges, request metadata, and the RPCs that a learner serves.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_core::api::etcdserverpb::downgrade_request::DowngradeAction;
use coracle_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_core::api::etcdserverpb::*;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::run;
use coracle_tests::grpc::reflection::server_reflection_request::MessageRequest;
use coracle_tests::grpc::reflection::server_reflection_response::MessageResponse;
use coracle_tests::grpc::reflection::{ServerReflectionRequest, ServerReflectionResponse};
use coracle_tests::grpc::{ClusterClient, KvClient, MaintenanceClient};
use coracle_tests::member::{DEFAULT_ELECTION_TIMEOUT, LONG_ELECTION_TIMEOUT};
use coracle_tests::raw::{RawClient, leader_index, metadata};
use coracle_tests::side_by_side::run_on_both_concurrently;
use coracle_tests::wait::eventually_async;
use prost::Message;
use prost_reflect::DescriptorPool;
use tokio::time::sleep;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::block_on;

fn code_and_message(response: Result<Bytes, Status>) -> (Code, String) {
    match response {
        Ok(_) => (Code::Ok, String::new()),
        Err(status) => (status.code(), status.message().to_owned()),
    }
}

/// Encodes a protobuf message with one string in field 1.
fn encode_string_message(value: &str) -> Bytes {
    let mut message = vec![0x0a, value.len() as u8];
    message.extend_from_slice(value.as_bytes());
    message.into()
}

#[test]
#[ignore = "needs etcd"]
fn w_08_health_can_be_checked_and_watched() {
    const SERVING: &[u8] = &[0x08, 1];
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let mut cluster = Cluster::start(kind, 1).expect("a cluster starts");
        block_on(async {
            let client = RawClient::connect(cluster.endpoint(0)).await?;
            let check = async |name: &str| {
                client.call("/grpc.health.v1.Health/Check", encode_string_message(name)).await
            };
            ensure!(check("").await? == SERVING, "{kind:?}");
            let unknown = code_and_message(check("etcdserverpb.KV").await);
            ensure!(unknown == (Code::NotFound, "unknown service".into()), "{unknown:?}");
            let path = "/grpc.health.v1.Health/Watch";
            let mut watch =
                client.stream(path, vec![encode_string_message("")], MetadataMap::new()).await?;
            ensure!(watch.message().await?.context("a status")? == SERVING);
            let mut unknown =
                client.stream(path, vec![encode_string_message("x")], MetadataMap::new()).await?;
            ensure!(unknown.message().await?.context("a status")?[..] == [0x08, 3]);
            if kind == ServerKind::Coracle {
                let list = client.call("/grpc.health.v1.Health/List", Bytes::new()).await?;
                ensure!(list[..] == [0x0a, 4, 0x12, 2, 0x08, 1], "{list:?}");
            }
            if kind == ServerKind::Coracle {
                // Only Coracle is checked: when etcd 3.5.1 stops, it closes the connection without
                // sending `NOT_SERVING`.
                let stopping = std::thread::spawn(move || cluster.stop(0));
                ensure!(watch.message().await?.context("a status")?[..] == [0x08, 2]);
                drop((watch, unknown, client));
                stopping.join().expect("no panic")?;
            }
            Ok(())
        });
    }
}

#[test]
fn rs_01_the_chunks_of_a_streamed_range_add_up_to_the_whole_range() {
    let cluster = Cluster::start(ServerKind::Coracle, 1).expect("a cluster starts");
    block_on(async {
        let client = RawClient::connect(cluster.endpoint(0)).await?;
        let mut kv = KvClient::new(client.channel()).max_decoding_message_size(usize::MAX);
        for n in 0..40 {
            let value = vec![b'v'; 150_000].into();
            let request =
                PutRequest { key: format!("k{n:02}").into(), value, ..Default::default() };
            kv.put(request).await?;
        }
        let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
        for (limit, pieces) in [(0, 4), (5, 1), (20, 2)] {
            let request = RangeRequest { limit, ..all.clone() };
            let whole = kv.range(request.clone()).await?.into_inner();
            let mut stream = kv.range_stream(request).await?.into_inner();
            let (mut merged, mut count) = (RangeResponse::default(), 0);
            while let Some(piece) = stream.message().await? {
                let piece = piece.range_response.context("a piece")?;
                merged.merge(&piece.encode_to_vec()[..])?;
                count += 1;
            }
            ensure!(merged == whole, "limit {limit}");
            ensure!(count >= pieces, "{count} pieces for limit {limit}");
        }
        let path = "/etcdserverpb.KV/RangeStream";
        let (descend, version) = (SortOrder::Descend as i32, SortTarget::Version as i32);
        let ascend = SortOrder::Ascend as i32;
        let unimplemented = |text: &str| (Code::Unimplemented, text.to_owned());
        let orders = unimplemented("RangeStream does not support custom sort orders");
        let filters = unimplemented("RangeStream does not support revision filters");
        let ok = (Code::Ok, String::new());
        for (request, expected) in [
            (RangeRequest { sort_order: descend, ..all.clone() }, &orders),
            (RangeRequest { sort_order: ascend, sort_target: version, ..all.clone() }, &orders),
            (RangeRequest { sort_order: ascend, ..all.clone() }, &ok),
            (RangeRequest { sort_target: version, ..all.clone() }, &ok),
            (RangeRequest { min_mod_revision: 1, ..all.clone() }, &filters),
            (RangeRequest { max_create_revision: 1, ..all.clone() }, &filters),
            (
                RangeRequest { key: Bytes::new(), min_mod_revision: 1, ..all.clone() },
                &(Code::InvalidArgument, "etcdserver: key is not provided".into()),
            ),
            (
                RangeRequest { sort_order: 9, ..all.clone() },
                &(Code::InvalidArgument, "etcdserver: invalid sort option".into()),
            ),
            (
                RangeRequest { revision: 1_000, ..all.clone() },
                &(
                    Code::OutOfRange,
                    "etcdserver: mvcc: required revision is a future revision".into(),
                ),
            ),
        ] {
            let response =
                code_and_message(client.call(path, request.encode_to_vec().into()).await);
            ensure!(response == *expected, "{request:?}: {response:?}");
        }
        Ok(())
    });
}

async fn downgrade(
    client: &RawClient,
    action: DowngradeAction,
    version: &str,
) -> Result<DowngradeResponse, Status> {
    let request = DowngradeRequest { action: action as i32, version: version.to_owned() };
    let mut maintenance = MaintenanceClient::new(client.channel());
    maintenance.downgrade(request).await.map(tonic::Response::into_inner)
}

async fn downgrade_info(client: &RawClient) -> Result<DowngradeInfo> {
    let status = MaintenanceClient::new(client.channel()).status(StatusRequest {}).await?;
    status.into_inner().downgrade_info.context("it is always there")
}

/// Waits until every member reports the downgrade `expected`.
async fn wait_for_downgrade(cluster: &Cluster, expected: &DowngradeInfo) -> Result<()> {
    for index in 0..cluster.size() {
        let client = RawClient::connect(cluster.endpoint(index)).await?;
        let is_reported = async || Ok(downgrade_info(&client).await? == *expected);
        eventually_async(&format!("{expected:?} at member {index}"), is_reported).await?;
    }
    Ok(())
}

/// Waits until every member reports the storage version `version`.
async fn wait_for_version(cluster: &Cluster, version: &str) -> Result<()> {
    for index in 0..cluster.size() {
        let mut maintenance = MaintenanceClient::connect(cluster.endpoint(index)).await?;
        eventually_async(&format!("version {version} at member {index}"), async || {
            Ok(maintenance.status(StatusRequest {}).await?.into_inner().storage_version == version)
        })
        .await?;
    }
    Ok(())
}

#[test]
fn mnt_09_a_downgrade_is_validated_replicated_and_persisted() {
    use DowngradeAction::{Cancel, Enable, Validate};
    let mut cluster = Cluster::start(ServerKind::Coracle, 3).expect("a cluster starts");
    let none = DowngradeInfo::default();
    let in_progress = DowngradeInfo { enabled: true, target_version: "3.6.0".into() };
    block_on(async {
        let client = RawClient::connect(cluster.endpoint(0)).await?;
        // The first leader may not have determined the cluster version yet.
        eventually_async("the version of the cluster", async || {
            let Err(status) = downgrade(&client, Validate, "3.6").await else { return Ok(true) };
            // Until all members have responded, the cluster uses the oldest version.
            let transient = [
                "etcdserver: cluster version not found during downgrade",
                "etcdserver: invalid downgrade target version",
            ];
            ensure!(transient.contains(&status.message()), "{status:?}");
            Ok(false)
        })
        .await?;
        wait_for_downgrade(&cluster, &none).await?;
        for (version, message) in [
            ("", "etcdserver: wrong downgrade target version format"),
            ("three", "etcdserver: wrong downgrade target version format"),
            ("3.7", "etcdserver: invalid downgrade target version"),
            ("3.5", "etcdserver: invalid downgrade target version"),
            ("2.6", "etcdserver: invalid downgrade target version"),
        ] {
            for action in [Validate, Enable] {
                let rejected = downgrade(&client, action, version).await.err();
                let rejected = rejected.with_context(|| format!("{version:?} was taken"))?;
                ensure!(rejected.code() == Code::InvalidArgument, "{rejected:?}");
                ensure!(rejected.message() == message, "{rejected:?}");
            }
        }
        for (action, version) in [(Validate, "3.6"), (Validate, "3.6.5"), (Cancel, "")] {
            let response = downgrade(&client, action, version).await?;
            ensure!(response.version == "3.7", "{response:?}");
            ensure!(response.header.context("a header")?.revision == 1);
        }
        let path = "/etcdserverpb.Maintenance/Downgrade";
        let unknown = DowngradeRequest { action: 9, version: "3.6".into() };
        let response = client.expect_error(path, &unknown).await;
        ensure!(response == (Code::Unknown, "etcdserver: unknown method".into()), "{response:?}");
        ensure!(downgrade(&client, Enable, "3.6").await?.version == "3.7");
        wait_for_downgrade(&cluster, &in_progress).await?;
        wait_for_version(&cluster, "3.6.0").await
    });
    for index in 0..3 {
        cluster.kill(index).expect("it dies");
    }
    for index in 0..3 {
        cluster.restart(index).expect("it starts");
    }
    cluster.wait_healthy().expect("the cluster is back");
    block_on(async {
        wait_for_downgrade(&cluster, &in_progress).await?;
        let client = RawClient::connect(cluster.endpoint(1)).await?;
        let rejected = downgrade(&client, Enable, "3.5").await.err().context("it is under way")?;
        ensure!(rejected.code() == Code::FailedPrecondition, "{rejected:?}");
        ensure!(rejected.message() == "etcdserver: cluster has a downgrade job in progress");
        downgrade(&client, Cancel, "").await?;
        wait_for_downgrade(&cluster, &none).await?;
        wait_for_version(&cluster, "3.7.0").await
    });
}

#[test]
#[ignore = "needs etcd"]
fn w_06_client_api_version_and_hasleader_metadata_are_enforced() {
    run_on_both_concurrently(|kind| {
        let mut cluster = Cluster::start(kind, 3).expect("a cluster starts");
        block_on(async {
            let client = RawClient::connect(cluster.endpoint(0)).await?;
            let range = RangeRequest { key: "a".into(), serializable: true, ..Default::default() };
            let range: Bytes = range.encode_to_vec().into();
            let path = "/etcdserverpb.KV/Range";
            let call = async |metadata| {
                code_and_message(client.call_with(path, range.clone(), metadata).await)
            };
            let ok = (Code::Ok, String::new());
            let response = call(metadata("client-api-version", b"3.7.0")?).await;
            ensure!(response == ok, "{kind:?}: {response:?}");
            let response = call(metadata("hasleader", b"true")?).await;
            ensure!(response == ok, "{kind:?}: {response:?}");
            if kind == ServerKind::Coracle {
                // Only Coracle is checked: this non-UTF-8 metadata makes Go's HTTP/2 library close
                // the connection, so etcd 3.5.1 never responds.
                let rejected = call(metadata("client-api-version", b"3.\xff")?).await;
                let text = "etcdserver: invalid client api version".to_owned();
                ensure!(rejected == (Code::InvalidArgument, text), "{rejected:?}");
            }

            cluster.kill(1)?;
            cluster.kill(2)?;
            let lost = (Code::Unavailable, "etcdserver: no leader".to_owned());
            eventually_async("the loss of the leader", async || {
                let response = call(metadata("hasleader", b"true")?).await;
                ensure!(response == ok || response == lost, "{kind:?}: {response:?}");
                Ok(response == lost)
            })
            .await?;
            ensure!(call(metadata("hasleader", b"maybe")?).await == ok);
            let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
            let union = watch_request::RequestUnion::CreateRequest(create);
            let create = WatchRequest { request_union: Some(union) }.encode_to_vec().into();
            let path = "/etcdserverpb.Watch/Watch";
            let metadata = metadata("hasleader", b"true")?;
            let opened = client.stream(path, vec![create], metadata).await;
            let response = match opened {
                Ok(mut stream) => stream.message().await.map(|_| Bytes::new()),
                Err(status) => Err(status),
            };
            let response = code_and_message(response);
            ensure!(response == lost, "{kind:?}: {response:?}");
            Ok(())
        });
    });
}

/// The methods that etcd 3.5.1 does not have.
const NEWER_METHODS: &[&str] = &["RangeStream"];
/// Every method of the services, and whether a learner accepts it.
const METHODS: [(&str, &[(&str, bool)]); 8] = [
    (
        "etcdserverpb.KV",
        &[
            ("RangeStream", false),
            ("Put", false),
            ("DeleteRange", false),
            ("Txn", false),
            ("Compact", false),
        ],
    ),
    ("etcdserverpb.Watch", &[("Watch", false)]),
    (
        "etcdserverpb.Lease",
        &[
            ("LeaseGrant", false),
            ("LeaseRevoke", false),
            ("LeaseKeepAlive", false),
            ("LeaseTimeToLive", false),
            ("LeaseLeases", false),
        ],
    ),
    (
        "etcdserverpb.Cluster",
        &[
            ("MemberAdd", false),
            ("MemberRemove", false),
            ("MemberUpdate", false),
            ("MemberList", false),
            ("MemberPromote", false),
        ],
    ),
    (
        "etcdserverpb.Maintenance",
        &[
            ("Alarm", false),
            ("Status", true),
            ("Defragment", false),
            ("Hash", false),
            ("HashKV", false),
            ("Snapshot", true),
            ("MoveLeader", false),
            ("Downgrade", false),
        ],
    ),
    ("v3lockpb.Lock", &[("Lock", false), ("Unlock", false)]),
    (
        "v3electionpb.Election",
        &[
            ("Campaign", false),
            ("Proclaim", false),
            ("Leader", false),
            ("Observe", false),
            ("Resign", false),
        ],
    ),
    ("grpc.health.v1.Health", &[("Check", false), ("Watch", false)]),
];

/// A put that is forwarded to the former leader would be lost with it, and the client could not
/// know the outcome. The member must therefore notice that there is no leader and hold the put.
#[test]
#[ignore = "needs etcd"]
fn a_put_waits_for_the_next_leader() {
    run_on_both_concurrently(|kind| {
        let mut cluster =
            Cluster::start_with(kind, 3, &[DEFAULT_ELECTION_TIMEOUT]).expect("a cluster starts");
        block_on(async {
            let mut members = Vec::new();
            for index in 0..3 {
                members.push(RawClient::connect(cluster.endpoint(index)).await?);
            }
            let leader = leader_index(&members).await?;
            let [target, other] = [(leader + 1) % 3, (leader + 2) % 3];
            cluster.pause(leader)?;
            cluster.pause(other)?;
            let mut maintenance = MaintenanceClient::new(members[target].channel());
            eventually_async("the loss of the leader", async || {
                Ok(maintenance.status(StatusRequest {}).await?.into_inner().leader == 0)
            })
            .await?;
            let put = PutRequest { key: "a".into(), value: "1".into(), ..Default::default() };
            let mut kv = KvClient::new(members[target].channel());
            let waiting = tokio::spawn(async move { kv.put(put).await });
            // Sleep long enough for the put to be forwarded, because there is no event to wait for
            // that shows that it was not.
            sleep(Duration::from_millis(200)).await;
            cluster.kill(leader)?;
            cluster.resume(other)?;
            waiting.await?.with_context(|| format!("{kind:?}: a put without a leader"))?;
            Ok(())
        });
    });
}

#[test]
fn followers_detect_that_the_leaders_process_has_exited() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 3)?;
    block_on(async {
        let mut members = Vec::new();
        for index in 0..3 {
            members.push(RawClient::connect(cluster.endpoint(index)).await?);
        }
        let leader = leader_index(&members).await?;
        cluster.kill(leader)?;
        for follower in [(leader + 1) % 3, (leader + 2) % 3] {
            eventually_async("the follower's notice", async || {
                Ok(cluster.log(follower).contains("has closed its connections and refuses"))
            })
            .await?;
        }
        Ok(())
    });
    cluster.wait_healthy()
}

#[test]
#[ignore = "needs etcd"]
fn w_07_a_learner_serves_status_snapshots_and_serializable_ranges() {
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let mut cluster =
            Cluster::start_with(kind, 1, &[LONG_ELECTION_TIMEOUT]).expect("a cluster starts");
        let endpoint = cluster.endpoint(0);
        let add_learner = |peer_url: &str| {
            let peer_ur_ls = vec![peer_url.to_owned()];
            block_on(async {
                let client = RawClient::connect(endpoint).await?;
                let request = MemberAddRequest { peer_ur_ls, is_learner: true };
                ClusterClient::new(client.channel()).member_add(request).await?;
                Ok(())
            });
            Ok(())
        };
        let learner = cluster.join(add_learner).expect("a learner joins");
        block_on(async {
            let client = connect_learner(&cluster, learner).await?;
            // etcd returns this code since release 3.6. Clients recognise the error by its text.
            let code = match kind {
                ServerKind::Etcd | ServerKind::Etcd34 => Code::Unavailable,
                ServerKind::Coracle | ServerKind::Released => Code::FailedPrecondition,
            };
            let rejected = (code, "etcdserver: rpc not supported for learner".to_owned());
            for (service, methods) in METHODS {
                for (method, is_served) in methods {
                    if kind == ServerKind::Etcd && NEWER_METHODS.contains(method) {
                        continue;
                    }
                    let path = format!("/{service}/{method}");
                    let response = code_and_message(client.call(&path, Bytes::new()).await);
                    match is_served {
                        true => ensure!(response.0 == Code::Ok, "{kind:?} {path}: {response:?}"),
                        false => ensure!(response == rejected, "{kind:?} {path}: {response:?}"),
                    }
                }
            }
            for (serializable, expected) in [(true, (Code::Ok, String::new())), (false, rejected)] {
                let request = RangeRequest { key: "a".into(), serializable, ..Default::default() };
                let message = request.encode_to_vec().into();
                let response =
                    code_and_message(client.call("/etcdserverpb.KV/Range", message).await);
                ensure!(response == expected, "{kind:?} serializable {serializable}: {response:?}");
            }
            Ok(())
        });
        check_ctl_prefers_voter(&mut cluster, learner)
            .expect("ctl works with a learner's endpoint");
    }
}

/// Checks that `--endpoints` may list a learner first, as with etcdctl.
fn check_ctl_prefers_voter(cluster: &mut Cluster, learner: usize) -> Result<()> {
    let endpoints = format!("--endpoints={},{}", cluster.endpoint(learner), cluster.endpoint(0));
    let ctl = |line: &str| {
        let mut command = coracle_tests::commands::coracle_ctl()?;
        run(command.arg(&endpoints).args(line.split(' ')))
    };
    ctl("put a b")?;
    cluster.kill(0)?;
    ctl("get a --consistency=s").map(drop)
}

/// Connects to the learner, once it knows that it is a learner.
async fn connect_learner(cluster: &Cluster, index: usize) -> Result<RawClient> {
    eventually_async("a learner with a leader", async || {
        let Ok(client) = RawClient::connect(cluster.endpoint(index)).await else { return Ok(None) };
        let status = MaintenanceClient::new(client.channel()).status(StatusRequest {}).await;
        let is_ready = status.is_ok_and(|it| it.get_ref().is_learner && it.get_ref().leader != 0);
        Ok(is_ready.then_some(client))
    })
    .await
}

/// Like grpcurl, the client requests the list of services and each service's file descriptor, until
/// it knows the type of every request and response.
#[test]
fn w_09_reflection_describes_every_method() {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &["--enable-grpc-reflection"]);
    let cluster = cluster.expect("a cluster starts");
    block_on(async {
        let client = RawClient::connect(cluster.endpoint(0)).await?;
        for release in ["v1", "v1alpha"] {
            let path = format!("/grpc.reflection.{release}.ServerReflection/ServerReflectionInfo");
            let reflect = async |question: MessageRequest| -> Result<MessageResponse> {
                let host = "somebody".to_owned();
                let request =
                    ServerReflectionRequest { host, message_request: Some(question.clone()) };
                let response = client.call(&path, request.encode_to_vec().into()).await?;
                let response = ServerReflectionResponse::decode(response)?;
                ensure!(
                    response.valid_host == "somebody" && response.original_request == Some(request)
                );
                response.message_response.context("an answer")
            };
            let services = reflect(MessageRequest::ListServices("*".to_owned())).await?;
            let MessageResponse::ListServicesResponse(services) = services else {
                anyhow::bail!("{services:?}");
            };
            let names: Vec<_> = services.service.into_iter().map(|service| service.name).collect();
            ensure!(names == SERVICES, "{names:?}");
            for name in names {
                let question = MessageRequest::FileContainingSymbol(name.clone());
                let MessageResponse::FileDescriptorResponse(files) = reflect(question).await?
                else {
                    anyhow::bail!("no file has {name}");
                };
                // The requested file comes first, followed by all files that it imports.
                let files: Vec<_> = files.file_descriptor_proto;
                let mut pool = DescriptorPool::new();
                for file in files.into_iter().rev() {
                    pool.decode_file_descriptor_proto(file)?;
                }
                let service = pool.get_service_by_name(&name).context("it is in its file")?;
                ensure!(service.methods().len() > 0);
            }
            let missing = MessageRequest::FileContainingSymbol("etcdserverpb.Nothing".to_owned());
            let MessageResponse::ErrorResponse(error) = reflect(missing).await? else {
                anyhow::bail!("a file has what is nowhere");
            };
            ensure!(error.error_code == Code::NotFound as i32, "{error:?}");
        }
        Ok(())
    });
    // Reflection is disabled by default.
    let cluster = Cluster::start(ServerKind::Coracle, 1).expect("a cluster starts");
    block_on(async {
        let client = RawClient::connect(cluster.endpoint(0)).await?;
        let path = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
        let rejected = client.expect_error(path, &ServerReflectionRequest::default()).await;
        let expected = "unknown service grpc.reflection.v1.ServerReflection";
        ensure!(rejected == (Code::Unimplemented, expected.into()), "{rejected:?}");
        Ok(())
    });
}

const SERVICES: [&str; 11] = [
    "etcdserverpb.Auth",
    "etcdserverpb.Cluster",
    "etcdserverpb.KV",
    "etcdserverpb.Lease",
    "etcdserverpb.Maintenance",
    "etcdserverpb.Watch",
    "grpc.health.v1.Health",
    "grpc.reflection.v1.ServerReflection",
    "grpc.reflection.v1alpha.ServerReflection",
    "v3electionpb.Election",
    "v3lockpb.Lock",
];
