//! The part of a member's report on lost or endangered writes.

use coracle_api::console::{RaisedRevision, Recovery, StartupWait};
use coracle_core::api::coraclepb::Hello;
use coracle_core::node::{Node, RecoveryStatus};
use coracle_core::recovery::{RecoveryCause, RevisionRaise};

use crate::platform::NativePlatform;

pub(super) fn report(member: &Node) -> Recovery {
    let RecoveryStatus { last, outsiders, overwritten } = member.reporter().recovery_status();
    let wait = member.reporter().startup_wait();
    let wait = wait.map(|it| StartupWait { reason: it.to_string(), remedy: it.remedy().into() });
    let source = last.as_ref().and_then(|raise| raise.source).unwrap_or_default();
    let mut callers = NativePlatform::from_node(member).foreign_callers.list();
    // A listed member that was left out of a restore is reported as not responding.
    let peers = member.peer_ids();
    callers.retain(|hello| hello.cluster_id == source.cluster_id && !peers.contains(&hello.from));
    let describe = |hello: Hello| match hello.peer_urls.join(",") {
        urls if urls.is_empty() => format!("{:x}", hello.from),
        urls => urls,
    };
    let former_members = callers.into_iter().map(describe).collect();
    let last = last.filter(RevisionRaise::raises_revision).map(|raise| RaisedRevision {
        cause: raise.cause().describe().to_owned(),
        is_from_copy: raise.cause() == RecoveryCause::Copy,
        is_failover: raise.cause() == RecoveryCause::Failover,
        ago_ms: member.cluster_clock().cluster_time().saturating_sub(raise.unix_millis),
        former_revision: raise.former_revision,
        revision: raise.revision,
    });
    Recovery { wait, last, outsiders, former_members, overwritten }
}
