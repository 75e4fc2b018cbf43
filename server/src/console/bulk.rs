//! The console's bulk routes: search, export and import.

use bytes::Bytes;
use coracle_api::console::{
    CompareKeys, Data, EditKeys, Export, GetKey, ImportedKey, KeyComparison, KeyPage, Search,
};
use coracle_api::undo::Protection;
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use coracle_core::key_range::intersection;
use coracle_core::platform::yield_now;

use super::Console;
use super::keys::{console_kv, edit_txn, prefix_range, range_request};
use super::site::RouteError;

/// Limits per page of results: matching keys, visited keys, and bytes.
const MAX_MATCHES: usize = 100;
const MAX_VISITED_KEYS: usize = 50_000;
const MAX_PAGE_BYTES: usize = 1 << 20;
/// Estimated size of an entry in a page, excluding its key and value.
const ENTRY_OVERHEAD_BYTES: usize = 100;
/// Number of keys read per range request.
const KEYS_PER_RANGE: i64 = 1_000;
const MAX_SEARCH_TERM_BYTES: usize = 256;
/// Maximum number of keys in one import request.
const MAX_BATCH_KEYS: usize = 128;

impl Console {
    pub(super) async fn search(&self, by: &Caller, search: Search) -> Result<KeyPage, RouteError> {
        let Search { prefix, text, revision, from } = search;
        if text.len() > MAX_SEARCH_TERM_BYTES {
            let text = format!("a search can have at most {MAX_SEARCH_TERM_BYTES} bytes");
            return Err(RouteError::new(Code::InvalidArgument, text));
        }
        self.key_page(by, Export { prefix, revision, from }, Some(&text)).await
    }

    pub(super) async fn export(&self, by: &Caller, export: Export) -> Result<KeyPage, RouteError> {
        self.key_page(by, export, None).await
    }

    /// Returns a page of the keys that contain `text`, or, without `text`, of all keys with their
    /// values.
    async fn key_page(
        &self,
        by: &Caller,
        export: Export,
        text: Option<&[u8]>,
    ) -> Result<KeyPage, RouteError> {
        let ranges =
            self.member.inspector().readable_ranges(by, prefix_range(&export.prefix)).await?;
        let revision =
            if export.revision > 0 { export.revision } else { self.member.progress().revision };
        let rest = (Bytes::from(export.from.unwrap_or_default().0), None);
        let (mut kvs, mut visited, mut bytes) = (Vec::new(), 0, 0);
        for range in ranges.iter().filter_map(|range| intersection(range, &rest)) {
            let mut request = RangeRequest {
                revision,
                keys_only: true,
                limit: KEYS_PER_RANGE,
                ..range_request(range)
            };
            loop {
                let names = self.member.range(by, request.clone()).await?;
                for name in &names.kvs {
                    if visited >= MAX_VISITED_KEYS
                        || bytes >= MAX_PAGE_BYTES
                        || text.is_some() && kvs.len() >= MAX_MATCHES
                    {
                        return Ok(KeyPage { revision, kvs, next: Some(name.key[..].into()) });
                    }
                    visited += 1;
                    // Values are read one at a time, because their sizes are not known in advance.
                    let kv = match text {
                        Some(text) => {
                            contains_ignore_case(&name.key, text).then(|| console_kv(name, &[]))
                        }
                        None => self.key(by, GetKey { key: name.key[..].into(), revision }).await?,
                    };
                    bytes += kv
                        .as_ref()
                        .map_or(0, |kv| ENTRY_OVERHEAD_BYTES + kv.key.len() + kv.value.len());
                    kvs.extend(kv);
                }
                yield_now().await;
                let Some(last) = names.kvs.last().filter(|_| names.more) else { break };
                request.key = [&last.key[..], &[0]].concat().into();
            }
        }
        Ok(KeyPage { revision, kvs, next: None })
    }

    pub(super) async fn compare(
        &self,
        by: &Caller,
        CompareKeys { kvs }: CompareKeys,
    ) -> Result<Vec<KeyComparison>, RouteError> {
        check_batch_size(kvs.len())?;
        let rights = self.member.inspector().permissions(by).await?;
        let mut compared = Vec::new();
        for ImportedKey { key, value, lease } in kvs {
            let now = self.key(by, GetKey { key: key.clone(), revision: 0 }).await?;
            let protection = Protection::of(&key, lease, now.as_ref().map_or(0, |now| now.lease));
            // An existing key keeps its lease, so only a new one is attached to `lease`.
            let attached = if now.is_none() { lease } else { 0 };
            let denial = || self.denial_reason(rights.as_deref(), &key, attached).map(String::from);
            compared.push(KeyComparison {
                mod_revision: now.as_ref().map_or(0, |now| now.mod_revision),
                is_equal: now.is_some_and(|now| now.value == value),
                lease_exists: self.member.lessor().exists(lease),
                skip_reason: protection.map(|it| it.to_string()).or_else(denial),
            });
            yield_now().await;
        }
        Ok(compared)
    }

    /// Applies the edits and returns the skipped keys. A transaction is split in half until it fits
    /// the member's limits and has no conflicting key.
    pub(super) async fn edit_keys(
        &self,
        by: &Caller,
        EditKeys { edits }: EditKeys,
    ) -> Result<Vec<Data>, RouteError> {
        check_batch_size(edits.len())?;
        let (mut parts, mut skipped) = (vec![&edits[..]], Vec::new());
        while let Some(part) = parts.pop() {
            match self.member.kv().guarded_write(by, edit_txn(part)).await {
                Ok(response) if response.succeeded => {}
                Ok(_) | Err(Error::TooManyOps | Error::RequestTooLarge | Error::LeaseNotFound)
                    if part.len() > 1 =>
                {
                    parts.extend(part.rchunks(part.len().div_ceil(2)));
                }
                Ok(_) | Err(Error::RequestTooLarge | Error::LeaseNotFound) => {
                    skipped.extend(part.iter().map(|edit| edit.key.clone()))
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(skipped)
    }
}

pub(super) fn check_batch_size(keys: usize) -> Result<(), Error> {
    if keys > MAX_BATCH_KEYS { Err(Error::TooManyOps) } else { Ok(()) }
}

fn contains_ignore_case(name: &[u8], text: &[u8]) -> bool {
    text.is_empty() || name.windows(text.len()).any(|part| part.eq_ignore_ascii_case(text))
}
