//! Applies committed entries to the replicated state. `apply` is a function of state and entry
//! alone: it uses no clock, no randomness and no iteration over hash maps, so its result is the
//! same on every member.
//!
//! [`ReplicatedState::apply`] decodes a command, changes the key space, the leases, the members or
//! the alarms, and publishes the events of the new revision, if there is one. An [`Error`] is
//! returned to the client; a [`Fatal`] stops the member.

mod auth;
#[cfg(test)]
mod auth_tests;
mod authorizer;
mod compact;
mod context;
mod cost;
mod delete_range;
mod glue;
#[cfg(test)]
mod key_tests;
mod lease;
mod put;
mod reads;
mod revision_raise;
mod standby;
#[cfg(test)]
mod tests;
mod txn;

pub use authorizer::Authorizer;
pub use compact::compact;
pub use context::{ApplyContext, LeaseAttachments};
pub use delete_range::delete_range;
pub use put::put;
pub(crate) use reads::{Access, reads_few_keys};
pub(crate) use standby::outdated_step_error;
pub use txn::{CompareEvaluator, is_read_only, read_only_ranges, txn};

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use prost::Message;

use crate::api::coraclepb::auth_command::Request as AuthRequest;
use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::{AuthCommand, Command};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::AlarmType;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::identity::Identity;
use crate::api::reply::{Outcome, Reply};
use crate::auth::{AuthStore, LoadedAuth};
use crate::backend::Backend;
use crate::cluster::{Alarms, ClusterVersion, Members, ParseVersionError};
use crate::error::{ApplyResult, Code, Error, Fatal};
use crate::lease::Lessor;
use crate::lineage::Lineage;
use crate::mvcc::{CommittedTxn, LoadedKeySpace, Store, TxnChanges};
use crate::quota::{self, Quota};
use crate::recovery::Recoveries;
use crate::standby::{StandbyState, changes_replicated_data, read_only_error};
use crate::timeline::{Timeline, is_backed_up, may_hold_secret};
use crate::watch::{Hub, RevisionEvents, WatchOptions};

/// A command together with the result of its permission check.
pub(crate) struct CheckedCommand {
    pub command: Result<Command, Error>,
    rejection: Option<Error>,
    is_awaited: bool,
}

/// The replicated state of a member. Only applying log entries modifies it.
pub struct ReplicatedState {
    pub backend: Arc<Backend>,
    pub store: Arc<Store>,
    pub lessor: Arc<Lessor>,
    pub members: Arc<Members>,
    pub alarms: Arc<Alarms>,
    pub auth: Arc<AuthStore>,
    pub version: Arc<ClusterVersion>,
    pub quota: Arc<Quota>,
    pub hub: Arc<Hub>,
    pub timeline: Timeline,
    pub lineage: Arc<Lineage>,
    pub recoveries: Arc<Recoveries>,
    pub standby: Arc<StandbyState>,
}

impl ReplicatedState {
    /// Opens the state that `backend` holds.
    pub fn open(
        backend: Arc<Backend>,
        members: Arc<Members>,
        quota: Quota,
        watch: WatchOptions,
    ) -> Result<ReplicatedState, Fatal> {
        ReplicatedState::with_keys(LoadedKeySpace::load(&*backend)?, backend, members, quota, watch)
    }

    /// Like [`ReplicatedState::open`], with the key space of `backend` already loaded.
    pub fn with_keys(
        keys: LoadedKeySpace,
        backend: Arc<Backend>,
        members: Arc<Members>,
        quota: Quota,
        watch: WatchOptions,
    ) -> Result<ReplicatedState, Fatal> {
        let attachments = keys.attachments();
        let mut store = Store::new(backend.clone(), keys);
        store.step_keys = watch.step_keys.max(1);
        let store = Arc::new(store);
        let records = lease::load_records(&*backend)?;
        let lessor = Arc::new(Lessor::open(records, attachments).with_step_keys(watch.step_keys));
        let alarms = Arc::new(Alarms::open(backend.clone())?);
        let auth = Arc::new(AuthStore::open(backend.clone())?);
        let version = Arc::new(ClusterVersion::open(backend.clone())?);
        let hub = Hub::new(store.clone(), watch);
        let quota = Arc::new(quota);
        let timeline = Timeline::open(backend.clone(), store.clone())?;
        let lineage = Arc::new(Lineage::open(backend.clone(), store.clone())?);
        let recoveries = Arc::new(Recoveries::open(backend.clone())?);
        let standby =
            Arc::new(StandbyState::open(backend.clone(), members.clone(), alarms.clone())?);
        Ok(ReplicatedState {
            backend,
            store,
            lessor,
            members,
            alarms,
            auth,
            version,
            quota,
            hub,
            timeline,
            lineage,
            recoveries,
            standby,
        })
    }

    /// Switches to the state restored from a fully received raft snapshot. The whole state is
    /// loaded first; then keys, revisions and permissions are swapped atomically, so that no reader
    /// sees a mix of both states.
    pub fn replace_with_restored(&self) -> Result<(), Fatal> {
        let restored = self.backend.open_restored()?;
        let view = restored.view();
        let (keys, permissions) = (LoadedKeySpace::load(&view)?, LoadedAuth::load(&view)?);
        let (leases, attachments) = (lease::load_records(&view)?, keys.attachments());
        drop(view);
        let replaced = self.store.replace(keys, || {
            self.auth.replace(permissions);
            self.hub.require_recheck();
            restored.install()
        });
        replaced.remove()?;
        self.lessor.restore(leases, attachments);
        self.members.reload()?;
        self.alarms.reload()?;
        self.version.reload()?;
        self.timeline.reload()?;
        self.lineage.reload()?;
        self.recoveries.reload()?;
        let replacements = self.standby.replacements();
        self.standby.reload()?;
        match self.standby.replacements() == replacements {
            true => self.hub.reset(self.store.current_revision()),
            false => self.hub.restart(self.store.current_revision()),
        }
        Ok(())
    }

    /// Applies the command of entry `index`, given the result of [`decode`]. Returns the command's
    /// ID, its operation name and its outcome.
    pub fn apply(
        &self,
        index: u64,
        decoded: Result<Command, Error>,
    ) -> Result<(u64, &'static str, Outcome), Fatal> {
        self.apply_checked(index, self.check_permissions(decoded, true))
    }

    /// Applies a command whose reply no client is waiting for. Returns only whether it succeeded.
    pub fn apply_unawaited(&self, index: u64, command: Command) -> ApplyResult<()> {
        Ok(self.apply_checked(index, self.check_permissions(Ok(command), false))?.2.map(drop))
    }

    /// Checks the permissions of the next command. Unless `is_awaited`, also strips the reads that
    /// only serve the command's response.
    pub(crate) fn check_permissions(
        &self,
        mut command: Result<Command, Error>,
        is_awaited: bool,
    ) -> CheckedCommand {
        let mut rejection = None;
        if let Ok(Command { request: Some(request), requester, .. }) = &mut command {
            let who = Identity::from_requester(requester.take());
            let authorizer = Authorizer { auth: &self.auth, leases: &*self.lessor, who: &who };
            rejection = authorizer.check_command(request).err();
            if let (Request::Alarm(alarm), None) = (&*request, &rejection)
                && (alarm.action(), alarm.alarm()) == (AlarmAction::Activate, AlarmType::Nospace)
            {
                self.quota.is_alarm_manual.store(who != Identity::Internal, Ordering::Relaxed);
            }
            if let (Request::Txn(txn), false) = (request, is_awaited) {
                cost::omit_ranges(txn);
            }
        }
        CheckedCommand { command, rejection, is_awaited }
    }

    /// The second half of [`ReplicatedState::apply`]: applies a command whose permissions have been
    /// checked.
    pub(crate) fn apply_checked(
        &self,
        index: u64,
        CheckedCommand { command, rejection, is_awaited }: CheckedCommand,
    ) -> Result<(u64, &'static str, Outcome), Fatal> {
        // An undecodable command is rejected deterministically: on every member, and on replay
        // after a restart.
        let mut command = match command {
            Ok(command) => command,
            Err(rejected) => return Ok((0, UNDECODABLE, Err(rejected))),
        };
        let advances_timeline = is_backed_up(&command);
        let Some(request) = command.request.take() else {
            return Err(unknown_command_error());
        };
        let operation = operation_name(&request);
        let is_confidential = may_hold_secret(&request);
        let outcome = match rejection {
            Some(rejected) => Err(rejected),
            None => self.execute(index, request, is_awaited, command.unix_millis)?,
        };
        if is_confidential && outcome.is_err() {
            self.timeline.record_rejection(index)?;
        }
        if advances_timeline {
            self.timeline.advance(index, &command);
        } else {
            self.timeline.apply_backup_mark(&command.backup_mark);
        }
        Ok((command.id, operation, outcome))
    }

    fn execute(
        &self,
        index: u64,
        request: Request,
        is_awaited: bool,
        unix_millis: u64,
    ) -> Result<Outcome, Fatal> {
        if self.standby.stored_role().is_standby() && changes_replicated_data(&request) {
            return Ok(Err(read_only_error()));
        }
        let cost = quota_cost(&request);
        if let Err(rejected) = self.check_alarms(&request, cost) {
            return Ok(Err(rejected));
        }
        self.quota.check_applied(self.backend.size(), cost);
        let context = ApplyContext { store: &self.store, leases: &*self.lessor, is_awaited };
        Ok(match request {
            Request::Put(request) => self.publish(put(&context, &request)?).map(Reply::Put),
            Request::DeleteRange(request) => {
                self.publish(delete_range(&context, &request)?).map(Reply::DeleteRange)
            }
            Request::Txn(request) => self.publish(txn(&context, &request)?).map(Reply::Txn),
            Request::Compaction(request) => compact(&context, &request).map(Reply::Compaction),
            Request::LeaseGrant(request) => self.lease_grant(&request),
            Request::LeaseRevoke(request) => {
                self.publish(self.lease_revoke(&request)?).map(Reply::LeaseRevoke)
            }
            Request::LeaseCheckpoint(request) => self.lease_checkpoint(index, &request),
            Request::Alarm(request) => {
                let alarms = self.change_alarms(&request);
                Ok(Reply::Alarm(pb::AlarmResponse { header: None, alarms }))
            }
            Request::MemberAdd(request) => self.members.add(request).map(Reply::Members),
            Request::MemberRemove(request) => self.members.remove(&request).map(Reply::Members),
            Request::MemberUpdate(request) => self.members.update(request).map(Reply::Members),
            Request::MemberPromote(request) => self.members.promote(&request).map(Reply::Members),
            Request::MemberPublish(request) => Ok(Reply::Members(self.members.publish(request))),
            Request::Auth(command) => {
                let Some(request) = command.request else { return Err(unknown_command_error()) };
                self.auth_command(index, request)
            }
            Request::ProtocolSet(request) => {
                let is_newer = !self.members.protocol.is_at_least(request.protocol);
                self.members.protocol.set(request.protocol)?;
                if is_newer {
                    crate::log!(
                        info,
                        protocol = request.protocol,
                        "all members know a newer protocol, which is used now"
                    );
                }
                Ok(Reply::ClusterVersion)
            }
            Request::RevisionRaise(raise) => {
                self.raise_revision(raise)?;
                Ok(Reply::Empty)
            }
            Request::Standby(command) => {
                self.standby_step(command.step.ok_or_else(unknown_command_error)?, unix_millis)?
            }
            Request::ClusterVersionSet(request) => {
                let version = request.version.parse().map_err(|ParseVersionError| {
                    let detail = format!("a committed cluster version '{}'", request.version);
                    Fatal::Invariant(detail)
                })?;
                self.version.set(version);
                Ok(Reply::ClusterVersion)
            }
            Request::DowngradeInfoSet(request) => {
                self.version.set_downgrade(request);
                Ok(Reply::ClusterVersion)
            }
        })
    }

    fn change_alarms(&self, request: &pb::AlarmRequest) -> Vec<pb::AlarmMember> {
        let is_fence = self.standby.is_fence(request.member_id);
        // A delayed request of the primary must not fence a cluster that has become its standby.
        if is_fence
            && request.action() == AlarmAction::Activate
            && self.standby.stored_role().is_standby()
        {
            return Vec::new();
        }
        let alarms = self.alarms.apply(request);
        if is_fence {
            self.standby.find_fence();
            self.standby.wake_waiters();
            self.hub.wake_streams();
        }
        alarms
    }

    /// Passes the events of a new revision to the watchers.
    fn publish<T>(&self, result: Result<(T, CommittedTxn), Error>) -> Result<T, Error> {
        let (response, CommittedTxn { revision, changes }) = result?;
        match changes {
            TxnChanges::Events(events) if events.is_empty() => {}
            TxnChanges::Events(events) => {
                self.hub.publish(RevisionEvents::inline(revision, events))
            }
            TxnChanges::Oversized { min_key, max_key, .. } => {
                // Copy the key, so that the hub's ring does not keep the stored records in memory.
                let min_key = Bytes::copy_from_slice(&min_key);
                let end = [&max_key[..], &[0]].concat().into();
                self.hub.publish(RevisionEvents::oversized(revision, (min_key, Some(end))));
            }
        }
        Ok(response)
    }

    /// Rejects requests that an active alarm forbids. This is checked at apply time because all
    /// members see the same alarms at the same entry. MNT-02, MNT-03.
    fn check_alarms(&self, request: &Request, quota_cost: u64) -> Result<(), Error> {
        if self.alarms.is_raised(AlarmType::Corrupt) {
            let rejected = matches!(
                request,
                Request::Put(_)
                    | Request::DeleteRange(_)
                    | Request::Txn(_)
                    | Request::Compaction(_)
                    | Request::LeaseGrant(_)
                    | Request::LeaseRevoke(_)
            );
            if rejected {
                return Err(Error::Corrupt);
            }
        }
        if quota_cost > 0 && self.alarms.is_raised(AlarmType::Nospace) {
            return Err(Error::NoSpace);
        }
        Ok(())
    }
}

impl Authorizer<'_> {
    /// Checks that `who` is authorized to apply a committed command.
    pub fn check_command(&self, request: &Request) -> Result<(), Error> {
        if !self.auth.is_enabled() || *self.who == Identity::Internal {
            return Ok(());
        }
        match request {
            Request::Put(put) => self.check_predicate(|permissions| self.may_put(permissions, put)),
            Request::DeleteRange(delete) => {
                self.check_predicate(|permissions| authorizer::may_delete(permissions, delete))
            }
            Request::Txn(txn) => self.check_txn(txn),
            Request::LeaseGrant(_) => self.auth.check_user(self.who),
            Request::LeaseRevoke(revoke) => self.check_lease_change(revoke.id),
            Request::Alarm(alarm) if alarm.action() == AlarmAction::Get => {
                self.auth.check_user(self.who)
            }
            // The password or token was verified before the proposal, and no permission is needed.
            Request::Auth(AuthCommand {
                request: Some(AuthRequest::Authenticate(_) | AuthRequest::TokenRevoke(_)),
            }) => Ok(()),
            Request::Alarm(_)
            | Request::Compaction(_)
            | Request::LeaseCheckpoint(_)
            | Request::MemberAdd(_)
            | Request::MemberRemove(_)
            | Request::MemberUpdate(_)
            | Request::MemberPromote(_)
            | Request::MemberPublish(_)
            | Request::ProtocolSet(_)
            | Request::RevisionRaise(_)
            | Request::Standby(_)
            | Request::ClusterVersionSet(_)
            | Request::DowngradeInfoSet(_)
            | Request::Auth(_) => self.auth.check_admin(self.who),
        }
    }
}

/// The operation name in metrics for a command that cannot be decoded.
const UNDECODABLE: &str = "Undecodable";

/// Decodes a command. Bytes that fail to decode must not be proposed, since no member could apply
/// them.
pub fn decode(encoded: Bytes) -> Result<Command, Error> {
    Command::decode(encoded).map_err(|_| {
        let text = "etcdserver: the command cannot be decoded";
        Error::Other(Code::InvalidArgument, text.to_owned())
    })
}

/// The operation name of a command, for metrics.
fn operation_name(request: &Request) -> &'static str {
    match request {
        Request::Put(_) => "Put",
        Request::DeleteRange(_) => "DeleteRange",
        Request::Txn(_) => "Txn",
        Request::Compaction(_) => "Compaction",
        Request::LeaseGrant(_) => "LeaseGrant",
        Request::LeaseRevoke(_) => "LeaseRevoke",
        Request::LeaseCheckpoint(_) => "LeaseCheckpoint",
        Request::Alarm(_) => "Alarm",
        Request::MemberAdd(_) => "MemberAdd",
        Request::MemberRemove(_) => "MemberRemove",
        Request::MemberUpdate(_) => "MemberUpdate",
        Request::MemberPromote(_) => "MemberPromote",
        Request::MemberPublish(_) => "ClusterMemberAttrSet",
        Request::Auth(command) => auth_operation_name(command),
        Request::ProtocolSet(_) => "ProtocolSet",
        Request::RevisionRaise(_) => "RevisionRaise",
        Request::Standby(_) => "Standby",
        Request::ClusterVersionSet(_) => "ClusterVersionSet",
        Request::DowngradeInfoSet(_) => "DowngradeInfoSet",
    }
}

fn auth_operation_name(command: &AuthCommand) -> &'static str {
    match command.request {
        Some(AuthRequest::Enable(_)) => "AuthEnable",
        Some(AuthRequest::Disable(_)) => "AuthDisable",
        Some(AuthRequest::Authenticate(_)) => "Authenticate",
        Some(AuthRequest::UserAdd(_)) => "AuthUserAdd",
        Some(AuthRequest::UserDelete(_)) => "AuthUserDelete",
        Some(AuthRequest::UserChangePassword(_)) => "AuthUserChangePassword",
        Some(AuthRequest::UserGrantRole(_)) => "AuthUserGrantRole",
        Some(AuthRequest::UserRevokeRole(_)) => "AuthUserRevokeRole",
        Some(AuthRequest::RoleAdd(_)) => "AuthRoleAdd",
        Some(AuthRequest::RoleDelete(_)) => "AuthRoleDelete",
        Some(AuthRequest::RoleGrantPermission(_)) => "AuthRoleGrantPermission",
        Some(AuthRequest::RoleRevokePermission(_)) => "AuthRoleRevokePermission",
        Some(AuthRequest::TokenRevoke(_)) => "TokenRevoke",
        Some(AuthRequest::PeerKeyUpdate(_)) => "PeerKeyUpdate",
        Some(AuthRequest::RootPasswordRotate(_)) => "RootPasswordRotate",
        None => "unknown",
    }
}

/// The fatal error for a command from a newer release. If the member skipped the command, its state
/// would diverge from its peers'.
fn unknown_command_error() -> Fatal {
    let text =
        "the log holds a command that only newer releases of Coracle know: start one of them";
    Fatal::Invariant(text.to_owned())
}

/// How many bytes a command may add to the backend. `NOSPACE` rejects it unless this is 0.
pub(crate) fn quota_cost(request: &Request) -> u64 {
    match request {
        Request::Put(put) => quota::put_cost(put),
        Request::Txn(txn) => quota::txn_cost(txn),
        Request::LeaseGrant(_) => quota::LEASE_COST,
        _ => 0,
    }
}

/// A response header with only the revision. The member that responds fills in the rest.
fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { revision, ..Default::default() })
}
