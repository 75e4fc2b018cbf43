//! Records which log entries were rejected, so that a backup can omit their values and passwords.
//!
//! Only `apply` knows whether a command is permitted, and the entry may be uploaded much later, by
//! any member. So every member stores one bit per entry, atomically with its applied state.
//!
//! A record covers a *block* of consecutive entries. Its value is the format number, the block's
//! number and a bitmap without trailing zero bytes. The records form a ring, which bounds their
//! total size to 9 MB.

use bytes::Bytes;
use prost::Message;

use crate::api::coraclepb::auth_command::Request as AuthRequest;
use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::{AuthCommand, Command};
use crate::backend::{Backend, Bucket};
use crate::error::Fatal;

/// The key prefix in the `meta` bucket. A restore drops these records, because it starts a new log.
const PREFIX: &[u8] = b"rejections/";
const FORMAT: u8 = 1;
const BLOCK_ENTRIES: u64 = 4_096;
const RING_BLOCKS: u64 = 16_384;
/// The number of entries after which a record is reused: far more than a log retains by default.
#[cfg(test)]
pub(super) const RING_ENTRIES: u64 = BLOCK_ENTRIES * RING_BLOCKS;

/// Whether `request` may contain a value or a password hash. Such a request changes nothing if it
/// fails, so a no-op can replace it.
pub(crate) fn may_hold_secret(request: &Request) -> bool {
    use AuthRequest::{RootPasswordRotate, UserAdd, UserChangePassword};
    matches!(
        request,
        Request::Put(_)
            | Request::Txn(_)
            | Request::Auth(AuthCommand {
                request: Some(UserAdd(_) | UserChangePassword(_) | RootPasswordRotate(_))
            })
    )
}

struct Block {
    number: u64,
    bitmap: Vec<u8>,
}

impl Block {
    /// Loads the block with the entry `index`. `None` if a later block has taken its record.
    fn load(backend: &Backend, index: u64) -> Result<Option<Block>, Fatal> {
        let number = index / BLOCK_ENTRIES;
        let record = backend.get(Bucket::Meta, &key(number))?.unwrap_or_default();
        let content = match record.split_first() {
            None => &[][..],
            Some((&FORMAT, content)) => content,
            // To skip the record would put rejected values into the backup.
            Some((&format, _)) => {
                let file = "the database's record of rejected entries".to_owned();
                return Err(Fatal::Newer { file, format: format.into(), known: FORMAT.into() });
            }
        };
        let bitmap = match content.split_first_chunk() {
            Some((stored, _)) if u64::from_be_bytes(*stored) > number => return Ok(None),
            Some((stored, bitmap)) if u64::from_be_bytes(*stored) == number => bitmap.to_vec(),
            _ => Vec::new(),
        };
        Ok(Some(Block { number, bitmap }))
    }

    fn contains(&self, index: u64) -> bool {
        self.bitmap.get(byte_of(index)).is_some_and(|byte| byte & bit_of(index) != 0)
    }

    fn insert(&mut self, index: u64) {
        self.bitmap.resize(self.bitmap.len().max(byte_of(index) + 1), 0);
        self.bitmap[byte_of(index)] |= bit_of(index);
    }
}

fn byte_of(index: u64) -> usize {
    (index % BLOCK_ENTRIES / 8) as usize
}

fn bit_of(index: u64) -> u8 {
    1 << (index % 8)
}

fn key(block: u64) -> Bytes {
    [PREFIX, &((block % RING_BLOCKS) as u16).to_be_bytes()].concat().into()
}

pub(super) fn record(backend: &Backend, index: u64) -> Result<(), Fatal> {
    if let Some(mut block) = Block::load(backend, index)? {
        block.insert(index);
        let record = [&[FORMAT][..], &block.number.to_be_bytes(), &block.bitmap].concat();
        backend.put(Bucket::Meta, key(block.number), record.into());
    }
    Ok(())
}

/// See [`Timeline::redact_rejected`](super::Timeline::redact_rejected).
pub(super) fn redact(
    backend: &Backend,
    first_index: u64,
    commands: Vec<Bytes>,
) -> Result<Vec<Bytes>, Fatal> {
    let (mut redacted, mut block) = (Vec::with_capacity(commands.len()), None);
    for (command, index) in commands.into_iter().zip(first_index..) {
        if index == first_index || index.is_multiple_of(BLOCK_ENTRIES) {
            block = Block::load(backend, index)?;
        }
        let Some(block) = &block else { break };
        redacted.push(if block.contains(index) { to_no_op(command) } else { command });
    }
    Ok(redacted)
}

/// Keeps the command's ID and timestamp, which identify its position in the backup.
fn to_no_op(encoded: Bytes) -> Bytes {
    let Command { id, unix_millis, .. } = Command::decode(encoded).unwrap_or_default();
    let request = Some(Request::LeaseCheckpoint(Default::default()));
    Command { id, unix_millis, request, ..Command::default() }.encode_to_vec().into()
}
