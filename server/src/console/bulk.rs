//! The console's routes for many keys: search, export and import.

use bytes::Bytes;
use coracle_api::console::{
    CompareKeys, Compared, Data, EditKeys, Export, GetKey, KeyPage, Search,
};
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use coracle_core::key_range::intersection;
use coracle_core::platform::yield_now;

use super::Console;
use super::keys::{below, range_request, shown, transaction};
use super::site::Refusal;

/// A page ends after this many found keys, visited keys, or bytes.
const FOUND: usize = 100;
const VISITED: usize = 50_000;
const PAGE_BYTES: usize = 1 << 20;
/// What a key adds to a page besides its name and its value.
const ENTRY_BYTES: usize = 100;
/// The names that are read at a time.
const STEP_KEYS: i64 = 1_000;
const TEXT_BYTES: usize = 256;
/// The keys in one request of an import.
const BATCH: usize = 128;

impl Console {
    pub(super) async fn search(&self, by: &Caller, search: Search) -> Result<KeyPage, Refusal> {
        let Search { prefix, text, revision, from } = search;
        if text.len() > TEXT_BYTES {
            let text = format!("a search can have at most {TEXT_BYTES} bytes");
            return Err(Refusal::new(Code::InvalidArgument, text));
        }
        self.page(by, Export { prefix, revision, from }, Some(&text)).await
    }

    pub(super) async fn export(&self, by: &Caller, export: Export) -> Result<KeyPage, Refusal> {
        self.page(by, export, None).await
    }

    /// The names that contain `text`, or else all keys with their values.
    async fn page(&self, by: &Caller, of: Export, text: Option<&[u8]>) -> Result<KeyPage, Refusal> {
        let ranges = self.member.inspector().readable(by, below(&of.prefix)).await?;
        let revision = if of.revision > 0 { of.revision } else { self.member.progress().revision };
        let rest = (Bytes::from(of.from.unwrap_or_default().0), None);
        let (mut kvs, mut visited, mut bytes) = (Vec::new(), 0, 0);
        for range in ranges.iter().filter_map(|range| intersection(range, &rest)) {
            let mut request = RangeRequest {
                revision,
                keys_only: true,
                limit: STEP_KEYS,
                ..range_request(range)
            };
            loop {
                let names = self.member.range(by, request.clone()).await?;
                for name in &names.kvs {
                    if visited >= VISITED
                        || bytes >= PAGE_BYTES
                        || text.is_some() && kvs.len() >= FOUND
                    {
                        return Ok(KeyPage { revision, kvs, next: Some(name.key[..].into()) });
                    }
                    visited += 1;
                    // Values are read one by one, because their sizes are not known before.
                    let kv = match text {
                        Some(text) => contains(&name.key, text).then(|| shown(name, &[])),
                        None => self.key(by, GetKey { key: name.key[..].into(), revision }).await?,
                    };
                    bytes +=
                        kv.as_ref().map_or(0, |kv| ENTRY_BYTES + kv.key.len() + kv.value.len());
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
        CompareKeys { pairs }: CompareKeys,
    ) -> Result<Vec<Compared>, Refusal> {
        check_batch(pairs.len())?;
        let mut compared = Vec::new();
        for (key, value) in pairs {
            let kv = self.key(by, GetKey { key, revision: 0 }).await?;
            let mod_revision = kv.as_ref().map_or(0, |kv| kv.mod_revision);
            compared
                .push(Compared { mod_revision, is_equal: kv.is_some_and(|kv| kv.value == value) });
            yield_now().await;
        }
        Ok(compared)
    }

    /// Halves a transaction until it fits the member's limits and has no changed key.
    pub(super) async fn edit_keys(
        &self,
        by: &Caller,
        EditKeys { edits }: EditKeys,
    ) -> Result<Vec<Data>, Refusal> {
        check_batch(edits.len())?;
        let (mut parts, mut skipped) = (vec![&edits[..]], Vec::new());
        while let Some(part) = parts.pop() {
            match self.member.kv().guarded_write(by, transaction(part)).await {
                Ok(response) if response.succeeded => {}
                Ok(_) | Err(Error::TooManyOps | Error::RequestTooLarge) if part.len() > 1 => {
                    parts.extend(part.rchunks(part.len().div_ceil(2)));
                }
                Ok(_) | Err(Error::RequestTooLarge) => {
                    skipped.extend(part.iter().map(|edit| edit.key.clone()))
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(skipped)
    }
}

pub(super) fn check_batch(keys: usize) -> Result<(), Error> {
    if keys > BATCH { Err(Error::TooManyOps) } else { Ok(()) }
}

fn contains(name: &[u8], text: &[u8]) -> bool {
    text.is_empty() || name.windows(text.len()).any(|part| part.eq_ignore_ascii_case(text))
}
