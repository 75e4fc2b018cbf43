//! A simulated application that mirrors keys with a watch, and stores the last copied revision. It
//! deliberately has a common bug: if that revision is compacted, it retries the watch from it
//! forever. It reads all keys only if no revision is stored.

use std::time::Duration;

use coracle_core::api::etcdserverpb::{DeleteRangeRequest, PutRequest};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::api::mvccpb::event::EventType;
use coracle_core::platform::step::StepRuntime;
use coracle_ctl::client::{Client, RpcError};
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use openraft_rt::AsyncRuntime;

use super::watch::{self, WatchRange, stream_error};
use super::{ProgramEnv, abbreviate, put_request};
use crate::protocol::ClientStatus;

/// The interval between retries, and between comparisons of the copy with the original.
const INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Cache<'a> {
    pub(super) host: &'a ProgramEnv,
    /// The prefixes of the original and of the copy.
    pub(super) source: &'a str,
    pub(super) target: &'a str,
    /// The key that stores the revision up to which the copy is complete.
    pub(super) progress_key: &'a str,
}

impl Cache<'_> {
    pub(super) async fn run<T>(&self) -> T {
        loop {
            if let Err(error) = self.mirror_changes().await {
                self.host.report_failure(ClientStatus::Failing, error.message);
                self.host.fail_over();
                StepRuntime::sleep(INTERVAL).await;
            }
        }
    }

    /// Copies changes until another client changes the stored revision.
    async fn mirror_changes(&self) -> Result<(), RpcError> {
        let Some(mut copied_revision) = self.load_progress().await? else {
            return self.copy_all().await;
        };
        let mut stream =
            watch::open(self.host, &WatchRange::with_prefix(self.source), copied_revision + 1);
        loop {
            let next = select(stream.replies.next(), StepRuntime::sleep(INTERVAL)).await;
            let Either::Left((reply, _)) = next else {
                if self.load_progress().await? != Some(copied_revision) {
                    return Ok(());
                }
                self.check_copy().await?;
                continue;
            };
            let reply = reply.ok_or_else(|| stream_error("the stream ended".to_owned()))??;
            if reply.canceled {
                let why = match reply.compact_revision {
                    0 => &reply.cancel_reason,
                    _ => "required revision has been compacted",
                };
                return Err(stream_error(format!(
                    "watch from revision {} failed: {why}",
                    copied_revision + 1
                )));
            }
            for event in &reply.events {
                let Some(kv) = &event.kv else { continue };
                self.copy(kv, event.r#type()).await?;
                copied_revision = kv.mod_revision;
            }
            if !reply.events.is_empty() {
                self.store_progress(copied_revision).await?;
            }
        }
    }

    async fn load_progress(&self) -> Result<Option<i64>, RpcError> {
        let (found, now) =
            self.read(WatchRange::new(Some(self.progress_key.to_owned()), None)).await?;
        let Some(kv) = found.first() else { return Ok(None) };
        let value = abbreviate(&kv.value);
        let revision = value.trim().parse().ok().filter(|it| (0..=now).contains(it));
        let invalid =
            || stream_error(format!("{} is {value}, not a past revision", self.progress_key));
        revision.map(Some).ok_or_else(invalid)
    }

    async fn store_progress(&self, revision: i64) -> Result<(), RpcError> {
        let request = put_request(self.progress_key, &revision.to_string(), 0);
        self.host.with_timeout(self.host.client().put(request)).await.map(drop)
    }

    /// The keys of a range, and the revision of the store.
    async fn read(&self, range: WatchRange) -> Result<(Vec<KeyValue>, i64), RpcError> {
        let found = self.host.with_timeout(self.host.client().range(range.request())).await?;
        Ok((found.kvs, found.header.map_or(0, |header| header.revision)))
    }

    async fn copy_all(&self) -> Result<(), RpcError> {
        self.host
            .print(format!("{} is missing: listing all of {}", self.progress_key, self.source));
        let (originals, revision) = self.read(WatchRange::with_prefix(self.source)).await?;
        let all = WatchRange::with_prefix(self.target).request();
        let all =
            DeleteRangeRequest { key: all.key, range_end: all.range_end, ..Default::default() };
        self.host.with_timeout(self.host.client().delete_range(all)).await?;
        for kv in &originals {
            self.copy(kv, EventType::Put).await?;
        }
        self.store_progress(revision).await
    }

    async fn copy(&self, kv: &KeyValue, kind: EventType) -> Result<(), RpcError> {
        let (host, client) = (self.host, self.host.client());
        let key = [self.target.as_bytes(), &kv.key[self.source.len()..]].concat().into();
        if kind == EventType::Delete {
            host.print(format!("removed its copy of {}", abbreviate(&kv.key)));
            let request = DeleteRangeRequest { key, ..Default::default() };
            return host.with_timeout(client.delete_range(request)).await.map(drop);
        }
        host.print(format!("copied {}", abbreviate(&kv.key)));
        let request = PutRequest { key, value: kv.value.clone(), ..Default::default() };
        host.with_timeout(client.put(request)).await.map(drop)
    }

    /// Sets the status according to whether the copy equals the original.
    async fn check_copy(&self) -> Result<(), RpcError> {
        let content = async |prefix: &str| -> Result<Vec<_>, RpcError> {
            let (found, _) = self.read(WatchRange::with_prefix(prefix)).await?;
            Ok(found.into_iter().map(|kv| (kv.key.slice(prefix.len()..), kv.value)).collect())
        };
        if content(self.source).await? == content(self.target).await? {
            self.host.report_success();
        } else {
            let line = format!("watching, but {} differs from {}", self.target, self.source);
            self.host.report_failure(ClientStatus::Stale, line);
        }
        Ok(())
    }
}
