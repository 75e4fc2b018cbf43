//! Random requests for users, roles, permissions and keys, sent by callers with and without
//! permissions while authentication is enabled.
//!
//! Root creates and changes users and roles; five users, some of whom are deleted and created
//! again, read, write and watch. Each server issues its own tokens, so a request is sent with the
//! token that this server issued to the user.
//!
//! Requests that newer releases reject and 3.5.1 does not are left out here. The table in
//! `tests/src/auth_matrix.rs` tests them with Coracle alone (AUTH-06; DIFF-U1 to DIFF-U6 of
//! `docs/differences.md`).

use std::collections::BTreeMap;

use anyhow::Result;
use bytes::Bytes;
use coracle_core::api::authpb::{Permission, UserAddOptions};
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use prost::Message;
use serde_json::{Value, json};

use super::Protocol;
use super::json::{ErrorResponse, JsonClient};
use super::operation::{Operation, Outcome};
use super::rng::Rng;
use crate::cluster::Cluster;
use crate::raw::{RawClient, metadata};

/// A user without a password.
const GUEST: &str = "guest";
const USERS: [&str; 5] = ["ann", "bob", "cid", "dan", "eve"];
const ROLES: [&str; 4] = ["r", "s", "t", "root"];
const PASSWORDS: [&str; 3] = ["one", "two", ""];
/// Keys and range ends that overlap in different ways: single keys, neighbours, prefixes.
const KEYS: [&str; 8] = ["a", "a\0", "b", "b/", "b/x", "c", "d", "\u{7f}"];
const LEASE: i64 = 77;

/// One request of an auth session.
#[derive(Clone, Debug, PartialEq)]
pub enum AuthCall {
    LogIn(AuthenticateRequest),
    Enable,
    Disable,
    UserAdd(AuthUserAddRequest),
    UserGet(AuthUserGetRequest),
    UserList,
    UserDelete(AuthUserDeleteRequest),
    ChangePassword(AuthUserChangePasswordRequest),
    GrantRole(AuthUserGrantRoleRequest),
    RevokeRole(AuthUserRevokeRoleRequest),
    RoleAdd(AuthRoleAddRequest),
    RoleGet(AuthRoleGetRequest),
    RoleList,
    RoleDelete(AuthRoleDeleteRequest),
    GrantPermission(AuthRoleGrantPermissionRequest),
    RevokePermission(AuthRoleRevokePermissionRequest),
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
    LeaseRevoke,
    Watch(WatchCreateRequest),
}

/// The setup requests, without which the server would reject almost all others.
fn setup_calls() -> Vec<AuthCall> {
    let mut calls = vec![AuthCall::Enable];
    for name in ["root"].into_iter().chain(USERS) {
        calls.push(AuthCall::UserAdd(new_user(name, "one", false)));
    }
    calls.push(AuthCall::Enable);
    let (user, role) = ("root".to_owned(), "root".to_owned());
    calls.push(AuthCall::GrantRole(AuthUserGrantRoleRequest { user, role }));
    calls.extend([AuthCall::Enable, AuthCall::Disable, AuthCall::Enable]);
    // The random requests create users without a password too rarely to cover logging in as one.
    calls.push(AuthCall::UserAdd(new_user(GUEST, "", true)));
    let (name, password) = (GUEST.to_owned(), "one".to_owned());
    calls.push(AuthCall::LogIn(AuthenticateRequest { name, password }));
    calls
}

fn new_user(name: &str, password: &str, no_password: bool) -> AuthUserAddRequest {
    AuthUserAddRequest {
        name: name.to_owned(),
        password: password.to_owned(),
        options: Some(UserAddOptions { no_password }),
        hashed_password: String::new(),
    }
}

/// Chooses the requests and the users who make them.
pub struct AuthGenerator {
    rng: Rng,
}

impl AuthGenerator {
    /// Creates a generator seeded with `seed`.
    pub fn new(seed: u64) -> AuthGenerator {
        AuthGenerator { rng: Rng::new(seed) }
    }

    /// Sets up and enables authentication, makes `count` random requests, and disables it again.
    pub fn session(&mut self, count: usize) -> Vec<Operation> {
        let by_root = |call| Operation::Auth { caller: "root".to_owned(), call };
        let mut session: Vec<Operation> = setup_calls().into_iter().map(by_root).collect();
        session.extend((0..count).map(|_| {
            let (caller, call) = self.next();
            Operation::Auth { caller, call }
        }));
        session.push(by_root(AuthCall::Disable));
        session
    }

    fn next(&mut self) -> (String, AuthCall) {
        let caller = match self.rng.weighted(&[55, 37, 5, 3]) {
            0 => "root".to_owned(),
            1 => self.user(),
            2 => String::new(),
            _ => "nonsense".to_owned(),
        };
        let call = match self.rng.weighted(&[35, 65]) {
            0 => self.admin_call(),
            _ => self.data_call(),
        };
        let call = match call {
            // DIFF-U2: for callers without a valid token, 3.5.1 reports a missing permission
            // instead.
            AuthCall::Watch(watch) if caller.is_empty() || caller == "nonsense" => {
                let WatchCreateRequest { key, range_end, .. } = watch;
                AuthCall::Range(RangeRequest { key, range_end, ..Default::default() })
            }
            // 3.5.1 treats a caller without a token as the user with the empty name, who may read
            // its own entry.
            AuthCall::UserGet(request) if request.name.is_empty() => AuthCall::UserList,
            // DIFF-U1: 3.5.1 lets every caller revoke a lease without keys.
            AuthCall::LeaseRevoke if caller != "root" => AuthCall::RoleList,
            // DIFF-U7: 3.5.1 does not list the permission of the role root for all keys.
            AuthCall::RoleGet(request) if request.role == "root" => AuthCall::RoleList,
            call => call,
        };
        (caller, call)
    }

    fn user(&mut self) -> String {
        (*self.rng.pick(&USERS)).to_owned()
    }

    /// The name of root, of one of the users, who may be deleted, or of no user.
    fn any_user(&mut self) -> String {
        match self.rng.below(12) {
            0 => "root".to_owned(),
            1 => "nobody".to_owned(),
            2 => String::new(),
            _ => self.user(),
        }
    }

    fn role(&mut self) -> String {
        match self.rng.below(15) {
            0 => "none".to_owned(),
            1 => String::new(),
            _ => (*self.rng.pick(&ROLES)).to_owned(),
        }
    }

    fn password(&mut self) -> String {
        (*self.rng.pick(&PASSWORDS)).to_owned()
    }

    /// A range: a single key, an interval, or everything from a key on.
    fn range(&mut self) -> (Bytes, Bytes) {
        let first = self.rng.below(KEYS.len());
        let end = match self.rng.below(8) {
            0 => "\0",
            1..=3 if first + 1 < KEYS.len() => {
                KEYS[first + 1 + self.rng.below(KEYS.len() - first - 1)]
            }
            _ => "",
        };
        (KEYS[first].into(), end.into())
    }

    /// Like [`AuthGenerator::range`], but always with the same end for a key. When a user has two
    /// permissions whose ranges start at the same key, 3.5.1 replaces only the first and then holds
    /// the other one twice (DIFF-U6).
    fn granted_range(&mut self) -> (Bytes, Bytes) {
        let first = self.rng.below(KEYS.len());
        let end = match first % 4 {
            0 | 2 => "",
            1 => KEYS[(first + 3).min(KEYS.len() - 1)],
            _ => "\0",
        };
        (KEYS[first].into(), end.into())
    }

    fn admin_call(&mut self) -> AuthCall {
        match self.rng.weighted(&[8, 8, 3, 6, 6, 14, 8, 8, 8, 3, 5, 30, 12, 3]) {
            0 => {
                let (name, password) = (self.any_user(), self.password());
                AuthCall::UserAdd(new_user(&name, &password, self.rng.percent(35)))
            }
            1 => AuthCall::UserGet(AuthUserGetRequest { name: self.any_user() }),
            2 => AuthCall::UserList,
            3 => AuthCall::UserDelete(AuthUserDeleteRequest { name: self.any_user() }),
            4 => AuthCall::ChangePassword(AuthUserChangePasswordRequest {
                name: self.user(),
                password: self.password(),
                hashed_password: String::new(),
            }),
            5 => {
                let (user, role) = (self.any_user(), self.role());
                AuthCall::GrantRole(AuthUserGrantRoleRequest { user, role })
            }
            6 => {
                let (name, role) = (self.any_user(), self.role());
                AuthCall::RevokeRole(AuthUserRevokeRoleRequest { name, role })
            }
            7 => AuthCall::RoleAdd(AuthRoleAddRequest { name: self.role() }),
            8 => AuthCall::RoleGet(AuthRoleGetRequest { role: self.role() }),
            9 => AuthCall::RoleList,
            10 => AuthCall::RoleDelete(AuthRoleDeleteRequest { role: self.role() }),
            11 => {
                let (key, range_end) = self.granted_range();
                let perm_type = self.rng.below(3) as i32;
                let perm = Some(Permission { perm_type, key, range_end });
                let perm = perm.filter(|_| !self.rng.percent(10));
                AuthCall::GrantPermission(AuthRoleGrantPermissionRequest {
                    name: self.role(),
                    perm,
                })
            }
            12 => {
                let (key, range_end) = self.granted_range();
                let role = self.role();
                AuthCall::RevokePermission(AuthRoleRevokePermissionRequest { role, key, range_end })
            }
            _ => AuthCall::Enable,
        }
    }

    fn data_call(&mut self) -> AuthCall {
        let (key, range_end) = self.range();
        let range =
            RangeRequest { key: key.clone(), range_end: range_end.clone(), ..Default::default() };
        let put = PutRequest { key: key.clone(), value: "v".into(), ..Default::default() };
        match self.rng.weighted(&[28, 22, 8, 20, 10, 3, 9]) {
            0 => AuthCall::Range(RangeRequest { serializable: self.rng.percent(30), ..range }),
            1 => AuthCall::Put(PutRequest {
                prev_kv: self.rng.percent(25),
                lease: if self.rng.percent(20) { LEASE } else { 0 },
                ..put
            }),
            2 => AuthCall::DeleteRange(DeleteRangeRequest {
                key,
                range_end,
                prev_kv: self.rng.percent(30),
            }),
            3 => {
                let compare = Compare { key, range_end, ..Default::default() };
                let mut op = || {
                    let (key, range_end) = self.range();
                    let request = match self.rng.below(3) {
                        0 => Op::RequestPut(PutRequest {
                            key,
                            value: "w".into(),
                            ..Default::default()
                        }),
                        1 => Op::RequestDeleteRange(DeleteRangeRequest {
                            key,
                            range_end,
                            prev_kv: false,
                        }),
                        _ => {
                            Op::RequestRange(RangeRequest { key, range_end, ..Default::default() })
                        }
                    };
                    RequestOp { request: Some(request) }
                };
                let (success, failure) = (vec![op()], vec![op()]);
                AuthCall::Txn(TxnRequest { compare: vec![compare], success, failure })
            }
            4 => {
                let (name, password) = (self.any_user(), self.password());
                AuthCall::LogIn(AuthenticateRequest { name, password })
            }
            5 => AuthCall::LeaseRevoke,
            // 3.5.1 checks a watch with an open-ended range like a watch of the single key
            // (GHSA-xg4h-6gfc-h4m8).
            _ if range_end == "\0" => AuthCall::Range(range),
            _ => AuthCall::Watch(WatchCreateRequest { key, range_end, ..Default::default() }),
        }
    }
}

impl AuthCall {
    /// The gateway's path for the request, and the encoded message.
    fn encode(&self) -> (&'static str, Vec<u8>) {
        match self {
            AuthCall::LogIn(request) => ("/v3/auth/authenticate", request.encode_to_vec()),
            AuthCall::Enable => ("/v3/auth/enable", Vec::new()),
            AuthCall::Disable => ("/v3/auth/disable", Vec::new()),
            AuthCall::UserAdd(request) => ("/v3/auth/user/add", request.encode_to_vec()),
            AuthCall::UserGet(request) => ("/v3/auth/user/get", request.encode_to_vec()),
            AuthCall::UserList => ("/v3/auth/user/list", Vec::new()),
            AuthCall::UserDelete(request) => ("/v3/auth/user/delete", request.encode_to_vec()),
            AuthCall::ChangePassword(request) => {
                ("/v3/auth/user/changepw", request.encode_to_vec())
            }
            AuthCall::GrantRole(request) => ("/v3/auth/user/grant", request.encode_to_vec()),
            AuthCall::RevokeRole(request) => ("/v3/auth/user/revoke", request.encode_to_vec()),
            AuthCall::RoleAdd(request) => ("/v3/auth/role/add", request.encode_to_vec()),
            AuthCall::RoleGet(request) => ("/v3/auth/role/get", request.encode_to_vec()),
            AuthCall::RoleList => ("/v3/auth/role/list", Vec::new()),
            AuthCall::RoleDelete(request) => ("/v3/auth/role/delete", request.encode_to_vec()),
            AuthCall::GrantPermission(request) => ("/v3/auth/role/grant", request.encode_to_vec()),
            AuthCall::RevokePermission(request) => {
                ("/v3/auth/role/revoke", request.encode_to_vec())
            }
            AuthCall::Range(request) => ("/v3/kv/range", request.encode_to_vec()),
            AuthCall::Put(request) => ("/v3/kv/put", request.encode_to_vec()),
            AuthCall::DeleteRange(request) => ("/v3/kv/deleterange", request.encode_to_vec()),
            AuthCall::Txn(request) => ("/v3/kv/txn", request.encode_to_vec()),
            AuthCall::LeaseRevoke => {
                ("/v3/lease/revoke", LeaseRevokeRequest { id: LEASE }.encode_to_vec())
            }
            AuthCall::Watch(request) => {
                let request_union = Some(RequestUnion::CreateRequest(request.clone()));
                ("/v3/watch", WatchRequest { request_union }.encode_to_vec())
            }
        }
    }

    /// The name of the request, for the statistics.
    pub fn name(&self) -> String {
        let shown = format!("{self:?}");
        let end = shown.find('(').unwrap_or(shown.len());
        format!("auth {}", &shown[..end])
    }
}

/// A connection to one server, with the tokens that this server has issued.
pub struct AuthSession {
    client: RawClient,
    json: JsonClient,
    tokens: BTreeMap<String, String>,
}

impl AuthSession {
    /// Connects to the first member of `cluster`.
    ///
    /// # Errors
    /// If the member cannot be reached.
    pub async fn new(cluster: &Cluster) -> Result<AuthSession> {
        let client = RawClient::connect(cluster.endpoint(0)).await?;
        Ok(AuthSession { client, json: JsonClient::new(cluster)?, tokens: BTreeMap::new() })
    }

    /// Sends `call` as the user `caller` and returns the response.
    ///
    /// # Errors
    /// If the response violates the protocol. An error response is a normal result.
    pub async fn execute(
        &mut self,
        protocol: Protocol,
        caller: &str,
        call: &AuthCall,
    ) -> Result<Outcome> {
        // A user without a token logs in first. All passwords are tried, because random requests
        // change the user's password.
        if !self.tokens.contains_key(caller) && (USERS.contains(&caller) || caller == "root") {
            for password in PASSWORDS {
                let name = caller.to_owned();
                let request = AuthenticateRequest { name, password: password.to_owned() };
                self.call(protocol, caller, &AuthCall::LogIn(request)).await?;
            }
        }
        let outcome = self.call(protocol, caller, call).await?;
        if matches!(call, AuthCall::LeaseRevoke) {
            // Grants the lease again for later requests. Root does so, because only 3.5.1 would let
            // any caller grant it.
            let grant = LeaseGrantRequest { id: LEASE, ttl: 9_000 }.encode_to_vec();
            _ = self.send(Protocol::Grpc, "root", "/v3/lease/grant", grant).await?;
        }
        // DIFF-U5: 3.5.1 checks tokens even while authentication is disabled.
        if matches!(call, AuthCall::Disable) {
            self.tokens.clear();
        }
        let has_bad_token = |message: &str| message.contains("invalid auth token");
        if matches!(&outcome, Outcome::Error { message, .. } if has_bad_token(message)) {
            self.tokens.remove(caller);
        }
        Ok(outcome)
    }

    async fn call(&mut self, protocol: Protocol, caller: &str, call: &AuthCall) -> Result<Outcome> {
        // Only the first response of the watch matters here; other tests cover the gateway's
        // streams.
        let protocol = if matches!(call, AuthCall::Watch(_)) { Protocol::Grpc } else { protocol };
        // A login is sent without a token, because etcd 3.5.1 would check it.
        let token_owner = if matches!(call, AuthCall::LogIn(_)) { "" } else { caller };
        let (path, request) = call.encode();
        let mut reply = match self.send(protocol, token_owner, path, request).await? {
            Ok(reply) => reply,
            Err(ErrorResponse { code, message }) => return Ok(Outcome::Error { code, message }),
        };
        if let (AuthCall::LogIn(request), Some(token)) = (call, reply["token"].as_str()) {
            self.tokens.insert(request.name.clone(), token.to_owned());
            reply["token"] = json!("a token");
        }
        if let Some(header) = reply.get_mut("header") {
            *header = json!({ "revision": header["revision"] });
        }
        if let (AuthCall::Watch(_), Some(reply)) = (call, reply.as_object_mut()) {
            // DIFF-U2: for a rejected watcher, 3.5.1 returns the watch id 0 and always the same
            // reason.
            reply.remove("watch_id");
            reply.remove("cancel_reason");
        }
        Ok(Outcome::Text(reply.to_string()))
    }

    async fn send(
        &mut self,
        protocol: Protocol,
        caller: &str,
        path: &'static str,
        request: Vec<u8>,
    ) -> Result<Result<Value, ErrorResponse>> {
        let nonsense = "nonsense.1".to_owned();
        let token = match caller {
            "nonsense" => Some(&nonsense),
            caller => self.tokens.get(caller),
        };
        if protocol == Protocol::Json {
            return self.json.post(path, &request, token.map(String::as_str)).await;
        }
        let metadata = match token {
            Some(token) => metadata("token", token.as_bytes())?,
            None => Default::default(),
        };
        let method = self.json.method(path)?;
        let rpc = format!("/{}/{}", method.parent_service().full_name(), method.name());
        Ok(match self.client.call_with(&rpc, request.into(), metadata).await {
            Ok(reply) => Ok(self.json.to_json(path, &reply)?),
            Err(status) => Err(ErrorResponse::from(status)),
        })
    }
}
