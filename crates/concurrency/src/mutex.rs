//! A lock that many processes share, as Go's `concurrency.Mutex`.

use etcd_client::Compare;

use super::queue::{self, Place};
use super::{Error, Result, Session};

/// A mutex for the owner of a session. Two mutexes with the same session and name count as one
/// waiting process, so use one session for each.
///
/// A lease can end while its owner is stopped or cut off from the server, and the next session in
/// the queue then gets the lock. Therefore put [`Mutex::is_owner`] into every transaction that the
/// lock protects.
pub struct Mutex<'a> {
    session: &'a Session,
    folder: Vec<u8>,
    place: Option<Place>,
}

impl<'a> Mutex<'a> {
    /// A mutex with this name. The keys of the sessions that wait for it begin with `name/`.
    pub fn new(session: &'a Session, name: impl AsRef<[u8]>) -> Self {
        Self { session, folder: queue::folder(name.as_ref()), place: None }
    }

    /// Waits in the queue until this session holds the lock.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session ends while waiting, and the server's errors. The
    /// session then leaves the queue.
    pub async fn lock(&mut self) -> Result<()> {
        let joined = queue::join(self.session, &self.folder, b"").await?;
        if !joined.is_head() {
            queue::wait_for_turn(self.session, &self.folder, &joined.place).await?;
        }
        joined.claim.hold();
        self.place = Some(joined.place);
        Ok(())
    }

    /// Takes the lock if it is free.
    ///
    /// # Errors
    /// [`Error::Locked`] if it is not free, and the server's errors.
    pub async fn try_lock(&mut self) -> Result<()> {
        let joined = queue::join(self.session, &self.folder, b"").await?;
        if !joined.is_head() {
            joined.claim.leave(&joined.place).await?;
            return Err(Error::Locked);
        }
        joined.claim.hold();
        self.place = Some(joined.place);
        Ok(())
    }

    /// Releases the lock; the next session in the queue gets it.
    ///
    /// # Errors
    /// [`Error::NotLocked`] if this session does not hold the lock, for example because it has
    /// ended; the server's errors, after which the release continues in the background.
    pub async fn unlock(&mut self) -> Result<()> {
        let place = self.place.as_ref().ok_or(Error::NotLocked)?;
        let held = queue::leave(self.session, place).await?;
        self.place = None;
        if held { Ok(()) } else { Err(Error::NotLocked) }
    }

    /// A comparison for transactions that is true exactly while this session holds the lock.
    ///
    /// # Errors
    /// [`Error::NotLocked`] before the lock was taken.
    pub fn is_owner(&self) -> Result<Compare> {
        self.place.as_ref().map(queue::is_held).ok_or(Error::NotLocked)
    }

    /// This session's key in the queue; `None` unless it holds the lock.
    pub fn key(&self) -> Option<&[u8]> {
        self.place.as_ref().map(|place| place.key.as_slice())
    }

    /// The revision at which this session entered the queue. It grows from owner to owner and can
    /// serve as a fencing token.
    pub fn revision(&self) -> Option<i64> {
        self.place.as_ref().map(|place| place.revision)
    }
}
