//! Random operations that favour edge cases of etcd's behaviour.
//!
//! A sequence consists of *rounds*: about sixty random operations (reads, writes, leases, watches),
//! then one [`Operation::Settle`], and then the operations whose results can only be compared after
//! every watcher has received its events: cancellations, progress requests and compactions. Waiting
//! for watchers takes etcd up to 100 ms, so it happens once per round.
//!
//! Most requests are valid. Keys come from a small set, so that operations often touch the same
//! ones, and about one request in four contains something that etcd rejects. No result may depend
//! on time: a lease outlives its sequence, or the next operation revokes it.

mod kv;
mod lease;
mod txn;
mod watch;

pub use watch::STREAMS;

use std::collections::VecDeque;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::alarm_request::AlarmAction;
use coracle_core::api::etcdserverpb::*;

use super::model::Model;
use super::operation::{OWN_PEER_URL, Operation};
use super::rng::Rng;

/// The number of random operations in a round, before its `Operation::Settle`.
const ROUND_OPERATIONS: usize = 60;
/// Member ids that do not exist in the cluster.
const UNKNOWN_MEMBERS: [u64; 3] = [1, 0xdead_beef, u64::MAX];

/// Keys that programs might treat specially: the lowest and highest bytes, prefixes of each other,
/// and text in Latin-1, in UTF-8 and in neither.
const SPECIAL_KEYS: [&[u8]; 18] = [
    b"\0",
    b"\0\x01",
    b"a",
    b"a\0",
    b"a\0b",
    b"a/",
    b"a/b",
    b"a/b/c",
    b"a/c",
    b"a\xff",
    b"b",
    b"b/\xff",
    b"b/\xff\xff",
    b"caf\xc3\xa9",
    b"\xc3\x28",
    b"\xe9t\xe9",
    b"\xff",
    b"\xff\xff",
];
/// The number of plain keys `k00`, `k01`, …, in addition to the special ones.
const PLAIN_KEYS: usize = 16;

/// Whether both servers store the same bytes in the sequence of `seed`, so that hashes can be
/// compared.
pub fn hashes_comparable(seed: u64) -> bool {
    seed.is_multiple_of(2)
}

/// A source of random operations.
pub struct Generator {
    rng: Rng,
    keys: Vec<Bytes>,
    /// Queued operations, which are returned in order before any random one.
    queue: VecDeque<Operation>,
    /// Whether keys are attached to leases with server-assigned ids. These ids differ between the
    /// servers and are part of the stored values, so HashKV can be compared only without them.
    attach_server_lease_ids: bool,
    /// The number of random operations so far in this round.
    random_operations: usize,
}

impl Generator {
    /// Creates a generator seeded with `seed`.
    pub fn new(seed: u64) -> Generator {
        let mut keys: Vec<Bytes> = SPECIAL_KEYS.iter().map(|key| Bytes::from_static(key)).collect();
        keys.extend((0..PLAIN_KEYS).map(|number| Bytes::from(format!("k{number:02}"))));
        Generator {
            rng: Rng::new(seed),
            keys,
            queue: VecDeque::new(),
            attach_server_lease_ids: !hashes_comparable(seed),
            random_operations: 0,
        }
    }

    /// Generates the next operation; `model` is the state after the operations so far.
    pub fn next(&mut self, model: &Model) -> Operation {
        if let Some(operation) = self.queue.pop_front() {
            return operation;
        }
        if self.random_operations == ROUND_OPERATIONS {
            self.random_operations += 1;
            return Operation::Settle;
        }
        if self.random_operations > ROUND_OPERATIONS {
            self.random_operations = 0;
            return self.post_settle_operations(model);
        }
        self.random_operations += 1;
        // range, put, delete, txn, lease, watch, cluster, maintenance, alarm window
        match self.rng.weighted(&[260, 225, 72, 200, 155, 122, 130, 48, 8]) {
            0 => Operation::Range(self.range(model)),
            1 => Operation::Put(self.put(model)),
            2 => Operation::DeleteRange(self.delete_range()),
            3 => Operation::Txn(self.txn(model)),
            4 => self.lease(model),
            5 => self.watch_create(model),
            6 => self.membership_operation(),
            7 => self.maintenance(model),
            _ => self.alarm_window(model),
        }
    }

    /// Generates the operations that follow `Operation::Settle`, because their results would
    /// otherwise depend on undelivered events.
    fn post_settle_operations(&mut self, model: &Model) -> Operation {
        self.queue_watch_control(model);
        for _ in 0..2 {
            let compaction = self.compaction(model);
            self.queue.push_back(compaction);
        }
        Operation::LeaseLeases
    }

    fn compaction(&mut self, model: &Model) -> Operation {
        let revision = match self.rng.weighted(&[50, 15, 15, 10, 10]) {
            0 => self.rng.between(model.compacted + 1, model.revision),
            1 => self.rng.between(1, model.compacted.max(1)),
            2 => model.revision + self.rng.between(1, 100),
            3 => 0,
            _ => -self.rng.between(1, 5),
        };
        let physical = self.rng.percent(50);
        Operation::Compact(CompactionRequest { revision, physical })
    }

    fn key(&mut self) -> Bytes {
        self.rng.pick(&self.keys).clone()
    }

    /// A key that probably exists.
    fn existing_key(&mut self, model: &Model) -> Bytes {
        if model.keys.is_empty() {
            return self.key();
        }
        let index = self.rng.below(model.keys.len());
        model.keys.iter().nth(index).cloned().unwrap_or_default()
    }

    /// A value: mostly short, sometimes empty, binary or a few KiB long.
    fn value(&mut self) -> Bytes {
        match self.rng.weighted(&[10, 50, 20, 15, 5]) {
            0 => Bytes::new(),
            1 => Bytes::from(format!("v{}", self.rng.below(10))),
            2 => Bytes::from_static(b"\0\xff\0"),
            3 => {
                let length = self.rng.below(24);
                (0..length).map(|_| self.rng.next_u64() as u8).collect()
            }
            _ => vec![b'x'; self.rng.below(4096)].into(),
        }
    }

    /// A revision: current, past, compacted or future.
    fn revision(&mut self, model: &Model) -> i64 {
        match self.rng.weighted(&[55, 28, 6, 5, 6]) {
            0 => 0,
            1 => self.rng.between(model.compacted.max(1), model.revision),
            2 => self.rng.between(1, model.compacted.max(1)),
            3 => model.revision + self.rng.between(1, 1000),
            _ => -self.rng.between(1, 5),
        }
    }

    /// Membership requests that a single member rejects, or that change nothing.
    fn membership_operation(&mut self) -> Operation {
        let id = *self.rng.pick(&UNKNOWN_MEMBERS);
        let peer_urls = vec![match self.rng.below(4) {
            0 => "localhost:2380".to_string(),
            1 => "ftp://127.0.0.1:2380".to_string(),
            2 => "http://127.0.0.1".to_string(),
            _ => "http://127.0.0.1:2380/path".to_string(),
        }];
        match self.rng.below(7) {
            0 => Operation::MemberList(MemberListRequest { linearizable: self.rng.percent(50) }),
            1 => Operation::MemberAdd(MemberAddRequest {
                peer_ur_ls: peer_urls,
                is_learner: self.rng.percent(30),
            }),
            2 => Operation::MemberAdd(MemberAddRequest {
                peer_ur_ls: vec![OWN_PEER_URL.to_string()],
                is_learner: self.rng.percent(30),
            }),
            3 => Operation::MemberRemove(MemberRemoveRequest { id }),
            // etcd looks for the member first and checks the URLs of an update afterwards.
            4 => Operation::MemberUpdate(MemberUpdateRequest { id, peer_ur_ls: peer_urls }),
            5 => Operation::MemberPromote(MemberPromoteRequest { id }),
            _ => Operation::MoveLeader(MoveLeaderRequest { target_id: id }),
        }
    }

    fn maintenance(&mut self, model: &Model) -> Operation {
        match self.rng.weighted(&[40, 40, 1, 19]) {
            0 => {
                let revision = match self.rng.below(4) {
                    0 => model.revision + self.rng.between(1, 10),
                    1 if model.compacted > 1 => self.rng.between(1, model.compacted - 1),
                    _ => 0,
                };
                // Since 3.5.7, etcd stores the hashes of compactions (DIFF-H2).
                let revision = if model.compactions.contains(&revision) { 0 } else { revision };
                Operation::HashKv(HashKvRequest { revision })
            }
            1 => Operation::Status,
            2 => Operation::Defragment,
            _ => Operation::Alarm { action: AlarmAction::Get, alarm: AlarmType::None },
        }
    }

    /// Queues an alarm activation, some writes while the alarm is active, and a request that
    /// disarms it.
    fn alarm_window(&mut self, model: &Model) -> Operation {
        let alarm = *self.rng.pick(&[AlarmType::Nospace, AlarmType::Corrupt]);
        for _ in 0..8 {
            let operation = match self.rng.below(6) {
                0 | 1 => Operation::Put(self.valid_put()),
                2 => Operation::DeleteRange(self.delete_range()),
                3 => Operation::Txn(self.flat_txn(model)),
                4 => Operation::LeaseGrant(self.lease_grant(model)),
                _ => Operation::Range(self.range(model)),
            };
            self.queue.push_back(operation);
        }
        self.queue.push_back(Operation::Alarm { action: AlarmAction::Get, alarm: AlarmType::None });
        self.queue.push_back(Operation::Alarm { action: AlarmAction::Deactivate, alarm });
        Operation::Alarm { action: AlarmAction::Activate, alarm }
    }
}
