//! Random requests about users, roles and permissions, and on keys, by users with and without
//! permissions, while authentication is enabled.
//!
//! Root creates and changes users and roles; five users, some of whom are deleted and created
//! again, read, write and watch. Each server issues its own tokens, so a request is sent with the
//! token that this server issued to the user.
//!
//! Requests that newer releases reject and 3.5.1 does not are left out here. The table in
//! `tests/auth.rs` tests them with Coracle alone (AUTH-06; DIFF-U1 to DIFF-U6 of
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
use super::dice::Dice;
use super::json::{JsonClient, Refusal};
use super::operation::{Answer, Operation};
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

/// One request.
#[derive(Clone, Debug, PartialEq)]
pub enum Ask {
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

/// The first requests, without which the server would reject almost all others.
fn setting_up() -> Vec<Ask> {
    let mut asks = vec![Ask::Enable];
    for name in ["root"].into_iter().chain(USERS) {
        asks.push(Ask::UserAdd(new_user(name, "one", false)));
    }
    asks.push(Ask::Enable);
    let (user, role) = ("root".to_owned(), "root".to_owned());
    asks.push(Ask::GrantRole(AuthUserGrantRoleRequest { user, role }));
    asks.extend([Ask::Enable, Ask::Disable, Ask::Enable]);
    // Later requests create users without a password too seldom for a log-in to such a user to
    // occur.
    asks.push(Ask::UserAdd(new_user(GUEST, "", true)));
    let (name, password) = (GUEST.to_owned(), "one".to_owned());
    asks.push(Ask::LogIn(AuthenticateRequest { name, password }));
    asks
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
    dice: Dice,
}

impl AuthGenerator {
    /// A source whose random choices follow from `seed`.
    pub fn new(seed: u64) -> AuthGenerator {
        AuthGenerator { dice: Dice::new(seed) }
    }

    /// Sets up and enables authentication, makes `count` random requests, and disables it again.
    pub fn session(&mut self, count: usize) -> Vec<Operation> {
        let by_root = |ask| Operation::Ask { asker: "root".to_owned(), ask };
        let mut session: Vec<Operation> = setting_up().into_iter().map(by_root).collect();
        session.extend((0..count).map(|_| {
            let (asker, ask) = self.next();
            Operation::Ask { asker, ask }
        }));
        session.push(by_root(Ask::Disable));
        session
    }

    fn next(&mut self) -> (String, Ask) {
        let asker = match self.dice.weighted(&[55, 37, 5, 3]) {
            0 => "root".to_owned(),
            1 => self.user(),
            2 => String::new(),
            _ => "nonsense".to_owned(),
        };
        let ask = match self.dice.weighted(&[35, 65]) {
            0 => self.manage(),
            _ => self.use_keys(),
        };
        let ask = match ask {
            // DIFF-U2: for callers without a valid token, 3.5.1 reports a missing permission
            // instead.
            Ask::Watch(watch) if asker.is_empty() || asker == "nonsense" => {
                let WatchCreateRequest { key, range_end, .. } = watch;
                Ask::Range(RangeRequest { key, range_end, ..Default::default() })
            }
            // 3.5.1 takes a caller without a token for the user without a name, who may read its
            // own entry.
            Ask::UserGet(request) if request.name.is_empty() => Ask::UserList,
            // DIFF-U1: 3.5.1 lets every caller revoke a lease without keys.
            Ask::LeaseRevoke if asker != "root" => Ask::RoleList,
            // DIFF-U7: 3.5.1 does not list the permission of the role root for all keys.
            Ask::RoleGet(request) if request.role == "root" => Ask::RoleList,
            ask => ask,
        };
        (asker, ask)
    }

    fn user(&mut self) -> String {
        (*self.dice.pick(&USERS)).to_owned()
    }

    /// The name of root, of one of the users, who may be deleted, or of no user.
    fn any_user(&mut self) -> String {
        match self.dice.below(12) {
            0 => "root".to_owned(),
            1 => "nobody".to_owned(),
            2 => String::new(),
            _ => self.user(),
        }
    }

    fn role(&mut self) -> String {
        match self.dice.below(15) {
            0 => "none".to_owned(),
            1 => String::new(),
            _ => (*self.dice.pick(&ROLES)).to_owned(),
        }
    }

    fn password(&mut self) -> String {
        (*self.dice.pick(&PASSWORDS)).to_owned()
    }

    /// A range: a single key, an interval, or everything from a key on.
    fn range(&mut self) -> (Bytes, Bytes) {
        let first = self.dice.below(KEYS.len());
        let end = match self.dice.below(8) {
            0 => "\0",
            1..=3 if first + 1 < KEYS.len() => {
                KEYS[first + 1 + self.dice.below(KEYS.len() - first - 1)]
            }
            _ => "",
        };
        (KEYS[first].into(), end.into())
    }

    /// Like [`AuthGenerator::range`], but always with the same end for a key. When a user has two
    /// permissions whose ranges begin alike, 3.5.1 replaces only the first and then holds the other
    /// one twice (DIFF-U6).
    fn granted_range(&mut self) -> (Bytes, Bytes) {
        let first = self.dice.below(KEYS.len());
        let end = match first % 4 {
            0 | 2 => "",
            1 => KEYS[(first + 3).min(KEYS.len() - 1)],
            _ => "\0",
        };
        (KEYS[first].into(), end.into())
    }

    fn manage(&mut self) -> Ask {
        match self.dice.weighted(&[8, 8, 3, 6, 6, 14, 8, 8, 8, 3, 5, 30, 12, 3]) {
            0 => {
                let (name, password) = (self.any_user(), self.password());
                Ask::UserAdd(new_user(&name, &password, self.dice.percent(35)))
            }
            1 => Ask::UserGet(AuthUserGetRequest { name: self.any_user() }),
            2 => Ask::UserList,
            3 => Ask::UserDelete(AuthUserDeleteRequest { name: self.any_user() }),
            4 => Ask::ChangePassword(AuthUserChangePasswordRequest {
                name: self.user(),
                password: self.password(),
                hashed_password: String::new(),
            }),
            5 => {
                let (user, role) = (self.any_user(), self.role());
                Ask::GrantRole(AuthUserGrantRoleRequest { user, role })
            }
            6 => {
                let (name, role) = (self.any_user(), self.role());
                Ask::RevokeRole(AuthUserRevokeRoleRequest { name, role })
            }
            7 => Ask::RoleAdd(AuthRoleAddRequest { name: self.role() }),
            8 => Ask::RoleGet(AuthRoleGetRequest { role: self.role() }),
            9 => Ask::RoleList,
            10 => Ask::RoleDelete(AuthRoleDeleteRequest { role: self.role() }),
            11 => {
                let (key, range_end) = self.granted_range();
                let perm_type = self.dice.below(3) as i32;
                let perm = Some(Permission { perm_type, key, range_end });
                let perm = perm.filter(|_| !self.dice.percent(10));
                Ask::GrantPermission(AuthRoleGrantPermissionRequest { name: self.role(), perm })
            }
            12 => {
                let (key, range_end) = self.granted_range();
                let role = self.role();
                Ask::RevokePermission(AuthRoleRevokePermissionRequest { role, key, range_end })
            }
            _ => Ask::Enable,
        }
    }

    fn use_keys(&mut self) -> Ask {
        let (key, range_end) = self.range();
        let range =
            RangeRequest { key: key.clone(), range_end: range_end.clone(), ..Default::default() };
        let put = PutRequest { key: key.clone(), value: "v".into(), ..Default::default() };
        match self.dice.weighted(&[28, 22, 8, 20, 10, 3, 9]) {
            0 => Ask::Range(RangeRequest { serializable: self.dice.percent(30), ..range }),
            1 => Ask::Put(PutRequest {
                prev_kv: self.dice.percent(25),
                lease: if self.dice.percent(20) { LEASE } else { 0 },
                ..put
            }),
            2 => Ask::DeleteRange(DeleteRangeRequest {
                key,
                range_end,
                prev_kv: self.dice.percent(30),
            }),
            3 => {
                let compare = Compare { key, range_end, ..Default::default() };
                let mut op = || {
                    let (key, range_end) = self.range();
                    let request = match self.dice.below(3) {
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
                Ask::Txn(TxnRequest { compare: vec![compare], success, failure })
            }
            4 => {
                let (name, password) = (self.any_user(), self.password());
                Ask::LogIn(AuthenticateRequest { name, password })
            }
            5 => Ask::LeaseRevoke,
            // 3.5.1 checks a watch "from the key on" like one of the single key
            // (GHSA-xg4h-6gfc-h4m8).
            _ if range_end == "\0" => Ask::Range(range),
            _ => Ask::Watch(WatchCreateRequest { key, range_end, ..Default::default() }),
        }
    }
}

impl Ask {
    /// The gateway's path for the request, and the encoded message.
    fn call(&self) -> (&'static str, Vec<u8>) {
        match self {
            Ask::LogIn(request) => ("/v3/auth/authenticate", request.encode_to_vec()),
            Ask::Enable => ("/v3/auth/enable", Vec::new()),
            Ask::Disable => ("/v3/auth/disable", Vec::new()),
            Ask::UserAdd(request) => ("/v3/auth/user/add", request.encode_to_vec()),
            Ask::UserGet(request) => ("/v3/auth/user/get", request.encode_to_vec()),
            Ask::UserList => ("/v3/auth/user/list", Vec::new()),
            Ask::UserDelete(request) => ("/v3/auth/user/delete", request.encode_to_vec()),
            Ask::ChangePassword(request) => ("/v3/auth/user/changepw", request.encode_to_vec()),
            Ask::GrantRole(request) => ("/v3/auth/user/grant", request.encode_to_vec()),
            Ask::RevokeRole(request) => ("/v3/auth/user/revoke", request.encode_to_vec()),
            Ask::RoleAdd(request) => ("/v3/auth/role/add", request.encode_to_vec()),
            Ask::RoleGet(request) => ("/v3/auth/role/get", request.encode_to_vec()),
            Ask::RoleList => ("/v3/auth/role/list", Vec::new()),
            Ask::RoleDelete(request) => ("/v3/auth/role/delete", request.encode_to_vec()),
            Ask::GrantPermission(request) => ("/v3/auth/role/grant", request.encode_to_vec()),
            Ask::RevokePermission(request) => ("/v3/auth/role/revoke", request.encode_to_vec()),
            Ask::Range(request) => ("/v3/kv/range", request.encode_to_vec()),
            Ask::Put(request) => ("/v3/kv/put", request.encode_to_vec()),
            Ask::DeleteRange(request) => ("/v3/kv/deleterange", request.encode_to_vec()),
            Ask::Txn(request) => ("/v3/kv/txn", request.encode_to_vec()),
            Ask::LeaseRevoke => {
                ("/v3/lease/revoke", LeaseRevokeRequest { id: LEASE }.encode_to_vec())
            }
            Ask::Watch(request) => {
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
pub struct TokenHolders {
    client: RawClient,
    json: JsonClient,
    tokens: BTreeMap<String, String>,
}

impl TokenHolders {
    /// Connects to the first member of `cluster`.
    ///
    /// # Errors
    /// If the member cannot be reached.
    pub async fn new(cluster: &Cluster) -> Result<TokenHolders> {
        let client = RawClient::connect(cluster.endpoint(0)).await?;
        Ok(TokenHolders { client, json: JsonClient::new(cluster)?, tokens: BTreeMap::new() })
    }

    /// Makes the request `ask` as the user `asker` and returns the response.
    ///
    /// # Errors
    /// If the response violates the protocol. An error response is a normal result.
    pub async fn answer(&mut self, protocol: Protocol, asker: &str, ask: &Ask) -> Result<Answer> {
        // A user without a token logs in first. All passwords are tried, because the right one
        // changes.
        if !self.tokens.contains_key(asker) && (USERS.contains(&asker) || asker == "root") {
            for password in PASSWORDS {
                let name = asker.to_owned();
                let request = AuthenticateRequest { name, password: password.to_owned() };
                self.call(protocol, asker, &Ask::LogIn(request)).await?;
            }
        }
        let answer = self.call(protocol, asker, ask).await?;
        if matches!(ask, Ask::LeaseRevoke) {
            // Grants the lease again, as root, because 3.5.1 lets every caller grant.
            let grant = LeaseGrantRequest { id: LEASE, ttl: 9_000 }.encode_to_vec();
            _ = self.send(Protocol::Grpc, "root", "/v3/lease/grant", grant).await?;
        }
        // DIFF-U5: 3.5.1 checks tokens even while authentication is disabled.
        if matches!(ask, Ask::Disable) {
            self.tokens.clear();
        }
        let has_bad_token = |message: &str| message.contains("invalid auth token");
        if matches!(&answer, Answer::Error { message, .. } if has_bad_token(message)) {
            self.tokens.remove(asker);
        }
        Ok(answer)
    }

    async fn call(&mut self, protocol: Protocol, asker: &str, ask: &Ask) -> Result<Answer> {
        // Only the first response of the watch matters here; other tests cover the gateway's
        // streams.
        let protocol = if matches!(ask, Ask::Watch(_)) { Protocol::Grpc } else { protocol };
        // A log-in is sent without a token, because etcd 3.5.1 would check it.
        let carrier = if matches!(ask, Ask::LogIn(_)) { "" } else { asker };
        let (path, request) = ask.call();
        let mut reply = match self.send(protocol, carrier, path, request).await? {
            Ok(reply) => reply,
            Err(Refusal { code, message }) => return Ok(Answer::Error { code, message }),
        };
        if let (Ask::LogIn(request), Some(token)) = (ask, reply["token"].as_str()) {
            self.tokens.insert(request.name.clone(), token.to_owned());
            reply["token"] = json!("a token");
        }
        if let Some(header) = reply.get_mut("header") {
            *header = json!({ "revision": header["revision"] });
        }
        if let (Ask::Watch(_), Some(reply)) = (ask, reply.as_object_mut()) {
            // DIFF-U2: for a rejected watcher, 3.5.1 returns the watch id 0 and always the same
            // reason.
            reply.remove("watch_id");
            reply.remove("cancel_reason");
        }
        Ok(Answer::Told(reply.to_string()))
    }

    async fn send(
        &mut self,
        protocol: Protocol,
        asker: &str,
        path: &'static str,
        request: Vec<u8>,
    ) -> Result<Result<Value, Refusal>> {
        let nonsense = "nonsense.1".to_owned();
        let token = match asker {
            "nonsense" => Some(&nonsense),
            asker => self.tokens.get(asker),
        };
        if protocol == Protocol::Json {
            return self.json.ask(path, &request, token.map(String::as_str)).await;
        }
        let metadata = match token {
            Some(token) => metadata("token", token.as_bytes())?,
            None => Default::default(),
        };
        let method = self.json.method(path)?;
        let rpc = format!("/{}/{}", method.parent_service().full_name(), method.name());
        Ok(match self.client.call_with(&rpc, request.into(), metadata).await {
            Ok(reply) => Ok(self.json.written(path, &reply)?),
            Err(status) => Err(Refusal::from(status)),
        })
    }
}
