//! Checks the source text against rules that no compiler checks: the length of lines and functions,
//! the documentation of modules, the wording of comments, and the dependencies between the parts.
//!
//! A rule is a function from sources to violations. Its test shows that it rejects bad examples,
//! and then lists its violations in the repository. Generated code is exempt.
//!
//! The rules also match string literals, so this file builds some forbidden words from two parts to
//! avoid violating its own rules.

use crate::text::{SOURCES, Source, is_function, without_comment};

const LINE_COLUMNS_MAX: usize = 100;
/// The length of the longest function (`Node::start`). This limit may only be lowered; the goal is
/// 70.
const FUNCTION_LINES_MAX: usize = 78;

/// Fails unless `rule` rejects each bad example and accepts the repository. An example is a
/// directory and the text of a file in it.
#[track_caller]
fn enforce(reason: &str, rule: impl Fn(&[Source]) -> Vec<String>, bad_examples: &[(&str, &str)]) {
    assert!(!bad_examples.is_empty(), "a rule needs a bad example");
    for (directory, text) in bad_examples {
        // Check that the directory exists, because a rule for a renamed directory would pass
        // vacuously.
        assert!(SOURCES.iter().any(|source| source.is_in(directory)), "{directory} has moved");
        let example = Source::new(&format!("{directory}/example.rs"), text);
        assert!(!rule(&[example]).is_empty(), "the rule accepts this in {directory}:\n{text}");
    }
    let found = rule(&SOURCES);
    assert!(found.is_empty(), "{reason}; broken {} times:\n{}", found.len(), found.join("\n"));
}

/// The rule that the selected files use none of the words, except in comments and unit tests.
fn forbid_in_code(
    is_selected: impl Fn(&Source) -> bool,
    words: &[&str],
) -> impl Fn(&[Source]) -> Vec<String> {
    move |sources| {
        let selected = sources.iter().filter(|source| is_selected(source));
        selected.flat_map(|source| occurrences(source, source.code(), words)).collect()
    }
}

/// The rule that no file contains one of the words, even in comments and tests.
fn forbid_everywhere(words: &[&str]) -> impl Fn(&[Source]) -> Vec<String> {
    move |sources| sources.iter().flat_map(|it| occurrences(it, it.lines(), words)).collect()
}

fn occurrences(
    source: &Source,
    lines: impl Iterator<Item = (usize, impl AsRef<str>)>,
    words: &[&str],
) -> Vec<String> {
    let mut violations = Vec::new();
    for (number, line) in lines {
        let found = words.iter().filter(|word| line.as_ref().contains(**word));
        violations.extend(found.map(|word| source.violation(number, word)));
    }
    violations
}

fn wide_lines(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for source in sources {
        for (number, line) in source.lines() {
            let columns = line.chars().count();
            // The table of errors contains etcd's texts unbroken, so that they can be found by a
            // search.
            let is_error_text = source.path == "api/src/error.rs" && line.ends_with("\";");
            if columns > LINE_COLUMNS_MAX && !is_error_text {
                violations.push(source.violation(number, &format!("{columns} columns")));
            }
        }
    }
    violations
}

#[test]
fn lines_are_at_most_100_columns_wide() {
    let line = "a".repeat(LINE_COLUMNS_MAX + 1);
    enforce("lines have at most 100 columns", wide_lines, &[("core/src", &line)]);
}

/// The first line and the length of each function with a body, except nested ones.
fn function_lengths(source: &Source) -> Vec<(usize, usize)> {
    let mut lengths = Vec::new();
    let mut lines = source.lines().map(|(number, line)| {
        let code = without_comment(line);
        (number, code.len() - code.trim_start().len(), code.trim())
    });
    while let Some(start @ (first, column, _)) = lines.find(|(.., code)| is_function(code)) {
        let mut signature = std::iter::once(start).chain(lines.by_ref());
        let end = signature.find(|(.., code)| code.ends_with(['{', '}', ';']));
        if end.is_some_and(|(.., code)| code.ends_with('{')) {
            // rustfmt puts the closing brace into the column in which the function begins.
            let last = lines.find(|(_, indent, code)| *indent == column && *code == "}");
            lengths.extend(last.map(|(last, ..)| (first, last - first + 1)));
        }
    }
    lengths
}

fn long_functions(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for source in sources {
        for (first, length) in function_lengths(source) {
            if length > FUNCTION_LINES_MAX {
                violations.push(source.violation(first, &format!("{length} lines")));
            }
        }
    }
    violations
}

#[test]
fn functions_are_not_too_long() {
    let body = "    a();\n".repeat(FUNCTION_LINES_MAX - 1);
    let functions = [
        "fn a() {",
        "pub const fn a() {",
        "pub(crate) fn a() {",
        "pub(in crate::node) async fn a() {",
        "pub unsafe extern \"C\" fn a() {",
        "fn a() { // A comment;",
    ]
    .map(|signature| format!("{signature}\n{body}}}"));
    let examples = functions.each_ref().map(|text| ("core/src", text.as_str()));
    enforce("functions are too long to read at once", long_functions, &examples);
}

#[test]
fn a_function_is_measured_from_its_signature_to_its_closing_brace() {
    let lengths = |text: &str| function_lengths(&Source::new("a.rs", text));
    assert_eq!(lengths("fn a() {}\nfn b(\n    c: C,\n) {\n    {\n    }\n}"), [(2, 6)]);
    // A declaration without a body is ignored, however it is wrapped.
    assert_eq!(lengths("fn a()\n    -> A;\nfn b(\n) -> B;\nfn c() {\n}"), [(5, 2)]);
    // A multi-line string literal may continue at any indentation without ending the function.
    assert_eq!(lengths("fn a() {\n    let b = \"\n\";\n}"), [(1, 4)]);
}

/// Only tests in `tests/tests` may be ignored, and only with a reason that names what they need.
/// `cargo xtask test` provides that and runs them.
fn disabled_tests(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for source in sources {
        for (number, line) in source.lines().filter(|(_, line)| line.contains(IGNORE)) {
            if !source.is_in("tests/tests") || !line.contains(" = \"needs ") {
                violations.push(source.violation(number, line));
            }
        }
    }
    violations
}

const IGNORE: &str = concat!("#[", "ignore");

#[test]
fn no_code_is_unfinished_and_no_test_disabled() {
    let forbidden = [
        concat!("FIX", "ME"),
        concat!("TO", "DO"),
        concat!("XX", "X"),
        concat!("dbg", "!("),
        concat!("to", "do!("),
        concat!("unimplemented", "!("),
    ];
    enforce(
        "no unfinished or debugging code is committed",
        forbid_everywhere(&forbidden),
        &[("core/src", concat!("// TO", "DO")), ("tests/tests", concat!("dbg", "!(a);"))],
    );
    enforce(
        "a test is ignored only if it names a program that it needs",
        disabled_tests,
        &[
            ("tests/tests", &format!("{IGNORE} = \"slow\"]")),
            ("core/src", &format!("{IGNORE} = \"needs etcd\"]")),
        ],
    );
}

/// Comments must name the actor: "the caller", "a client", "the member".
fn vague_comments(sources: &[Source]) -> Vec<String> {
    let vague = [
        concat!("who", "ever"),
        concat!("no", "body"),
        concat!("some", "body"),
        concat!("any", "body"),
    ];
    let comment = |(number, line): (usize, &str)| {
        (number, line.split_once("//").map_or("", |(_, text)| text).to_lowercase())
    };
    sources.iter().flat_map(|it| occurrences(it, it.lines().map(comment), &vague)).collect()
}

#[test]
fn comments_avoid_vague_words() {
    let comment = concat!("a(); // No", "body waits.");
    enforce("comments name the actor", vague_comments, &[("core/src", comment)]);
}

/// With a compile-time path in the code, Cargo would rebuild everything after the checkout was
/// moved or copied.
#[test]
fn no_code_contains_the_path_where_it_was_compiled() {
    let forbidden =
        [concat!("env!(\"CARGO_", "MANIFEST_DIR"), concat!("env!(\"CARGO_", "TARGET_TMPDIR")];
    enforce(
        "directories are looked up at run time: tests run in that of their package",
        forbid_everywhere(&forbidden),
        &[("tests/tests", concat!("Path::new(env!(\"CARGO_", "MANIFEST_DIR\"))"))],
    );
}

fn undocumented_files(sources: &[Source]) -> Vec<String> {
    let is_undocumented = |source: &&Source| {
        // Attributes for the whole file may come first.
        let mut lines = source.text.lines().filter(|line| !line.starts_with("#!["));
        !lines.next().is_some_and(|line| line.starts_with("//! "))
    };
    sources.iter().filter(is_undocumented).map(|source| source.path.clone()).collect()
}

#[test]
fn every_file_has_a_description() {
    enforce(
        "every file begins with a module doc",
        undocumented_files,
        &[("core/src", ""), ("core/src", "#![no_std]\n/// An item.\nstruct A;")],
    );
}

#[test]
fn core_does_not_depend_on_a_platform() {
    let forbidden = [
        "cfg(target_",
        "tokio",
        "web_sys",
        "std::fs",
        "std::net",
        "std::env",
        "std::process",
        "Instant::now",
        "SystemTime::now",
        "thread::spawn",
        "thread::sleep",
        "rand::",
        "println!",
    ];
    // Exceptions: the step executor implements openraft's RNG trait, seeded by the host, and a
    // workaround draws from that RNG. The checksum has target-specific code, but the same result on
    // every target.
    let exceptions = [
        "core/src/platform/step/runtime.rs",
        "core/src/raft/workarounds.rs",
        "core/src/checksum.rs",
    ];
    let core = |source: &Source| {
        (source.is_in("core/src") || source.is_in("api/src"))
            && !source.is_test()
            && !exceptions.contains(&source.path.as_str())
    };
    enforce(
        "core has no clock, file, socket, thread, randomness or platform in it",
        forbid_in_code(core, &forbidden),
        &[("core/src/raft", "use std::fs;"), ("api/src", "let now = Instant::now();")],
    );
}

/// The step executor counts as an adapter because it implements openraft's runtime trait.
fn is_openraft_adapter(source: &Source) -> bool {
    source.is_in("core/src/raft") || source.is_in("core/src/platform/step")
}

#[test]
fn only_the_raft_module_uses_openraft() {
    let outside = |source: &Source| {
        source.is_in("core/src") && !is_openraft_adapter(source) && !source.is_test()
    };
    enforce(
        "openraft's API changes often: only its adapter may use it",
        forbid_in_code(outside, &["openraft"]),
        &[("core/src/node", "use openraft::Raft;")],
    );
}

#[test]
fn only_raft_and_node_startup_name_the_runtime_type() {
    let allowed = ["core/src/node/start/mod.rs", "core/src/node/repair/offline.rs"];
    let outside = |source: &Source| {
        let is_allowed = is_openraft_adapter(source) || allowed.contains(&source.path.as_str());
        source.is_in("core/src") && !is_allowed && !source.is_test()
    };
    enforce(
        "the node sleeps and spawns through platform::Runtime",
        forbid_in_code(outside, &["AsyncRuntime", "StepRuntime"]),
        &[("core/src/node", "struct Task<R: AsyncRuntime>(R);")],
    );
}

#[test]
fn node_components_neither_extend_nor_hold_the_node() {
    let allowed = ["mod.rs", "api.rs", "start/mod.rs"].map(|file| format!("core/src/node/{file}"));
    let part = |source: &Source| {
        source.is_in("core/src/node") && !source.is_test() && !allowed.contains(&source.path)
    };
    enforce(
        "a job belongs in a struct of its own, which does not hold the node",
        forbid_in_code(part, &["impl Node ", " for Node ", "<Node>", ": Node,", "&'a Node,"]),
        &[("core/src/node", "impl Node {}"), ("core/src/node", "struct Task(Arc<Node>);")],
    );
}

#[test]
fn only_servers_and_tests_use_grpc() {
    let is_restricted = |source: &Source| {
        !["server", "native/tools/src/client", "tests", "xtask/tests"]
            .iter()
            .any(|package| source.is_in(package))
    };
    enforce(
        "gRPC is confined to the server, the tools' client and tests",
        forbid_in_code(is_restricted, &["tonic::", "tonic_prost::"]),
        &[("core/src", "use tonic::Status;"), ("native/tools/src", "use tonic_prost::Codec;")],
    );
}

#[test]
fn mvcc_does_not_depend_on_raft_or_watch() {
    let mvcc = |source: &Source| source.is_in("core/src/mvcc") && !source.is_test();
    enforce(
        "mvcc is below raft, leases and watchers",
        forbid_in_code(mvcc, &["crate::raft", "crate::node", "crate::watch", "crate::lease"]),
        &[("core/src/mvcc", "use crate::watch::Watcher;")],
    );
}

#[test]
fn the_timeline_does_not_depend_on_raft() {
    let timeline = |source: &Source| source.is_in("core/src/timeline");
    enforce(
        "a restore uses the timeline without Raft",
        forbid_in_code(timeline, &["raft::"]),
        &[("core/src/timeline", "use crate::raft::LogStore;")],
    );
}

#[test]
fn node_reads_time_only_from_platform_clock() {
    let node = |source: &Source| source.is_in("core/src") && !source.is_in("core/src/platform");
    enforce(
        "the node reads the time from platform::Clock",
        forbid_in_code(node, &[".monotonic()", "Fn() -> Duration"]),
        &[("core/src/node", "let now = platform.monotonic();")],
    );
}
