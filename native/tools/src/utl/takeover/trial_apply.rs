//! Trial-applies the tail of etcd's log, so that each entry has the same outcome as in etcd.
//!
//! Another member's database may already contain an entry, so etcd and Coracle must agree on its
//! outcome. They differ only in permissions and alarms. Where etcd's releases disagree with each
//! other, the outcome is unknown.

use std::sync::Arc;

use coracle_core::api::coraclepb::auth_command::Request as Auth;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::coraclepb::{AuthCommand, Command, Requester};
use coracle_core::api::etcdserverpb::TxnRequest;
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::identity::Identity;
use coracle_core::apply::{Authorizer, ReplicatedState};
use coracle_core::backend::{Backend, BackendOptions};
use coracle_core::cluster::Members;
use coracle_core::error::Error;
use coracle_core::platform::Disk;
use coracle_core::quota::Quota;
use coracle_core::watch::WatchOptions;

use super::Rejection;
use super::database::DatabaseMeta;

/// Applies `reapplied` (the database's last entry) and the first `kept` of `entries` durably to the
/// imported database on `disk`, and the rest as a dry run. Commands that fail become no-ops in
/// `entries`.
pub(super) fn run(
    disk: Arc<dyn Disk>,
    meta: &DatabaseMeta,
    mut reapplied: Option<Command>,
    entries: &mut [(u64, Option<Command>)],
    kept: usize,
) -> Result<(), Rejection> {
    // Skip the trial if possible, because loading all keys prolongs the downtime.
    let stores = reapplied.is_some() || kept > 0;
    if !stores && !entries.iter().any(|(_, command)| needs_trial(command, meta)) {
        return Ok(());
    }
    let backend = Arc::new(Backend::open(
        disk,
        BackendOptions { disk_detects_corruption: true, ..BackendOptions::default() },
    )?);
    let members = Arc::new(Members::open(backend.clone())?);
    let state =
        ReplicatedState::open(backend.clone(), members, Quota::new(-1), WatchOptions::default())?;
    let mut commands =
        (meta.applied_index + 1..).zip(entries.iter_mut().map(|(_, command)| command));
    let batch = backend.batch();
    let revision = state.store.current_revision();
    match apply_as_etcd(&state, meta.applied_index, &mut reapplied) {
        // Ignore a request on whose outcome etcd releases disagree: it has changed nothing here,
        // and etcd would not reapply it either.
        Ok(()) | Err(Rejection::NeedsEtcdRun(_)) => {}
        Err(rejection) => return Err(rejection),
    }
    if state.store.current_revision() > revision {
        tracing::warn!(
            index = meta.applied_index,
            "recovered a write that etcd had only in its log"
        );
    }
    commands
        .by_ref()
        .take(kept)
        .try_for_each(|(index, command)| apply_as_etcd(&state, index, command))?;
    batch.end();
    backend.flush()?;
    // This batch never ends, so none of its writes becomes durable.
    let _trial = backend.batch();
    commands.try_for_each(|(index, command)| apply_as_etcd(&state, index, command))
}

/// Whether this entry needs a trial, because permissions or alarms affect it or its neighbours.
pub(super) fn needs_trial(entry: &Option<Command>, meta: &DatabaseMeta) -> bool {
    entry.as_ref().is_some_and(|command| {
        meta.has_auth_or_alarm
            || matches!(command.request, Some(Request::Auth(_) | Request::Alarm(_)))
    })
}

fn apply_as_etcd(
    state: &ReplicatedState,
    index: u64,
    entry: &mut Option<Command>,
) -> Result<(), Rejection> {
    let Some(Command { request: Some(request), requester, .. }) = entry.take() else {
        return Ok(());
    };
    let who = Identity::from_requester(requester);
    let permit = Authorizer { auth: &state.auth, leases: &*state.lessor, who: &who };
    let permitted = match &request {
        // etcd checks permissions only for the lease's keys.
        Request::LeaseRevoke(lease) if state.lessor.key_count(lease.id) == 0 => Ok(()),
        // Only later etcd releases accept an administrator whose token is outdated.
        Request::LeaseRevoke(_)
            if state.auth.is_enabled()
                && state.auth.is_stale(&who)
                && state.auth.check_admin(&who).is_ok() =>
        {
            return Err(ambiguous_entry_error(index));
        }
        request => permit.check_command(request),
    };
    let internal = Some(Requester { internal: true, ..Requester::default() });
    let command = Command {
        id: 0,
        request: Some(request.clone()),
        requester: internal,
        ..Command::default()
    };
    let outcome = if permitted.is_ok() {
        state.apply_unawaited(index, command.clone())?
    } else {
        permitted.clone()
    };
    let is_disputed = match (&request, &outcome) {
        // etcd skips some permission checks in transactions (DIFF-U1).
        (Request::Txn(txn), _) if permitted.is_err() => {
            let checked = permission_checked_subset(txn);
            checked != *txn
                && (checked == TxnRequest::default() || permit.check_txn(&checked).is_ok())
        }
        // etcd accepts puts in nested transactions during `NOSPACE` (DIFF-A1).
        (Request::Txn(txn), Err(Error::NoSpace)) => !txn
            .success
            .iter()
            .chain(&txn.failure)
            .any(|op| matches!(op.request, Some(Op::RequestPut(_)))),
        // etcd accepts permissions with no key or an inverted range (DIFF-U3).
        (
            Request::Auth(AuthCommand { request: Some(Auth::RoleGrantPermission(_)) }),
            Err(Error::InvalidAuthMgmt),
        ) => true,
        _ => false,
    };
    *entry = outcome.is_ok().then_some(command);
    if is_disputed { Err(ambiguous_entry_error(index)) } else { Ok(()) }
}

/// The parts of a transaction whose permissions every release of etcd checks.
fn permission_checked_subset(txn: &TxnRequest) -> TxnRequest {
    let mut txn = txn.clone();
    for branch in [&mut txn.success, &mut txn.failure] {
        branch.retain_mut(|op| {
            if let Some(Op::RequestPut(put)) = &mut op.request {
                (put.lease, put.prev_kv) = (0, false);
            }
            // Before etcd 3.7, only the member that received the request executes its range
            // operations.
            !matches!(op.request, Some(Op::RequestTxn(_) | Op::RequestRange(_)))
        });
    }
    txn
}

fn ambiguous_entry_error(index: u64) -> Rejection {
    Rejection::NeedsEtcdRun(format!(
        "entry {index} is only in its log, and some etcd releases permit that request while others \
         reject it"
    ))
}
