//! Software transactional memory, as Go's `concurrency.NewSTM`: a function reads and writes keys,
//! its writes commit atomically, and it runs again if a key that it read has changed.
//!
//! The writes are kept in memory until the function returns. One etcd transaction then checks that
//! the keys are still as they were read, and writes. If a key has changed, the function runs again
//! with the new values.

use std::collections::{BTreeMap, HashMap};
use std::io::ErrorKind;
use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, GetOptions, GetResponse, KeyValue, PutOptions, Txn, TxnOp,
    TxnOpResponse, TxnResponse,
};
use tokio::time::{Instant, sleep, timeout_at};

use super::hedge::{RETRY_PAUSE, RETRY_TIMEOUT, TOO_MANY_REQUESTS};
use super::{Error, Result, hedge};

/// The client-side timeout of a commit. It exceeds a responsive member's own request timeout, which
/// is 7 seconds by default.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(12);

/// The isolation level of a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// All reads see one revision, and the transaction commits only if none of the keys that it
    /// read or writes was changed since.
    #[default]
    SerializableSnapshot,
    /// All reads see one revision, and the transaction commits only if none of the keys that it
    /// read was changed since.
    Serializable,
    /// Repeated reads of a key return the same value, but reads of several keys may see several
    /// revisions. The transaction commits only if none of the keys that it read was changed since.
    RepeatableReads,
    /// Reads return committed values, and the transaction always commits.
    ReadCommitted,
}

impl Isolation {
    /// Whether all reads see the revision of the first one.
    fn reads_one_revision(self) -> bool {
        matches!(self, Self::SerializableSnapshot | Self::Serializable)
    }
}

/// Runs `work` in a transaction, and retries it until it commits.
///
/// # Errors
/// An error of `work`, in which case nothing was written, or a server error. The server returns an
/// error, for example, when the revision of the reads was compacted in the meantime, or when the
/// transaction compares or writes too many keys (by default more than 128).
///
/// If `work` borrows from its surroundings, the future of this function is not `Send`. Where a
/// runtime requires that, use [`Stm::commit`] in a loop instead.
pub async fn transact<T, E: From<Error>>(
    client: &Client,
    isolation: Isolation,
    mut work: impl AsyncFnMut(&mut Stm) -> std::result::Result<T, E>,
) -> std::result::Result<T, E> {
    let mut stm = Stm::new(client, isolation);
    loop {
        let answer = work(&mut stm).await?;
        if stm.commit().await? {
            return Ok(answer);
        }
    }
}

/// A transaction's view of the keys: its cached reads and buffered writes.
pub struct Stm {
    client: Client,
    isolation: Isolation,
    /// The revision of all reads, once the first read has pinned it.
    base: Option<i64>,
    reads: HashMap<Vec<u8>, CachedRead>,
    writes: BTreeMap<Vec<u8>, BufferedWrite>,
    /// Values returned by a commit that conflicted; the next attempt uses them instead of reading
    /// again.
    prefetched: HashMap<Vec<u8>, CachedRead>,
}

/// The result of reading a key.
#[derive(Clone, Debug)]
struct CachedRead {
    kv: Option<KeyValue>,
    /// The store's revision at the time of the read.
    revision: i64,
}

#[derive(Clone, Debug)]
enum BufferedWrite {
    Put(Vec<u8>, Option<PutOptions>),
    Delete,
}

impl Stm {
    /// Begins a transaction. The first read sends the first request.
    pub fn new(client: &Client, isolation: Isolation) -> Self {
        Self {
            client: client.clone(),
            isolation,
            base: None,
            reads: HashMap::new(),
            writes: BTreeMap::new(),
            prefetched: HashMap::new(),
        }
    }

    /// The value of `key`; `None` if the key does not exist.
    ///
    /// # Errors
    /// A server error.
    pub async fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        let key = key.as_ref();
        match self.writes.get(key) {
            Some(BufferedWrite::Put(value, _)) => return Ok(Some(value.clone())),
            Some(BufferedWrite::Delete) => return Ok(None),
            None => {}
        }
        let kv = self.read(&[key]).await?.kv.as_ref();
        Ok(kv.map(|kv| kv.value().to_vec()))
    }

    /// The value of the first of `keys` that exists. All of them count as read.
    ///
    /// # Errors
    /// A server error.
    pub async fn get_any(&mut self, keys: &[&[u8]]) -> Result<Option<Vec<u8>>> {
        let Some(&first) = keys.first() else { return Ok(None) };
        let unread: Vec<&[u8]> =
            keys.iter().copied().filter(|&key| !self.writes.contains_key(key)).collect();
        if !unread.is_empty() {
            self.read(&unread).await?;
        }
        let mut value = self.get(first).await?;
        for &key in &keys[1..] {
            if value.is_none() {
                value = self.get(key).await?;
            }
        }
        Ok(value)
    }

    /// The revision at which `key` was last written, 0 if it does not exist. Writes of this
    /// transaction do not count.
    ///
    /// # Errors
    /// A server error.
    pub async fn mod_revision(&mut self, key: impl AsRef<[u8]>) -> Result<i64> {
        let read = self.read(&[key.as_ref()]).await?;
        Ok(mod_revision(read))
    }

    /// Writes `value` to `key` when the transaction commits.
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.writes.insert(key.into(), BufferedWrite::Put(value.into(), None));
    }

    /// Like [`Stm::put`], with options such as a lease.
    pub fn put_with(
        &mut self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        options: PutOptions,
    ) {
        self.writes.insert(key.into(), BufferedWrite::Put(value.into(), Some(options)));
    }

    /// Deletes `key` when the transaction commits.
    pub fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.writes.insert(key.into(), BufferedWrite::Delete);
    }

    /// Fetches those of `keys` that are not cached yet, and returns the result for the first key.
    /// `keys` must not be empty.
    async fn read(&mut self, keys: &[&[u8]]) -> Result<&CachedRead> {
        for &key in keys {
            if let Some((key, read)) = self.prefetched.remove_entry(key) {
                self.reads.insert(key, read);
            }
        }
        // The first read pins the revision of later reads, even if it was prefetched.
        self.pin_revision();
        for &key in keys {
            if !self.reads.contains_key(key) {
                let response = hedge::get(&self.client, key, &self.options()).await?;
                self.record_read(key.to_vec(), response)?;
                self.pin_revision();
            }
        }
        self.reads.get(keys[0]).ok_or(Error::Incomplete("a read has an answer"))
    }

    fn pin_revision(&mut self) {
        if self.base.is_none() && self.isolation.reads_one_revision() {
            self.base = self.min_read_revision();
        }
    }

    /// The lowest revision at which a key was read.
    fn min_read_revision(&self) -> Option<i64> {
        self.reads.values().map(|read| read.revision).min()
    }

    fn options(&self) -> GetOptions {
        match (self.isolation, self.base) {
            (_, Some(base)) => GetOptions::new().with_revision(base).with_serializable(),
            (Isolation::SerializableSnapshot | Isolation::Serializable, None) => GetOptions::new(),
            _ => GetOptions::new().with_serializable(),
        }
    }

    /// Stores the responses to reads of `keys`.
    fn record_reads(
        &mut self,
        keys: impl Iterator<Item = Vec<u8>>,
        responses: Vec<TxnOpResponse>,
    ) -> Result<()> {
        let mut responses = responses.into_iter();
        for key in keys {
            let Some(TxnOpResponse::Get(answer)) = responses.next() else {
                return Err(Error::Incomplete("a read in a transaction has an answer"));
            };
            self.record_read(key, answer)?;
        }
        Ok(())
    }

    fn record_read(&mut self, key: Vec<u8>, mut response: GetResponse) -> Result<()> {
        let revision = revision(&response)?;
        let kv = response.take_kvs().into_iter().next();
        self.reads.insert(key, CachedRead { kv, revision });
        Ok(())
    }

    /// The comparisons that must hold for the transaction to commit.
    fn conditions(&self) -> Vec<Compare> {
        if self.isolation == Isolation::ReadCommitted {
            return Vec::new();
        }
        let mut conditions: Vec<Compare> = self
            .reads
            .iter()
            .map(|(key, read)| {
                Compare::mod_revision(key.clone(), CompareOp::Equal, mod_revision(read))
            })
            .collect();
        if self.isolation == Isolation::SerializableSnapshot
            && let Some(min_read_revision) = self.min_read_revision()
        {
            conditions.extend(self.writes.keys().map(|key| {
                Compare::mod_revision(key.clone(), CompareOp::Less, min_read_revision + 1)
            }));
        }
        conditions
    }

    /// Commits the writes and returns `true` if every key that was read is unchanged. Otherwise
    /// writes nothing, returns `false` and restarts the transaction, so that the caller can retry
    /// its reads and writes.
    ///
    /// # Errors
    /// A server error, or a timeout after 12 seconds. If the server became unreachable, the writes
    /// may or may not have been applied.
    pub async fn commit(&mut self) -> Result<bool> {
        let conditions = self.conditions();
        let keys: Vec<Vec<u8>> = self.reads.keys().cloned().collect();
        let again: Vec<TxnOp> = keys.iter().map(|key| TxnOp::get(key.clone(), None)).collect();
        let mut writes: Vec<TxnOp> = std::mem::take(&mut self.writes)
            .into_iter()
            .map(|(key, write)| match write {
                BufferedWrite::Put(value, options) => TxnOp::put(key, value, options),
                BufferedWrite::Delete => TxnOp::delete(key, None),
            })
            .collect();
        // etcd 3.5.0 to 3.5.6 crash if a read-only transaction is cancelled, as by a timeout. A
        // nested transaction counts as a write, even if it is empty.
        if writes.is_empty() && !again.is_empty() {
            writes.push(TxnOp::txn(Txn::new()));
        }
        let txn = Txn::new().when(conditions).and_then(writes).or_else(again);
        let answer = self.send_commit(txn).await?;
        if answer.succeeded() {
            return Ok(true);
        }
        self.base = None;
        self.reads.clear();
        self.record_reads(keys.into_iter(), answer.op_responses())?;
        self.prefetched = std::mem::take(&mut self.reads);
        Ok(false)
    }

    /// Retries only the rejection of an overloaded server, which has executed nothing.
    async fn send_commit(&mut self, txn: Txn) -> Result<TxnResponse> {
        let timed_out = |_| etcd_client::Error::IoError(ErrorKind::TimedOut.into());
        let started = Instant::now();
        loop {
            let sent = timeout_at(started + COMMIT_TIMEOUT, self.client.txn(txn.clone()));
            match sent.await.map_err(timed_out)? {
                Err(etcd_client::Error::GRpcStatus(status))
                    if status.message() == TOO_MANY_REQUESTS
                        && started.elapsed() < RETRY_TIMEOUT =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                response => return Ok(response?),
            }
        }
    }
}

fn mod_revision(read: &CachedRead) -> i64 {
    read.kv.as_ref().map_or(0, KeyValue::mod_revision)
}

fn revision(answer: &GetResponse) -> Result<i64> {
    Ok(answer.header().ok_or(Error::Incomplete("no header"))?.revision())
}
