//! Keeps a cancelled read-only transaction from crashing etcd 3.5.0 to 3.5.6.
//!
//! Those releases panic if the client goes away during a range of such a transaction, and a timeout
//! or Ctrl-C can always cause that. With an empty nested transaction added, etcd executes it
//! through the Raft log instead, where nothing is cancelled.

use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::{RequestOp, TxnRequest, TxnResponse};

/// Whether the transaction has ranges, and nothing else.
pub(super) fn is_read_only(txn: &TxnRequest) -> bool {
    let mut operations = txn.success.iter().chain(&txn.failure).peekable();
    operations.peek().is_some()
        && operations.all(|operation| matches!(operation.request, Some(Request::RequestRange(_))))
}

pub(super) fn is_affected(version: &str) -> bool {
    let patch = version.strip_prefix("3.5.").and_then(|rest| rest.split('-').next()?.parse().ok());
    matches!(patch, Some(0..=6u32))
}

/// The branch to which the empty transaction was added.
pub(super) struct Padding {
    is_in_success: bool,
}

impl Padding {
    /// Pads the shorter branch, because `--max-txn-ops` limits the longer one.
    pub(super) fn add(txn: &mut TxnRequest) -> Padding {
        let is_in_success = txn.success.len() < txn.failure.len();
        let branch = if is_in_success { &mut txn.success } else { &mut txn.failure };
        branch.push(RequestOp { request: Some(Request::RequestTxn(TxnRequest::default())) });
        Padding { is_in_success }
    }

    pub(super) fn remove(self, response: &mut TxnResponse) {
        if response.succeeded == self.is_in_success {
            response.responses.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_etcd_3_5_0_to_3_5_6_is_affected() {
        assert!(["3.5.0-rc.1", "3.5.1", "3.5.6"].into_iter().all(is_affected));
        assert!(!["3.4.23", "3.5.7", "3.5.16", "3.7.1", ""].into_iter().any(is_affected));
    }
}
