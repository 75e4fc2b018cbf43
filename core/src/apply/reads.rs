//! Enumerates the reads that applying a write performs. A small request can refer to a lot of data,
//! and can do so many times.

use bytes::Bytes;

use crate::api::coraclepb::command::Request;
use crate::api::etcdserverpb::compare::CompareTarget;
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp};
use crate::limits::MAX_UNMEASURED_READS;

/// One access to the key space.
#[derive(Clone, Copy)]
pub(crate) enum Access<'a> {
    Compare(&'a Compare),
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
}

impl<'a> Access<'a> {
    /// Visits the accesses that `request` makes if its compares evaluate to `succeeds`. Both
    /// branches of nested transactions are visited.
    pub(crate) fn visit(request: &'a Request, succeeds: bool, visit: &mut dyn FnMut(Access<'a>)) {
        match request {
            // A delete without `prev_kv` is not visited, because it is never rejected for the
            // number of keys in its range.
            Request::DeleteRange(delete) if delete.prev_kv && succeeds => {
                visit(Access::Delete(delete))
            }
            Request::Txn(txn) => {
                txn.compare.iter().for_each(|compare| visit(Access::Compare(compare)));
                Access::visit_ops(if succeeds { &txn.success } else { &txn.failure }, visit);
            }
            _ => {}
        }
    }

    fn visit_ops(ops: &'a [RequestOp], visit: &mut dyn FnMut(Access<'a>)) {
        for request in ops.iter().filter_map(|op| op.request.as_ref()) {
            match request {
                OpRequest::RequestRange(range) => visit(Access::Range(range)),
                OpRequest::RequestPut(put) => visit(Access::Put(put)),
                OpRequest::RequestDeleteRange(delete) => visit(Access::Delete(delete)),
                OpRequest::RequestTxn(txn) => {
                    txn.compare.iter().for_each(|compare| visit(Access::Compare(compare)));
                    Access::visit_ops(&txn.success, visit);
                    Access::visit_ops(&txn.failure, visit);
                }
            }
        }
    }

    /// The access's `key` and `range_end`.
    pub(crate) fn bounds(self) -> (&'a Bytes, &'a Bytes) {
        static EMPTY_RANGE_END: Bytes = Bytes::new();
        match self {
            Access::Compare(compare) => (&compare.key, &compare.range_end),
            Access::Range(range) => (&range.key, &range.range_end),
            Access::Put(put) => (&put.key, &EMPTY_RANGE_END),
            Access::Delete(delete) => (&delete.key, &delete.range_end),
        }
    }

    /// Whether the access may read values from the backend, not just the key index.
    pub(crate) fn reads_values(self) -> bool {
        match self {
            Access::Compare(compare) => compare.target == CompareTarget::Value as i32,
            Access::Range(range) => !range.count_only,
            Access::Put(put) => put.prev_kv || put.ignore_value || put.ignore_lease,
            Access::Delete(delete) => delete.prev_kv,
        }
    }

    /// Whether the access reads values on every member, including those that send no response.
    pub(crate) fn reads_values_everywhere(self) -> bool {
        match self {
            Access::Compare(_) => self.reads_values(),
            Access::Put(put) => put.ignore_value || put.ignore_lease,
            Access::Range(_) | Access::Delete(_) => false,
        }
    }

    /// A range request with the same cost in work and memory as this access; `None` for a single
    /// index lookup.
    pub(crate) fn as_range(self) -> Option<RangeRequest> {
        let (key, range_end) = self.bounds();
        let full_range = || RangeRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            ..Default::default()
        };
        match self {
            Access::Range(range) => Some(range.clone()),
            _ if self.reads_values() => Some(full_range()),
            _ if range_end.is_empty() => None,
            // No key passes this filter, so only the index is visited.
            _ => Some(RangeRequest { min_mod_revision: i64::MAX, ..full_range() }),
        }
    }
}

/// Whether `request` reads only a few single keys, as nearly all writes do.
pub(crate) fn reads_few_keys(request: &Request) -> bool {
    [true, false].into_iter().all(|succeeds| {
        let (mut values, mut has_range) = (0, false);
        Access::visit(request, succeeds, &mut |access| {
            values += usize::from(access.reads_values());
            has_range |= !access.bounds().1.is_empty();
        });
        values <= MAX_UNMEASURED_READS && !has_range
    })
}
