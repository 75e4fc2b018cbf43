//! A random workload that changes all that a standby copies: keys, leases, users and compactions.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use coracle_core::api::authpb::Permission;
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::*;
use coracle_tests::auth_matrix::{Token, with_token};
use coracle_tests::grpc::{AuthClient, KvClient, LeaseClient};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::*;

/// A client moves on to another member after this many requests, or when one takes this long.
const REQUESTS_PER_CONNECTION: usize = 100;
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(super) struct Workload {
    pub is_stopped: AtomicBool,
    succeeded: AtomicUsize,
}

struct Client<'a> {
    channel: Channel,
    token: Token,
    random: &'a mut StdRng,
}

impl Workload {
    /// Sends requests to `endpoints` as root until it is stopped. Failures are expected.
    pub(super) fn run(&self, endpoints: &[String], seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        crate::block_on(async {
            while !self.is_stopped.load(Ordering::SeqCst) {
                let endpoint = &endpoints[random.random_range(0..endpoints.len())];
                _ = self.use_member(endpoint, &mut random).await;
                tokio::time::sleep(PAUSE).await;
            }
            Ok(())
        });
    }

    /// Waits until `count` more requests have succeeded.
    pub(super) fn wait_for_requests(&self, count: usize) -> Result<()> {
        let target = self.succeeded.load(Ordering::SeqCst) + count;
        eventually("more requests", || Ok(self.succeeded.load(Ordering::SeqCst) >= target))
    }

    async fn use_member(&self, endpoint: &str, random: &mut StdRng) -> Result<()> {
        let channel = Channel::from_shared(endpoint.to_owned())?.timeout(CALL_TIMEOUT);
        let channel = channel.connect().await?;
        let (name, password) = ("root".to_owned(), standby::ROOT_PASSWORD.to_owned());
        let mut auth = AuthClient::new(channel.clone());
        let login = auth.authenticate(AuthenticateRequest { name, password }).await?;
        let token = Some(login.into_inner().token.parse()?);
        let mut client = Client { channel, token, random };
        for _ in 0..REQUESTS_PER_CONNECTION {
            match client.send_any().await {
                Ok(()) => _ = self.succeeded.fetch_add(1, Ordering::SeqCst),
                Err(status) if status.code() == Code::Unavailable => return Err(status.into()),
                Err(_) => {}
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }
}

impl Client<'_> {
    fn request<T>(&self, message: T) -> tonic::Request<T> {
        with_token(message, self.token.clone())
    }

    fn name(&mut self, prefix: &str, count: u32) -> String {
        format!("{prefix}{}", self.random.random_range(0..count))
    }

    fn key(&mut self) -> Bytes {
        self.name("k", 200).into()
    }

    fn lease(&mut self) -> i64 {
        self.random.random_range(1..12)
    }

    fn put(&mut self) -> PutRequest {
        let value = vec![b'v'; self.random.random_range(0..300)].into();
        let lease = if self.random.random_ratio(1, 4) { self.lease() } else { 0 };
        PutRequest { key: self.key(), value, lease, ..<_>::default() }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        let key = self.key();
        let range_end = [&key[..], b"5"].concat().into();
        DeleteRangeRequest { key, range_end, prev_kv: false }
    }

    async fn send_any(&mut self) -> Result<(), Status> {
        let mut kv = KvClient::new(self.channel.clone());
        let mut leases = LeaseClient::new(self.channel.clone());
        let (put, delete, id) = (self.put(), self.delete(), self.lease());
        match self.random.random_range(0..100) {
            0..50 => kv.put(self.request(put)).await.map(drop),
            50..58 => kv.delete_range(self.request(delete)).await.map(drop),
            58..78 => {
                let writes = [Op::RequestPut(put), Op::RequestDeleteRange(delete)];
                let success = writes.map(|request| RequestOp { request: Some(request) }).into();
                kv.txn(self.request(TxnRequest { success, ..<_>::default() })).await.map(drop)
            }
            // A third of the leases expire. An ID always has the same TTL, so that the leases that
            // are left at the end do not.
            78..86 => {
                let ttl = if id % 3 == 0 { 2 } else { 600 + id };
                leases.lease_grant(self.request(LeaseGrantRequest { id, ttl })).await.map(drop)
            }
            86..89 => leases.lease_revoke(self.request(LeaseRevokeRequest { id })).await.map(drop),
            89 => {
                let header = kv.put(self.request(put)).await?.into_inner().header;
                let revision = header.unwrap_or_default().revision;
                let revision = revision - self.random.random_range(0..50);
                let request = CompactionRequest { revision, physical: false };
                kv.compact(self.request(request)).await.map(drop)
            }
            90..93 => self.change_accounts().await,
            _ => kv.put(self.request(put)).await.map(drop),
        }
    }

    async fn change_accounts(&mut self) -> Result<(), Status> {
        let mut auth = AuthClient::new(self.channel.clone());
        let (name, role, key) = (self.name("user", 3), self.name("role", 3), self.key());
        let password = self.name("password", 100);
        match self.random.random_range(0..10) {
            0 | 1 => {
                let request = AuthUserAddRequest { name, password, ..<_>::default() };
                auth.user_add(self.request(request)).await.map(drop)
            }
            2 => auth.user_delete(self.request(AuthUserDeleteRequest { name })).await.map(drop),
            3 => {
                let request = AuthUserChangePasswordRequest { name, password, ..<_>::default() };
                auth.user_change_password(self.request(request)).await.map(drop)
            }
            4 | 5 => auth.role_add(self.request(AuthRoleAddRequest { name: role })).await.map(drop),
            6 => auth.role_delete(self.request(AuthRoleDeleteRequest { role })).await.map(drop),
            7 => {
                let request = AuthUserGrantRoleRequest { user: name, role };
                auth.user_grant_role(self.request(request)).await.map(drop)
            }
            _ => {
                let perm = Some(Permission { key, ..<_>::default() });
                let request = AuthRoleGrantPermissionRequest { name: role, perm };
                auth.role_grant_permission(self.request(request)).await.map(drop)
            }
        }
    }
}
