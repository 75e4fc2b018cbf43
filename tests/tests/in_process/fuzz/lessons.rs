//! Fuzzes Markdown lessons and their YAML blocks. The web UI loads lessons from other sites.

use std::fs;

use coracle_lessons::read::{json, read};

use super::{Cost, Fuzzer, MB, Mutator, in_subprocess, run_with_limit};

const FRONT_MATTER: &str = "---\ntitle: A\nminutes: 1\nabout: B\n---\n\n";
/// The cost limit for a lesson of the maximum size.
const COST_LIMIT: Cost = Cost { bytes: 64 * MB, allocations: 2_000_000 };

/// Each step of the course, as a lesson of its own.
fn single_step_lessons() -> Vec<String> {
    let mut paths = Vec::from_iter(fs::read_dir("../www/lessons/en").unwrap().flatten());
    paths.sort_by_key(fs::DirEntry::path);
    let mut steps = Vec::new();
    for entry in paths {
        let lesson = fs::read_to_string(entry.path()).unwrap();
        steps.extend(lesson.split("\n## ").skip(1).map(|step| format!("{FRONT_MATTER}## {step}")));
    }
    steps
}

#[test]
fn mutated_lessons_are_read_or_rejected() {
    in_subprocess(|| {
        let steps = single_step_lessons();
        let make = |mutator: &mut Mutator| {
            let mut lesson = mutator.pick(&steps).clone();
            for _ in mutator.mutation_rounds(3) {
                let mut lines = Vec::from_iter(lesson.split_inclusive('\n').map(str::to_owned));
                let mut options =
                    Vec::from_iter(lines.iter_mut().filter(|it| it.starts_with("#|")));
                match mutator.pick_mut(&mut options).filter(|_| mutator.one_in(2)) {
                    Some(option) => {
                        mutator.mutate_string(option);
                        lesson = lines.concat();
                    }
                    None => mutator.mutate_string(&mut lesson),
                }
            }
            lesson
        };
        let fuzzer = Fuzzer { cases: 200, limit: Cost { bytes: 16 * MB, allocations: 500_000 } };
        fuzzer.run(make, |lesson| read(&lesson).map(|lesson| json(&lesson)).is_ok());
    });
}

fn with_block(language: &str, content: &str) -> String {
    format!("{FRONT_MATTER}## A step\n\nText.\n\n```{language}\n{content}\n```\n")
}

#[track_caller]
fn assert_rejected(lesson: &str, advice: &str) {
    let problems = run_with_limit(COST_LIMIT, || read(lesson)).unwrap_err();
    assert!(problems.iter().any(|it| it.message.contains(advice)), "{:.300}", problems[0].message);
}

#[test]
fn excessive_yaml_alias_expansion_is_rejected() {
    in_subprocess(|| {
        let aliases = "*a,".repeat(10_000);
        for anchor in [format!("[{}]", "1,".repeat(10_000)), "x".repeat(100_000)] {
            let yaml = format!("[&a {anchor}, !tag [{aliases}]]");
            assert_rejected(&with_block("coracle", &format!("#| do: {yaml}")), "fewer aliases");
            assert_rejected(&with_block("act", &format!("Label: {yaml}")), "fewer aliases");
        }
        read(&with_block("coracle", "#| step: a\n#| do: [&put put a 1, *put, *put]")).unwrap();
    });
}

/// The parser takes time quadratic in the nesting depth before it applies its own limit.
#[test]
fn deeply_nested_yaml_is_rejected_before_it_is_parsed() {
    in_subprocess(|| {
        for level in ["[", "{a: ", r#"["]","#] {
            let yaml = format!("#| do: {}", level.repeat(40_000));
            assert_rejected(&with_block("coracle", &yaml), "brackets");
        }
    });
}

#[test]
fn a_long_node_name_is_not_copied_for_each_command() {
    in_subprocess(|| {
        let language = format!("etcdctl {}", "n".repeat(100_000));
        assert_rejected(&with_block(&language, &"a\n".repeat(50_000)), "is not a node");
    });
}

#[test]
fn excessive_expansion_of_challenge_moves_is_rejected() {
    in_subprocess(|| {
        let choices = Vec::from_iter((0..60).map(|it| it.to_string())).join(",");
        let long_script = format!("{{say: A, for: [{choices}], do: [{}]}}", "a,".repeat(50_000));
        let long_word =
            format!("{{say: A, for: [{}], do: {}}}", "w".repeat(200_000), "$1".repeat(2_000));
        for group in [long_script, long_word] {
            let yaml = format!("#| step: a\n#| challenge: {{turn_ms: 1, moves: {{m: {group}}}}}");
            assert_rejected(&with_block("coracle", &yaml), "a shorter");
        }
    });
}

#[test]
fn map_keys_that_are_invalid_in_json_are_rejected() {
    in_subprocess(|| {
        let condition = "#| step: a\n#| do: {until: {holds: {keys: {[a]: 1}}}}";
        assert_rejected(&with_block("coracle", condition), "a word before each");
        let action = "Label: {add_client: {does: {watch: {[a]: 1}}}}";
        assert_rejected(&with_block("act", action), "a word before each");
    });
}
