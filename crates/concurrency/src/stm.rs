//! Software transactional memory, as Go's `concurrency.NewSTM`: a function reads and writes keys,
//! its writes take effect together, and it runs again if a key that it read has changed.
//!
//! The writes are kept in memory until the function returns. One etcd transaction then checks that
//! the keys are still as they were read, and writes. If a key has changed, the function runs again
//! with the new values.

use std::collections::{BTreeMap, HashMap};
use std::io::ErrorKind;
use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, GetOptions, GetResponse, KeyValue, PutOptions, Txn, TxnOp,
    TxnOpResponse,
};
use tokio::time::timeout;

use super::{Error, Result, hedge};

/// How long a commit may take. A member that works gives up after 7 seconds by default.
const COMMIT_LIMIT: Duration = Duration::from_secs(12);

/// How far a transaction is isolated from concurrent writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// All reads see one revision, and the transaction takes effect only if none of the keys that
    /// it read or writes was changed since.
    #[default]
    SerializableSnapshot,
    /// All reads see one revision, and the transaction takes effect only if none of the keys that
    /// it read was changed since.
    Serializable,
    /// Repeated reads of a key return the same value, but reads of several keys may see several
    /// revisions. The transaction takes effect only if none of the keys that it read was changed
    /// since.
    RepeatableReads,
    /// Reads return committed values, and the transaction always takes effect.
    ReadCommitted,
}

impl Isolation {
    /// Whether all reads see the revision of the first one.
    fn one_revision(self) -> bool {
        matches!(self, Self::SerializableSnapshot | Self::Serializable)
    }
}

/// Runs `work`, and repeats it until its writes take effect.
///
/// # Errors
/// Those of `work`, after which nothing was written, and those of the server. The server fails, for
/// example, when the revision of the reads was compacted in the meantime, and when the transaction
/// compares or writes too many keys (by default more than 128).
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

/// The keys as a transaction sees them.
pub struct Stm {
    client: Client,
    isolation: Isolation,
    /// The revision of all reads, once the first read has fixed it.
    base: Option<i64>,
    reads: HashMap<Vec<u8>, Read>,
    writes: BTreeMap<Vec<u8>, Write>,
    /// The values that a failed transaction returned; the next attempt uses them instead of reading
    /// again.
    prefetched: HashMap<Vec<u8>, Read>,
}

/// The result of reading a key.
#[derive(Clone, Debug)]
struct Read {
    found: Option<KeyValue>,
    /// The store's revision at the time of the read.
    revision: i64,
}

#[derive(Clone, Debug)]
enum Write {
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
    /// The server's errors.
    pub async fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        let key = key.as_ref();
        match self.writes.get(key) {
            Some(Write::Put(value, _)) => return Ok(Some(value.clone())),
            Some(Write::Delete) => return Ok(None),
            None => {}
        }
        let found = self.read(&[key]).await?.found.as_ref();
        Ok(found.map(|found| found.value().to_vec()))
    }

    /// The value of the first of `keys` that exists. All are read in one request.
    ///
    /// # Errors
    /// The server's errors.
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
    /// The server's errors.
    pub async fn mod_revision(&mut self, key: impl AsRef<[u8]>) -> Result<i64> {
        let read = self.read(&[key.as_ref()]).await?;
        Ok(mod_revision(read))
    }

    /// Writes `value` to `key` when the transaction takes effect.
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.writes.insert(key.into(), Write::Put(value.into(), None));
    }

    /// Like [`Stm::put`], with options such as a lease.
    pub fn put_with(
        &mut self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        options: PutOptions,
    ) {
        self.writes.insert(key.into(), Write::Put(value.into(), Some(options)));
    }

    /// Deletes `key` when the transaction takes effect.
    pub fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.writes.insert(key.into(), Write::Delete);
    }

    /// Reads those of `keys` that were not read before; returns the first. `keys` must not be
    /// empty.
    async fn read(&mut self, keys: &[&[u8]]) -> Result<&Read> {
        for &key in keys {
            if let Some((key, read)) = self.prefetched.remove_entry(key) {
                self.reads.insert(key, read);
            }
        }
        // The first read fixes the revision of the later ones, even if it was prefetched.
        self.fix_revision();
        let missing: Vec<&[u8]> =
            keys.iter().copied().filter(|&key| !self.reads.contains_key(key)).collect();
        if !missing.is_empty() {
            let gets: Vec<TxnOp> =
                missing.iter().map(|&key| TxnOp::get(key, Some(self.options()))).collect();
            let answer = hedge::txn(&self.client, &Txn::new().and_then(gets)).await?.response;
            self.note(missing.into_iter().map(<[u8]>::to_vec), answer.op_responses())?;
        }
        self.fix_revision();
        self.reads.get(keys[0]).ok_or(Error::Incomplete("a read has an answer"))
    }

    fn fix_revision(&mut self) {
        if self.base.is_none() && self.isolation.one_revision() {
            self.base = self.oldest();
        }
    }

    /// The lowest revision at which a key was read.
    fn oldest(&self) -> Option<i64> {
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
    fn note(
        &mut self,
        keys: impl Iterator<Item = Vec<u8>>,
        answers: Vec<TxnOpResponse>,
    ) -> Result<()> {
        let mut answers = answers.into_iter();
        for key in keys {
            let Some(TxnOpResponse::Get(mut answer)) = answers.next() else {
                return Err(Error::Incomplete("a read in a transaction has an answer"));
            };
            let revision = revision(&answer)?;
            let found = answer.take_kvs().into_iter().next();
            self.reads.insert(key, Read { found, revision });
        }
        Ok(())
    }

    /// The comparisons that must be true for the writes to take effect.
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
            && let Some(oldest) = self.oldest()
        {
            conditions.extend(
                self.writes
                    .keys()
                    .map(|key| Compare::mod_revision(key.clone(), CompareOp::Less, oldest + 1)),
            );
        }
        conditions
    }

    /// Writes if every key that was read is unchanged, and returns `true`. Otherwise writes
    /// nothing, returns `false` and begins the transaction anew, so that the caller can read and
    /// write again.
    ///
    /// # Errors
    /// The server's errors, or a timeout after 12 seconds. If the server became unreachable, it may
    /// or may not have written.
    pub async fn commit(&mut self) -> Result<bool> {
        let conditions = self.conditions();
        let keys: Vec<Vec<u8>> = self.reads.keys().cloned().collect();
        let again: Vec<TxnOp> = keys.iter().map(|key| TxnOp::get(key.clone(), None)).collect();
        let writes: Vec<TxnOp> = std::mem::take(&mut self.writes)
            .into_iter()
            .map(|(key, write)| match write {
                Write::Put(value, options) => TxnOp::put(key, value, options),
                Write::Delete => TxnOp::delete(key, None),
            })
            .collect();
        let txn = Txn::new().when(conditions).and_then(writes).or_else(again);
        let timed_out = |_| etcd_client::Error::IoError(ErrorKind::TimedOut.into());
        let answer = timeout(COMMIT_LIMIT, self.client.txn(txn)).await.map_err(timed_out)??;
        if answer.succeeded() {
            return Ok(true);
        }
        self.base = None;
        self.reads.clear();
        self.note(keys.into_iter(), answer.op_responses())?;
        self.prefetched = std::mem::take(&mut self.reads);
        Ok(false)
    }
}

fn mod_revision(read: &Read) -> i64 {
    read.found.as_ref().map_or(0, KeyValue::mod_revision)
}

fn revision(answer: &GetResponse) -> Result<i64> {
    Ok(answer.header().ok_or(Error::Incomplete("no header"))?.revision())
}
