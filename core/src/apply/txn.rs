//! Txn: compares, then runs one of two lists of operations, all at one revision (TXN-01 to TXN-11).
//!
//! A transaction runs in three steps. First, every compare is evaluated against the state before
//! the transaction, including those of nested transactions that will run: this determines the
//! *path*. Then everything that could make an operation on the path fail is checked, still against
//! that state. The third step, which runs the operations in order, therefore cannot fail halfway.

use std::cmp::Ordering;

use bytes::Bytes;

use super::context::ApplyContext;
use super::delete_range::delete_range_in;
use super::header;
use super::put::put_in;
use crate::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::api::etcdserverpb::request_op::Request;
use crate::api::etcdserverpb::response_op::Response;
use crate::api::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse,
};
use crate::api::mvccpb::KeyValue;
use crate::error::{ApplyResult, Error, Fatal};
use crate::key_range::{KeyRange, KeySet};
use crate::mvcc::{CommittedTxn, Store, View, VisitCursor, WriteTxn};

/// Applies a validated transaction.
pub fn txn(
    context: &ApplyContext<'_>,
    request: &TxnRequest,
) -> ApplyResult<(TxnResponse, CommittedTxn)> {
    let mut txn = context.store.write();
    let path = match choose_path(&txn.view(), request)? {
        Ok(path) => path,
        Err(error) => return Ok(Err(error)),
    };
    context.store.count_ranges(path.read_count());
    if let Err(error) = check_path(context, &txn.view(), &path)? {
        return Ok(Err(error));
    }
    let responses = match execute(&path, &mut |op| write_op(context, &mut txn, op))? {
        Ok(responses) => responses,
        // The operations were checked above, so this is a bug, and some changes may already be
        // made.
        Err(error) => return Err(partial_txn_error(error)),
    };
    let header = header(txn.revision());
    let response = TxnResponse { header, succeeded: path.succeeded, responses };
    Ok(Ok((response, txn.commit())))
}

/// Returns the range requests that a read-only transaction ([`is_read_only`]) executes at `view`
/// (TXN-10). `passed` is the number of leading compares that are true.
pub fn read_only_ranges<'a>(
    store: &Store,
    view: View<'_>,
    request: &'a TxnRequest,
    passed: usize,
) -> ApplyResult<Vec<&'a RangeRequest>> {
    let succeeded = passed == request.compare.len();
    let ops = if succeeded { &request.success } else { &request.failure };
    store.count_ranges((passed + usize::from(!succeeded) + ops.len()) as u64);
    let ranges = ops.iter().map(|op| match &op.request {
        Some(Request::RequestRange(range)) => Ok(range),
        _ => Err(Fatal::Invariant("a read-only transaction that writes".into())),
    });
    let ranges: Vec<_> = ranges.collect::<Result<_, _>>()?;
    Ok(ranges.iter().try_for_each(|range| check_range(&view, range)).map(|()| ranges))
}

/// Whether both branches of a transaction only read. A nested transaction counts as a write.
pub fn is_read_only(request: &TxnRequest) -> bool {
    let reads = |op: &RequestOp| matches!(op.request, Some(Request::RequestRange(_)));
    request.success.iter().chain(&request.failure).all(reads)
}

fn partial_txn_error(error: Error) -> Fatal {
    Fatal::Invariant(format!("a checked transaction was rejected halfway: {error}"))
}

/// The branch that a transaction takes, and the paths of the transactions nested in it.
struct TxnPath<'a> {
    succeeded: bool,
    ops: &'a [RequestOp],
    /// The paths of the nested transactions among `ops`, in order.
    nested: Vec<TxnPath<'a>>,
    /// The number of compares that were evaluated.
    compare_count: u64,
}

impl TxnPath<'_> {
    /// The number of reads of the pre-transaction state: one for each compare, and one for each put
    /// that needs its key to exist.
    fn read_count(&self) -> u64 {
        let needs_key = |op: &&RequestOp| match &op.request {
            Some(Request::RequestPut(put)) => put.ignore_value || put.ignore_lease,
            _ => false,
        };
        let nested: u64 = self.nested.iter().map(TxnPath::read_count).sum();
        self.compare_count + self.ops.iter().filter(needs_key).count() as u64 + nested
    }
}

/// Evaluates the compares of `request`, and of the nested transactions that it would run.
fn choose_path<'a>(view: &View<'_>, request: &'a TxnRequest) -> ApplyResult<TxnPath<'a>> {
    let mut succeeded = true;
    let mut compare_count = 0;
    for compare in &request.compare {
        compare_count += 1;
        match evaluate_compare(view, compare)? {
            Ok(true) => {}
            Ok(false) => {
                succeeded = false;
                break;
            }
            Err(error) => return Ok(Err(error)),
        }
    }
    let ops = if succeeded { &request.success } else { &request.failure };
    let mut nested = Vec::new();
    for op in ops {
        if let Some(Request::RequestTxn(request)) = &op.request {
            match choose_path(view, request)? {
                Ok(path) => nested.push(path),
                Err(error) => return Ok(Err(error)),
            }
        }
    }
    Ok(Ok(TxnPath { succeeded, ops, nested, compare_count }))
}

/// Incrementally evaluates whether a compare is true for every key in its range. An empty range
/// counts as one key that does not exist (TXN-02, TXN-03).
#[derive(Default)]
pub struct CompareEvaluator {
    cursor: VisitCursor,
    /// The result for the last key visited.
    last_result: Option<bool>,
}

impl CompareEvaluator {
    /// Evaluates the next batch of keys. Returns `None` if it must be called again, with the same
    /// arguments.
    pub fn step(&mut self, view: &View<'_>, compare: &Compare) -> ApplyResult<Option<bool>> {
        let range = KeyRange::new(&compare.key, &compare.range_end);
        let by_value = compare.target == CompareTarget::Value as i32;
        let mut visit = |kv: &KeyValue| *self.last_result.insert(compare_kv(compare, kv));
        let is_done = view.visit_step(&mut self.cursor, &range, by_value, &mut visit)?;
        let without_keys = || !by_value && compare_kv(compare, &KeyValue::default());
        Ok(is_done.map(|is_done| is_done.then(|| self.last_result.unwrap_or_else(without_keys))))
    }
}

pub(super) fn evaluate_compare(view: &View<'_>, compare: &Compare) -> ApplyResult<bool> {
    let mut evaluator = CompareEvaluator::default();
    loop {
        if let Some(holds) = evaluator.step(view, compare)?.transpose() {
            return Ok(holds);
        }
    }
}

/// Whether `compare` holds for `kv`. If the compare's value has the wrong type for its target, it
/// counts as zero or empty (TXN-01).
fn compare_kv(compare: &Compare, kv: &KeyValue) -> bool {
    let union = compare.target_union.as_ref();
    let number = |of: fn(&TargetUnion) -> Option<i64>| union.and_then(of).unwrap_or(0);
    let ordering = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Version) => kv.version.cmp(&number(|union| match union {
            TargetUnion::Version(version) => Some(*version),
            _ => None,
        })),
        Ok(CompareTarget::Create) => kv.create_revision.cmp(&number(|union| match union {
            TargetUnion::CreateRevision(revision) => Some(*revision),
            _ => None,
        })),
        Ok(CompareTarget::Mod) => kv.mod_revision.cmp(&number(|union| match union {
            TargetUnion::ModRevision(revision) => Some(*revision),
            _ => None,
        })),
        Ok(CompareTarget::Lease) => kv.lease.cmp(&number(|union| match union {
            TargetUnion::Lease(lease) => Some(*lease),
            _ => None,
        })),
        Ok(CompareTarget::Value) => match union {
            Some(TargetUnion::Value(value)) => kv.value.cmp(value),
            _ => kv.value.cmp(&Bytes::new()),
        },
        // As in etcd, an unknown target counts as equal.
        Err(_) => Ordering::Equal,
    };
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        Err(_) => true,
    }
}

/// Checks everything that could make an operation on the path fail: first puts, then ranges, as
/// etcd 3.5 does.
fn check_path(context: &ApplyContext<'_>, view: &View<'_>, path: &TxnPath<'_>) -> ApplyResult<()> {
    if let Err(error) = check_puts(context, view, path, &mut KeySet::default())? {
        return Ok(Err(error));
    }
    Ok(check_ranges(view, path))
}

/// Checks the puts on the path. `deleted` collects the ranges that earlier operations on the path
/// delete.
///
/// A put with `ignore_value` or `ignore_lease` needs its key to exist, even after those deletions.
/// Validation rejects most such requests, because no key may be both put and deleted, but it misses
/// open-ended deletes, on which etcd panics.
fn check_puts<'a>(
    context: &ApplyContext<'_>,
    view: &View<'_>,
    path: &TxnPath<'a>,
    deleted: &mut KeySet<&'a [u8]>,
) -> ApplyResult<()> {
    let mut nested = path.nested.iter();
    for op in path.ops {
        let checked = match &op.request {
            Some(Request::RequestPut(put)) => {
                let needs_key = put.ignore_value || put.ignore_lease;
                if needs_key && deleted.contains(&put.key) {
                    Err(Error::KeyNotFound)
                } else {
                    check_put(context, view, put)?
                }
            }
            Some(Request::RequestDeleteRange(delete)) => {
                deleted.insert(KeyRange::new(&delete.key, &delete.range_end));
                Ok(())
            }
            Some(Request::RequestTxn(_)) => match nested.next() {
                Some(path) => check_puts(context, view, path, deleted)?,
                None => Ok(()),
            },
            _ => Ok(()),
        };
        if checked.is_err() {
            return Ok(checked);
        }
    }
    Ok(Ok(()))
}

fn check_put(context: &ApplyContext<'_>, view: &View<'_>, put: &PutRequest) -> ApplyResult<()> {
    if put.ignore_value || put.ignore_lease {
        let mut exists = false;
        let visited = view.visit(&KeyRange::new(&put.key, b""), false, |_| {
            exists = true;
            false
        })?;
        if visited.is_err() || !exists {
            return Ok(visited.and(Err(Error::KeyNotFound)));
        }
    }
    if put.lease != 0 && !context.leases.exists(put.lease) {
        return Ok(Err(Error::LeaseNotFound));
    }
    Ok(Ok(()))
}

fn check_ranges(view: &View<'_>, path: &TxnPath<'_>) -> Result<(), Error> {
    let mut nested = path.nested.iter();
    for op in path.ops {
        match &op.request {
            Some(Request::RequestRange(range)) => check_range(view, range)?,
            Some(Request::RequestTxn(_)) => {
                nested.next().map_or(Ok(()), |path| check_ranges(view, path))?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks a range's revision. Outside transactions, a negative revision means the latest. Inside
/// one, etcd compares it with the compact revision (-1 if the store was never compacted), and
/// rejects it as compacted if it is lower (TXN-07).
fn check_range(view: &View<'_>, range: &RangeRequest) -> Result<(), Error> {
    match range.revision {
        0 => Ok(()),
        revision if revision > view.revision() => Err(Error::FutureRev),
        revision if revision < view.compact_revision() => Err(Error::Compacted),
        _ => Ok(()),
    }
}

/// Runs the operations on `path` in order.
fn execute(
    path: &TxnPath<'_>,
    run: &mut dyn FnMut(&Request) -> ApplyResult<Response>,
) -> ApplyResult<Vec<ResponseOp>> {
    let mut responses = Vec::with_capacity(path.ops.len());
    let mut nested = path.nested.iter();
    for op in path.ops {
        let response = match &op.request {
            Some(Request::RequestTxn(_)) => match nested.next() {
                Some(path) => nested_response(path, run)?,
                None => Err(Error::KeyNotFound),
            },
            Some(request) => run(request)?,
            None => Err(Error::KeyNotFound),
        };
        match response {
            Ok(response) => responses.push(ResponseOp { response: Some(response) }),
            Err(error) => return Ok(Err(error)),
        }
    }
    Ok(Ok(responses))
}

/// Runs a nested transaction. As in etcd, its header is present but empty.
fn nested_response(
    path: &TxnPath<'_>,
    run: &mut dyn FnMut(&Request) -> ApplyResult<Response>,
) -> ApplyResult<Response> {
    let responses = execute(path, run)?;
    Ok(responses.map(|responses| {
        let header = Some(ResponseHeader::default());
        Response::ResponseTxn(TxnResponse { header, succeeded: path.succeeded, responses })
    }))
}

fn write_op(
    context: &ApplyContext<'_>,
    txn: &mut WriteTxn<'_>,
    request: &Request,
) -> ApplyResult<Response> {
    Ok(match request {
        Request::RequestRange(range) => txn.read().range(range)?.map(Response::ResponseRange),
        Request::RequestPut(put) => put_in(context, txn, put)?.map(Response::ResponsePut),
        Request::RequestDeleteRange(delete) => {
            delete_range_in(context, txn, delete)?.map(Response::ResponseDeleteRange)
        }
        Request::RequestTxn(_) => Err(Error::KeyNotFound),
    })
}
