//! Reads the items that `diff` compares, in batches and ordered by name.

use std::collections::VecDeque;

use bytes::Bytes;
use coracle_core::api::authpb::{Role, User};
use coracle_core::api::coraclepb::LeaseRecord;
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::apply::ReplicatedState;
use coracle_core::backend::{Bucket, Pager};
use coracle_core::mvcc::RangeCursor;
use prost::Message;
use serde::Serialize;

use crate::utl::Failure;

/// Approximately how many bytes of keys and values are read at a time.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ItemKind {
    Key,
    Lease,
    User,
    Role,
    /// The revision, and whether authentication is enabled.
    Store,
}

impl ItemKind {
    pub(super) const ALL: [ItemKind; 5] =
        [ItemKind::Key, ItemKind::Lease, ItemKind::User, ItemKind::Role, ItemKind::Store];
}

/// A key, lease, user or role, or the store itself. Items of the same kind have the same fields, in
/// the same order.
pub(super) struct Item {
    /// The key, or the user's or role's name. For a lease, the bytes of its ID.
    pub(super) name: Bytes,
    pub(super) fields: Vec<Field>,
}

#[derive(PartialEq)]
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) content: FieldValue,
}

#[derive(PartialEq)]
pub(super) enum FieldValue {
    Number(i64),
    Lease(i64),
    Bool(bool),
    /// A key's value, which is printed only with `--values`.
    Value(Bytes),
    /// Data that is compared but never printed, such as a password hash.
    Hidden(Bytes),
}

enum ItemCursor {
    Keys(Box<RangeCursor>),
    Records { pages: Pager, decode: fn(Bytes) -> Result<Vec<Field>, prost::DecodeError> },
    Exhausted,
}

pub(super) struct ItemReader<'a> {
    state: &'a ReplicatedState,
    cursor: ItemCursor,
    batch: VecDeque<Item>,
}

impl ItemReader<'_> {
    pub(super) fn new(
        state: &ReplicatedState,
        subject: ItemKind,
    ) -> Result<ItemReader<'_>, Failure> {
        let records =
            |bucket, decode| ItemCursor::Records { pages: Pager::new(bucket, ""), decode };
        let mut batch = VecDeque::new();
        let cursor = match subject {
            ItemKind::Key => {
                let zero = Bytes::from_static(&[0]);
                let all = RangeRequest { key: zero.clone(), range_end: zero, ..Default::default() };
                let cursor = RangeCursor::open(&state.store, all, BATCH_BYTES);
                ItemCursor::Keys(Box::new(cursor.map_err(Failure::error)?))
            }
            ItemKind::Lease => records(Bucket::Lease, lease_fields),
            ItemKind::User => records(Bucket::AuthUsers, user_fields),
            ItemKind::Role => records(Bucket::AuthRoles, role_fields),
            ItemKind::Store => {
                batch.push_back(store_item(state));
                ItemCursor::Exhausted
            }
        };
        Ok(ItemReader { state, cursor, batch })
    }

    /// The next item; `None` at the end.
    pub(super) fn peek(&mut self) -> Result<Option<&Item>, Failure> {
        while self.batch.is_empty() {
            match &mut self.cursor {
                ItemCursor::Keys(cursor) => match cursor.next(&self.state.store) {
                    Some(read) => {
                        self.batch
                            .extend(read?.map_err(Failure::error)?.kvs.into_iter().map(key_item));
                    }
                    None => self.cursor = ItemCursor::Exhausted,
                },
                ItemCursor::Records { pages, decode } => {
                    for (name, record) in pages.next(&*self.state.backend)? {
                        let fields = decode(record).map_err(Failure::error)?;
                        self.batch.push_back(Item { name, fields });
                    }
                    if self.batch.is_empty() {
                        self.cursor = ItemCursor::Exhausted;
                    }
                }
                ItemCursor::Exhausted => break,
            }
        }
        Ok(self.batch.front())
    }

    /// Removes the item that [`ItemReader::peek`] has returned.
    pub(super) fn take(&mut self) -> Option<Item> {
        self.batch.pop_front()
    }
}

fn field(name: &'static str, content: FieldValue) -> Field {
    Field { name, content }
}

fn key_item(kv: KeyValue) -> Item {
    let fields = vec![
        field("value", FieldValue::Value(kv.value)),
        field("create_revision", FieldValue::Number(kv.create_revision)),
        field("mod_revision", FieldValue::Number(kv.mod_revision)),
        field("version", FieldValue::Number(kv.version)),
        field("lease", FieldValue::Lease(kv.lease)),
    ];
    Item { name: kv.key, fields }
}

/// A lease's fields. The remaining TTL is left out, because it differs between healthy members that
/// were migrated from etcd.
fn lease_fields(record: Bytes) -> Result<Vec<Field>, prost::DecodeError> {
    Ok(vec![field("ttl", FieldValue::Number(LeaseRecord::decode(record)?.ttl))])
}

fn user_fields(record: Bytes) -> Result<Vec<Field>, prost::DecodeError> {
    let user = User::decode(record)?;
    let roles = User { roles: user.roles, ..User::default() };
    let has_no_password = user.options.is_some_and(|options| options.no_password);
    Ok(vec![
        field("password_hash", FieldValue::Hidden(user.password)),
        field("roles", FieldValue::Hidden(roles.encode_to_vec().into())),
        field("no_password", FieldValue::Bool(has_no_password)),
    ])
}

fn role_fields(record: Bytes) -> Result<Vec<Field>, prost::DecodeError> {
    // Encoded again, so that the result does not depend on which program wrote the record.
    Ok(vec![field("permissions", FieldValue::Hidden(Role::decode(record)?.encode_to_vec().into()))])
}

fn store_item(state: &ReplicatedState) -> Item {
    let fields = vec![
        field("revision", FieldValue::Number(state.store.current_revision())),
        field("authentication", FieldValue::Bool(state.auth.is_enabled())),
    ];
    Item { name: Bytes::new(), fields }
}
