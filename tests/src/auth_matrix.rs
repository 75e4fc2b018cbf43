//! A table of what each RPC requires of its caller, and the callers that the tests use.
//!
//! There are five callers: one without a token, one with an invalid token, `mallory`, a user
//! without permissions, `alice`, a user with some, and `root`. A row's requirement determines the
//! server's response to each of them.

use crate::console::{Console, data};
use crate::grpc::{
    AuthClient, ClusterClient, ElectionClient, KvClient, LeaseClient, LockClient,
    MaintenanceClient, WatchClient,
};
use anyhow::{Context, Result};
use bytes::Bytes;
use coracle_api::console::{self as console, Route};
use coracle_core::api::authpb::{Permission, UserAddOptions, permission::Type};
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use coracle_core::api::v3lockpb::{LockRequest, UnlockRequest};
use futures_util::future::BoxFuture;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// The IDs of three leases: one with the keys `a/held` and `z/held`, one with `a/own`, and one
/// without keys.
pub const SHARED_LEASE: i64 = 101;
pub const OWN_LEASE: i64 = 102;
pub const EMPTY_LEASE: i64 = 103;

/// What an RPC requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    Nothing,
    /// A valid user.
    User,
    /// A permission on keys that alice has and mallory lacks.
    Keys,
    /// A permission on keys that both alice and mallory lack.
    OtherKeys,
    /// The root role.
    Admin,
}

use Requirement::{Admin, Keys, Nothing, OtherKeys, User};

/// The callers, in the order of the columns of [`expected_errors`].
pub const CALLERS: [&str; 5] = ["no token", "a bad token", "mallory", "alice", "root"];

pub type Token = Option<MetadataValue<Ascii>>;
pub type Call = Box<dyn Fn(Channel, Token) -> BoxFuture<'static, Result<(), Status>>>;

pub struct Row {
    pub name: &'static str,
    pub requires: Requirement,
    /// Whether etcd 3.5.1 has the same rule.
    pub same_in_etcd35: bool,
    pub call: Call,
}

/// Builds a row that the `rows!` macro cannot express.
fn row<F>(
    name: &'static str,
    requires: Requirement,
    same_in_etcd35: bool,
    call: impl Fn(Channel, Token) -> F + 'static,
) -> Row
where
    F: Future<Output = Result<(), Status>> + Send + 'static,
{
    Row {
        name,
        requires,
        same_in_etcd35,
        call: Box::new(move |channel, token| Box::pin(call(channel, token))),
    }
}

pub fn with_token<T>(message: T, token: Token) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token);
    }
    request
}

/// Each row is `requirement [new]: Client method request;`. `new` marks rows for which etcd 3.5.1
/// requires less, or fails with a different message (its maintenance service returns `auth: ...`
/// with code Unknown).
macro_rules! rows {
    (@same new) => { false };
    (@same) => { true };
    ($($requires:ident $($new:ident)? : $client:ident $method:ident $request:expr;)*) => {
        vec![$(Row {
            name: concat!(stringify!($client), ".", stringify!($method)),
            requires: $requires,
            same_in_etcd35: rows!(@same $($new)?),
            call: Box::new(|channel, token| Box::pin(async move {
                let request = with_token($request, token);
                $client::new(channel).$method(request).await.map(drop)
            })),
        }),*]
    };
}

pub fn bytes(text: &str) -> Bytes {
    Bytes::from(text.to_owned())
}

pub fn get(key: &str, end: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), range_end: bytes(end), ..Default::default() }
}

pub fn put(key: &str) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes("v"), ..Default::default() }
}

pub fn delete(key: &str, end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: bytes(key), range_end: bytes(end), prev_kv: false }
}

fn op(request: Op) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// A transaction that compares `key` and has these branches.
fn txn(key: &str, then: Vec<Op>, otherwise: Vec<Op>) -> TxnRequest {
    TxnRequest {
        compare: vec![Compare { key: bytes(key), ..Default::default() }],
        success: then.into_iter().map(op).collect(),
        failure: otherwise.into_iter().map(op).collect(),
    }
}

/// A transaction with one operation.
fn single_op_txn(then: Op) -> TxnRequest {
    txn("a", vec![then], vec![])
}

fn nested_txn(request: TxnRequest) -> TxnRequest {
    single_op_txn(Op::RequestTxn(request))
}

fn range_op(key: &str, end: &str) -> Op {
    Op::RequestRange(get(key, end))
}

fn put_op(key: &str) -> Op {
    Op::RequestPut(put(key))
}

fn put_op_with_prev_kv(key: &str) -> Op {
    Op::RequestPut(PutRequest { prev_kv: true, ..put(key) })
}

fn put_op_with_lease(lease: i64, key: &str) -> Op {
    Op::RequestPut(PutRequest { lease, ..put(key) })
}

fn delete_op_with_prev_kv(key: &str) -> Op {
    Op::RequestDeleteRange(DeleteRangeRequest { prev_kv: true, ..delete(key, "") })
}

/// The rows of the KV service. Alice may read and write keys with the prefix `a`, and write the key
/// `w`.
#[rustfmt::skip] // A table.
fn kv_rows() -> Vec<Row> {
    rows! {
        Keys: KvClient range get("a", "");
        Keys: KvClient range RangeRequest { serializable: true, ..get("a", "b") };
        OtherKeys: KvClient range get("w", "");
        OtherKeys: KvClient range get("a", "bb");
        OtherKeys: KvClient range get("a", "\0");
        OtherKeys: KvClient range RangeRequest { count_only: true, ..get("\0", "\0") };
        Keys: KvClient put put("a");
        Keys: KvClient put put("w");
        OtherKeys: KvClient put put("z");
        Keys: KvClient put PutRequest { prev_kv: true, ..put("a") };
        OtherKeys: KvClient put PutRequest { prev_kv: true, ..put("w") };
        Keys: KvClient put PutRequest { lease: OWN_LEASE, ..put("a/own") };
        OtherKeys: KvClient put PutRequest { lease: SHARED_LEASE, ..put("a") };
        Keys: KvClient delete_range delete("a/gone", "a/h");
        OtherKeys: KvClient delete_range delete("w", "x");
        OtherKeys: KvClient delete_range delete("zz", "\0");
        Keys: KvClient delete_range DeleteRangeRequest { prev_kv: true, ..delete("a/gone", "") };
        OtherKeys: KvClient delete_range DeleteRangeRequest { prev_kv: true, ..delete("w", "") };
        Keys: KvClient txn single_op_txn(range_op("a", "b"));
        OtherKeys: KvClient txn txn("z", vec![range_op("a", "b")], vec![]);
        OtherKeys: KvClient txn single_op_txn(range_op("z", ""));
        OtherKeys: KvClient txn txn("a", vec![], vec![range_op("z", "")]);
        Keys: KvClient txn txn("a", vec![put_op("a")], vec![put_op("w")]);
        OtherKeys: KvClient txn txn("a", vec![put_op("a")], vec![put_op("z")]);
        OtherKeys: KvClient txn single_op_txn(put_op("z"));
        OtherKeys: KvClient txn single_op_txn(Op::RequestDeleteRange(delete("w", "x")));
        OtherKeys: KvClient txn single_op_txn(delete_op_with_prev_kv("w"));
        // GHSA-rfx7-8w68-q57q: operations of nested transactions are checked too.
        Keys new: KvClient txn nested_txn(single_op_txn(put_op("w")));
        OtherKeys new: KvClient txn nested_txn(single_op_txn(put_op("z")));
        OtherKeys new: KvClient txn nested_txn(txn("a", vec![], vec![range_op("z", "")]));
        OtherKeys new: KvClient txn nested_txn(txn("z", vec![], vec![]));
        OtherKeys new: KvClient txn nested_txn(nested_txn(single_op_txn(put_op("z"))));
        // GHSA-x35m-3gp4-4fh5: reading previous values and attaching leases is checked too.
        OtherKeys new: KvClient txn single_op_txn(put_op_with_prev_kv("w"));
        OtherKeys new: KvClient txn single_op_txn(put_op_with_lease(SHARED_LEASE, "a"));
        Keys new: KvClient txn single_op_txn(put_op_with_lease(OWN_LEASE, "a/own"));
        // GHSA-q8m4-xhhv-38mg, which also covers many of the following rows.
        Admin new: KvClient compact CompactionRequest { revision: 1, physical: false };
    }
}

pub fn ttl_request(id: i64, keys: bool) -> LeaseTimeToLiveRequest {
    LeaseTimeToLiveRequest { id, keys }
}

#[rustfmt::skip] // A table.
fn lease_and_cluster_rows(peer_url: &str) -> Vec<Row> {
    let used_urls = vec![peer_url.to_owned()];
    let mut rows = rows! {
        User new: LeaseClient lease_grant LeaseGrantRequest { ttl: 600, id: 0 };
        OtherKeys new: LeaseClient lease_time_to_live ttl_request(SHARED_LEASE, true);
        Keys new: LeaseClient lease_time_to_live ttl_request(OWN_LEASE, true);
        User new: LeaseClient lease_time_to_live ttl_request(SHARED_LEASE, false);
        OtherKeys new: LeaseClient lease_leases LeaseLeasesRequest {};
        User new: ClusterClient member_list MemberListRequest { linearizable: true };
        Admin: ClusterClient member_remove MemberRemoveRequest { id: 1 };
        Admin: ClusterClient member_promote MemberPromoteRequest { id: 1 };
        User new: MaintenanceClient status StatusRequest {};
        User new: MaintenanceClient alarm AlarmRequest::default();
        Admin new: MaintenanceClient alarm AlarmRequest { action: 1, member_id: 1, alarm: 0 };
        Admin new: MaintenanceClient defragment DefragmentRequest {};
        Admin new: MaintenanceClient hash HashRequest {};
        Admin new: MaintenanceClient hash_kv HashKvRequest { revision: 0 };
        Admin new: MaintenanceClient move_leader MoveLeaderRequest { target_id: 1 };
        Admin new: MaintenanceClient downgrade
            DowngradeRequest { action: 0, version: string("3.6") };
    };
    let (add, update) = (used_urls.clone(), used_urls);
    rows.push(row("ClusterClient.member_add", Admin, true, move |channel, token| {
        let request = MemberAddRequest { peer_ur_ls: add.clone(), is_learner: true };
        async move {
            ClusterClient::new(channel).member_add(with_token(request, token)).await.map(drop)
        }
    }));
    rows.push(row("ClusterClient.member_update", Admin, true, move |channel, token| {
        let request = MemberUpdateRequest { id: 1, peer_ur_ls: update.clone() };
        async move {
            ClusterClient::new(channel).member_update(with_token(request, token)).await.map(drop)
        }
    }));
    rows
}

pub fn string(text: &str) -> String {
    text.to_owned()
}

pub fn new_user(name: &str) -> AuthUserAddRequest {
    AuthUserAddRequest { name: string(name), password: string("p"), ..Default::default() }
}

fn new_password(name: &str) -> AuthUserChangePasswordRequest {
    AuthUserChangePasswordRequest {
        name: string(name),
        password: string("q"),
        ..Default::default()
    }
}

pub fn grant_permission(
    role: &str,
    kind: Type,
    key: &str,
    end: &str,
) -> AuthRoleGrantPermissionRequest {
    let (key, range_end) = (bytes(key), bytes(end));
    let perm = Some(Permission { perm_type: kind as i32, key, range_end });
    AuthRoleGrantPermissionRequest { name: string(role), perm }
}

fn revoke_permission(role: &str, key: &str) -> AuthRoleRevokePermissionRequest {
    let (key, range_end) = (bytes(key), Bytes::new());
    AuthRoleRevokePermissionRequest { role: string(role), key, range_end }
}

/// A user and a role that rows of the table create and delete.
const EXTRA_USER: &str = "extra";
const EXTRA_ROLE: &str = "more";

#[rustfmt::skip] // A table.
fn auth_rows() -> Vec<Row> {
    rows! {
        Nothing new: AuthClient auth_status AuthStatusRequest {};
        Admin: AuthClient auth_enable AuthEnableRequest {};
        Admin: AuthClient user_add new_user(EXTRA_USER);
        Keys: AuthClient user_get AuthUserGetRequest { name: string("alice") };
        Admin: AuthClient user_get AuthUserGetRequest { name: string(EXTRA_USER) };
        Admin: AuthClient user_list AuthUserListRequest {};
        Admin: AuthClient user_change_password new_password(EXTRA_USER);
        Admin: AuthClient role_add AuthRoleAddRequest { name: string(EXTRA_ROLE) };
        Keys: AuthClient role_get AuthRoleGetRequest { role: string("a") };
        Admin: AuthClient role_get AuthRoleGetRequest { role: string(EXTRA_ROLE) };
        Admin: AuthClient role_list AuthRoleListRequest {};
        Admin: AuthClient role_grant_permission grant_permission(EXTRA_ROLE, Type::Read, "x", "");
        Admin: AuthClient user_grant_role AuthUserGrantRoleRequest {
            user: string(EXTRA_USER), role: string(EXTRA_ROLE)
        };
        Admin: AuthClient role_revoke_permission revoke_permission(EXTRA_ROLE, "x");
        Admin: AuthClient user_revoke_role AuthUserRevokeRoleRequest {
            name: string(EXTRA_USER), role: string(EXTRA_ROLE)
        };
        Admin: AuthClient role_delete AuthRoleDeleteRequest { role: string(EXTRA_ROLE) };
        Admin: AuthClient user_delete AuthUserDeleteRequest { name: string(EXTRA_USER) };
        // This must be the last row that uses a lease, because root's call deletes the lease and
        // its keys.
        OtherKeys: LeaseClient lease_revoke LeaseRevokeRequest { id: SHARED_LEASE };
        Admin: AuthClient auth_disable AuthDisableRequest {};
    }
}

/// Streaming calls. Their result is the first message or the first error.
fn stream_rows() -> Vec<Row> {
    async fn renew(id: i64, channel: Channel, token: Token) -> Result<(), Status> {
        let requests = futures_util::stream::iter([LeaseKeepAliveRequest { id }]);
        let mut client = LeaseClient::new(channel);
        let replies = client.lease_keep_alive(with_token(requests, token)).await?;
        replies.into_inner().message().await.map(drop)
    }
    vec![
        row("Watch of a key", Keys, false, |c, t| watch("a", "", c, t)),
        row("Watch of a range", OtherKeys, false, |c, t| watch("a", "bb", c, t)),
        row("Watch of a key without permission", OtherKeys, false, |c, t| watch("w", "", c, t)),
        // GHSA-xg4h-6gfc-h4m8: a watch from a key to the end of the key space needs more than a
        // permission on that key.
        row("Watch from a key on", OtherKeys, false, |c, t| watch("a", "\0", c, t)),
        row("Watch of everything", OtherKeys, false, |c, t| watch("", "\0", c, t)),
        row("LeaseKeepAlive of another user's keys", OtherKeys, false, |c, t| {
            renew(SHARED_LEASE, c, t)
        }),
        row("LeaseKeepAlive of the caller's keys", Keys, false, |c, t| renew(OWN_LEASE, c, t)),
        row("LeaseKeepAlive without keys", User, false, |c, t| renew(EMPTY_LEASE, c, t)),
        row("RangeStream", Keys, false, |c, t| range_stream("a", c, t)),
        row("RangeStream of another user's keys", OtherKeys, false, |c, t| range_stream("z", c, t)),
        row("Snapshot", Admin, false, |channel, token| async move {
            let mut client = MaintenanceClient::new(channel);
            let blobs = client.snapshot(with_token(SnapshotRequest {}, token)).await?;
            blobs.into_inner().message().await.map(drop)
        }),
    ]
}

async fn range_stream(key: &str, channel: Channel, token: Token) -> Result<(), Status> {
    let request = with_token(get(key, ""), token);
    let chunks = KvClient::new(channel).range_stream(request).await?;
    chunks.into_inner().message().await.map(drop)
}

/// The rows of the Lock and Election services, which use the given names as key prefixes. The
/// server sends their requests through its own etcd client, which drops the error codes.
#[rustfmt::skip] // A table.
fn concurrency_rows() -> Vec<Row> {
    let mut rows = rows! {
        Keys new: LockClient lock LockRequest { name: bytes("a/lock"), lease: OWN_LEASE };
        OtherKeys new: LockClient lock LockRequest { name: bytes("z/lock"), lease: OWN_LEASE };
        Keys new: LockClient unlock UnlockRequest { key: bytes("a/lock/66") };
        OtherKeys new: LockClient unlock UnlockRequest { key: bytes("z/lock/66") };
        Keys new: ElectionClient campaign CampaignRequest {
            name: bytes("a/elect"), lease: OWN_LEASE, value: bytes("v")
        };
        Keys new: ElectionClient leader LeaderRequest { name: bytes("a/elect") };
        OtherKeys new: ElectionClient leader LeaderRequest { name: bytes("z/elect") };
        Keys new: ElectionClient proclaim ProclaimRequest {
            leader: Some(leader_key()), value: bytes("w")
        };
        Keys new: ElectionClient resign ResignRequest { leader: Some(leader_key()) };
    };
    for row in &mut rows {
        let call = std::mem::replace(&mut row.call, Box::new(|_, _| unreachable!("replaced")));
        row.call = Box::new(move |channel, token| {
            let result = call(channel, token);
            Box::pin(async move { result.await.map_err(|status| restore_code(&status)) })
        });
    }
    rows
}

fn leader_key() -> LeaderKey {
    LeaderKey { name: bytes("a/elect"), key: bytes("a/elect/66"), rev: 1, lease: OWN_LEASE }
}

/// Restores the gRPC code that the server's internal client dropped, by looking at the status
/// message.
pub fn restore_code(status: &Status) -> Status {
    let mut known = [USER_EMPTY, BAD_TOKEN, DENIED].into_iter();
    known
        .find(|(_, text)| *text == status.message())
        .map_or(status.clone(), |(code, text)| Status::new(code, text))
}

/// Watches a range and returns the server's error. A server rejects a watch by creating and
/// canceling it, with the error in Go's text form (WATCH-17).
pub async fn watch(key: &str, end: &str, channel: Channel, token: Token) -> Result<(), Status> {
    let (key, range_end) = (bytes(key), bytes(end));
    let create = WatchCreateRequest { key, range_end, ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = futures_util::stream::iter([request]);
    let replies = WatchClient::new(channel).watch(with_token(requests, token)).await?;
    let reply = replies.into_inner().message().await?.expect("a response to the watch");
    assert!(reply.created, "{reply:?}");
    if !reply.canceled {
        return Ok(());
    }
    let reason = reply.cancel_reason.strip_prefix("rpc error: code = ").unwrap_or_default();
    let (code, text) = reason.split_once(" desc = ").unwrap_or_default();
    let code = match code {
        "PermissionDenied" => Code::PermissionDenied,
        "InvalidArgument" => Code::InvalidArgument,
        "Unauthenticated" => Code::Unauthenticated,
        _ => Code::Unknown,
    };
    Err(Status::new(code, text))
}

pub const USER_EMPTY: (Code, &str) = (Code::InvalidArgument, "etcdserver: user name is empty");
pub const BAD_TOKEN: (Code, &str) = (Code::Unauthenticated, "etcdserver: invalid auth token");
pub const DENIED: (Code, &str) = (Code::PermissionDenied, "etcdserver: permission denied");

/// The rows for the console at `address`, whose routes need the same permissions as the
/// corresponding RPCs. Routes that list keys need only a valid user, and omit the keys that the
/// user may not read.
pub fn console_rows(address: &str) -> Vec<Row> {
    fn route<R: Route + Clone + Send + Sync + 'static>(
        address: &str,
        requires: Requirement,
        request: R,
    ) -> Row {
        let address = address.to_owned();
        row(R::NAME, requires, false, move |_, token| {
            let token = token.and_then(|token| Some(token.to_str().ok()?.to_owned()));
            let (console, request) = (Console::new(&address).with_token(token), request.clone());
            async move {
                let result = console.try_call(&request).await;
                let result = result.map_err(|error| Status::internal(error.to_string()))?;
                result.map(drop).map_err(|it| Status::new(Code::from(it.code as i32), it.message))
            }
        })
    }
    let edit = |key, value| console::Edit { key: data(key), value, ..Default::default() };
    let imported = |key| console::ImportedKey { key: data(key), ..Default::default() };
    let compare = |key| console::CompareKeys { kvs: vec![imported(key)] };
    let edits = |key| console::EditKeys { edits: vec![edit(key, Some(data("v")))] };
    let undo = |key| console::Undo { revision: 1, keys: vec![(data(key), 0)] };
    let plan = console::PlanUndo { prefix: data("z/held"), is_key: true, revision: 1, from: None };
    let lease = |id: i64| format!("{id:x}");
    let log_in = console::LogIn { name: string("alice"), password: string("secret") };
    let absent_caller = console::CallerId { user: string("absent"), ..Default::default() };
    vec![
        route(address, Nothing, console::GetSession {}),
        route(address, Nothing, log_in),
        route(address, User, console::LogOut {}),
        route(address, User, console::GetRights {}),
        route(address, User, console::GetCluster::default()),
        route(address, User, console::GetTimeline::default()),
        route(address, User, console::GetClients::default()),
        route(address, User, console::GetCallers::default()),
        route(address, Admin, console::Disconnect { who: absent_caller }),
        route(address, User, console::GetUsage::default()),
        route(address, User, console::ListKeys::default()),
        route(address, User, console::GetChanges::default()),
        route(address, Keys, console::GetKey { key: data("a/own"), revision: 0 }),
        route(address, OtherKeys, console::GetKey { key: data("w"), revision: 0 }),
        route(address, Keys, console::GetHistory { key: data("a/own"), before: None }),
        route(address, OtherKeys, console::GetHistory { key: data("z/held"), before: None }),
        route(address, OtherKeys, console::ListLeases::default()),
        route(address, User, console::ListLocks::default()),
        route(address, Keys, edit("a/new", Some(data("v")))),
        route(address, OtherKeys, edit("z/new", Some(data("v")))),
        route(address, OtherKeys, edit("z/new", None)),
        // An edit compares the key's revision, which requires read permission.
        route(address, OtherKeys, edit("w", Some(data("v")))),
        route(address, User, console::Search::default()),
        route(address, User, console::Export::default()),
        route(address, User, console::GetPastChanges::default()),
        route(address, User, console::GetDeletions::default()),
        route(address, User, console::PlanUndo::default()),
        route(address, OtherKeys, plan),
        route(address, Keys, undo("a/own")),
        route(address, OtherKeys, undo("z/held")),
        route(address, User, console::ListAccounts::default()),
        route(address, Keys, compare("a/own")),
        route(address, OtherKeys, compare("z/held")),
        route(address, Keys, edits("a/imported")),
        route(address, OtherKeys, edits("w")),
        route(address, Admin, console::AdminRequest::AddRole { role: string("of-console") }),
        route(address, Admin, console::AdminRequest::DeleteRole { role: string("of-console") }),
        route(address, Keys, console::AdminRequest::RenewLease { lease: lease(OWN_LEASE) }),
        route(
            address,
            OtherKeys,
            console::AdminRequest::AttachKey { lease: lease(SHARED_LEASE), key: data("z/held") },
        ),
    ]
}

/// The rows of all RPCs. `peer_url` is used to add and update a member, and must already belong to
/// a member.
pub fn table(peer_url: &str) -> Vec<Row> {
    let tables = [
        kv_rows(),
        lease_and_cluster_rows(peer_url),
        stream_rows(),
        concurrency_rows(),
        auth_rows(),
    ];
    tables.into_iter().flatten().collect()
}

/// The error that each caller gets; `None` where its permissions suffice.
pub fn expected_errors(requires: Requirement) -> [Option<(Code, &'static str)>; 5] {
    let (missing, bad, denied) = (Some(USER_EMPTY), Some(BAD_TOKEN), Some(DENIED));
    match requires {
        Nothing => [None; 5],
        User => [missing, bad, None, None, None],
        Keys => [missing, bad, denied, None, None],
        OtherKeys | Admin => [missing, bad, denied, denied, None],
    }
}

/// Logs the user in and returns its token. Each call needs a new token, because root's changes to
/// users invalidate all earlier tokens.
pub async fn token_of(caller: &str, channel: &Channel) -> Result<Token> {
    Ok(match caller {
        "no token" => None,
        "a bad token" => Some("nonsense.1".parse()?),
        name => {
            let (name, password) = (name.to_owned(), "secret".to_owned());
            let request = AuthenticateRequest { name, password };
            let reply = AuthClient::new(channel.clone()).authenticate(request).await?;
            Some(reply.into_inner().token.parse()?)
        }
    })
}

/// Creates the table's users, roles, keys and leases, and then enables authentication.
pub async fn prepare(channel: &Channel) -> Result<()> {
    let (mut kv, mut lease) = (KvClient::new(channel.clone()), LeaseClient::new(channel.clone()));
    for id in [SHARED_LEASE, OWN_LEASE, EMPTY_LEASE] {
        lease.lease_grant(LeaseGrantRequest { ttl: 600, id }).await?;
    }
    for (key, lease) in
        [("a/held", SHARED_LEASE), ("z/held", SHARED_LEASE), ("a/own", OWN_LEASE), ("w", 0)]
    {
        kv.put(PutRequest { lease, ..put(key) }).await?;
    }
    let mut auth = AuthClient::new(channel.clone());
    for name in ["root", "alice", "mallory"] {
        let options = Some(UserAddOptions { no_password: false });
        let password = string("secret");
        auth.user_add(AuthUserAddRequest { password, options, ..new_user(name) }).await?;
    }
    auth.role_add(AuthRoleAddRequest { name: string("a") }).await?;
    auth.role_grant_permission(grant_permission("a", Type::Readwrite, "a", "b")).await?;
    auth.role_grant_permission(grant_permission("a", Type::Write, "w", "")).await?;
    for (user, role) in [("root", "root"), ("alice", "a")] {
        let (user, role) = (string(user), string(role));
        auth.user_grant_role(AuthUserGrantRoleRequest { user, role }).await?;
    }
    auth.auth_enable(AuthEnableRequest {}).await.context("enabling")?;
    Ok(())
}
