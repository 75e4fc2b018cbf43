//! Builds and inspects etcd's messages, for the store and its clients alike.

use bytes::Bytes;

use crate::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::etcdserverpb::request_op::Request;
use crate::etcdserverpb::response_op::Response;
use crate::etcdserverpb::{Compare, RequestOp, ResponseHeader, ResponseOp};
use crate::mvccpb::KeyValue;

/// Decodes only the header, which is the first field of etcd's responses.
#[derive(prost::Message)]
pub struct HeaderOnly {
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

impl Compare {
    /// A compare that holds if the key has the `expected` revision, version, value or lease. The
    /// revisions of a missing key are 0.
    pub fn equal(key: impl Into<Bytes>, expected: TargetUnion) -> Compare {
        let target = match expected {
            TargetUnion::Version(_) => CompareTarget::Version,
            TargetUnion::CreateRevision(_) => CompareTarget::Create,
            TargetUnion::ModRevision(_) => CompareTarget::Mod,
            TargetUnion::Value(_) => CompareTarget::Value,
            TargetUnion::Lease(_) => CompareTarget::Lease,
        };
        Compare {
            result: CompareResult::Equal.into(),
            target: target.into(),
            key: key.into(),
            range_end: Bytes::new(),
            target_union: Some(expected),
        }
    }
}

impl From<Request> for RequestOp {
    fn from(request: Request) -> RequestOp {
        RequestOp { request: Some(request) }
    }
}

impl ResponseOp {
    /// The first key that the operation has read; `None` also if it is not a range.
    pub fn into_first_kv(self) -> Option<KeyValue> {
        match self.response {
            Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
            _ => None,
        }
    }

    /// Whether the operation has changed a key.
    pub fn has_written(&self) -> bool {
        match &self.response {
            Some(Response::ResponsePut(_)) => true,
            Some(Response::ResponseDeleteRange(response)) => response.deleted > 0,
            Some(Response::ResponseTxn(txn)) => txn.responses.iter().any(ResponseOp::has_written),
            Some(Response::ResponseRange(_)) | None => false,
        }
    }
}
