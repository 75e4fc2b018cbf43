//! Range, put and delete requests.

use super::super::ranges::prefix_end;
use super::*;

/// The size of a value that exceeds `--max-request-bytes` (1.5 MiB) but not the transport's limit.
const OVER_REQUEST_LIMIT_BYTES: usize = 1_572_864;
/// The size of a message that exceeds the transport's limit (`--max-request-bytes` plus 512 KiB).
const OVER_TRANSPORT_LIMIT_BYTES: usize = 2 * 1024 * 1024;
/// A sort order or target that etcd does not define. It is sent only to Coracle.
pub(super) const UNKNOWN_SORT: i32 = 9;

impl Generator {
    /// A random `key` and `range_end`, in any form that etcd defines.
    pub(super) fn bounds(&mut self) -> (Bytes, Bytes) {
        let start = self.key();
        match self.rng.weighted(&[35, 21, 20, 12, 9, 10]) {
            0 => (start, Bytes::new()),
            1 => {
                let end = self.key();
                if start < end { (start, end) } else { (end, start) }
            }
            2 => {
                let end = self.key();
                if start > end { (start, end) } else { (end, start) }
            }
            3 => {
                let end = prefix_end(&start);
                (start, end)
            }
            4 => (start, Bytes::from_static(b"\0")),
            _ => (Bytes::from_static(b"\0"), Bytes::from_static(b"\0")),
        }
    }

    pub(super) fn range(&mut self, model: &Model) -> RangeRequest {
        let (key, range_end) = self.bounds();
        let mut request = RangeRequest {
            key,
            range_end,
            revision: self.revision(model),
            serializable: self.rng.percent(30),
            keys_only: self.rng.percent(12),
            count_only: self.rng.percent(8),
            ..Default::default()
        };
        if self.rng.percent(30) {
            request.limit = self.rng.between(-1, 6);
        }
        if self.rng.percent(50) {
            request.sort_order = self.rng.below(3) as i32;
            request.sort_target = self.rng.below(5) as i32;
        }
        if self.rng.percent(2) {
            request.key = Bytes::new();
        }
        if self.rng.percent(3) {
            request.sort_target = UNKNOWN_SORT;
        } else if self.rng.percent(3) {
            request.sort_order = UNKNOWN_SORT;
        }
        if self.rng.percent(18) {
            let bound = |rng: &mut Rng| rng.between(0, model.revision + 2);
            match self.rng.below(4) {
                0 => request.min_mod_revision = bound(&mut self.rng),
                1 => request.max_mod_revision = bound(&mut self.rng),
                2 => request.min_create_revision = bound(&mut self.rng),
                _ => request.max_create_revision = bound(&mut self.rng),
            }
        }
        request
    }

    /// A put that etcd accepts.
    pub(super) fn valid_put(&mut self) -> PutRequest {
        PutRequest {
            key: self.key(),
            value: self.value(),
            prev_kv: self.rng.percent(30),
            ..Default::default()
        }
    }

    pub(super) fn put(&mut self, model: &Model) -> PutRequest {
        let mut request = self.valid_put();
        if self.rng.percent(30) {
            request.lease = self.lease_id(model);
        }
        match self.rng.weighted(&[490, 60, 60, 40, 86, 90, 35, 35, 82, 85]) {
            0 => {}
            1 => {
                request.key = self.existing_key(model);
                request.value = Bytes::new();
                request.ignore_value = true;
            }
            2 => {
                request.key = self.existing_key(model);
                request.lease = 0;
                request.ignore_lease = true;
            }
            3 => {
                request.key = Bytes::from(format!("missing{}", self.rng.below(5)));
                request.value = Bytes::new();
                request.lease = 0;
                request.ignore_value = self.rng.percent(70);
                request.ignore_lease = !request.ignore_value || self.rng.percent(50);
            }
            4 => {
                request.ignore_value = true;
                request.value = Bytes::from_static(b"provided");
            }
            5 => {
                request.ignore_lease = true;
                request.lease = 1;
            }
            6 => request.key = Bytes::new(),
            7 => request.lease = self.missing_lease_id(),
            8 => request.value = vec![b'L'; OVER_REQUEST_LIMIT_BYTES].into(),
            _ => request.value = vec![b'T'; OVER_TRANSPORT_LIMIT_BYTES].into(),
        }
        request
    }

    pub(super) fn delete_range(&mut self) -> DeleteRangeRequest {
        let (mut key, range_end) = self.bounds();
        if self.rng.percent(6) {
            key = Bytes::new();
        }
        DeleteRangeRequest { key, range_end, prev_kv: self.rng.percent(40) }
    }
}
