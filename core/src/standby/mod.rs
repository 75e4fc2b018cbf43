//! A *standby* is a cluster that follows a *primary*, etcd or Coracle, through its client API. It
//! has the same keys, revisions, history, leases and users.
//!
//! The standby's leader watches all keys, and proposes what it receives. This module has the
//! replicated record and the decisions, none of which does I/O with the primary;
//! `node/standby` has the tasks, and `apply/standby` the commands.
//!
//! ```text
//!   Joining ──► Seeding ──► Following ◄──► Switching ──► Promoted
//!      └──────────────────────▲ │ ▲                         ▲
//!          has a prefix         ▼ │ equal hashes            │ failover, also from Following
//!                              Stopped ─────────────────────┘
//! ```
//!
//! | module | decides |
//! |---|---|
//! | [`continuity`] | whether the cluster at the primary's address continues the history |
//! | [`fragments`], [`assembler`] | how the events of a watch become log entries |
//! | [`seed`] | whether a snapshot continues the history, and which of its changes are new |
//! | [`accounts`] | whether a change of users or roles may hide a new password |
//! | [`traffic`] | whether clients still use the primary directly |
//! | [`fence`] | which `CORRUPT` alarms are fences, and whose |

pub(crate) mod accounts;
pub(crate) mod assembler;
pub(crate) mod continuity;
pub mod fence;
pub(crate) mod fragments;
pub(crate) mod seed;
mod status;
pub(crate) mod traffic;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
pub use coracle_api::standby::{Fencing, Passwords, StandbyRole};
use prost::Message;

use crate::api::coraclepb::auth_command::Request as AuthRequest;
use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::{AuthCommand, LeaseRecord, StandbyRecord};
use crate::api::etcdserverpb::AlarmType;
use crate::backend::{Backend, Bucket, Contents};
use crate::cluster::{Alarms, Members};
use crate::error::{Code, Error, Fatal};
use crate::notify::{Broadcast, Changed};
use crate::sync::Mutex;

/// The key of the record in the bucket `meta`, in the backend and in snapshots.
pub(crate) const RECORD_KEY: &[u8] = b"coracleStandby";
/// The TTL of a lease that is known only from a put, until the primary has reported the real one.
const PROVISIONAL_TTL: i64 = 60;

/// A member's copy of the [`StandbyRecord`], and the role that follows from it.
pub struct StandbyState {
    backend: Arc<Backend>,
    members: Arc<Members>,
    alarms: Arc<Alarms>,
    record: Mutex<StandbyRecord>,
    // Every request reads these, so they are kept outside the lock.
    role: AtomicI32,
    fenced_by: AtomicU64,
    replacements: AtomicU32,
    /// Whether this member has `--standby-of`. It is not replicated, so `apply` must not read it.
    has_primary: AtomicBool,
    waiters: Broadcast,
}

impl StandbyState {
    pub(crate) fn open(
        backend: Arc<Backend>,
        members: Arc<Members>,
        alarms: Arc<Alarms>,
    ) -> Result<StandbyState, Fatal> {
        let state = StandbyState {
            backend,
            members,
            alarms,
            record: Mutex::default(),
            role: AtomicI32::default(),
            fenced_by: AtomicU64::default(),
            replacements: AtomicU32::default(),
            has_primary: AtomicBool::default(),
            waiters: Broadcast::default(),
        };
        state.reload().map(|()| state)
    }

    /// Reads the record again, after a Raft snapshot has replaced the backend and the alarms.
    pub(crate) fn reload(&self) -> Result<(), Fatal> {
        self.publish(stored_record(&*self.backend)?);
        self.find_fence();
        self.wake_waiters();
        Ok(())
    }

    pub(crate) fn store(&self, record: StandbyRecord) {
        let key = Bytes::from_static(RECORD_KEY);
        self.backend.put(Bucket::Meta, key, record.encode_to_vec().into());
        self.publish(record);
    }

    fn publish(&self, record: StandbyRecord) {
        let (role, replacements) = (record.role, record.replacements);
        *self.record.lock() = record;
        self.replacements.store(replacements, Ordering::Release);
        self.role.store(role, Ordering::Release);
    }

    /// Must be called after the alarms have changed.
    pub(crate) fn find_fence(&self) {
        let raised = self.alarms.list(AlarmType::Corrupt).into_iter().map(|it| it.member_id);
        let fence = raised.filter(|id| self.is_fence(*id)).max();
        self.fenced_by.store(fence.unwrap_or(0), Ordering::Release);
    }

    /// Whether a `CORRUPT` alarm with this member ID is a fence.
    pub(crate) fn is_fence(&self, id: u64) -> bool {
        fence::is_fence(id) && self.members.get(id).is_none()
    }

    pub(crate) fn set_has_primary(&self) {
        self.has_primary.store(true, Ordering::Release);
    }

    pub(crate) fn has_primary(&self) -> bool {
        self.has_primary.load(Ordering::Acquire)
    }

    pub fn record(&self) -> StandbyRecord {
        self.record.lock().clone()
    }

    /// The replicated role, which is never `Joining`.
    pub(crate) fn stored_role(&self) -> StandbyRole {
        StandbyRole::try_from(self.role.load(Ordering::Acquire)).unwrap_or(StandbyRole::Stopped)
    }

    /// The role in which this member acts. With `--standby-of`, a promoted cluster stays the
    /// primary until a standby of its own has fenced it.
    pub fn role(&self) -> StandbyRole {
        match self.stored_role() {
            StandbyRole::None if self.has_primary() => StandbyRole::Joining,
            StandbyRole::Promoted if self.has_primary() && self.fenced_by().is_some() => {
                StandbyRole::Joining
            }
            role => role,
        }
    }

    /// The fence that a standby has raised on this cluster.
    pub fn fenced_by(&self) -> Option<u64> {
        Some(self.fenced_by.load(Ordering::Acquire)).filter(|id| *id != 0)
    }

    /// Changes when the history is replaced by another one, which ends all watch streams.
    pub(crate) fn replacements(&self) -> u32 {
        self.replacements.load(Ordering::Acquire)
    }

    /// Completes when a standby command or a Raft snapshot is applied after this call.
    pub(crate) fn changed(&self) -> Changed<'_> {
        self.waiters.changed()
    }

    pub(crate) fn wake_waiters(&self) {
        self.waiters.wake_all();
    }
}

/// The record in a backend, which is the default one if the cluster has never been a standby.
pub fn stored_record(backend: &impl Contents) -> Result<StandbyRecord, Fatal> {
    StandbyRecord::decode(backend.get(Bucket::Meta, RECORD_KEY)?.unwrap_or_default())
        .map_err(|error| Fatal::Backend(format!("the stored record of a standby: {error}")))
}

impl StandbyRecord {
    pub fn role(&self) -> StandbyRole {
        StandbyRole::try_from(self.role).unwrap_or(StandbyRole::Stopped)
    }

    pub fn passwords(&self) -> Passwords {
        Passwords::try_from(self.passwords).unwrap_or(Passwords::Stale)
    }
}

/// A standby's doubts about a lease are negative checkpoints, which count as none.
impl LeaseRecord {
    const PROVISIONAL: i64 = -1;
    const EMPTIED: i64 = -2;

    /// A lease whose TTL is not known yet.
    pub(crate) fn provisional(id: i64) -> LeaseRecord {
        LeaseRecord { id, ttl: PROVISIONAL_TTL, remaining_ttl: Self::PROVISIONAL }
    }

    /// This lease after a revision that has deleted its last keys, and so may have been its end.
    pub(crate) fn emptied(self) -> LeaseRecord {
        if self.is_doubtful() { self } else { LeaseRecord { remaining_ttl: Self::EMPTIED, ..self } }
    }

    pub(crate) fn is_emptied(&self) -> bool {
        self.remaining_ttl == Self::EMPTIED
    }

    /// Whether the primary must be asked about the lease.
    pub(crate) fn is_doubtful(&self) -> bool {
        self.remaining_ttl < 0
    }
}

/// Whether `request` changes data that a standby takes from its primary.
pub(crate) fn changes_replicated_data(request: &Request) -> bool {
    use AuthRequest::{Authenticate, PeerKeyUpdate, TokenRevoke};
    match request {
        Request::Put(_)
        | Request::DeleteRange(_)
        | Request::Txn(_)
        | Request::Compaction(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_) => true,
        Request::LeaseCheckpoint(request) => !request.checkpoints.is_empty(),
        Request::Auth(AuthCommand { request }) => {
            !matches!(request, Some(Authenticate(_) | TokenRevoke(_) | PeerKeyUpdate(_)))
        }
        _ => false,
    }
}

/// The rejection of a write that was proposed on a standby instead of being forwarded.
pub(crate) fn read_only_error() -> Error {
    let text = "etcdserver: this cluster is a standby, whose data only its primary changes";
    Error::Other(Code::FailedPrecondition, text.to_owned())
}
