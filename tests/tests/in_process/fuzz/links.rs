//! Fuzzes share links and saved experiments, from decoding the URL to the end of the replay.

use std::io::{Read, Write};
use std::mem::ManuallyDrop;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use coracle_lab::experiment::BootConfig;
use coracle_lab::protocol::{LabResponse, MILLISECOND, Request};
use coracle_lessons::play::run_link::{from_fragment, to_fragment};
use coracle_tests::laboratory::{Laboratory, settings};
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use serde_json::{Value, json};

use super::{Cost, Fuzzer, MB, Mutator, in_subprocess, run_with_limit};

/// The virtual time at which mutated runs end. A real run may be arbitrarily long, and the web UI
/// shows its progress, so the cost is bounded only per second of virtual time.
const END_TIME: u64 = 600 * MILLISECOND;
const COST_LIMIT: Cost = Cost { bytes: 128 * MB, allocations: 5_000_000 };

/// One action of each kind.
fn actions() -> Vec<Value> {
    let exec = |id: u64, line: &str| json!({ "exec": { "id": id, "line": line, "node": 1 } });
    let client = |does: Value| json!({ "add_client": { "name": "a", "node": 1, "does": does } });
    let mut actions = vec![
        exec(1, "put a 1"),
        exec(2, "lease grant 5"),
        exec(3, "get a --rev=1 --limit=1 --command-timeout=1s"),
        json!({ "burst": [exec(4, "txn"), exec(5, "watch a")] }),
        json!({ "input": { "id": 4, "line": "mod(\"a\") > \"0\"" } }),
        json!({ "interrupt": { "id": 5 } }),
        client(json!({ "lock": { "name": "l", "ttl": 2, "writes": "w" } })),
        client(json!({ "register": { "key": "k", "ttl": 2 } })),
        client(json!({ "watch": { "prefix": "a", "revision": "1" } })),
    ];
    let others = r#"[{"crash":1},{"restart":1},{"pause":2},{"resume":2},{"isolate":1},
        {"lose_disk":2},{"tear_log":1},{"corrupt_log":1},{"fill_disk":[1,true]},{"slow_disk":[1,5]},
        {"skew_clock":[1,2]},{"elect":2},{"transfer":2},{"cut":[1,2]},{"cut_one_way":[1,2]},
        {"mend":[1,2]},{"link":[1,2,{"delay_ms":1,"loss":0.5}]},{"partition":[[1],[2]]},
        {"network":{"jitter_ms":9,"duplicate":0.5}},{"heal":true},{"add_node":true},
        {"add_learner":true},{"promote":2},{"remove_node":2},{"remove_client":11},
        {"drop_message":"9"},{"delay_message":["9",5]},{"failed":{"node":1,"reason":"a"}},
        {"fault":[1,{"flip_bit":7}]},{"fault":[1,{"power_loss":2}]},{"fault":[1,{"cut_file":7}]},
        {"hang_disk":[1,{"log":true,"state":false}]},{"block_calls":[1,2]},{"bandwidth":[1,2,900]},
        {"add_voter":true},{"cancel_changes":5},{"disconnect":[1,2]},{"election_timeout":[1,300]},
        {"lose_large":[1,2,100]},
        {"self_healing":true},{"damage_disk":1},{"rule_off":"sync"},{"rule_off":"log_check"}]"#;
    actions.extend(serde_json::from_str::<Vec<Value>>(others).unwrap());
    actions
}

/// The seed corpus: an experiment on empty disks with all its settings, and a link that contains a
/// cluster's disks.
fn seed_corpus() -> [Value; 2] {
    let mut lab = Laboratory::new(settings(2, 1));
    let saved = lab.request_string(|id| Request::Save { id });
    lab.leader();
    lab.exec("put a 1", None);
    let boot = BootConfig {
        settings: settings(2, 1),
        memory: lab.saved_metadata.clone(),
        disks: lab.images(),
    };
    let link = Laboratory::boot(boot).request_string(|id| Request::Link { id, until: None });
    [saved, link].map(|text| serde_json::from_str(&text).unwrap())
}

fn deflate_to_base64(bytes: &[u8]) -> Value {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    STANDARD_NO_PAD.encode(encoder.finish().unwrap()).into()
}

/// Decodes a string field of the experiment, mutates its content, and encodes it again. Mutates the
/// settings if no such field is chosen.
fn mutate_encoded_field(mutator: &mut Mutator, run: &mut Value) {
    let memory = run["memory"].as_str().and_then(|text| serde_json::from_str(text).ok());
    let packed = run["packed_disks"].as_str().and_then(|text| STANDARD_NO_PAD.decode(text).ok());
    if let Some(mut memory) = memory.filter(|_| mutator.one_in(2)) {
        mutator.mutate_json(&mut memory);
        run["memory"] = memory.to_string().into();
    } else if let Some(packed) = packed {
        let mut bytes = Vec::new();
        // An earlier mutation may have corrupted the string, in which case only some of the bytes
        // are decoded.
        _ = DeflateDecoder::new(&packed[..]).read_to_end(&mut bytes);
        mutator.mutate_bytes(&mut bytes);
        run["packed_disks"] = deflate_to_base64(&bytes);
    } else if let Some(settings) = run.get_mut("settings") {
        mutator.mutate_json(settings);
    }
}

fn mutated(mutator: &mut Mutator, originals: &[Value], actions: &[Value]) -> String {
    let mut run = mutator.pick(originals).clone();
    let timed = (1..=6).map(|index| json!([index * END_TIME / 8, mutator.pick(actions)]));
    run["actions"] = timed.collect();
    run["until"] = END_TIME.into();
    for _ in mutator.mutation_rounds(3) {
        match mutator.below(5) {
            0 => mutator.mutate_json(&mut run),
            1 | 2 => mutator.mutate_json(&mut run["actions"]),
            _ => mutate_encoded_field(mutator, &mut run),
        }
    }
    let mut text = run.to_string();
    if mutator.one_in(8) {
        mutator.mutate_string(&mut text);
    }
    let mut fragment = to_fragment(&text);
    if mutator.one_in(12) {
        mutator.mutate_string(&mut fragment);
    }
    fragment
}

/// Clamps all times in the run to [`END_TIME`].
fn clamp_times(text: String) -> String {
    let Ok(mut run) = serde_json::from_str::<Value>(&text) else { return text };
    let count = run["actions"].as_array().map_or(0, Vec::len);
    let times = (0..count).map(|index| format!("/actions/{index}/0")).chain(["/until".to_owned()]);
    for pointer in times {
        if let Some(time) = run.pointer_mut(&pointer).filter(|time| time.as_u64() > Some(END_TIME))
        {
            *time = END_TIME.into();
        }
    }
    run.to_string()
}

fn load(experiment: String) -> Result<LabResponse, String> {
    // Skip the destructor after a panic, because it could panic again.
    let mut lab = ManuallyDrop::new(Laboratory::with_pictures(settings(1, 1)));
    let response = lab.request(|id| Request::Load { id, experiment });
    lab.frame();
    drop(ManuallyDrop::into_inner(lab));
    response
}

#[test]
fn mutated_links_are_replayed_or_rejected() {
    in_subprocess(|| {
        let originals = seed_corpus();
        let actions = actions();
        Fuzzer { cases: 30, limit: COST_LIMIT }.run(
            |mutator| mutated(mutator, &originals, &actions),
            |fragment| from_fragment(&fragment).is_some_and(|run| load(clamp_times(run)).is_ok()),
        );
    });
}

/// The error from loading a short run with these additional fields.
#[track_caller]
fn load_error(fields: Value) -> String {
    let mut run =
        json!({ "version": 2, "settings": {}, "actions": [], "until": END_TIME, "trace_hash": "" });
    run.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    run_with_limit(COST_LIMIT, || load(run.to_string())).unwrap_err()
}

#[test]
fn disks_with_millions_of_empty_files_are_rejected() {
    in_subprocess(|| {
        // A file count of ten million, then a run-length-encoded run of zeros: the marker of eight
        // zeros, and the number of further zeros (three per empty file).
        let mut packed = Vec::new();
        prost::encoding::encode_varint(10_000_000, &mut packed);
        packed.extend([0; 8]);
        prost::encoding::encode_varint(30_000_000, &mut packed);
        assert!(
            load_error(json!({ "packed_disks": deflate_to_base64(&packed) })).contains("corrupt")
        );
    });
}

#[test]
fn values_that_the_laboratory_never_saves_are_rejected() {
    in_subprocess(|| {
        let memory = |boots: u64, numbers: &[u8], initial: &[u8]| {
            let node = |number| {
                json!({
                    "number": number, "existing": false, "disk_lost": false, "promote": false
                })
            };
            let nodes = Vec::from_iter(numbers.iter().map(node));
            let memory =
                json!({ "settings": {}, "boots": boots, "nodes": nodes, "initial": initial });
            json!({ "memory": memory.to_string() })
        };
        let action = |action: Value| json!({ "actions": [[0, action]] });
        let exec = json!({ "exec": { "id": u64::MAX, "line": "get a", "node": null } });
        for fields in [
            memory(u64::MAX, &[1], &[1]),
            memory(1, &Vec::from_iter(0..=255), &[1]),
            memory(1, &[1], &[1; 10_000]),
            action(json!({ "burst": [{ "skew_clock": [1, 0] }] })),
            action(json!({ "burst": [exec] })),
            action(exec),
            // The actions' times are out of order, so the conductor would wait forever for a time
            // that has already passed.
            json!({
                "actions": [[END_TIME, { "crash": 1 }], [1, { "restart": 1 }], [2, { "crash": 1 }]]
            }),
            action(json!({ "input": { "id": u64::MAX, "line": null } })),
            action(json!({ "interrupt": { "id": u64::MAX } })),
        ] {
            let error = load_error(fields.clone());
            assert!(error.contains("ask for a new copy"), "{fields}: {error}");
        }
    });
}
