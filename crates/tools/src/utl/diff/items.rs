//! Reads what `diff` compares, piece by piece and ordered by name.

use std::collections::VecDeque;

use bytes::Bytes;
use coracle_core::api::authpb::{Role, User};
use coracle_core::api::coraclepb::LeaseRecord;
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::apply::Applier;
use coracle_core::backend::{Bucket, Pages};
use coracle_core::mvcc::RangeCursor;
use prost::Message;
use serde::Serialize;

use crate::utl::Failure;

/// Approximately how many bytes of keys and values are read at a time.
const PIECE_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Subject {
    Key,
    Lease,
    User,
    Role,
    /// The revision, and whether authentication is enabled.
    Store,
}

impl Subject {
    pub(super) const ALL: [Subject; 5] =
        [Subject::Key, Subject::Lease, Subject::User, Subject::Role, Subject::Store];
}

/// Items of the same subject have the same fields, in the same order.
pub(super) struct Item {
    /// For a lease, the bytes of its ID.
    pub(super) name: Bytes,
    pub(super) fields: Vec<Field>,
}

#[derive(PartialEq)]
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) content: Content,
}

#[derive(PartialEq)]
pub(super) enum Content {
    Number(i64),
    Lease(i64),
    Switch(bool),
    /// Printed only on request.
    Value(Bytes),
    /// Never printed.
    Hidden(Bytes),
}

enum Cursor {
    Keys(Box<RangeCursor>),
    Records { pages: Pages, decode: fn(Bytes) -> Result<Vec<Field>, prost::DecodeError> },
    Ended,
}

pub(super) struct Items<'a> {
    state: &'a Applier,
    cursor: Cursor,
    piece: VecDeque<Item>,
}

impl Items<'_> {
    pub(super) fn new(state: &Applier, subject: Subject) -> Result<Items<'_>, Failure> {
        let records = |bucket, decode| Cursor::Records { pages: Pages::new(bucket, ""), decode };
        let mut piece = VecDeque::new();
        let cursor = match subject {
            Subject::Key => {
                let zero = Bytes::from_static(&[0]);
                let all = RangeRequest { key: zero.clone(), range_end: zero, ..Default::default() };
                let cursor = RangeCursor::open(&state.store, all, PIECE_BYTES);
                Cursor::Keys(Box::new(cursor.map_err(Failure::error)?))
            }
            Subject::Lease => records(Bucket::Lease, lease),
            Subject::User => records(Bucket::AuthUsers, user),
            Subject::Role => records(Bucket::AuthRoles, role),
            Subject::Store => {
                piece.push_back(store(state));
                Cursor::Ended
            }
        };
        Ok(Items { state, cursor, piece })
    }

    /// The next item; `None` at the end.
    pub(super) fn peek(&mut self) -> Result<Option<&Item>, Failure> {
        while self.piece.is_empty() {
            match &mut self.cursor {
                Cursor::Keys(cursor) => match cursor.next(&self.state.store) {
                    Some(read) => {
                        self.piece.extend(read?.map_err(Failure::error)?.kvs.into_iter().map(key));
                    }
                    None => self.cursor = Cursor::Ended,
                },
                Cursor::Records { pages, decode } => {
                    for (name, record) in pages.next(&*self.state.backend)? {
                        let fields = decode(record).map_err(Failure::error)?;
                        self.piece.push_back(Item { name, fields });
                    }
                    if self.piece.is_empty() {
                        self.cursor = Cursor::Ended;
                    }
                }
                Cursor::Ended => break,
            }
        }
        Ok(self.piece.front())
    }

    /// Removes the item that [`Items::peek`] has returned.
    pub(super) fn take(&mut self) -> Option<Item> {
        self.piece.pop_front()
    }
}

fn field(name: &'static str, content: Content) -> Field {
    Field { name, content }
}

fn key(kv: KeyValue) -> Item {
    let fields = vec![
        field("value", Content::Value(kv.value)),
        field("create_revision", Content::Number(kv.create_revision)),
        field("mod_revision", Content::Number(kv.mod_revision)),
        field("version", Content::Number(kv.version)),
        field("lease", Content::Lease(kv.lease)),
    ];
    Item { name: kv.key, fields }
}

/// The remaining time is left out, because it differs between healthy members that were etcd's.
fn lease(record: Bytes) -> Result<Vec<Field>, prost::DecodeError> {
    Ok(vec![field("ttl", Content::Number(LeaseRecord::decode(record)?.ttl))])
}

fn user(record: Bytes) -> Result<Vec<Field>, prost::DecodeError> {
    let user = User::decode(record)?;
    let roles = User { roles: user.roles, ..User::default() };
    let has_no_password = user.options.is_some_and(|options| options.no_password);
    Ok(vec![
        field("password_hash", Content::Hidden(user.password)),
        field("roles", Content::Hidden(roles.encode_to_vec().into())),
        field("no_password", Content::Switch(has_no_password)),
    ])
}

fn role(record: Bytes) -> Result<Vec<Field>, prost::DecodeError> {
    // Encoded again, so that the result does not depend on which program wrote the record.
    Ok(vec![field("permissions", Content::Hidden(Role::decode(record)?.encode_to_vec().into()))])
}

fn store(state: &Applier) -> Item {
    let fields = vec![
        field("revision", Content::Number(state.store.current_revision())),
        field("authentication", Content::Switch(state.auth.is_enabled())),
    ];
    Item { name: Bytes::new(), fields }
}
