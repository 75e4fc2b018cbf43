//! Transactions: every compare target and result, nested transactions, and invalid ones.

use super::kv::UNKNOWN_SORT;
use super::*;

/// The default of `--max-txn-ops`.
const MAX_OPS: usize = 128;
/// The deepest nesting of transactions.
const MAX_DEPTH: usize = 3;

/// The state of the transaction being generated: its available keys and nesting depth.
struct TxnContext {
    /// Keys that no put or delete of the transaction has used yet; `None` if keys may repeat, which
    /// the server rejects.
    unused_keys: Option<Vec<Bytes>>,
    depth: usize,
}

impl Generator {
    pub(super) fn txn(&mut self, model: &Model) -> TxnRequest {
        if self.rng.percent(14) {
            return self.oversized_txn();
        }
        if self.rng.percent(4) {
            return self.unknown_sort_txn();
        }
        let mut context = self.new_txn_context(MAX_DEPTH);
        let mut request = self.txn_with_context(model, &mut context);
        if self.rng.percent(30) {
            self.invalidate(&mut request);
        }
        request
    }

    /// A transaction without nested ones. Under a NOSPACE alarm, etcd 3.5 accepts the puts of
    /// nested transactions.
    pub(super) fn flat_txn(&mut self, model: &Model) -> TxnRequest {
        let mut context = self.new_txn_context(0);
        self.txn_with_context(model, &mut context)
    }

    fn new_txn_context(&mut self, depth: usize) -> TxnContext {
        let unused_keys = (!self.rng.percent(10)).then(|| {
            let mut keys = self.keys.clone();
            self.rng.shuffle(&mut keys);
            keys
        });
        TxnContext { unused_keys, depth }
    }

    fn txn_with_context(&mut self, model: &Model, context: &mut TxnContext) -> TxnRequest {
        let compares = self.rng.weighted(&[20, 45, 20, 10, 5]);
        let compare = (0..compares).map(|_| self.compare(model)).collect();
        let operations = self.rng.below(5);
        let success = (0..operations).map(|_| self.request_op(model, context)).collect();
        let operations = self.rng.below(4);
        let failure = (0..operations).map(|_| self.request_op(model, context)).collect();
        TxnRequest { compare, success, failure }
    }

    fn request_op(&mut self, model: &Model, context: &mut TxnContext) -> RequestOp {
        let nested = if context.depth > 0 { 12 } else { 0 };
        let request = match self.rng.weighted(&[30, 40, 18, nested]) {
            0 => request_op::Request::RequestRange(self.range_in_txn(model)),
            1 => request_op::Request::RequestPut(self.put_in_txn(model, context)),
            2 => request_op::Request::RequestDeleteRange(self.delete_in_txn(context)),
            _ => {
                context.depth -= 1;
                let txn = self.txn_with_context(model, context);
                context.depth += 1;
                request_op::Request::RequestTxn(txn)
            }
        };
        RequestOp { request: Some(request) }
    }

    /// A range, mostly at the current revision, because one invalid range makes the whole
    /// transaction fail.
    fn range_in_txn(&mut self, model: &Model) -> RangeRequest {
        let mut request = self.range(model);
        if !self.rng.percent(20) {
            request.revision = 0;
        }
        if !self.rng.percent(20) && request.key.is_empty() {
            request.key = self.key();
        }
        // Unknown sort targets are sent in their own transactions ([`Self::unknown_sort_txn`]),
        // because they crash etcd 3.5.1.
        if request.sort_target == UNKNOWN_SORT {
            request.sort_target = 0;
        }
        if request.sort_order == UNKNOWN_SORT {
            request.sort_order = 0;
        }
        request
    }

    /// A transaction that is valid except for a sort option that etcd does not define.
    fn unknown_sort_txn(&mut self) -> TxnRequest {
        let range =
            RangeRequest { key: self.key(), sort_target: UNKNOWN_SORT, ..Default::default() };
        let range = RequestOp { request: Some(request_op::Request::RequestRange(range)) };
        TxnRequest { success: vec![range], ..Default::default() }
    }

    fn put_in_txn(&mut self, model: &Model, context: &mut TxnContext) -> PutRequest {
        let mut request = self.valid_put();
        if let Some(unused_keys) = &mut context.unused_keys {
            request.key = unused_keys.pop().unwrap_or(request.key);
        }
        // DIFF-T1: a put with `ignore_value` or `ignore_lease` crashes etcd if the same transaction
        // has already deleted its key.
        let ignore = if context.unused_keys.is_some() { 4 } else { 0 };
        match self.rng.weighted(&[75, 15, ignore, ignore, 3]) {
            0 => {}
            1 => request.lease = self.lease_id(model),
            2 => {
                request.value = Bytes::new();
                request.ignore_value = true;
            }
            3 => request.ignore_lease = true,
            _ => request.lease = self.missing_lease_id(),
        }
        request
    }

    fn delete_in_txn(&mut self, context: &mut TxnContext) -> DeleteRangeRequest {
        let (key, range_end) = match &mut context.unused_keys {
            Some(unused_keys) => (unused_keys.pop().unwrap_or_default(), Bytes::new()),
            None => self.bounds(),
        };
        // When no unused key is left, any key will do.
        let key = if key.is_empty() { self.key() } else { key };
        DeleteRangeRequest { key, range_end, prev_kv: self.rng.percent(30) }
    }

    fn compare(&mut self, model: &Model) -> Compare {
        let target = self.rng.below(5) as i32;
        let result = self.rng.below(4) as i32;
        let (key, range_end) = match self.rng.percent(25) {
            true => self.bounds(),
            false => (self.existing_key(model), Bytes::new()),
        };
        let member = if self.rng.percent(4) { self.rng.below(5) as i32 } else { target };
        let target_union = (!self.rng.percent(4)).then(|| self.target_union(member, result, model));
        let unknown = self.rng.percent(7);
        Compare {
            result: if unknown && self.rng.percent(50) { 7 } else { result },
            target: if unknown && self.rng.percent(50) { 9 } else { target },
            key,
            range_end,
            target_union,
        }
    }

    fn target_union(&mut self, target: i32, result: i32, model: &Model) -> compare::TargetUnion {
        let revision = match self.rng.percent(50) {
            true => 0,
            false => self.rng.between(0, model.revision),
        };
        match target {
            0 => compare::TargetUnion::Version(self.rng.between(0, 4)),
            1 => compare::TargetUnion::CreateRevision(revision),
            2 => compare::TargetUnion::ModRevision(revision),
            3 => compare::TargetUnion::Value(self.value()),
            // Server-assigned lease ids differ between the servers, so less-than and greater-than
            // compares use small fixed ids.
            _ if (1..=2).contains(&result) => compare::TargetUnion::Lease(self.rng.between(0, 6)),
            _ => compare::TargetUnion::Lease(self.lease_id(model)),
        }
    }

    /// A transaction with as many operations as the limit allows, or slightly more, flat or nested.
    fn oversized_txn(&mut self) -> TxnRequest {
        let read = |key: &Bytes| {
            let range = RangeRequest { key: key.clone(), count_only: true, ..Default::default() };
            RequestOp { request: Some(request_op::Request::RequestRange(range)) }
        };
        let key = self.key();
        let count = *self.rng.pick(&[MAX_OPS, MAX_OPS + 1, MAX_OPS + 1]);
        let operations = vec![read(&key); count];
        match self.rng.below(4) {
            0 => TxnRequest { success: operations, ..Default::default() },
            1 => TxnRequest { failure: operations, ..Default::default() },
            2 => {
                let compare = Compare {
                    key,
                    target_union: Some(compare::TargetUnion::Version(0)),
                    ..Default::default()
                };
                TxnRequest { compare: vec![compare; count], ..Default::default() }
            }
            _ => {
                // The nested transaction itself counts as one operation.
                let inner =
                    TxnRequest { success: vec![read(&key); count - 1], ..Default::default() };
                let nested = RequestOp { request: Some(request_op::Request::RequestTxn(inner)) };
                TxnRequest { success: vec![nested], ..Default::default() }
            }
        }
    }

    /// Makes the transaction invalid: an empty key, an operation without content, or a key that is
    /// put twice.
    fn invalidate(&mut self, request: &mut TxnRequest) {
        let branch = match self.rng.percent(70) {
            true => &mut request.success,
            false => &mut request.failure,
        };
        match self.rng.weighted(&[38, 12, 12, 38]) {
            0 => branch.push(RequestOp { request: None }),
            1 => {
                let put = PutRequest { key: Bytes::new(), ..Default::default() };
                branch.push(RequestOp { request: Some(request_op::Request::RequestPut(put)) });
            }
            2 => request.compare.push(Compare::default()),
            _ => {
                let put = PutRequest { key: Bytes::from_static(b"twice"), ..Default::default() };
                let put = RequestOp { request: Some(request_op::Request::RequestPut(put)) };
                branch.extend([put.clone(), put]);
            }
        }
    }
}
