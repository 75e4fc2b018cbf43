//! The part of a member's report on lost or endangered writes.

use coracle_api::console::{RaisedRevision, Recovery, StartupWait};
use coracle_core::node::{Node, RecoveryStatus};
use coracle_core::recovery::{RecoveryCause, RevisionRaise};

pub(super) fn report(member: &Node) -> Recovery {
    let RecoveryStatus { last, outsiders, overwritten } = member.reporter().recovery_status();
    let wait = member.reporter().startup_wait();
    let wait = wait.map(|it| StartupWait { reason: it.to_string(), remedy: it.remedy().into() });
    let last = last.filter(RevisionRaise::raises_revision).map(|raise| RaisedRevision {
        cause: raise.cause().describe().to_owned(),
        is_from_copy: raise.cause() == RecoveryCause::Copy,
        ago_ms: member.cluster_clock().cluster_time().saturating_sub(raise.unix_millis),
        former_revision: raise.former_revision,
        revision: raise.revision,
    });
    Recovery { wait, last, outsiders, overwritten }
}
