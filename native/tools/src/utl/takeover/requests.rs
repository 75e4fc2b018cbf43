//! Translates the `InternalRaftRequest` in an etcd log entry into a Coracle command.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use coracle_core::api::coraclepb::auth_command::Request as Auth;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::coraclepb::{AuthCommand, Command, MemberPublish, Requester};
use coracle_core::api::etcdserverpb::alarm_request::AlarmAction;
use coracle_core::node::NodeConfig;
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};

use super::members;
use crate::utl::etcd_records::RequestHeader;

const V2_FIELD: u32 = 2;
const HEADER_FIELD: u32 = 100;
/// etcd's default bcrypt cost.
const BCRYPT_COST: u32 = 10;

/// The entry cannot be decoded, or has a request of a newer etcd.
pub(super) struct UnknownRequest;

/// Translates an entry's data. Returns `None` for a request that changes no state that Coracle
/// keeps.
pub(super) fn translate(
    data: &Bytes,
    node: &NodeConfig,
) -> Result<Option<Command>, UnknownRequest> {
    let (mut rest, mut header, mut found) = (data.clone(), RequestHeader::default(), None);
    while !rest.is_empty() {
        let (field, wire_type) = decode_key(&mut rest).map_err(|_| UnknownRequest)?;
        let length = decode_varint(&mut rest).map_err(|_| UnknownRequest)?;
        match (wire_type, field) {
            (WireType::Varint, _) => {}
            _ if length > rest.len() as u64 => return Err(UnknownRequest),
            (_, V2_FIELD) => {
                found = parse_v2_publish(data).map(Request::MemberPublish);
                break;
            }
            (_, HEADER_FIELD) => header = decode(rest.split_to(length as usize))?,
            _ => found = decode_request(field, rest.split_to(length as usize))?,
        }
    }
    let Some(mut request) = found else { return Ok(None) };
    match &mut request {
        // Coracle enforces the minimum TTL at proposal time and etcd at apply time, so etcd's entry
        // may have a shorter TTL.
        Request::LeaseGrant(grant) => grant.ttl = grant.ttl.max(min_lease_ttl(node)),
        Request::Alarm(alarm) if alarm.action() == AlarmAction::Get => return Ok(None),
        _ => {}
    }
    // etcd applies all other requests without a permission check, and proposes some without a user.
    let is_checked = matches!(
        request,
        Request::Put(_)
            | Request::DeleteRange(_)
            | Request::Txn(_)
            | Request::LeaseRevoke(_)
            | Request::Auth(_)
    );
    let requester = Requester {
        user: header.username,
        auth_revision: header.auth_revision,
        internal: !is_checked,
    };
    Ok(Some(Command {
        id: 0,
        request: Some(request),
        requester: Some(requester),
        ..Command::default()
    }))
}

/// etcd's minimum lease TTL in seconds, which it computes in whole heartbeat intervals.
fn min_lease_ttl(node: &NodeConfig) -> i64 {
    let tick = node.heartbeat_interval.as_millis().max(1);
    (node.election_timeout.as_millis() / tick * 3 / 2 * tick).div_ceil(1000) as i64
}

fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, UnknownRequest> {
    M::decode(bytes).map_err(|_| UnknownRequest)
}

fn decode_request(field: u32, body: Bytes) -> Result<Option<Request>, UnknownRequest> {
    Ok(Some(match field {
        4 => Request::Put(decode(body)?),
        5 => Request::DeleteRange(decode(body)?),
        6 => Request::Txn(decode(body)?),
        7 => Request::Compaction(decode(body)?),
        8 => Request::LeaseGrant(decode(body)?),
        9 => Request::LeaseRevoke(decode(body)?),
        10 => Request::Alarm(decode(body)?),
        11 => Request::LeaseCheckpoint(decode(body)?),
        1301 => {
            let AttributesSet { id, attributes: Attributes { name, client_urls } } = decode(body)?;
            Request::MemberPublish(MemberPublish { id, name, client_urls })
        }
        // Skip reads, logins, and updates of the cluster version, which Coracle recomputes.
        3 | 1012 | 1013 | 1102 | 1106 | 1107 | 1202 | 1300 | 1302 | 9900 => return Ok(None),
        _ => Request::Auth(AuthCommand { request: Some(auth_request(field, body)?) }),
    }))
}

fn auth_request(field: u32, body: Bytes) -> Result<Auth, UnknownRequest> {
    let mut request = match field {
        1000 => Auth::Enable(decode(body)?),
        1011 => Auth::Disable(decode(body)?),
        1100 => Auth::UserAdd(decode(body)?),
        1101 => Auth::UserDelete(decode(body)?),
        1103 => Auth::UserChangePassword(decode(body)?),
        1104 => Auth::UserGrantRole(decode(body)?),
        1105 => Auth::UserRevokeRole(decode(body)?),
        1200 => Auth::RoleAdd(decode(body)?),
        1201 => Auth::RoleDelete(decode(body)?),
        1203 => Auth::RoleGrantPermission(decode(body)?),
        1204 => Auth::RoleRevokePermission(decode(body)?),
        _ => return Err(UnknownRequest),
    };
    let (password, hash) = match &mut request {
        Auth::UserAdd(user) => (&mut user.password, &mut user.hashed_password),
        Auth::UserChangePassword(user) => (&mut user.password, &mut user.hashed_password),
        _ => return Ok(request),
    };
    // etcd 3.4 stores the plaintext password in the log entry; later releases store its hash, in
    // base64.
    let password = std::mem::take(password);
    *hash = if hash.is_empty() && !password.is_empty() {
        bcrypt::hash(password, BCRYPT_COST).map_err(|_| UnknownRequest)?
    } else {
        STANDARD
            .decode(&*hash)
            .ok()
            .and_then(|hash| String::from_utf8(hash).ok())
            .ok_or(UnknownRequest)?
    };
    Ok(request)
}

/// Parses the v2 API request with which a member publishes its name up to etcd 3.5.
pub(super) fn parse_v2_publish(data: &Bytes) -> Option<MemberPublish> {
    let V2Request { path, value } = V2Request::decode(data.clone()).ok()?;
    let id = members::parse_id(
        path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?.as_bytes(),
    )?;
    let (member, _) = members::parse(&value)?;
    Some(MemberPublish { id, name: member.name, client_urls: member.client_ur_ls })
}

#[derive(Message)]
struct V2Request {
    #[prost(string, tag = "3")]
    path: String,
    #[prost(bytes = "bytes", tag = "4")]
    value: Bytes,
}

#[derive(Message)]
struct AttributesSet {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, required, tag = "2")]
    attributes: Attributes,
}

#[derive(Message)]
struct Attributes {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "2")]
    client_urls: Vec<String>,
}
