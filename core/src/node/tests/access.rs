//! Tests what happens to open streams when access is removed, and the replication of the peer key.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;

use super::cluster::{Cluster, RunOnCluster};
use crate::api::authpb::Permission;
use crate::api::authpb::permission::Type;
use crate::api::coraclepb::auth_command::Request as Auth;
use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::{AuthCommand, Authenticate};
use crate::api::coraclepb::{RootPasswordRotate, TokenRevoke};
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::identity::Identity;
use crate::api::reply::Reply;
use crate::api::v3lockpb;
use crate::api::{etcdserverpb as pb, v3electionpb};
use crate::auth::{Caller, Credentials, SimpleTokens, TOKEN_LETTERS};
use crate::error::{Code, Error};
use crate::node::NodeWatch;
use crate::platform::step::Tag;

const DENIED: &str = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";

fn propose(cluster: &Cluster, request: Auth) -> Reply {
    let command = Request::Auth(AuthCommand { request: Some(request) });
    let proposer = &cluster.nodes[&1].request_path.proposer;
    proposer.propose(&Identity::Internal, command).block_on(cluster).unwrap()
}

fn add_user(cluster: &Cluster, name: &str, role: &str, hash: &str) {
    let (name, hashed_password) = (name.to_owned(), hash.to_owned());
    let grant = pb::AuthUserGrantRoleRequest { user: name.clone(), role: role.to_owned() };
    let add = pb::AuthUserAddRequest { name, hashed_password, ..Default::default() };
    propose(cluster, Auth::UserAdd(add));
    propose(cluster, Auth::UserGrantRole(grant));
}

fn grant(prefix: char, access: Type) -> Auth {
    let (key, range_end) = (format!("{prefix}/").into(), format!("{prefix}0").into());
    let perm = Some(Permission { perm_type: access.into(), key, range_end });
    Auth::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest { name: "app".into(), perm })
}

fn revoke_prefix_a() -> Auth {
    let (role, key, range_end) = ("app".into(), "a/".into(), "a0".into());
    Auth::RoleRevokePermission(pb::AuthRoleRevokePermissionRequest { role, key, range_end })
}

fn delete_alice() -> Auth {
    Auth::UserDelete(pb::AuthUserDeleteRequest { name: "alice".into() })
}

/// A cluster in which alice will be able to read the prefixes `a/` and `b/`.
fn cluster_with_users(size: Tag) -> Cluster {
    let cluster = Cluster::with_config(size, |config| {
        (config.client_cert_auth, config.auth_token_ttl) = (true, Duration::from_secs(5));
    });
    propose(&cluster, Auth::RoleAdd(pb::AuthRoleAddRequest { name: "app".into() }));
    propose(&cluster, grant('a', Type::Read));
    propose(&cluster, grant('b', Type::Read));
    add_user(&cluster, "root", "root", "hash");
    add_user(&cluster, "alice", "app", "hash");
    cluster
}

fn cluster_with_auth(size: Tag) -> Cluster {
    let cluster = cluster_with_users(size);
    propose(&cluster, Auth::Enable(pb::AuthEnableRequest {}));
    cluster
}

fn log_in(cluster: &Cluster) -> Caller {
    let login = Authenticate { name: "alice".into(), letters: "x".repeat(TOKEN_LETTERS) };
    match propose(cluster, Auth::Authenticate(login)) {
        Reply::Token(token) => Caller::with_token(token.0),
        other => panic!("{other:?}"),
    }
}

/// A stream on member `tag` with a watcher for each of `keys`, numbered from 0.
fn watch(cluster: &Cluster, tag: Tag, by: &Caller, keys: &[&'static str]) -> NodeWatch {
    let mut watch = cluster.nodes[&tag].watch(by.clone()).block_on(cluster);
    for key in keys {
        let create = pb::WatchCreateRequest { key: (*key).into(), ..Default::default() };
        watch
            .request(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
        let created = watch.next().block_on(cluster).unwrap();
        assert!(created.created && !created.canceled, "{created:?}");
    }
    watch
}

#[derive(Debug, PartialEq)]
enum Seen {
    Denied(i64),
    Event(i64),
    End(Code),
}

fn next(cluster: &Cluster, watch: &mut NodeWatch) -> Seen {
    match watch.next().block_on(cluster) {
        None => Seen::End(watch.close_reason().code()),
        Some(response) if response.canceled => {
            assert_eq!(response.cancel_reason, DENIED);
            Seen::Denied(response.watch_id)
        }
        Some(response) => Seen::Event(response.watch_id),
    }
}

#[test]
fn watch_17_every_way_to_remove_access_cancels_watchers_before_later_events() {
    let role = || "app".to_owned();
    let revoke_role = pb::AuthUserRevokeRoleRequest { name: "alice".into(), role: role() };
    for (change, second) in [
        (delete_alice(), Seen::Denied(1)),
        (Auth::UserRevokeRole(revoke_role), Seen::Denied(1)),
        (Auth::RoleDelete(pb::AuthRoleDeleteRequest { role: role() }), Seen::Denied(1)),
        (revoke_prefix_a(), Seen::Event(1)),
        (grant('a', Type::Write), Seen::Event(1)),
    ] {
        let cluster = cluster_with_auth(1);
        let mut watch = watch(&cluster, 1, &log_in(&cluster), &["a/k", "b/k"]);
        propose(&cluster, change.clone());
        cluster.put(1, "a/k", "secret");
        cluster.put(1, "b/k", "value");
        let seen = [next(&cluster, &mut watch), next(&cluster, &mut watch)];
        assert_eq!(seen, [Seen::Denied(0), second], "{change:?}");
        assert!(watch.next().now_or_never().is_none());
    }
}

#[test]
fn watch_17_idle_streams_and_long_lists_of_watchers_are_cancelled_without_an_event() {
    let cluster = cluster_with_auth(1);
    let alice = log_in(&cluster);
    let idle = Vec::from_iter((0..1200).map(|_| {
        let mut watch = watch(&cluster, 1, &alice, &["a/k"]);
        cluster.spawn_on(1, async move { watch.next().await.unwrap().cancel_reason })
    }));
    let mut long = watch(&cluster, 1, &alice, &["a/k", "b/k"].repeat(700));
    propose(&cluster, revoke_prefix_a());
    idle.into_iter().for_each(|reason| assert_eq!(cluster.wait(reason), DENIED));
    cluster.put(1, "a/k", "secret");
    (0..700).for_each(|pair| assert_eq!(next(&cluster, &mut long), Seen::Denied(2 * pair)));
    assert_eq!(long.watcher_count(), 700);
}

#[test]
fn watch_17_a_watcher_from_a_passing_grant_is_cancelled() {
    let cluster = cluster_with_auth(1);
    let mut watch = watch(&cluster, 1, &log_in(&cluster), &["b/k"]);
    propose(&cluster, revoke_prefix_a());
    assert!(watch.next().now_or_never().is_none());
    // The next recheck finds the same permissions as the last one.
    propose(&cluster, grant('a', Type::Read));
    let create = pb::WatchCreateRequest { key: "a/k".into(), ..Default::default() };
    watch.request(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    propose(&cluster, revoke_prefix_a());
    assert!(watch.next().block_on(&cluster).unwrap().created);
    assert_eq!(next(&cluster, &mut watch), Seen::Denied(1));
}

#[test]
fn watch_17_enabling_authentication_keeps_only_the_watchers_of_users() {
    let cluster = cluster_with_users(1);
    let certificate = Credentials { common_name: Some("alice".into()), ..Default::default() };
    let mut anonymous = watch(&cluster, 1, &Caller::anonymous(), &["a/k"]);
    let mut alice = watch(&cluster, 1, &Caller::Client(certificate), &["a/k", "c/k"]);
    let mut internal = watch(&cluster, 1, &Caller::Internal, &["a/k"]);
    propose(&cluster, Auth::Enable(pb::AuthEnableRequest {}));
    cluster.put(1, "a/k", "secret");
    assert_eq!(next(&cluster, &mut anonymous), Seen::Denied(0));
    assert_eq!(next(&cluster, &mut alice), Seen::Denied(1));
    assert_eq!(next(&cluster, &mut alice), Seen::Event(0));
    assert_eq!(next(&cluster, &mut internal), Seen::Event(0));
}

#[test]
fn watch_17_an_expired_token_ends_no_watch_even_across_hibernation() {
    let cluster = cluster_with_auth(1);
    let (node, alice) = (&cluster.nodes[&1], log_in(&cluster));
    let mut watch = watch(&cluster, 1, &alice, &["a/k", "b/k"]);
    cluster.run(Duration::from_secs(10));
    let expired = node.authenticator().require_user(&alice).block_on(&cluster);
    assert_eq!(expired, Err(Error::InvalidAuthToken));
    let saved = watch.save();
    propose(&cluster, revoke_prefix_a());
    cluster.put(1, "a/k", "secret");
    cluster.put(1, "b/k", "value");
    let mut resumed = node.watch(alice).block_on(&cluster);
    async { resumed.resume(saved) }.block_on(&cluster);
    for watch in [&mut watch, &mut resumed] {
        let seen = [next(&cluster, watch), next(&cluster, watch)];
        assert_eq!(seen, [Seen::Denied(0), Seen::Event(1)]);
    }
}

#[test]
fn watch_17_a_new_password_ends_the_streams_of_the_old_one() {
    let cluster = cluster_with_auth(1);
    let mut changed = watch(&cluster, 1, &log_in(&cluster), &["a/k"]);
    let (name, hashed_password) = ("alice".into(), "second".into());
    let change = pb::AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
    propose(&cluster, Auth::UserChangePassword(change));
    let mut replaced = watch(&cluster, 1, &log_in(&cluster), &["a/k"]);
    propose(&cluster, delete_alice());
    add_user(&cluster, "alice", "app", "third");
    cluster.put(1, "a/k", "secret");
    assert_eq!(next(&cluster, &mut changed), Seen::End(Code::Unavailable));
    assert_eq!(next(&cluster, &mut replaced), Seen::End(Code::Unavailable));
}

#[test]
fn observe_ends_when_access_is_removed_with_or_without_a_leader() {
    for has_leader in [false, true] {
        let cluster = cluster_with_auth(1);
        let request = v3electionpb::LeaderRequest { name: "a".into() };
        let mut observer = cluster.nodes[&1].observe(log_in(&cluster), request);
        if has_leader {
            cluster.put(1, "a/1", "first");
            observer.next().block_on(&cluster).unwrap();
        }
        let next = cluster.spawn_on(1, async move { observer.next().await });
        cluster.run(Duration::from_millis(100));
        propose(&cluster, revoke_prefix_a());
        cluster.put(1, "a/1", "secret");
        assert_eq!(cluster.wait(next).unwrap_err().message(), "etcdserver: permission denied");
    }
}

#[test]
fn an_expired_token_ends_neither_observe_nor_a_waiting_lock_but_a_logout_does() {
    let cluster = cluster_with_auth(1);
    wait_for_protocol(&cluster);
    propose(&cluster, grant('b', Type::Readwrite));
    cluster.put(1, "a/1", "first");
    cluster.put(1, "b/holder", "");
    let (node, alice) = (cluster.nodes[&1].clone(), log_in(&cluster));
    let mut observer =
        node.observe(alice.clone(), v3electionpb::LeaderRequest { name: "a".into() });
    observer.next().block_on(&cluster).unwrap();
    let (waiter, by) = (node.clone(), alice.clone());
    let request = v3lockpb::LockRequest { name: "b".into(), lease: 0 };
    let lock = cluster.spawn_on(1, async move { waiter.lock(&by, request).await });
    cluster.run(Duration::from_secs(10));
    let expired = node.authenticator().require_user(&alice).block_on(&cluster);
    assert_eq!(expired, Err(Error::InvalidAuthToken));

    let delete = |key: &'static str| {
        let request = pb::DeleteRangeRequest { key: key.into(), ..Default::default() };
        node.delete_range(&Caller::Internal, request).block_on(&cluster).unwrap();
    };
    delete("b/holder");
    assert!(cluster.wait(lock).unwrap().key.starts_with(b"b/"));
    cluster.put(1, "a/2", "second");
    delete("a/1");
    assert_eq!(observer.next().block_on(&cluster).unwrap().kv.unwrap().value, "second");

    let Caller::Client(Credentials { token: Some(token), .. }) = alice else { unreachable!() };
    let index = SimpleTokens::index_of(&token).unwrap();
    propose(&cluster, Auth::TokenRevoke(TokenRevoke { index }));
    cluster.put(1, "a/2", "secret");
    assert!(observer.next().block_on(&cluster).is_err());
}

#[test]
fn a_rotation_does_not_undo_a_password_that_was_set_after_its_comparison() {
    let cluster = cluster_with_auth(1);
    wait_for_protocol(&cluster);
    let node = &cluster.nodes[&1];
    let rotate = |former: &'static str, hash: &str| {
        let rotation = RootPasswordRotate { former_hash: former.into(), hash: hash.into() };
        let outcome = node.rotate_root_password(rotation).block_on(&cluster);
        (outcome, node.authenticator().root_password_hash().unwrap())
    };
    assert_eq!(rotate("hash", "second"), (Ok(()), "second".into()));
    assert_eq!(rotate("hash", "third"), (Err(Error::AuthOldRevision), "second".into()));
}

fn wait_for_protocol(cluster: &Cluster) {
    let is_known = || cluster.nodes.values().all(|node| node.peer_key().is_supported());
    cluster.eventually("protocol 2", || is_known().then_some(()));
}

#[test]
fn auth_03_a_logout_revokes_one_token_and_its_watches_on_every_member() {
    let cluster = cluster_with_auth(3);
    wait_for_protocol(&cluster);
    let (leaving, staying) = (log_in(&cluster), log_in(&cluster));
    let mut ended = watch(&cluster, 2, &leaving, &["a/k"]);
    let mut kept = watch(&cluster, 2, &staying, &["a/k"]);
    assert_eq!(cluster.nodes[&3].revoke_token(&leaving).block_on(&cluster), Ok(true));
    cluster.put(2, "a/k", "secret");
    assert_eq!(next(&cluster, &mut ended), Seen::End(Code::Unavailable));
    assert_eq!(next(&cluster, &mut kept), Seen::Event(0));
    cluster.run(Duration::from_millis(500));
    for node in cluster.nodes.values() {
        let identify = |by| node.authenticator().require_user(by).block_on(&cluster).map(drop);
        assert_eq!(
            (identify(&leaving), identify(&staying)),
            (Err(Error::InvalidAuthToken), Ok(()))
        );
    }
}

#[test]
fn the_peer_key_is_required_only_once_every_member_holds_it() {
    let cluster = cluster_with_auth(3);
    wait_for_protocol(&cluster);
    let registry = |tag| cluster.nodes[&tag].peer_key();
    for (tag, secret) in [(1, "first"), (2, "second")] {
        registry(tag).create(Bytes::from(secret)).block_on(&cluster).unwrap();
    }
    for (tag, is_required) in [(1, false), (2, false), (2, false), (3, true)] {
        cluster.run(Duration::from_millis(500));
        registry(tag).confirm().block_on(&cluster).unwrap();
        let key = registry(tag).get().unwrap();
        assert_eq!((&key.secret[..], key.is_required), (&b"first"[..], is_required));
    }
}
