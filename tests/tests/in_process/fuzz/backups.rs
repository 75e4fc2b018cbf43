//! Fuzzes the files of a backup: their names, end markers, command logs, compression and
//! encryption.

use std::fs;
use std::io::{self, Cursor, Read};
use std::path::Path;
use std::process::ExitCode;

use age::secrecy::ExposeSecret;
use coracle_backup::catalog::Catalog;
use coracle_backup::destination::{Address, Reader};
use coracle_backup::encoding::{EncodingLayers, Identity};
use coracle_backup::format::{Position, Span};
use coracle_backup::log_file::Decoder;
use coracle_backup::succession;
use coracle_server::embed::Member;
use coracle_tests::http::HttpClient;
use coracle_tests::wait::eventually;
use crc32c::{crc32c, crc32c_append};
use prost::Message;
use serde_json::Value;

use super::{Cost, Fuzzer, MB, Mutator, in_subprocess, run_with_limit, runtime};

const HEADER: &str = "coracle backup 1\n";
const WRITES: [(&str, &str); 7] = [
    ("lease/grant", r#"{"ID":7,"TTL":600}"#),
    ("kv/put", r#"{"key":"YQ==","value":"MQ==","lease":7}"#),
    ("kv/txn", r#"{"compare":[{"key":"YQ=="}],"failure":[{"request_put":{"key":"Yg=="}}]}"#),
    ("kv/deleterange", r#"{"key":"Yg==","range_end":"AA=="}"#),
    ("kv/compaction", r#"{"revision":2}"#),
    ("auth/role/add", r#"{"name":"r"}"#),
    ("lease/revoke", r#"{"ID":7}"#),
];

#[derive(Clone)]
struct Command {
    index: u64,
    bytes: Vec<u8>,
}

#[derive(Clone)]
struct Log {
    span: Span,
    commands: Vec<Command>,
}

fn position_name(Position { index, command, revision, unix_millis }: Position) -> String {
    format!("{index:012}-{command:016x}-{revision}-{unix_millis}")
}

impl Log {
    fn name(&self) -> String {
        format!("{}_{}.log", position_name(self.span.from), position_name(self.span.to))
    }

    fn encode(&self) -> Vec<u8> {
        let mut file = HEADER.as_bytes().to_vec();
        let mut checksum = crc32c(self.name().as_bytes());
        for Command { index, bytes } in &self.commands {
            let record = [&index.to_le_bytes()[..], &(bytes.len() as u32).to_le_bytes(), bytes];
            checksum = crc32c_append(checksum, &record.concat());
            file.extend(record.concat());
            file.extend(checksum.to_le_bytes());
        }
        file
    }

    fn read(span: Span, file: Reader) -> anyhow::Result<Log> {
        let mut decoder = Decoder::new(span, file)?;
        let mut commands = Vec::new();
        while let Some((index, command)) = decoder.next_command()? {
            commands.push(Command { index, bytes: command.encode_to_vec() });
        }
        Ok(Log { span, commands })
    }

    fn mutate(&mut self, mutator: &mut Mutator) {
        let index = mutator.below(self.commands.len());
        match (mutator.below(10), self.commands.get_mut(index)) {
            (0, _) | (_, None) => mutator.mutate_list(&mut self.commands),
            (1, _) => mutate_position(mutator, &mut self.span.from),
            (2, _) => mutate_position(mutator, &mut self.span.to),
            (3, Some(command)) => command.index = mutator.mutate_number(command.index),
            (_, Some(command)) => mutator.mutate_protobuf(&mut command.bytes),
        }
    }
}

fn mutate_position(mutator: &mut Mutator, position: &mut Position) {
    match mutator.below(3) {
        0 => position.index = mutator.mutate_number(position.index),
        1 => position.revision = mutator.mutate_number(position.revision as u64) as i64,
        _ => position.unix_millis = mutator.mutate_number(position.unix_millis),
    }
}

/// A backup generation with one snapshot.
#[derive(Clone)]
struct Backup {
    marker: Value,
    position: Position,
    snapshot: Vec<u8>,
    logs: Vec<Log>,
}

impl Backup {
    /// Creates a backup by running a member and sending it [`WRITES`].
    fn new() -> Backup {
        let directory = tempfile::tempdir().unwrap();
        let destination = Address::Directory(directory.path().to_owned()).open(&[]).unwrap();
        let member =
            Member::start(&[&format!("--backup-to={}", directory.path().display())]).unwrap();
        let has_end_marker = |all: Vec<Catalog>| all[0].end_marker.is_some();
        eventually("a backup", || {
            Ok(Catalog::read_all_with_data(&*destination).is_ok_and(has_end_marker))
        })
        .unwrap();
        let mut client = HttpClient::new(member.endpoint().trim_start_matches("http://"));
        runtime().block_on(async move {
            for (path, json) in WRITES {
                let reply = client.post(&format!("/v3/{path}"), json).await.unwrap();
                assert!(reply.json()["header"].is_object(), "{}", reply.text());
            }
        });
        // On shutdown, the member backs up its last writes.
        drop(member);
        let catalog = Catalog::read_all_with_data(&*destination).unwrap().remove(0);
        let position = catalog.snapshots[0];
        let read = |span: &Span| {
            Log::read(*span, destination.open(&catalog.log_name(*span)).unwrap().unwrap()).unwrap()
        };
        let logs = Vec::from_iter(catalog.logs.iter().map(read));
        assert!(logs.iter().map(|log| log.commands.len()).sum::<usize>() >= WRITES.len());
        Backup {
            marker: serde_json::to_value(&catalog.end_marker).unwrap(),
            position,
            snapshot: fs::read(directory.path().join(catalog.snapshot_name(position))).unwrap(),
            logs,
        }
    }

    fn mutated(&self, mutator: &mut Mutator) -> Backup {
        let mut backup = self.clone();
        for _ in mutator.mutation_rounds(2) {
            let index = mutator.below(backup.logs.len());
            match (mutator.below(10), backup.logs.get_mut(index)) {
                (0, _) | (_, None) => mutator.mutate_list(&mut backup.logs),
                (1, _) => mutate_position(mutator, &mut backup.position),
                (2..5, _) => mutator.mutate_json(&mut backup.marker),
                (_, Some(log)) => log.mutate(mutator),
            }
        }
        backup
    }

    /// Replaces the backup generation in `root`.
    fn write(&self, root: &Path) {
        let generation = root.join("0000000000000001");
        _ = fs::remove_dir_all(&generation);
        let put = |directory: &str, name: &str, bytes: &[u8]| {
            fs::create_dir_all(generation.join(directory)).unwrap();
            fs::write(generation.join(directory).join(name), bytes).unwrap();
        };
        let marker = format!("{HEADER}{}\n", self.marker);
        let marker = format!("{marker}{:08x}\n", crc32c(marker.as_bytes()));
        put("end", "0000000000000002", marker.as_bytes());
        put("snapshot", &format!("{}.db", position_name(self.position)), &self.snapshot);
        self.logs.iter().for_each(|log| put("log", &log.name(), &log.encode()));
    }
}

/// Whether the file names and the end marker pass the catalogue checks that `backup list` and a
/// restore run.
fn is_complete(root: &Path) -> bool {
    let destination = Address::Directory(root.to_owned()).open(&[]).unwrap();
    let Ok(all) = Catalog::read_all_with_data(&*destination) else { return false };
    succession::heads(&all).all(|catalog| {
        let newest = catalog.newest_position().unwrap_or_default();
        coracle_core::recovery::estimated_revision(newest.revision) > 0
            && catalog.problems().is_empty()
    })
}

/// `backup verify` restores the snapshot, and applies the commands.
#[test]
fn verify_accepts_or_rejects_a_mutated_backup() {
    in_subprocess(|| {
        let backup = Backup::new();
        let root = tempfile::tempdir().unwrap();
        let verify = ["backup", "verify", root.path().to_str().unwrap()].map(str::to_owned);
        Fuzzer { cases: 5, limit: Cost { bytes: 64 * MB, allocations: 500_000 } }.run(
            |mutator| backup.mutated(mutator).write(root.path()),
            |()| {
                is_complete(root.path())
                    & (coracle_tools::utl::run(Default::default(), &verify) == ExitCode::SUCCESS)
            },
        );
    });
}

/// A log file after compression and encryption.
struct EncodedLog {
    span: Span,
    layers: EncodingLayers,
    bytes: Vec<u8>,
}

#[test]
#[expect(deprecated, reason = "X25519 is the kind of key that `age-keygen` makes by default")]
fn mutated_logs_are_read_or_rejected_in_each_encoding() {
    in_subprocess(|| {
        let backup = Backup::new();
        let key = age::x25519::Identity::generate();
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, key.to_string().expose_secret()).unwrap();
        let identity = Identity::read(file.path().to_str().unwrap()).unwrap();
        let make = |mutator: &mut Mutator| {
            let mut log = mutator.pick(&backup.logs).clone();
            mutator.mutation_rounds(2).for_each(|_| log.mutate(mutator));
            let layers = EncodingLayers {
                is_compressed: mutator.one_in(2),
                is_encrypted: mutator.one_in(50),
            };
            let mut maybe_corrupt = |mut bytes: Vec<u8>| {
                if mutator.one_in(3) {
                    mutator.mutate_bytes(&mut bytes);
                }
                bytes
            };
            let mut bytes = maybe_corrupt(log.encode());
            if layers.is_compressed {
                bytes = maybe_corrupt(zstd::encode_all(&bytes[..], 1).unwrap());
            }
            if layers.is_encrypted {
                bytes = maybe_corrupt(age::encrypt(&key.to_public(), &bytes).unwrap());
            }
            EncodedLog { span: log.span, layers, bytes }
        };
        let read = |EncodedLog { span, layers, bytes }| {
            let plain = layers.decode(Box::new(Cursor::new(bytes)), Some(&identity));
            plain.and_then(|file| Log::read(span, file)).is_ok()
        };
        Fuzzer { cases: 300, limit: Cost { bytes: 8 * MB, allocations: 100_000 } }.run(make, read);
    });
}

/// The length must be checked first, because 130 kB of zstd can expand to 4 GB of zeros.
#[test]
fn an_oversized_command_is_rejected_before_its_body_is_read() {
    in_subprocess(|| {
        let span = Span { from: Position::default(), to: Position { index: 1, ..<_>::default() } };
        let start = [HEADER.as_bytes(), &1_u64.to_le_bytes(), &u32::MAX.to_le_bytes()].concat();
        let file = Box::new(Cursor::new(start).chain(io::repeat(0)));
        let read = run_with_limit(Cost { bytes: MB, allocations: 100 }, || Log::read(span, file));
        assert!(read.is_err_and(|error| error.to_string().contains("too long")));
    });
}
