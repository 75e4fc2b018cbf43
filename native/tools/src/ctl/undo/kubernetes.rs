//! Extracts a Kubernetes object's UID and owner references from a stored value.

use bytes::Bytes;
use prost::Message;
use serde::Deserialize;

/// The magic prefix of a Kubernetes object stored as protobuf. Custom resources are stored as JSON.
const MAGIC: &[u8] = b"k8s\0";

#[derive(Message)]
struct Envelope {
    #[prost(bytes = "bytes", tag = "2")]
    raw: Bytes,
}

#[derive(Message, Deserialize)]
struct Object {
    #[prost(message, optional, tag = "1")]
    metadata: Option<ObjectMeta>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ObjectMeta {
    #[prost(string, tag = "5")]
    pub(super) uid: String,
    /// Present while the object waits for its finalizers.
    #[prost(int64, optional, tag = "10")]
    deletion_grace_period_seconds: Option<i64>,
    #[prost(message, repeated, tag = "13")]
    pub(super) owner_references: Vec<OwnerReference>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
pub(super) struct OwnerReference {
    #[prost(string, tag = "4")]
    pub(super) uid: String,
}

impl ObjectMeta {
    /// Parses a Kubernetes object's metadata. Returns `None` for other values, and for objects that
    /// the API server has encrypted.
    pub(super) fn from_value(value: &Bytes) -> Option<ObjectMeta> {
        let object = if value.starts_with(MAGIC) {
            Object::decode(Envelope::decode(value.slice(MAGIC.len()..)).ok()?.raw).ok()?
        } else {
            serde_json::from_slice(value).ok()?
        };
        object.metadata.filter(|metadata| !metadata.uid.is_empty())
    }

    pub(super) fn is_being_deleted(&self) -> bool {
        self.deletion_grace_period_seconds.is_some()
    }
}
