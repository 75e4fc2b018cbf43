//! Glue between state modules that do not depend on each other: implements one module's traits for
//! another's types.

use std::ops::Range;

use bytes::Bytes;

use super::LeaseAttachments;
use crate::api::mvccpb::KeyValue;
use crate::error::{ApplyResult, Error, Fatal};
use crate::key_range::KeyRange;
use crate::lease::Lessor;
use crate::mvcc::{ChangeSearch, NumberedEvent, Store};
use crate::watch::{History, RevisionEvents};

impl LeaseAttachments for Lessor {
    fn exists(&self, id: i64) -> bool {
        Lessor::exists(self, id)
    }

    fn attach(&self, id: i64, key: Bytes) {
        Lessor::attach(self, id, key);
    }

    fn detach(&self, id: i64, key: &[u8]) {
        Lessor::detach(self, id, key);
    }

    fn first_key_from(&self, id: i64, from: &[u8]) -> Option<Bytes> {
        Lessor::first_key_from(self, id, from)
    }
}

impl History for Store {
    fn current_revision(&self) -> i64 {
        Store::current_revision(self)
    }

    fn compact_revision(&self) -> i64 {
        Store::compact_revision(self)
    }

    fn events(
        &self,
        from: i64,
        max_revisions: usize,
    ) -> Result<Result<Vec<RevisionEvents>, Error>, Fatal> {
        Store::events(self, from, max_revisions)
    }

    fn events_in_ranges(
        &self,
        ranges: &[KeyRange<&[u8]>],
        revisions: Range<i64>,
        max_revisions: usize,
        max_bytes: usize,
    ) -> ApplyResult<Option<(Vec<RevisionEvents>, i64)>> {
        Store::events_in(self, ranges, revisions, max_revisions, max_bytes)
    }

    fn search_changes(
        &self,
        range: &KeyRange<&[u8]>,
        revision: i64,
        search: &mut ChangeSearch,
    ) -> Result<usize, Error> {
        Store::search_changes(self, range, revision, search)
    }

    fn revision_events_page(
        &self,
        revision: i64,
        subs: Range<u32>,
    ) -> ApplyResult<Vec<NumberedEvent>> {
        Store::events_of(self, revision, subs)
    }

    fn removed_revision(&self) -> i64 {
        Store::removed_revision(self)
    }

    fn retained_value_at(&self, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Fatal> {
        Store::retained_value_at(self, key, revision)
    }

    fn value_at(&self, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Fatal> {
        Store::value_at(self, key, revision)
    }
}
