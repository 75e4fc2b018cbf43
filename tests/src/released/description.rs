//! Describes a member's data as text that can be stored and compared.

use std::fmt::Write as _;

use anyhow::{Context, Result};
use bytes::Bytes;
use coracle_core::api::authpb::permission::Type;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::api::mvccpb::event::EventType;
use futures_util::{StreamExt, stream};

use super::member::Connection;
use crate::grpc::{
    AuthClient, ClusterClient, KvClient, LeaseClient, MaintenanceClient, WatchClient,
};
use crate::wait::eventually_async;

/// Longer values are truncated in the description; the hashes still cover the whole values.
const MAX_PRINTED_VALUE_BYTES: usize = 40;

/// Describes everything that is replicated: the keys at the oldest available revision and all
/// events since then, with the hash at each revision; leases, users, roles, members and alarms.
pub async fn describe(connection: &Connection) -> Result<String> {
    // After a linearizable read, the member has applied everything that the cluster had committed.
    let request = RangeRequest { key: Bytes::from_static(b"\0"), ..Default::default() };
    KvClient::new(connection.clone()).range(request).await?;
    let mut text = String::new();
    describe_history(connection, &mut text).await?;
    describe_leases(connection, &mut text).await?;
    describe_members(connection, &mut text).await?;
    describe_users(connection, &mut text).await?;
    Ok(text)
}

/// All keys at `revision` (0: the current one), one per line.
pub async fn keys(connection: &Connection, revision: i64) -> Result<String> {
    let all = Bytes::from_static(b"\0");
    let (key, range_end) = (all.clone(), all);
    let request =
        RangeRequest { key, range_end, revision, serializable: true, ..Default::default() };
    let found = KvClient::new(connection.clone()).range(request).await?.into_inner();
    Ok(found.kvs.iter().map(|kv| format!("  {}\n", format_kv(kv))).collect())
}

/// Like [`keys`], but waits until the member has reached the revision.
///
/// # Errors
/// If the member does not reach the revision before the deadline.
pub async fn wait_for_keys(connection: &Connection, revision: i64) -> Result<String> {
    eventually_async("the revision", async || Ok(keys(connection, revision).await)).await
}

/// The store's revision and its compacted revision.
pub async fn revisions(connection: &Connection) -> Result<(i64, i64)> {
    let mut maintenance = MaintenanceClient::new(connection.clone());
    let hash = maintenance.hash_kv(HashKvRequest { revision: 0 }).await?.into_inner();
    Ok((hash.header.context("a reply has a header")?.revision, hash.compact_revision))
}

async fn describe_history(connection: &Connection, text: &mut String) -> Result<()> {
    let (newest, compacted) = revisions(connection).await?;
    let oldest = compacted.max(1);
    writeln!(text, "revision {newest}, compacted up to {compacted}")?;
    write!(text, "keys at {oldest}:\n{}", keys(connection, oldest).await?)?;
    let all = Bytes::from_static(b"\0");
    let create = WatchCreateRequest {
        key: all.clone(),
        range_end: all,
        start_revision: oldest + 1,
        ..Default::default()
    };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    // The request stream must stay open, because a server may cancel the watch when it closes.
    let requests = stream::iter([create]).chain(stream::pending());
    let mut responses = WatchClient::new(connection.clone()).watch(requests).await?.into_inner();
    let mut maintenance = MaintenanceClient::new(connection.clone());
    let mut shown = oldest;
    while shown < newest {
        let response = responses.message().await?.context("the watch ended early")?;
        for event in response.events {
            let kv = event.kv.context("an event has a key")?;
            if kv.mod_revision != shown {
                shown = kv.mod_revision;
                let request = HashKvRequest { revision: shown };
                let hash = maintenance.hash_kv(request).await?.into_inner().hash;
                writeln!(text, "revision {shown}, hash {hash}:")?;
            }
            match event.r#type == EventType::Delete as i32 {
                true => writeln!(text, "  delete {}", kv.key.escape_ascii())?,
                false => writeln!(text, "  {}", format_kv(&kv))?,
            }
        }
    }
    Ok(())
}

fn format_kv(kv: &KeyValue) -> String {
    let KeyValue { create_revision, mod_revision, version, lease, .. } = kv;
    let shown = kv.value.get(..MAX_PRINTED_VALUE_BYTES).unwrap_or(&kv.value).escape_ascii();
    let length = kv.value.len();
    format!(
        "{} = {shown} ({length} bytes, created {create_revision}, changed {mod_revision}, \
         version {version}, lease {lease:x})",
        kv.key.escape_ascii()
    )
}

async fn describe_leases(connection: &Connection, text: &mut String) -> Result<()> {
    let mut client = LeaseClient::new(connection.clone());
    let mut leases = client.lease_leases(LeaseLeasesRequest {}).await?.into_inner().leases;
    leases.sort_by_key(|lease| lease.id);
    for LeaseStatus { id } in leases {
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let lease = client.lease_time_to_live(request).await?.into_inner();
        let mut keys: Vec<_> =
            lease.keys.iter().map(|key| key.escape_ascii().to_string()).collect();
        keys.sort();
        writeln!(text, "lease {id:x}: {} s, keys {}", lease.granted_ttl, keys.join(" "))?;
    }
    Ok(())
}

async fn describe_members(connection: &Connection, text: &mut String) -> Result<()> {
    let mut client = ClusterClient::new(connection.clone());
    let request = MemberListRequest { linearizable: true };
    let mut members = client.member_list(request).await?.into_inner().members;
    members.sort_by_key(|member| member.id);
    for Member { id, name, peer_ur_ls, is_learner, .. } in members {
        let role = if is_learner { "learner" } else { "voter" };
        writeln!(text, "member {id:x}: {name}, {role}, {}", peer_ur_ls.join(" "))?;
    }
    let request =
        AlarmRequest { action: alarm_request::AlarmAction::Get as i32, ..Default::default() };
    let alarms = MaintenanceClient::new(connection.clone()).alarm(request).await?.into_inner();
    for AlarmMember { member_id, alarm } in alarms.alarms {
        let alarm = AlarmType::try_from(alarm)?.as_str_name();
        writeln!(text, "alarm {alarm} of {member_id:x}")?;
    }
    Ok(())
}

async fn describe_users(connection: &Connection, text: &mut String) -> Result<()> {
    let mut client = AuthClient::new(connection.clone());
    let status = client.auth_status(AuthStatusRequest {}).await?.into_inner();
    writeln!(text, "authentication {}, revision {}", status.enabled, status.auth_revision)?;
    for name in client.user_list(AuthUserListRequest {}).await?.into_inner().users {
        let request = AuthUserGetRequest { name: name.clone() };
        let user = client.user_get(request).await?.into_inner();
        writeln!(text, "user {name}: {}", user.roles.join(" "))?;
    }
    for role in client.role_list(AuthRoleListRequest {}).await?.into_inner().roles {
        write!(text, "role {role}:")?;
        // DIFF-U7: the permission of this role is not stored, and not every release lists it.
        if role == "root" {
            writeln!(text)?;
            continue;
        }
        for permission in client.role_get(AuthRoleGetRequest { role }).await?.into_inner().perm {
            let kind = Type::try_from(permission.perm_type)?.as_str_name();
            let (key, end) = (permission.key.escape_ascii(), permission.range_end.escape_ascii());
            write!(text, " {kind} [{key}, {end})")?;
        }
        writeln!(text)?;
    }
    Ok(())
}
