//! The documented responses to requests that cannot be sent to etcd 3.5.1.
//!
//! `docs/differences.md` lists every case under the same `DIFF-` label.

use coracle_core::api::etcdserverpb::*;

use super::operation::{Operation, Outcome};

/// The documented response to `operation` on a store at `revision`; `None` if the operation can be
/// sent to etcd 3.5.1.
///
/// DIFF-S1: etcd 3.5.1 does not check sort options, and an unknown sort target crashes it. Newer
/// releases check first whether the key is empty. DIFF-W3: etcd 3.5.1 accepts negative start
/// revisions of watches.
pub fn response(operation: &Operation, revision: i64) -> Option<Outcome> {
    let message = match operation {
        Operation::Range(request) if is_unknown_sort(request) => match request.key.is_empty() {
            true => "etcdserver: key is not provided",
            false => "etcdserver: invalid sort option",
        },
        Operation::Txn(request) if has_unknown_sort(request) => "etcdserver: invalid sort option",
        Operation::WatchCreate { request, .. } if request.start_revision < 0 => {
            let header = ResponseHeader { cluster_id: 1, member_id: 1, revision, raft_term: 1 };
            return Some(Outcome::Watch(WatchResponse {
                header: Some(header),
                watch_id: -1,
                created: true,
                canceled: true,
                cancel_reason: "etcdserver: mvcc: required revision has been compacted".to_string(),
                ..Default::default()
            }));
        }
        _ => return None,
    };
    Some(Outcome::Error { code: tonic::Code::InvalidArgument as i32, message: message.to_string() })
}

fn is_unknown_sort(request: &RangeRequest) -> bool {
    range_request::SortOrder::try_from(request.sort_order).is_err()
        || range_request::SortTarget::try_from(request.sort_target).is_err()
}

/// Whether the transaction contains a range with an unknown sort option. The generator puts such a
/// range only into transactions without other operations.
fn has_unknown_sort(request: &TxnRequest) -> bool {
    request.success.iter().any(|operation| match &operation.request {
        Some(request_op::Request::RequestRange(range)) => is_unknown_sort(range),
        _ => false,
    })
}
