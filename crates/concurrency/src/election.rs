//! Elects one leader among many processes, as Go's `concurrency.Election` does.

use std::collections::VecDeque;

use etcd_client::{
    Client, Compare, CompareOp, Event, EventType, KeyValue, PutOptions, Txn, TxnOp, WatchOptions,
};

use super::queue::{self, Place};
use super::{Error, Result, Session, changes, hedge};

/// How many watches an observer opens for changes that it knows of, before it skips to the current
/// value.
const WATCH_RETRIES: u32 = 5;

/// One candidate of an election; it takes part as long as its session lives.
pub struct Election<'a> {
    session: &'a Session,
    folder: Vec<u8>,
    place: Option<Place>,
}

/// The leader of an election and the value that it proclaims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The leader's key: the election's name, a slash and the number of its lease.
    pub key: Vec<u8>,
    /// The value that it proclaims.
    pub value: Vec<u8>,
    /// The revision at which it entered the election.
    pub create_revision: i64,
    /// The revision at which it proclaimed this value.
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
    /// A candidate in the election `name`. The candidates' keys begin with `name/`.
    pub fn new(session: &'a Session, name: impl AsRef<[u8]>) -> Self {
        Self { session, folder: queue::folder(name.as_ref()), place: None }
    }

    /// Enters the election with `value` and waits until this candidate is the leader.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session ends while waiting, and the server's errors. The
    /// candidate then leaves the election.
    pub async fn campaign(&mut self, value: impl AsRef<[u8]>) -> Result<()> {
        let value = value.as_ref();
        let joined = queue::join(self.session, &self.folder, value).await?;
        if joined.present.as_deref().is_some_and(|present| present != value) {
            self.replace(&joined.place, value).await?;
        }
        if !joined.is_head() {
            queue::wait_for_turn(self.session, &self.folder, &joined.place).await?;
        }
        joined.claim.hold();
        self.place = Some(joined.place);
        Ok(())
    }

    /// Replaces the value that the leader proclaims.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if this candidate is not the leader, and the server's errors.
    pub async fn proclaim(&mut self, value: impl AsRef<[u8]>) -> Result<()> {
        let place = self.place.clone().ok_or(Error::NotLeader)?;
        let replaced = self.replace(&place, value.as_ref()).await;
        if matches!(replaced, Err(Error::NotLeader)) {
            self.place = None;
        }
        replaced
    }

    async fn replace(&self, place: &Place, value: &[u8]) -> Result<()> {
        let client = self.session.client();
        let mut is_sent = false;
        loop {
            let current = queue::read(&client, place).await?.ok_or(Error::NotLeader)?;
            if is_sent && current.value() == value {
                return Ok(());
            }
            // The comparison keeps a delayed attempt from overwriting a later value.
            let key = place.key.clone();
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
        self.place.as_ref().map(queue::is_held).ok_or(Error::NotLeader)
    }

    /// Gives up the leadership. Does nothing if this candidate is not the leader.
    ///
    /// # Errors
    /// The server's errors, after which the resignation continues in the background.
    pub async fn resign(&mut self) -> Result<()> {
        if let Some(place) = &self.place {
            queue::leave(self.session, place).await?;
            self.place = None;
        }
        Ok(())
    }

    /// The current leader.
    ///
    /// # Errors
    /// [`Error::NoLeader`] if there is none, and the server's errors.
    pub async fn leader(&self) -> Result<Leader> {
        let answer = hedge::get(&self.session.client(), &self.folder, &queue::oldest()).await?;
        answer.kvs().first().map(Leader::from).ok_or(Error::NoLeader)
    }

    /// Returns a source of the current leader and of all later leaders and proclaimed values.
    pub fn observe(&self) -> Observer {
        let (client, folder) = (self.session.client(), self.folder.clone());
        Observer { client, folder, following: None, pending: VecDeque::new(), reported: 0 }
    }

    /// This candidate's key; `None` unless it is the leader.
    pub fn key(&self) -> Option<&[u8]> {
        self.place.as_ref().map(|place| place.key.as_slice())
    }

    /// The revision at which this candidate entered the election. It grows from leader to leader
    /// and can serve as a fencing token.
    pub fn revision(&self) -> Option<i64> {
        self.place.as_ref().map(|place| place.revision)
    }
}

/// Reports the leaders of an election one after the other.
pub struct Observer {
    client: Client,
    folder: Vec<u8>,
    /// `None` while the leader is unknown.
    following: Option<Following>,
    /// What [`Observer::next`] has not yet returned.
    pending: VecDeque<Leader>,
    /// The `mod_revision` of the last result.
    reported: i64,
}

/// The leader's key, and the revision up to which its changes are known.
struct Following {
    key: Vec<u8>,
    seen: i64,
}

impl Observer {
    /// Waits for the next leader or the next value of the current one.
    ///
    /// # Errors
    /// The server's errors; the call can then be repeated.
    pub async fn next(&mut self) -> Result<Leader> {
        loop {
            match self.pending.pop_front() {
                // The same leader is found again after a compaction.
                Some(leader) if leader.mod_revision == self.reported => {}
                Some(leader) => {
                    self.reported = leader.mod_revision;
                    return Ok(leader);
                }
                None if self.following.is_some() => self.follow().await?,
                None => self.find().await?,
            }
        }
    }

    /// Finds the current leader, or waits a while for the first one.
    async fn find(&mut self) -> Result<()> {
        let answer = hedge::get(&self.client, &self.folder, &queue::oldest()).await?;
        let read = changes::revision(answer.header())?;
        let mut leader = answer.kvs().first().map(Leader::from);
        if leader.is_none() {
            let options = WatchOptions::new().with_prefix();
            let events = changes::watch_briefly(&self.client, &self.folder, options, read).await?;
            let put = events.iter().find(|event| event.event_type() == EventType::Put);
            leader = put.and_then(Event::kv).map(Leader::from);
        }
        if let Some(leader) = leader {
            let seen = read.max(leader.mod_revision);
            self.following = Some(Following { key: leader.key.clone(), seen });
            self.pending.push_back(leader);
        }
        Ok(())
    }

    /// Waits for the leader's next values, or for the deletion of its key.
    async fn follow(&mut self) -> Result<()> {
        let Some(Following { key, seen }) = &mut self.following else { return Ok(()) };
        let events = changes::of_key(&self.client, key, *seen, WATCH_RETRIES).await?;
        let is_put = |event: &&Event| event.event_type() == EventType::Put;
        let values = events.iter().take_while(is_put).filter_map(Event::kv);
        self.pending.extend(values.map(Leader::from));
        match self.pending.back() {
            Some(last) if self.pending.len() == events.len() => *seen = last.mod_revision,
            _ => self.following = None,
        }
        Ok(())
    }
}
