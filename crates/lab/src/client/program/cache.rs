//! An application that keeps a copy of keys with a watch, and stores the revision up to which it
//! has copied. It has a frequent bug on purpose: if that revision is compacted, it asks for it
//! again and again. It reads all keys only if no revision is stored.

use std::time::Duration;

use coracle_core::api::etcdserverpb::{DeleteRangeRequest, PutRequest};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::api::mvccpb::event::EventType;
use coracle_core::platform::step::StepRuntime;
use coracle_ctl::client::{Client, RpcError};
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use openraft_rt::AsyncRuntime;

use super::watch::{self, Range, ended};
use super::{Host, put, text};
use crate::protocol::ClientStatus;

/// The time between two attempts, and between two comparisons of the copy with the original.
const INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Cache<'a> {
    pub(super) host: &'a Host,
    /// The prefixes of the original and of the copy.
    pub(super) of: &'a str,
    pub(super) into: &'a str,
    /// The key with the revision up to which the copy is complete.
    pub(super) progress: &'a str,
}

impl Cache<'_> {
    pub(super) async fn run<T>(&self) -> T {
        loop {
            if let Err(error) = self.follow().await {
                self.host.fails(ClientStatus::Failing, error.message);
                self.host.turn_away();
                StepRuntime::sleep(INTERVAL).await;
            }
        }
    }

    /// Copies changes until another client changes the stored revision.
    async fn follow(&self) -> Result<(), RpcError> {
        let Some(mut done) = self.stored().await? else { return self.copy_all().await };
        let mut stream = watch::open(self.host, &Range::below(self.of), done + 1);
        loop {
            let next = select(stream.replies.next(), StepRuntime::sleep(INTERVAL)).await;
            let Either::Left((reply, _)) = next else {
                if self.stored().await? != Some(done) {
                    return Ok(());
                }
                self.compare().await?;
                continue;
            };
            let reply = reply.ok_or_else(|| ended("the stream ended".to_owned()))??;
            if reply.canceled {
                let why = match reply.compact_revision {
                    0 => &reply.cancel_reason,
                    _ => "required revision has been compacted",
                };
                return Err(ended(format!("watch from revision {} failed: {why}", done + 1)));
            }
            for event in &reply.events {
                let Some(kv) = &event.kv else { continue };
                self.copy(kv, event.r#type()).await?;
                done = kv.mod_revision;
            }
            if !reply.events.is_empty() {
                self.store(done).await?;
            }
        }
    }

    async fn stored(&self) -> Result<Option<i64>, RpcError> {
        let (found, now) = self.read(Range::new(Some(self.progress.to_owned()), None)).await?;
        let Some(kv) = found.first() else { return Ok(None) };
        let value = text(&kv.value);
        let revision = value.trim().parse().ok().filter(|it| (0..=now).contains(it));
        let invalid = || ended(format!("{} is {value}, not a past revision", self.progress));
        revision.map(Some).ok_or_else(invalid)
    }

    async fn store(&self, revision: i64) -> Result<(), RpcError> {
        let request = put(self.progress, &revision.to_string(), 0);
        self.host.within(self.host.client().put(request)).await.map(drop)
    }

    /// The keys of a range, and the revision of the store.
    async fn read(&self, range: Range) -> Result<(Vec<KeyValue>, i64), RpcError> {
        let found = self.host.within(self.host.client().range(range.request())).await?;
        Ok((found.kvs, found.header.map_or(0, |header| header.revision)))
    }

    async fn copy_all(&self) -> Result<(), RpcError> {
        self.host.say(format!("{} is missing: listing all of {}", self.progress, self.of));
        let (originals, revision) = self.read(Range::below(self.of)).await?;
        let all = Range::below(self.into).request();
        let all =
            DeleteRangeRequest { key: all.key, range_end: all.range_end, ..Default::default() };
        self.host.within(self.host.client().delete_range(all)).await?;
        for kv in &originals {
            self.copy(kv, EventType::Put).await?;
        }
        self.store(revision).await
    }

    async fn copy(&self, kv: &KeyValue, kind: EventType) -> Result<(), RpcError> {
        let (host, client) = (self.host, self.host.client());
        let key = [self.into.as_bytes(), &kv.key[self.of.len()..]].concat().into();
        if kind == EventType::Delete {
            host.say(format!("removed its copy of {}", text(&kv.key)));
            let request = DeleteRangeRequest { key, ..Default::default() };
            return host.within(client.delete_range(request)).await.map(drop);
        }
        host.say(format!("copied {}", text(&kv.key)));
        let request = PutRequest { key, value: kv.value.clone(), ..Default::default() };
        host.within(client.put(request)).await.map(drop)
    }

    /// Sets the status according to whether the copy equals the original.
    async fn compare(&self) -> Result<(), RpcError> {
        let content = async |prefix: &str| -> Result<Vec<_>, RpcError> {
            let (found, _) = self.read(Range::below(prefix)).await?;
            Ok(found.into_iter().map(|kv| (kv.key.slice(prefix.len()..), kv.value)).collect())
        };
        if content(self.of).await? == content(self.into).await? {
            self.host.succeeds();
        } else {
            let line = format!("watching, but {} differs from {}", self.into, self.of);
            self.host.fails(ClientStatus::Stale, line);
        }
        Ok(())
    }
}
