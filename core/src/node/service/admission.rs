//! Admission control: rejects a write that would take too much memory or time, before it enters the
//! log. Once it is in the log, every member has to apply it, again at each restart.
//!
//! The member that receives the write measures how much the write would read in the current state.
//! This is an estimate, because other writes that are applied first can increase it.

use std::sync::Arc;

use crate::api::coraclepb::command::Request;
use crate::api::etcdserverpb::RangeRequest;
use crate::api::identity::Identity;
use crate::apply::{Access, reads_few_keys};
use crate::backend::Backend;
use crate::error::{Code, Error};
use crate::humanize::humanize_bytes;
use crate::key_range::KeyRange;
use crate::limits::{
    BUDGET_RETRY_INTERVAL, MAX_READ_ATTEMPTS, MAX_UNMEASURED_READS, RESPONSE_BUDGET_WAIT,
};
use crate::mvcc::{KEY_VALUE_OVERHEAD, RangeReader, Store};
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::node::response::budget::{Reservation, ResponseBudget, budget_exhausted};
use crate::platform::{Clock, Runtime, yield_now};

/// Cost multiplier for values that every member must read when it applies the write.
const REPLICATED_READ_WEIGHT: usize = 4;

/// Reserves memory for the reads of a write.
pub(in crate::node) struct WriteAdmission {
    read_index: Arc<ReadIndexBatcher>,
    authenticator: Arc<Authenticator>,
    backend: Arc<Backend>,
    store: Arc<Store>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    response_budget: Arc<ResponseBudget>,
    failure_policy: Arc<StorageFailurePolicy>,
}

impl WriteAdmission {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(WriteAdmission {
            read_index: path.read_index.clone(),
            authenticator: path.authenticator.clone(),
            backend: handles.state.backend.clone(),
            store: handles.state.store.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            response_budget: handles.response_budget.clone(),
            failure_policy: handles.failure_policy.clone(),
        })
    }

    /// Reserves memory for the reads of `request`. Returns `None` if they are known to be small.
    pub(in crate::node) async fn admit(
        &self,
        who: &Identity,
        request: &Request,
    ) -> Result<Option<Reservation>, Error> {
        match self.config.limits.buffered_read_bytes.filter(|_| !reads_few_keys(request)) {
            // Boxed, so that the future of an ordinary write stays small.
            Some(limit) => Box::pin(self.reserve_reads(who, request, limit)).await.map(Some),
            None => Ok(None),
        }
    }

    async fn reserve_reads(
        &self,
        who: &Identity,
        request: &Request,
        limit: usize,
    ) -> Result<Reservation, Error> {
        let branches = [true, false].map(|succeeds| {
            let mut accesses = Vec::new();
            Access::visit(request, succeeds, &mut |access| accesses.push(access));
            accesses
        });
        // Linearize first, because a lagging member would underestimate the reads, or miss a new
        // permission. Locks and elections read only the first key of a range, and skip this round
        // trip.
        let is_denied = self.authenticator.authorizer(who).check_command(request).is_err();
        if is_denied || !branches.iter().all(|accesses| returns_few_keys(accesses)) {
            self.read_index.linearize().await?;
            self.authenticator.authorizer(who).check_command(request)?;
        }
        let started = self.clock.now();
        let (mut reservation, mut taken) = (self.response_budget.reserve(), 0);
        loop {
            let mut bytes = 0;
            for accesses in &branches {
                bytes = self.measure(accesses, limit).await?.max(bytes);
            }
            if bytes <= taken {
                return Ok(reservation);
            }
            reservation = self.response_budget.reserve();
            if reservation.try_acquire(bytes, self.clock.now()) {
                return Ok(reservation);
            }
            while !reservation.try_acquire(bytes, self.clock.now()) {
                if self.clock.since(started) > RESPONSE_BUDGET_WAIT {
                    return Err(budget_exhausted());
                }
                self.runtime.sleep(BUDGET_RETRY_INTERVAL).await;
            }
            // Measure again, because the data may have grown during the wait.
            taken = bytes;
        }
    }

    /// Returns the number of bytes that `accesses` read. Fails as soon as it exceeds `limit`.
    async fn measure(&self, accesses: &[Access<'_>], limit: usize) -> Result<usize, Error> {
        let (own, mut bytes) = (TxnPuts::from_accesses(accesses), 0);
        for access in accesses {
            let Some(range) = access.as_range() else { continue };
            let weight = if access.reads_values_everywhere() { REPLICATED_READ_WEIGHT } else { 1 };
            bytes += weight * self.measure_range(&range, (limit - bytes) / weight).await?;
            if let Access::Range(_) = access {
                bytes += own.bytes_in(&range);
            }
            if bytes > limit {
                return Err(read_limit_error(limit));
            }
            yield_now().await;
        }
        Ok(bytes)
    }

    /// Returns the memory that the range needs, or its scan cost in bytes if that is higher. Stops
    /// measuring above `limit`.
    async fn measure_range(&self, range: &RangeRequest, limit: usize) -> Result<usize, Error> {
        let store = &self.store;
        for _ in 0..MAX_READ_ATTEMPTS {
            // Clamp a future revision instead of failing, because it may exist by the time the
            // write is applied.
            let revision = range.revision.min(store.current_revision());
            let range = &RangeRequest { revision, ..range.clone() };
            let mut reader = RangeReader::new(store.view(), range)?;
            while let Ok(is_read) = self.failure_policy.or_stop(reader.step(store, range))? {
                let work = if range.range_end.is_empty() { 0 } else { reader.total_cost };
                let bytes = reader.decoded_bytes().max(work);
                if is_read || bytes > limit {
                    return Ok(bytes);
                }
                reader.encode_rest(range, || self.backend.client_view());
                reader.reread_small_values();

                yield_now().await;
            }
            if (1..store.compact_revision()).contains(&revision) {
                // The revision is compacted, so the write fails before it reads anything.
                return Ok(0);
            }
        }
        Err(Error::Compacted)
    }
}

fn returns_few_keys(accesses: &[Access<'_>]) -> bool {
    let is_one_key = |access: &Access<'_>| {
        access.bounds().1.is_empty() || matches!(access, Access::Range(range) if range.limit == 1)
    };
    accesses.len() <= MAX_UNMEASURED_READS
        && accesses.iter().all(|access| !access.reads_values() || is_one_key(access))
}

/// The puts of a transaction, which its own ranges can read. Sorted by key, each with the
/// cumulative size up to that key.
struct TxnPuts<'a>(Vec<(&'a [u8], usize)>);

impl<'a> TxnPuts<'a> {
    fn from_accesses(accesses: &[Access<'a>]) -> TxnPuts<'a> {
        let mut puts = Vec::new();
        for access in accesses {
            if let Access::Put(put) = access {
                puts.push((&put.key[..], put.key.len() + put.value.len() + KEY_VALUE_OVERHEAD));
            }
        }
        puts.sort_unstable();
        for index in 1..puts.len() {
            puts[index].1 += puts[index - 1].1;
        }
        TxnPuts(puts)
    }

    fn bytes_in(&self, request: &RangeRequest) -> usize {
        let range = KeyRange::new(&request.key, &request.range_end);
        let start = self.0.partition_point(|(key, _)| **key < request.key[..]);
        let end = start + self.0[start..].partition_point(|(key, _)| range.contains(key));
        let before = |index: usize| self.0[..index].last().map_or(0, |(_, total)| *total);
        before(end) - before(start)
    }
}

fn read_limit_error(limit: usize) -> Error {
    let text = format!(
        "etcdserver: nothing was written, because the request would read more than {}, or compare \
         or copy more than {} of values; read the keys with a request of their own, split the \
         request, or raise --max-buffered-read-bytes",
        humanize_bytes(limit as u64),
        humanize_bytes((limit / REPLICATED_READ_WEIGHT) as u64)
    );
    Error::Other(Code::ResourceExhausted, text)
}
