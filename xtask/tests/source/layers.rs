//! Checks that the top-level modules of the larger crates form layers, and therefore no import
//! cycle, and that their types stay small.
//!
//! The layers are read from the table in the comment of each crate's root, so the comment cannot
//! become outdated. A row's first cell names its modules, which may import only from later rows.

use std::collections::BTreeMap;

use crate::text::{SOURCES, is_function};

/// A crate's layers, highest first.
type Layers<'a> = [Vec<&'a str>];

/// The crates whose unit tests follow the layers too.
const CRATES: [&str; 3] = ["server/src", "web/src", "faults/supervisor/src"];
/// The crates whose files of unit tests drive one layer through the layers above it.
const CRATES_WITH_DEEP_TESTS: [&str; 5] =
    ["core/src", "edge/src", "api/ctl/src", "web/console/src", "lab/engine/src"];
/// The names of a crate's root, which belongs to no layer.
const ROOT_MODULES: [&str; 3] = ["lib", "main", "mod"];
/// The maximum number of methods of one type, across all its `impl` blocks, including trait impls.
const METHODS_MAX: usize = 40;

struct Source {
    /// Relative to the crate's `src`, without the extension.
    path: String,
    text: String,
}

impl Source {
    /// The name of the top-level module, directly under `src`, that contains this file.
    fn module(&self) -> &str {
        self.path.split('/').next().unwrap_or_default()
    }

    fn is_root(&self) -> bool {
        ROOT_MODULES.contains(&self.path.as_str())
    }

    fn is_test(&self) -> bool {
        self.path.split('/').any(|part| part == "tests" || part.ends_with("_tests"))
    }
}

fn sources(directory: &str) -> Vec<Source> {
    let below = SOURCES.iter().filter_map(|source| {
        let path = source.path.strip_prefix(directory)?.strip_prefix('/')?.strip_suffix(".rs")?;
        Some(Source { path: path.to_owned(), text: source.text.clone() })
    });
    let sources: Vec<_> = below.collect();
    assert!(!sources.is_empty(), "{directory} has no sources");
    sources
}

fn without_tests(mut sources: Vec<Source>) -> Vec<Source> {
    sources.retain(|source| !source.is_test());
    sources
}

/// Rewrites the files of `core/src/node` as if it were a crate, without its `tests` module.
fn node_as_crate(sources: impl IntoIterator<Item = Source>) -> Vec<Source> {
    let parts = sources.into_iter().filter(|it| it.module() != "tests");
    let rewrite = |text: &str| text.replace("crate::", "core::").replace("core::node::", "crate::");
    parts.map(|Source { path, text }| Source { path, text: rewrite(&text) }).collect()
}

/// The layers that the table in the root's comment lists.
fn layers(sources: &[Source]) -> Vec<Vec<&str>> {
    let lines = sources.iter().filter(|it| it.is_root()).flat_map(|root| root.text.lines());
    let first_cells = lines.filter_map(|line| line.strip_prefix("//! |")?.split('|').next());
    let rows = first_cells.map(|cell| cell.split('`').skip(1).step_by(2).collect::<Vec<_>>());
    rows.filter(|row| !row.is_empty()).collect()
}

fn layer_of(layers: &Layers<'_>, module: &str) -> Option<usize> {
    layers.iter().position(|layer| layer.contains(&module))
}

/// The names that `text` imports from the crate's root, in a module `depth` levels below it. A glob
/// or a multi-line group yields an empty name, which is in no layer.
fn imports(text: &str, mut depth: usize) -> Vec<&str> {
    let mut names = Vec::new();
    for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
        // The unit tests at the end of a file are one level deeper.
        depth += usize::from(line == "mod tests {");
        for root in ["crate::".to_owned(), "super::".repeat(depth)] {
            for rest in line.split(root.as_str()).skip(1) {
                let paths = match rest.strip_prefix('{') {
                    Some(group) => group.split(", ").collect(),
                    None => vec![rest],
                };
                names.extend(
                    paths.into_iter().flat_map(|it| it.split(|it| !is_identifier_char(it)).next()),
                );
            }
        }
    }
    names
}

fn is_identifier_char(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

fn import_violations(sources: &[Source]) -> Vec<String> {
    let layers = &layers(sources);
    let mut violations = Vec::new();
    for source @ Source { path, text } in sources.iter().filter(|it| !it.is_root()) {
        let module = source.module();
        let Some(layer) = layer_of(layers, module) else {
            violations.push(format!("{path}: `{module}` is in no layer"));
            continue;
        };
        for name in imports(text, path.split('/').filter(|it| *it != "mod").count()) {
            if name != module && layer_of(layers, name).is_none_or(|other| other <= layer) {
                violations.push(format!("{path}: `crate::{name}` is no module of a lower layer"));
            }
        }
    }
    violations
}

/// The type and the number of functions of each `impl` block, as rustfmt lays it out.
fn impl_blocks(text: &str) -> Vec<(&str, usize)> {
    let is_method = |line: &&str| line.strip_prefix("    ").is_some_and(is_function);
    let blocks = text.split("\nimpl").skip(1).filter_map(|rest| {
        let (head, body) = rest.split_once('{')?;
        let mut depth = 0;
        let outside_generics = |letter: char| {
            depth += i32::from(letter == '<') - i32::from(letter == '>');
            depth == 0 && letter.is_whitespace()
        };
        let start = head.rfind(" for ").map(|at| at + 4).or(head.find(outside_generics))?;
        let path = head[start..].trim_start().split(['<', ' ', '\n']).next()?;
        let lines = body.lines().take_while(|line| *line != "}");
        Some((path.rsplit("::").next()?, lines.filter(is_method).count()))
    });
    blocks.collect()
}

fn defines(text: &str, name: &str) -> bool {
    let words: Vec<_> = text.split(|it| !is_identifier_char(it)).collect();
    words.windows(2).any(|pair| matches!(pair[0], "struct" | "enum") && pair[1] == name)
}

/// Finds types with too many methods, and `impl` blocks outside their type's module. A method
/// defined in a higher layer could be called from a lower one without an import.
fn method_violations(sources: &[Source]) -> Vec<String> {
    let (mut violations, mut counts) = (Vec::new(), BTreeMap::<_, usize>::new());
    for source in sources {
        for (name, methods) in impl_blocks(&source.text) {
            *counts.entry((source.module(), name)).or_default() += methods;
            let definitions = sources.iter().filter(|it| it.text.contains(name));
            let definitions: Vec<_> = definitions.filter(|it| defines(&it.text, name)).collect();
            if !definitions.is_empty()
                && definitions.iter().all(|definition| definition.module() != source.module())
            {
                violations
                    .push(format!("{}: `{name}` has methods outside of its module", source.path));
            }
        }
    }
    for ((module, name), count) in counts.into_iter().filter(|(_, count)| *count > METHODS_MAX) {
        violations.push(format!("{module}: `{name}` has {count} methods; split it"));
    }
    violations
}

fn console_import_violations(console: &[Source]) -> Vec<String> {
    let web = sources("web/src");
    let web = &layers(&web);
    let mut violations = Vec::new();
    for Source { path, text } in console {
        for rest in text.split("coracle_web::").skip(1) {
            let name = rest.split(|it| !is_identifier_char(it)).next().unwrap_or_default();
            if layer_of(web, name) < layer_of(web, "cluster_view") {
                violations.push(format!("{path}: `coracle_web::{name}` is above the cluster view"));
            }
        }
    }
    violations
}

fn in_directory(directory: &str, violations: Vec<String>) -> Vec<String> {
    violations.into_iter().map(|violation| format!("{directory}/{violation}")).collect()
}

#[test]
fn modules_import_only_from_lower_layers() {
    let check = |directory, files: Vec<Source>| in_directory(directory, import_violations(&files));
    let violations = [
        CRATES.map(|it| check(it, sources(it))).concat(),
        CRATES_WITH_DEEP_TESTS.map(|it| check(it, without_tests(sources(it)))).concat(),
        check("core/src/node", node_as_crate(sources("core/src/node"))),
        console_import_violations(&sources("web/console/src")),
    ];
    assert!(violations.concat().is_empty(), "\n{}", violations.concat().join("\n"));
}

#[test]
fn types_respect_the_method_limit_and_define_methods_in_their_layer() {
    let crates = [
        "web/src",
        "web/console/src",
        "web/class/src",
        "lab/engine/src",
        "faults/supervisor/src",
        "core/src/raft",
    ];
    let check = |it| in_directory(it, method_violations(&sources(it)));
    let violations = crates.map(check).concat();
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn each_rule_fails_on_a_bad_example() {
    let file = |path: &str, text: &str| Source { path: path.into(), text: text.into() };
    let table = "//! | modules | job |\n//! |---|---|\n//! | `task`, [`rpc`] | `a` |\n\
                 //! | `leader`, `space` | |\n//! | `dom` | |";
    let upward = [
        file("lib", table),
        file("leader/mod", "use crate::task::Ring;\nuse crate::dom;"),
        file("space/menus", "use super::super::rpc;"),
        file("new", ""),
    ];
    assert_eq!(import_violations(&upward).len(), 3);
    let sideways = import_violations(&[file("lib", table), file("rpc/kv", "use crate::task::A;")]);
    assert_eq!(sideways, ["rpc/kv: `crate::task` is no module of a lower layer"]);
    let node = node_as_crate([
        file("mod", table),
        file("task/role", "use crate::node::leader::state::Leadership;\nuse crate::raft::Role;"),
        file("leader/state", "use crate::node::task::role::RoleMonitor;"),
        file("space/mod", "use super::leader::Source;"),
        file("rpc/report", "use crate::node::NodeConfig;"),
    ]);
    assert_eq!(import_violations(&node).len(), 3);
    let console = file("app", "use coracle_web::control::A;\nuse coracle_web::cluster_view::B;");
    assert_eq!(console_import_violations(&[console]).len(), 1);

    let block = |head: &str, count| {
        let method = "    pub(in crate::a) async unsafe fn a() {\n        fn inner() {}\n    }\n";
        format!("\n{head} {{\n{}}}\n", method.repeat(count))
    };
    let state = |path: &str, count| {
        [
            file("state/mod", &format!("struct State<T>;{}", block("impl<T: A<B>> State<T>", 30))),
            file(path, &block("impl From<A> for super::State<A>", count)),
        ]
    };
    assert_eq!(method_violations(&state("state/more", 10)), [""; 0]);
    assert_eq!(
        method_violations(&state("state/more", 11)),
        ["state: `State` has 41 methods; split it"]
    );
    let outside = "classroom: `State` has methods outside of its module";
    assert_eq!(method_violations(&state("classroom", 1)), [outside]);
}

#[test]
fn imports_are_found_in_every_form() {
    let text =
        "use crate::rpc::Router;\n// crate::http\nuse super::super::front;\nuse crate::{a, b};";
    assert_eq!(imports(text, 2), ["rpc", "front", "a", "b"]);
    assert_eq!(imports("use super::rpc;\nmod tests {\n    use super::*;", 1), ["rpc"]);
}
