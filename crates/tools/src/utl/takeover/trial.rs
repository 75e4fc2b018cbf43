//! Applies etcd's last entries on trial, to give each the outcome that it has in etcd.
//!
//! Another member's database may already contain an entry, so both programs must agree about it.
//! They differ only in permissions and alarms. Where releases of etcd disagree with each other, the
//! outcome is unknown.

use std::sync::Arc;

use coracle_core::api::coraclepb::auth_command::Request as Auth;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::coraclepb::{Asker, AuthCommand, Command};
use coracle_core::api::etcdserverpb::TxnRequest;
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::apply::{Applier, Permit};
use coracle_core::auth::Identity;
use coracle_core::backend::{Backend, BackendOptions};
use coracle_core::cluster::Members;
use coracle_core::error::Error;
use coracle_core::platform::Disk;
use coracle_core::quota::Quota;
use coracle_core::watch::WatchOptions;

use super::Refusal;
use super::database::Facts;

/// Stores the effects of `repeated`, the database's last entry, and of the first `kept` of
/// `entries` in the imported database on `disk`. Removes the commands that fail from `entries`.
pub(super) fn run(
    disk: Arc<dyn Disk>,
    facts: &Facts,
    mut repeated: Option<Command>,
    entries: &mut [(u64, Option<Command>)],
    kept: usize,
) -> Result<(), Refusal> {
    // Loading all keys prolongs the time without writes.
    let stores = repeated.is_some() || kept > 0;
    if !stores && !entries.iter().any(|(_, command)| is_needed(command, facts)) {
        return Ok(());
    }
    let backend = Arc::new(Backend::open(
        disk,
        BackendOptions { trusts_disk: true, ..BackendOptions::default() },
    )?);
    let members = Arc::new(Members::open(backend.clone())?);
    let applier = Applier::open(backend.clone(), members, Quota::new(-1), WatchOptions::default())?;
    let mut commands = (facts.applied + 1..).zip(entries.iter_mut().map(|(_, command)| command));
    let batch = backend.batch();
    let revision = applier.store.current_revision();
    match settle(&applier, facts.applied, &mut repeated) {
        // A disputed request has changed nothing here, and etcd would not apply it again either.
        Ok(()) | Err(Refusal::Unsettled(_)) => {}
        Err(refusal) => return Err(refusal),
    }
    if applier.store.current_revision() > revision {
        tracing::warn!(index = facts.applied, "recovered a write that etcd had only in its log");
    }
    commands
        .by_ref()
        .take(kept)
        .try_for_each(|(index, command)| settle(&applier, index, command))?;
    batch.end();
    backend.flush()?;
    // This batch never ends, so none of its writes becomes durable.
    let _trial = backend.batch();
    commands.try_for_each(|(index, command)| settle(&applier, index, command))
}

/// Whether permissions or alarms matter for this entry, or for those next to it.
pub(super) fn is_needed(entry: &Option<Command>, facts: &Facts) -> bool {
    entry.as_ref().is_some_and(|command| {
        facts.restricts_requests
            || matches!(command.request, Some(Request::Auth(_) | Request::Alarm(_)))
    })
}

fn settle(applier: &Applier, index: u64, entry: &mut Option<Command>) -> Result<(), Refusal> {
    let Some(Command { request: Some(request), asker, .. }) = entry.take() else { return Ok(()) };
    let who = Identity::from_asker(asker);
    let permit = Permit { auth: &applier.auth, leases: &*applier.lessor, who: &who };
    let permitted = match &request {
        // etcd checks only the keys.
        Request::LeaseRevoke(lease) if applier.lessor.key_count(lease.id) == 0 => Ok(()),
        // Only later releases accept an administrator whose token is outdated.
        Request::LeaseRevoke(_)
            if applier.auth.is_enabled()
                && applier.auth.is_old(&who)
                && applier.auth.check_admin(&who).is_ok() =>
        {
            return Err(disputed(index));
        }
        request => permit.command(request),
    };
    let internal = Some(Asker { internal: true, ..Asker::default() });
    let command =
        Command { id: 0, request: Some(request.clone()), asker: internal, ..Command::default() };
    let outcome = if permitted.is_ok() {
        applier.apply_unawaited(index, command.clone())?
    } else {
        permitted.clone()
    };
    let is_disputed = match (&request, &outcome) {
        // DIFF-U1.
        (Request::Txn(txn), _) if permitted.is_err() => {
            let checked = always_checked(txn);
            checked != *txn && (checked == TxnRequest::default() || permit.txn(&checked).is_ok())
        }
        // DIFF-A1.
        (Request::Txn(txn), Err(Error::NoSpace)) => !txn
            .success
            .iter()
            .chain(&txn.failure)
            .any(|op| matches!(op.request, Some(Op::RequestPut(_)))),
        // DIFF-U3.
        (
            Request::Auth(AuthCommand { request: Some(Auth::RoleGrantPermission(_)) }),
            Err(Error::InvalidAuthMgmt),
        ) => true,
        _ => false,
    };
    *entry = outcome.is_ok().then_some(command);
    if is_disputed { Err(disputed(index)) } else { Ok(()) }
}

/// The parts of a transaction whose permissions every release of etcd checks.
fn always_checked(txn: &TxnRequest) -> TxnRequest {
    let mut txn = txn.clone();
    for branch in [&mut txn.success, &mut txn.failure] {
        branch.retain_mut(|op| {
            if let Some(Op::RequestPut(put)) = &mut op.request {
                (put.lease, put.prev_kv) = (0, false);
            }
            // Before 3.7, only the member with the waiting client runs the ranges.
            !matches!(op.request, Some(Op::RequestTxn(_) | Op::RequestRange(_)))
        });
    }
    txn
}

fn disputed(index: u64) -> Refusal {
    Refusal::Unsettled(format!(
        "entry {index} is only in its log, and some etcd releases permit that request while others \
         reject it"
    ))
}
