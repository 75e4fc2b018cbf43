//! Fuzzes `coracle ctl undo` plans in both formats, with Kubernetes objects in their values.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use coracle_api::etcdserverpb::ResponseHeader;
use coracle_api::undo::Step;
use coracle_tools::ctl::planned_transactions;
use crc32c::{crc32c, crc32c_append};
use prost::Message;
use serde_json::json;

use super::{Cost, Fuzzer, MB, Mutator, in_subprocess};

/// The prefix of a Kubernetes object that is encoded in protobuf.
const K8S_PROTOBUF_MAGIC: &[u8] = b"k8s\0";

fn field(number: u8, content: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, content.len() as u8], content].concat()
}

/// Three values: two Kubernetes objects, in JSON and in protobuf, whose owner references point to
/// each other, and a plain value.
fn values(mutator: &mut Mutator) -> [Vec<u8>; 3] {
    let mut custom = json!({ "metadata": { "uid": "a", "ownerReferences": [{ "uid": "b" }] } });
    let metadata = [field(5, b"b"), field(13, &field(4, b"a"))].concat();
    let mut built_in = field(2, &field(1, &metadata));
    if mutator.one_in(3) {
        mutator.mutate_json(&mut custom);
        mutator.mutate_protobuf(&mut built_in);
    }
    let mut custom = custom.to_string();
    if mutator.one_in(6) {
        mutator.mutate_string(&mut custom);
    }
    [custom.into(), [K8S_PROTOBUF_MAGIC, &built_in].concat(), b"plain".to_vec()]
}

fn text_plan(mutator: &mut Mutator) -> Vec<u8> {
    let mut lines = vec!["cluster=8e9e05c52164694d revision=27".to_owned()];
    for value in values(mutator) {
        let key = r#""a/\x00\u00fc\U0001f600\"\n\101""#;
        let value = STANDARD.encode(value);
        lines.push(format!("create {key} lease=7b seen=0 created=5 value={value}"));
    }
    lines.push(r#"delete "b" lease=0 seen=9 created=0 value=-"#.to_owned());
    for _ in mutator.mutation_rounds(2) {
        match mutator.one_in(5) {
            true => mutator.mutate_list(&mut lines),
            false => mutator
                .pick_mut(&mut lines)
                .into_iter()
                .for_each(|line| mutator.mutate_string(line)),
        }
    }
    let mut plan = "coracle undo 2\n# advice\n".to_owned();
    let mut seed = None;
    for line in lines {
        let sum = crc32c_append(seed.unwrap_or(0), line.as_bytes());
        seed.get_or_insert(sum);
        plan += &format!("{line} sum={sum:08x}\n");
    }
    (plan + "end\n").into()
}

fn record_plan(mutator: &mut Mutator) -> Vec<u8> {
    let header = ResponseHeader { cluster_id: 1, revision: 7, ..ResponseHeader::default() };
    let step =
        |value: Vec<u8>| Step { key: "a".into(), value: Some(value.into()), lease: 1, seen: 7 };
    let mut records = vec![header.encode_to_vec()];
    records.extend(values(mutator).map(|value| step(value).encode_to_vec()));
    records.push(Vec::new());
    for _ in mutator.mutation_rounds(2) {
        mutator
            .pick_mut(&mut records)
            .into_iter()
            .for_each(|record| mutator.mutate_protobuf(record));
    }
    let mut plan = b"coracle undo 1\n".to_vec();
    for record in records {
        plan.extend([record.len() as u32, crc32c(&record)].map(u32::to_le_bytes).as_flattened());
        plan.extend(record);
    }
    plan
}

#[test]
fn mutated_plans_are_read_or_rejected() {
    in_subprocess(|| {
        let file = tempfile::NamedTempFile::new().unwrap();
        let make = |mutator: &mut Mutator| {
            let mut plan =
                if mutator.one_in(3) { record_plan(mutator) } else { text_plan(mutator) };
            if mutator.one_in(6) {
                mutator.mutate_bytes(&mut plan);
            }
            fs::write(&file, plan).unwrap();
        };
        let fuzzer = Fuzzer { cases: 500, limit: Cost { bytes: MB, allocations: 50_000 } };
        fuzzer.run(make, |()| planned_transactions(file.path()).is_ok());
    });
}
