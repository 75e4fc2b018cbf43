//! Tests of applying invalid entries, and of replacing the whole state with a snapshot.

use std::io;
use std::sync::Arc;

use prost::Message;

use super::*;
use crate::api::coraclepb::ProtocolSet;
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::backend::{BackendOptions, BackendView};
use crate::platform::{Disk, File, MemoryDisk};
use crate::protocol;
use crate::quota::Quota;
use crate::sync::Mutex;

fn new_state() -> ReplicatedState {
    state_on_disk(Arc::new(MemoryDisk::default()))
}

fn state_on_disk(disk: Arc<dyn Disk>) -> ReplicatedState {
    // Use tiny caches, so that reads go to the disk.
    let options =
        BackendOptions { cache_bytes: 64 << 10, write_cache_bytes: 0, ..Default::default() };
    let backend = Arc::new(Backend::open(disk, options).unwrap());
    let members = Arc::new(Members::open(backend.clone()).unwrap());
    ReplicatedState::open(backend, members, Quota::new(0), WatchOptions::default()).unwrap()
}

/// A command that passes gRPC's decoder as a request, but cannot be decoded as an entry of the log.
fn too_deeply_nested_command() -> Bytes {
    let innermost = pb::TxnRequest::default();
    let txn = (0..50).fold(innermost, |inner, _| pb::TxnRequest {
        success: vec![pb::RequestOp { request: Some(OpRequest::RequestTxn(inner)) }],
        ..Default::default()
    });
    assert_eq!(pb::TxnRequest::decode(&txn.encode_to_vec()[..]), Ok(txn.clone()));
    Command { id: 7, request: Some(Request::Txn(txn)), ..Command::default() }.encode_to_vec().into()
}

#[test]
fn txn_04_every_member_rejects_a_committed_command_that_cannot_be_decoded() {
    for encoded in [too_deeply_nested_command(), Bytes::from_static(b"\xffgarbage")] {
        let outcomes = [new_state(), new_state()].map(|state| {
            let applied =
                state.apply(1, decode(encoded.clone())).expect("it does not stop the member");
            assert_eq!(state.store.current_revision(), 1);
            applied.2
        });
        let rejected = outcomes[0].clone().expect_err("nothing to execute");
        assert_eq!(rejected.code(), Code::InvalidArgument);
        assert_eq!(outcomes[0], outcomes[1]);
    }
}

type Probe = Arc<dyn Fn() + Send + Sync>;

/// A disk that calls a probe before each read of a database file except the first.
#[derive(Clone, Default)]
struct ProbedDisk {
    disk: MemoryDisk,
    probe: Arc<Mutex<Option<Probe>>>,
}

struct ProbedFile {
    file: Arc<dyn File>,
    probe: Arc<Mutex<Option<Probe>>>,
}

impl Disk for ProbedDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        let file = self.disk.open(name, create)?;
        if name.ends_with("01") {
            return Ok(file);
        }
        Ok(Arc::new(ProbedFile { file, probe: self.probe.clone() }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }
}

impl File for ProbedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        // Take the probe out during the call, so that its own reads do not trigger it.
        let probe = self.probe.lock().take();
        if let Some(probe) = probe {
            probe();
            *self.probe.lock() = Some(probe);
        }
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_at(offset, data)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

/// Puts each of 400 keys once, with values long enough to make the file span many pages.
fn put_all(state: &ReplicatedState, from: u64, value: &str) {
    for n in 0..400_u64 {
        let (key, value) = (format!("k{n:03}"), value.repeat(1_000));
        let request = pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
        let command = Command { id: n, request: Some(Request::Put(request)), ..Command::default() };
        state.apply(from + n, Ok(command)).unwrap().2.unwrap();
    }
}

fn receive_snapshot(state: &ReplicatedState, view: &BackendView) {
    let mut restorer = state.backend.restorer().unwrap();
    for chunk in view.chunks() {
        restorer.write_chunk(&chunk.unwrap()).unwrap();
    }
    restorer.finish().unwrap();
}

#[test]
fn watch_14_readers_see_the_old_state_while_a_snapshot_loads() {
    let leader = new_state();
    put_all(&leader, 1, "1");
    put_all(&leader, 401, "2");
    leader.store.compact(801).unwrap();
    while leader.store.compact_step(1_000).unwrap() {}
    let disk = ProbedDisk::default();
    let follower = Arc::new(state_on_disk(Arc::new(disk.clone())));
    put_all(&follower, 1, "1");
    follower.backend.flush().unwrap();
    receive_snapshot(&follower, &leader.backend.view().unwrap());
    let probe_calls = Arc::new(Mutex::new(0));
    let (probed, count) = (follower.clone(), probe_calls.clone());
    *disk.probe.lock() = Some(Arc::new(move || {
        let request = pb::RangeRequest { key: "k007".into(), ..Default::default() };
        let read = probed.store.range(&request).expect("no reader stops the member");
        assert!(read.expect("not compacted").kvs[0].value.starts_with(b"1"));
        let events = probed.store.events(2, 10).expect("no watcher stops the member");
        assert_eq!(events.expect("not compacted").len(), 10, "history without holes");
        // The node thread polls `compaction_pending` ten times per second, so the call must not
        // block while the file is read.
        assert!(!probed.store.compaction_pending());
        *count.lock() += 1;
    }));
    follower.replace_with_restored().unwrap();
    *disk.probe.lock() = None;
    assert!(*probe_calls.lock() > 10, "the file is read from the disk");
    let request = pb::RangeRequest { key: "k007".into(), ..Default::default() };
    let read = follower.store.range(&request).unwrap().unwrap();
    assert!(read.kvs[0].value.starts_with(b"2"));
    assert_eq!(follower.store.events(2, 10).unwrap(), Err(Error::Compacted));
}

#[test]
fn unsupported_protocol_version_is_fatal() {
    let state = new_state();
    let set = |protocol| {
        let request = Some(Request::ProtocolSet(ProtocolSet { protocol }));
        let encoded = Command { id: 7, request, ..Command::default() }.encode_to_vec();
        state.apply(1, decode(encoded.into()))
    };
    assert_eq!(set(1).expect("every release knows it").2, Ok(Reply::ClusterVersion));
    let Err(fatal) = set(protocol::NEWEST + 1) else { panic!("what follows would be misread") };
    assert!(fatal.to_string().starts_with("the log was written by a newer release"), "{fatal}");
    assert_eq!(state.members.protocol.get(), 1);
}

#[test]
fn mnt_06_a_hash_restarts_after_a_snapshot_with_an_unfinished_compaction() {
    let [leader, follower] = [new_state(), new_state()];
    for member in [&leader, &follower] {
        // Write more revisions than one hash step covers, then 400 that the compaction removes.
        let mut txn = member.store.write();
        (0..5_000).for_each(|n| _ = txn.put(format!("other{n}").into(), Bytes::new(), 0));
        member.hub.reset(txn.commit().revision);
        put_all(member, 1, "1");
        put_all(member, 401, "2");
        member.store.compact(802).unwrap();
    }
    // Finish the compaction on the follower only; the leader still has the compacted revisions.
    while follower.store.compact_step(1_000).unwrap() {}
    let expected = follower.store.hash_kv(0).unwrap();
    let mut steps = crate::mvcc::HashKvSteps::new(0);
    assert_eq!(steps.step(&follower.store).unwrap(), None);
    receive_snapshot(&follower, &leader.backend.view().unwrap());
    follower.replace_with_restored().unwrap();
    let found = std::iter::repeat_with(|| steps.step(&follower.store).unwrap()).flatten().next();
    assert_eq!(found, Some(expected));
}
