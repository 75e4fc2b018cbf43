//! What the rules about recovery share: the deadline, and the errors that a client kept getting.

use super::{Finding, Row};
use crate::history::{History, RunId};
use crate::record::{Micros, SECOND};

/// How long a client has to recover after the fault is healed.
pub(super) const RECOVERY_TIMEOUT: Micros = 15 * SECOND;

#[derive(Default)]
pub(super) struct RecoveryTally {
    pub(super) recovered: usize,
    pub(super) findings: Vec<Finding>,
    pub(super) is_pending: bool,
}

/// Something that a run lost at `at`, and must restore within `timeout` of the fault's end.
#[derive(Clone, Copy)]
pub(super) struct Loss {
    pub(super) run: RunId,
    pub(super) at: Micros,
    pub(super) timeout: Micros,
}

impl Loss {
    pub(super) fn new(run: RunId, at: Micros) -> Loss {
        Loss { run, at, timeout: RECOVERY_TIMEOUT }
    }
}

impl RecoveryTally {
    /// `finding` gets the time until which the loss lasted.
    ///
    /// A recovery after the deadline does not count, because a later fault may have caused it. A
    /// run that exits in time is not reported here: it restarts from scratch, which `exit` judges.
    pub(super) fn add(
        &mut self,
        history: &History,
        loss: Loss,
        recovered_at: Option<Micros>,
        finding: impl FnOnce(Micros) -> Finding,
    ) {
        let end = recovered_at.unwrap_or(Micros::MAX).min(history.run_end_time(loss.run));
        if history.longest_rest(loss.at, end) >= loss.timeout {
            self.findings.push(with_rejections(history, loss, finding(end)));
        } else if recovered_at.is_some() {
            self.recovered += 1;
        } else {
            self.is_pending |= history.runs[loss.run].exit.is_none();
        }
    }
}

/// Adds the error that the run still got after the fault, and replaces advice to retry.
fn with_rejections(history: &History, loss: Loss, mut finding: Finding) -> Finding {
    let is_late = |at: Micros| at > loss.at && history.is_fault_free(at);
    let failed = history.calls.iter().filter(|call| call.run == loss.run && call.error().is_some());
    let failed = failed.filter(|call| is_late(call.began_at)).map(|it| Row::for_call(history, it));
    let watches = history.rejected_watches.iter();
    let watches = watches.filter(|it| history.calls[it.call].run == loss.run && is_late(it.at));
    let watches = watches.map(|it| Row {
        at: it.at,
        ..Row::for_call(history, &history.calls[it.call]).with_result(&it.reason)
    });
    let rejections = Vec::from_iter(failed.chain(watches));
    let Some(last) = rejections.iter().max_by_key(|row| row.at) else { return finding };
    let count = rejections.iter().filter(|row| row.result == last.result).count();
    if is_about_a_token(&last.result) {
        finding.fix = "when a request fails because of its token, authenticate again and retry";
    } else if count < 3 {
        return finding;
    } else if last.result.contains("lease not found") {
        finding.fix = "when a request reports that its lease is gone, grant a new one";
    }
    let requests = crate::pluralize(count, "later request", "later requests");
    finding.explanation.push(format!("{requests} failed with {:?}", last.result));
    finding.evidence.push(last.clone());
    finding
}

pub(super) fn is_about_a_token(error: &str) -> bool {
    ["invalid auth token", "user name is empty", "auth store is old"]
        .iter()
        .any(|it| error.contains(it))
}
