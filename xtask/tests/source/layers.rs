//! Checks that the modules directly under `server/src`, `web/src` and `core/src/node` form layers,
//! and therefore no import cycle, and that the types of `web` stay small and within their layer.

use std::collections::BTreeMap;

use crate::text::{SOURCES, is_function};

/// A crate's layers, highest first. A module may import only from later rows. The crate's `lib.rs`
/// describes the layers.
type Layers = [&'static [&'static str]];

const SERVER_LAYERS: &Layers = &[
    &["commands"],
    &["demo", "testing"],
    &["embed", "local_cluster", "proxy"],
    &["server"],
    &["http"],
    &["rpc", "console"],
    &["supervised"],
    &["front"],
    &["activity", "audit"],
    &["callers", "platform", "backup"],
    &["scheduling", "secrets", "security", "discovery"],
    &["config", "system", "proto", "join_policy"],
];
const WEB_LAYERS: &Layers = &[
    &["app", "class"],
    &["api"],
    &["classroom", "laboratory"],
    &["pictures", "paint", "exercise"],
    &["components"],
    &["control"],
    &["state"],
    &["client", "library"],
    &["cluster_view"],
    &["widgets"],
    &["dom"],
    &["strings"],
    &["model", "icon", "shapes"],
];
/// The node's layers, described in `core/src/node/mod.rs`, which defines `Node`.
const NODE_LAYERS: &Layers = &[
    &["start", "api"],
    &["Node"],
    &["service"],
    &["host"],
    &["task"],
    &["replication"],
    &["request_path"],
    &["peers", "bootstrap"],
    &["handles"],
    &["gate"],
    &["repair", "overwritten"],
    &["divergence", "space"],
    &["leader", "response"],
    &["failure"],
    &["config", "version"],
];
/// The modules that belong to no layer: the crate's root, and the files of the server's binary.
const EXEMPT_MODULES: [&str; 4] = ["lib", "main", "allocator", "memory_functions"];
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

/// Rewrites the files of `core/src/node` as if it were a crate, without its root and its tests.
fn node_as_crate(sources: impl IntoIterator<Item = Source>) -> Vec<Source> {
    let parts = sources.into_iter().filter(|it| !matches!(it.module(), "mod" | "tests"));
    let rewrite = |text: &str| text.replace("crate::", "core::").replace("core::node::", "crate::");
    parts.map(|Source { path, text }| Source { path, text: rewrite(&text) }).collect()
}

fn layer_of(layers: &Layers, module: &str) -> Option<usize> {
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

fn import_violations(layers: &Layers, sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for source @ Source { path, text } in sources {
        let module = source.module();
        let Some(layer) = layer_of(layers, module) else {
            if !EXEMPT_MODULES.contains(&module) {
                violations.push(format!("{path}: `{module}` is in no layer"));
            }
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

fn console_import_violations(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for Source { path, text } in sources {
        for rest in text.split("coracle_web::").skip(1) {
            let name = rest.split(|it| !is_identifier_char(it)).next().unwrap_or_default();
            if layer_of(WEB_LAYERS, name) < layer_of(WEB_LAYERS, "cluster_view") {
                violations.push(format!("{path}: `coracle_web::{name}` is above the cluster view"));
            }
        }
    }
    violations
}

#[test]
fn modules_import_only_from_lower_layers() {
    let violations = [
        import_violations(SERVER_LAYERS, &sources("server/src")),
        import_violations(WEB_LAYERS, &sources("web/src")),
        import_violations(NODE_LAYERS, &node_as_crate(sources("core/src/node"))),
        console_import_violations(&sources("web/console/src")),
    ];
    assert!(violations.concat().is_empty(), "\n{}", violations.concat().join("\n"));
}

#[test]
fn web_types_respect_the_method_limit_and_define_methods_in_their_layer() {
    let crates = ["web/src", "web/console/src", "web/class/src"];
    let violations = crates.map(|it| method_violations(&sources(it))).concat();
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn each_rule_fails_on_a_bad_example() {
    let file = |path: &str, text: &str| Source { path: path.into(), text: text.into() };
    let upward = [
        file("state/mod", "use crate::components::Ring;\nuse crate::dom;"),
        file("laboratory/menus", "use super::super::classroom;"),
        file("new", ""),
    ];
    assert_eq!(import_violations(WEB_LAYERS, &upward).len(), 3);
    let sideways = import_violations(SERVER_LAYERS, &[file("rpc/kv", "use crate::console::Page;")]);
    assert_eq!(sideways, ["rpc/kv: `crate::console` is no module of a lower layer"]);
    let node = node_as_crate([
        file("task/role", "use crate::node::leader::state::Leadership;\nuse crate::raft::Role;"),
        file("leader/state", "use crate::node::task::role::RoleMonitor;"),
        file("space/mod", "use super::repair::Source;"),
        file("host/report", "use crate::node::NodeConfig;"),
    ]);
    assert_eq!(import_violations(NODE_LAYERS, &node).len(), 3);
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
