//! Checks that the modules directly under `server/src` form layers, and therefore no import cycle.

use std::fs;
use std::path::{Path, PathBuf};

use crate::root;

/// The highest layer first. A module imports only from later rows; `server/src/lib.rs` describes
/// them.
const LAYERS: [&[&str]; 12] = [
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
    &["config", "system", "proto", "trust"],
];
/// The crate's root, the binary's files, and what `proto` includes.
const NO_LAYER: [&str; 5] = ["lib", "main", "allocator", "memory_functions", "generated"];

fn layer_of(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

fn rust_files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|it| rust_files(&it.expect("an entry").path())).collect(),
        Err(_) if path.extension().is_some_and(|it| it == "rs") => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

/// The names that `text` takes from the crate's root, in a module `depth` levels below it. A glob,
/// or a group of several lines, yields an empty name, which is in no layer.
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
                names
                    .extend(paths.into_iter().flat_map(|it| it.split(|it| !is_in_name(it)).next()));
            }
        }
    }
    names
}

fn is_in_name(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

#[test]
fn the_servers_modules_import_only_from_lower_layers() {
    let source = root().join("server/src");
    let mut faults = Vec::new();
    for file in rust_files(&source) {
        let path = file.strip_prefix(&source).expect("below the directory").with_extension("");
        let parts: Vec<_> = path.iter().flat_map(|it| it.to_str()).collect();
        let (module, shown) = (parts[0], file.display());
        let Some(layer) = layer_of(module) else {
            if !NO_LAYER.contains(&module) {
                faults.push(format!("{shown}: `{module}` is in no layer"));
            }
            continue;
        };
        let text = fs::read_to_string(&file).expect("a readable file");
        for name in imports(&text, parts.iter().filter(|it| **it != "mod").count()) {
            if name != module && layer_of(name).is_none_or(|other| other <= layer) {
                faults.push(format!("{shown}: `crate::{name}` is no module of a lower layer"));
            }
        }
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn imports_are_found_in_every_form() {
    let text =
        "use crate::rpc::Router;\n// crate::http\nuse super::super::front;\nuse crate::{a, b};";
    assert_eq!(imports(text, 2), ["rpc", "front", "a", "b"]);
    assert_eq!(imports("use super::rpc;\nmod tests {\n    use super::*;", 1), ["rpc"]);
}
