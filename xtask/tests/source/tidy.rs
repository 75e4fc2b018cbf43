//! Checks the source text against rules that no compiler checks: the length of lines and functions,
//! the documentation of modules, the wording of comments, and the dependencies between the parts.
//!
//! Each rule is one test, which lists every place that breaks it. Generated code is exempt.
//!
//! The tests read the text line by line without a parser, so strings count as code. Some forbidden
//! words are therefore joined from two parts here; otherwise this file would break its own rules.

use std::fs;
use std::path::PathBuf;

use crate::root;

const LINE_COLUMNS_MAX: usize = 100;
/// The length of the longest function (`Node::start`). This limit may only be reduced; the aim is
/// 70.
const FUNCTION_LINES_MAX: usize = 78;
/// All folders with Rust code.
const PACKAGES: [&str; 8] = ["core", "crates", "edge", "server", "tests", "web", "worker", "xtask"];

/// A source file with its path relative to the repository's root.
struct Source {
    path: String,
    text: String,
}

impl Source {
    /// Whether the file is in this folder.
    fn is_in(&self, folder: &str) -> bool {
        self.path.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
    }

    /// Whether the file contains only tests, according to its path.
    fn is_test(&self) -> bool {
        self.is_in("tests") || self.path.contains("/tests/") || self.path.ends_with("/tests.rs")
    }

    /// The lines with their numbers, beginning with 1.
    fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text.lines().enumerate().map(|(index, line)| (index + 1, line))
    }

    /// The lines before the unit tests, without comments. `mod tests;` does not end the code.
    fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let next_lines = self.text.lines().skip(1).chain([""]);
        self.lines()
            .zip(next_lines)
            .take_while(|((_, line), next)| *line != "#[cfg(test)]" || next.ends_with(';'))
            .map(|((number, line), _)| (number, line.split("//").next().unwrap_or_default()))
    }

    fn place(&self, number: usize, what: &str) -> String {
        format!("{}:{number}: {what}", self.path)
    }
}

/// All Rust files that are not generated.
fn sources() -> Vec<Source> {
    let mut sources = Vec::new();
    let mut folders: Vec<PathBuf> = PACKAGES.iter().map(|package| root().join(package)).collect();
    while let Some(folder) = folders.pop() {
        // Not every package must exist.
        let Ok(entries) = fs::read_dir(&folder) else { continue };
        for entry in entries {
            let path = entry.expect("a readable folder").path();
            if path.is_dir() && !path.ends_with("generated") && !path.ends_with("target") {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let shown =
                    path.strip_prefix(root()).expect("below the root").display().to_string();
                let text = fs::read_to_string(&path).expect("UTF-8");
                sources.push(Source { path: shown, text });
            }
        }
    }
    assert!(sources.len() > 20, "the source files have moved: {} found", sources.len());
    sources.sort_by(|one, other| one.path.cmp(&other.path));
    sources
}

/// Fails with a list of all places that break a rule.
#[track_caller]
fn expect_none(rule: &str, places: &[String]) {
    assert!(places.is_empty(), "{rule}; broken {} times:\n{}", places.len(), places.join("\n"));
}

/// The lines with one of the words in the code of the wanted files, without comments and tests.
fn uses(wanted: impl Fn(&Source) -> bool, words: &[&str]) -> Vec<String> {
    let mut places = Vec::new();
    for source in sources().iter().filter(|source| wanted(source)) {
        for (number, line) in source.code() {
            for word in words.iter().filter(|word| line.contains(**word)) {
                places.push(source.place(number, word));
            }
        }
    }
    places
}

/// The lines with one of the words in all sources, including comments and tests.
fn lines_with(words: &[&str]) -> Vec<String> {
    let mut places = Vec::new();
    for source in sources() {
        for (number, line) in source.lines() {
            for word in words.iter().filter(|word| line.contains(**word)) {
                places.push(source.place(number, word));
            }
        }
    }
    places
}

#[test]
fn lines_are_at_most_100_columns_wide() {
    let mut places = Vec::new();
    for source in sources() {
        for (number, line) in source.lines() {
            let columns = line.chars().count();
            // The table of errors contains etcd's texts unbroken, so that they can be found by a
            // search.
            let is_error_text = source.path == "crates/api/src/error.rs" && line.ends_with("\";");
            if columns > LINE_COLUMNS_MAX && !is_error_text {
                places.push(source.place(number, &format!("{columns} columns")));
            }
        }
    }
    expect_none("lines have at most 100 columns", &places);
}

#[test]
fn functions_are_not_too_long() {
    let mut places = Vec::new();
    for source in sources() {
        // The first line and the column of the current function. rustfmt puts its closing brace
        // into the same column.
        let mut open: Option<(usize, usize)> = None;
        for (number, line) in source.lines() {
            let text = line.trim_start();
            let column = line.len() - text.len();
            let ends_here = text.ends_with(';') || text.ends_with('}');
            match open {
                None if is_function(text) && !ends_here => open = Some((number, column)),
                // The end of a signature without a body, over several lines.
                Some((_, start)) if column == start && text.ends_with(';') => open = None,
                Some((first, start)) if column == start && text == "}" => {
                    let length = number - first + 1;
                    if length > FUNCTION_LINES_MAX {
                        places.push(source.place(first, &format!("{length} lines")));
                    }
                    open = None;
                }
                _ => {}
            }
        }
    }
    expect_none("functions are too long to read at once", &places);
}

/// Whether a function begins in this line.
fn is_function(line: &str) -> bool {
    let mut rest = line;
    let before = ["pub(crate) ", "pub(super) ", "pub ", "const ", "async ", "unsafe "];
    while let Some(next) = before.iter().find_map(|word| rest.strip_prefix(word)) {
        rest = next;
    }
    rest.starts_with("fn ")
}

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
    expect_none("nothing is left for later", &lines_with(&forbidden));
    // `cargo xtask test` runs the ignored tests of `tests/tests`, and provides what they need.
    let attribute = concat!("#[", "ignore");
    let mut places = Vec::new();
    for source in sources() {
        for (number, line) in source.lines().filter(|(_, line)| line.contains(attribute)) {
            if !source.is_in("tests/tests") || !line.contains(" = \"needs ") {
                places.push(source.place(number, line));
            }
        }
    }
    expect_none("a test is ignored only if it names a program that it needs", &places);
}

/// Comments must say what acts: "the caller", "a client", "the member".
#[test]
fn comments_avoid_vague_words() {
    let vague = [
        concat!("who", "ever"),
        concat!("no", "body"),
        concat!("some", "body"),
        concat!("any", "body"),
    ];
    let mut places = Vec::new();
    for source in sources() {
        for (number, line) in source.lines() {
            let comment = line.split_once("//").map_or("", |(_, text)| text).to_lowercase();
            for word in vague.iter().filter(|word| comment.contains(**word)) {
                places.push(source.place(number, word));
            }
        }
    }
    expect_none("comments name who acts", &places);
}

/// With such a path in the code, Cargo would compile everything again after the checkout was moved
/// or copied.
#[test]
fn no_code_contains_the_path_where_it_was_compiled() {
    let forbidden =
        [concat!("env!(\"CARGO_", "MANIFEST_DIR"), concat!("env!(\"CARGO_", "TARGET_TMPDIR")];
    expect_none(
        "folders are asked for at run time: tests run in that of their package",
        &lines_with(&forbidden),
    );
}

#[test]
fn every_file_has_a_description() {
    let places: Vec<String> = sources()
        .iter()
        .filter(|source| {
            // Attributes for the whole file may come first.
            let mut lines = source.text.lines().filter(|line| !line.starts_with("#!["));
            !lines.next().is_some_and(|line| line.starts_with("//! "))
        })
        .map(|source| source.path.clone())
        .collect();
    expect_none("every file begins with a module doc", &places);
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
    // The step executor implements openraft's trait for random numbers; the numbers come from the
    // host's seed.
    // A workaround draws from that trait.
    // The checksum has the same result on every target, but different code.
    let exceptions = [
        "core/src/platform/step/runtime.rs",
        "core/src/raft/workarounds.rs",
        "core/src/checksum.rs",
    ];
    let core = |source: &Source| {
        (source.is_in("core/src") || source.is_in("crates/api/src"))
            && !source.is_test()
            && !exceptions.contains(&source.path.as_str())
    };
    let places = uses(core, &forbidden);
    expect_none("core has no clock, file, socket, thread, randomness or platform in it", &places);
}

#[test]
fn only_the_raft_module_uses_openraft() {
    let outside = |source: &Source| {
        // The step executor implements openraft's trait for a runtime.
        let adapter = source.is_in("core/src/raft") || source.is_in("core/src/platform/step");
        source.is_in("core/src") && !adapter && !source.is_test()
    };
    let places = uses(outside, &["openraft"]);
    expect_none("openraft's API changes often: one adapter knows it", &places);
}

#[test]
fn only_raft_and_the_start_of_a_node_name_the_runtime_type() {
    let allowed = ["core/src/node/start.rs", "core/src/node/healing/repair.rs"];
    let outside = |source: &Source| {
        let adapter = source.is_in("core/src/raft") || source.is_in("core/src/platform/step");
        let is_allowed = adapter || source.is_test() || allowed.contains(&source.path.as_str());
        source.is_in("core/src") && !is_allowed
    };
    let places = uses(outside, &["AsyncRuntime", "StepRuntime"]);
    expect_none("the node sleeps and spawns through platform::Runtime", &places);
}

#[test]
fn the_node_only_starts_stops_and_hands_out_its_parts() {
    let allowed = ["mod.rs", "api.rs", "start.rs"].map(|file| format!("core/src/node/{file}"));
    let part = |source: &Source| {
        source.is_in("core/src/node") && !source.is_test() && !allowed.contains(&source.path)
    };
    let places = uses(part, &["impl Node ", " for Node ", "<Node>", ": Node,", "&'a Node,"]);
    expect_none("a job belongs in a struct of its own, which does not hold the node", &places);
}

#[test]
fn only_servers_and_tests_use_grpc() {
    let may_not = |source: &Source| {
        !["server", "crates/tools/src/client", "tests", "xtask/tests"]
            .iter()
            .any(|package| source.is_in(package))
    };
    let places = uses(may_not, &["tonic::", "tonic_prost::"]);
    expect_none("gRPC ends at the server's door", &places);
}

#[test]
fn mvcc_does_not_depend_on_raft_or_watch() {
    let mvcc = |source: &Source| source.is_in("core/src/mvcc") && !source.is_test();
    let above = ["crate::raft", "crate::node", "crate::watch", "crate::lease"];
    expect_none("mvcc is below raft, leases and watchers", &uses(mvcc, &above));
}

#[test]
fn the_timeline_does_not_depend_on_raft() {
    let timeline = |source: &Source| source.is_in("core/src/timeline");
    expect_none("a restore uses the timeline without Raft", &uses(timeline, &["raft::"]));
}

#[test]
fn the_node_has_one_clock() {
    let node = |source: &Source| source.is_in("core/src") && !source.is_in("core/src/platform");
    let places = uses(node, &[".monotonic()", "Fn() -> Duration"]);
    expect_none("the node reads the time from platform::Clock", &places);
}
