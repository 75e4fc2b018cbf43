//! A distributed lock, like Go's `concurrency.Mutex`.

use etcd_client::Compare;

use super::queue::{self, QueuePosition};
use super::{Error, Result, Session};

/// A mutex for the owner of a session. Two mutexes with the same session and name count as one
/// waiting process, so use one session for each.
///
/// A lease can expire while its owner is paused or isolated from the server, and the next session
/// in the queue then gets the lock. Therefore put [`Mutex::is_owner`] into every transaction that
/// the lock protects.
pub struct Mutex<'a> {
    session: &'a Session,
    prefix: Vec<u8>,
    position: Option<QueuePosition>,
}

impl<'a> Mutex<'a> {
    /// Creates a mutex with this name. The waiting sessions' keys have the prefix `name/`.
    pub fn new(session: &'a Session, name: impl AsRef<[u8]>) -> Self {
        Self { session, prefix: queue::prefix(name.as_ref()), position: None }
    }

    /// Waits in the queue until this session holds the lock.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session expires while waiting, or a server error. The
    /// session then leaves the queue.
    pub async fn lock(&mut self) -> Result<()> {
        let joined = queue::join(self.session, &self.prefix, b"").await?;
        if !joined.is_head() {
            queue::wait_until_head(self.session, &self.prefix, &joined.position).await?;
        }
        joined.claim.mark_held();
        self.position = Some(joined.position);
        Ok(())
    }

    /// Takes the lock if it is free.
    ///
    /// # Errors
    /// [`Error::Locked`] if the lock is not free, or a server error.
    pub async fn try_lock(&mut self) -> Result<()> {
        let joined = queue::join(self.session, &self.prefix, b"").await?;
        if !joined.is_head() {
            joined.claim.leave(&joined.position).await?;
            return Err(Error::Locked);
        }
        joined.claim.mark_held();
        self.position = Some(joined.position);
        Ok(())
    }

    /// Releases the lock; the next session in the queue gets it.
    ///
    /// # Errors
    /// [`Error::NotLocked`] if this session does not hold the lock, for example because it has
    /// expired; or a server error, after which the release continues in the background.
    pub async fn unlock(&mut self) -> Result<()> {
        let position = self.position.as_ref().ok_or(Error::NotLocked)?;
        let held = queue::leave(self.session, position).await?;
        self.position = None;
        if held { Ok(()) } else { Err(Error::NotLocked) }
    }

    /// A comparison for transactions that is true exactly while this session holds the lock.
    ///
    /// # Errors
    /// [`Error::NotLocked`] before the lock was taken.
    pub fn is_owner(&self) -> Result<Compare> {
        self.position.as_ref().map(queue::is_held).ok_or(Error::NotLocked)
    }

    /// This session's key in the queue; `None` unless it holds the lock.
    pub fn key(&self) -> Option<&[u8]> {
        self.position.as_ref().map(|position| position.key.as_slice())
    }

    /// The revision at which this session entered the queue. This is the lock's fencing token,
    /// which grows from owner to owner; `coracle ctl lock` passes it as `ETCD_LOCK_TOKEN`.
    pub fn revision(&self) -> Option<i64> {
        self.position.as_ref().map(|position| position.revision)
    }
}
