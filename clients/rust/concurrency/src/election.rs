//! Elects one leader among many processes, as Go's `concurrency.Election` does.

use std::collections::VecDeque;

use etcd_client::{
    Client, Compare, CompareOp, Event, EventType, KeyValue, PutOptions, Txn, TxnOp, WatchOptions,
};

use super::queue::{self, QueuePosition};
use super::{Error, Result, Session, changes, hedge};

/// How many times an observer reopens its watch to receive changes that a read has revealed, before
/// it skips to the current value.
const WATCH_RETRIES: u32 = 5;

/// A candidate in an election. It takes part until its session ends.
pub struct Election<'a> {
    session: &'a Session,
    prefix: Vec<u8>,
    position: Option<QueuePosition>,
}

/// The leader of an election and the value that it proclaims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The leader's key: the election's name, a slash and its lease ID.
    pub key: Vec<u8>,
    /// The value that the leader proclaims.
    pub value: Vec<u8>,
    /// The revision at which the leader entered the election.
    pub create_revision: i64,
    /// The revision at which the leader proclaimed this value.
    pub mod_revision: i64,
}

impl From<&KeyValue> for Leader {
    fn from(found: &KeyValue) -> Self {
        Self {
            key: found.key().to_vec(),
            value: found.value().to_vec(),
            create_revision: found.create_revision(),
            mod_revision: found.mod_revision(),
        }
    }
}

impl<'a> Election<'a> {
    /// Creates a candidate in the election `name`. The candidates' keys have the prefix `name/`.
    pub fn new(session: &'a Session, name: impl AsRef<[u8]>) -> Self {
        Self { session, prefix: queue::prefix(name.as_ref()), position: None }
    }

    /// Enters the election with `value` and waits until this candidate is the leader.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session expires while waiting, or a server error. The
    /// candidate then leaves the election.
    pub async fn campaign(&mut self, value: impl AsRef<[u8]>) -> Result<()> {
        let value = value.as_ref();
        let joined = queue::join(self.session, &self.prefix, value).await?;
        if joined.existing_value.as_deref().is_some_and(|present| present != value) {
            self.replace_value(&joined.position, value).await?;
        }
        if !joined.is_head() {
            queue::wait_until_head(self.session, &self.prefix, &joined.position).await?;
        }
        joined.claim.mark_held();
        self.position = Some(joined.position);
        Ok(())
    }

    /// Replaces the value that the leader proclaims.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if this candidate is not the leader, or a server error.
    pub async fn proclaim(&mut self, value: impl AsRef<[u8]>) -> Result<()> {
        let position = self.position.clone().ok_or(Error::NotLeader)?;
        let replaced = self.replace_value(&position, value.as_ref()).await;
        if matches!(replaced, Err(Error::NotLeader)) {
            self.position = None;
        }
        replaced
    }

    async fn replace_value(&self, position: &QueuePosition, value: &[u8]) -> Result<()> {
        let client = self.session.client();
        let mut is_sent = false;
        loop {
            let current = queue::read(&client, position).await?.ok_or(Error::NotLeader)?;
            if is_sent && current.value() == value {
                return Ok(());
            }
            // The comparison keeps a delayed attempt from overwriting a later value.
            let key = position.key.clone();
            let unchanged =
                Compare::mod_revision(key.clone(), CompareOp::Equal, current.mod_revision());
            let options = PutOptions::new().with_lease(self.session.lease());
            let txn =
                Txn::new().when([unchanged]).and_then([TxnOp::put(key, value, Some(options))]);
            if hedge::txn(&client, &txn).await?.response.succeeded() {
                return Ok(());
            }
            is_sent = true;
        }
    }

    /// A comparison for transactions that is true exactly while this candidate is the leader. A
    /// leader that is paused or isolated loses the election without noticing, so guard its writes.
    ///
    /// # Errors
    /// [`Error::NotLeader`] before the candidate was elected.
    pub fn is_leader(&self) -> Result<Compare> {
        self.position.as_ref().map(queue::is_held).ok_or(Error::NotLeader)
    }

    /// Resigns the leadership. Does nothing if this candidate is not the leader.
    ///
    /// # Errors
    /// A server error, after which the resignation continues in the background.
    pub async fn resign(&mut self) -> Result<()> {
        if let Some(position) = &self.position {
            queue::leave(self.session, position).await?;
            self.position = None;
        }
        Ok(())
    }

    /// The current leader.
    ///
    /// # Errors
    /// [`Error::NoLeader`] if there is none, or a server error.
    pub async fn leader(&self) -> Result<Leader> {
        let answer =
            hedge::get(&self.session.client(), &self.prefix, &queue::oldest_key_options()).await?;
        answer.kvs().first().map(Leader::from).ok_or(Error::NoLeader)
    }

    /// Returns an observer that yields the current leader, then all later leaders and proclaimed
    /// values.
    pub fn observe(&self) -> Observer {
        let (client, prefix) = (self.session.client(), self.prefix.clone());
        Observer { client, prefix, watched: None, pending: VecDeque::new(), reported: 0 }
    }

    /// This candidate's key; `None` unless it is the leader.
    pub fn key(&self) -> Option<&[u8]> {
        self.position.as_ref().map(|position| position.key.as_slice())
    }

    /// The revision at which this candidate entered the election. It grows from leader to leader
    /// and can serve as a fencing token.
    pub fn revision(&self) -> Option<i64> {
        self.position.as_ref().map(|position| position.revision)
    }
}

/// Yields the successive leaders of an election, and the values that they proclaim.
pub struct Observer {
    client: Client,
    prefix: Vec<u8>,
    /// The leader key being watched; `None` while the leader is unknown.
    watched: Option<WatchedLeader>,
    /// Leader updates that [`Observer::next`] has not yet returned.
    pending: VecDeque<Leader>,
    /// The `mod_revision` of the last leader update returned.
    reported: i64,
}

/// The leader's key, and the revision up to which its changes are known.
struct WatchedLeader {
    key: Vec<u8>,
    seen_revision: i64,
}

impl Observer {
    /// Waits for the next leader or the next value of the current one.
    ///
    /// # Errors
    /// A server error; the call can then be retried.
    pub async fn next(&mut self) -> Result<Leader> {
        loop {
            match self.pending.pop_front() {
                // Skip a duplicate: after a compaction, the observer reads the same leader again.
                Some(leader) if leader.mod_revision == self.reported => {}
                Some(leader) => {
                    self.reported = leader.mod_revision;
                    return Ok(leader);
                }
                None if self.watched.is_some() => self.watch_leader().await?,
                None => self.find_leader().await?,
            }
        }
    }

    /// Reads the current leader. If there is none, watches for one until the watch times out.
    async fn find_leader(&mut self) -> Result<()> {
        let answer = hedge::get(&self.client, &self.prefix, &queue::oldest_key_options()).await?;
        let read = changes::revision(answer.header())?;
        let mut leader = answer.kvs().first().map(Leader::from);
        if leader.is_none() {
            let options = WatchOptions::new().with_prefix();
            let events =
                changes::watch_with_timeout(&self.client, &self.prefix, options, read).await?;
            let put = events.iter().find(|event| event.event_type() == EventType::Put);
            leader = put.and_then(Event::kv).map(Leader::from);
        }
        if let Some(leader) = leader {
            let seen_revision = read.max(leader.mod_revision);
            self.watched = Some(WatchedLeader { key: leader.key.clone(), seen_revision });
            self.pending.push_back(leader);
        }
        Ok(())
    }

    /// Waits for the leader's next values, or for the deletion of its key.
    async fn watch_leader(&mut self) -> Result<()> {
        let Some(WatchedLeader { key, seen_revision }) = &mut self.watched else { return Ok(()) };
        let events =
            changes::wait_for_key(&self.client, key, *seen_revision, WATCH_RETRIES).await?;
        let is_put = |event: &&Event| event.event_type() == EventType::Put;
        let values = events.iter().take_while(is_put).filter_map(Event::kv);
        self.pending.extend(values.map(Leader::from));
        match self.pending.back() {
            Some(last) if self.pending.len() == events.len() => *seen_revision = last.mod_revision,
            _ => self.watched = None,
        }
        Ok(())
    }
}
