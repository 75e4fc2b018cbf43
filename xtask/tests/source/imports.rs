//! Checks that each top-level directory imports only what the code map in `ARCHITECTURE.md` allows,
//! in its Cargo manifests, its `#[path]` attributes and its scripts.

use std::fs;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use regex::Regex;

use crate::{packages, root};

/// A row of the code map.
struct Rule {
    directory: String,
    allowed: Allowed,
}

enum Allowed {
    Anything,
    Only(Vec<String>),
}

/// A file's use of another file or crate. Both paths are relative to the repository's root.
#[derive(Debug, PartialEq)]
struct Import {
    from: PathBuf,
    to: PathBuf,
}

fn rules() -> Result<Vec<Rule>> {
    let page = fs::read_to_string(root().join("ARCHITECTURE.md"))?;
    let map = page.split("\n## ").find(|it| it.starts_with("Code map")).context("no code map")?;
    let rule = |row: &str| {
        let directory = row.strip_prefix("| `")?.split_once("/`")?.0.to_owned();
        let allowed = match row.rsplit('|').nth(1)?.trim() {
            "anything" => Allowed::Anything,
            cell => Allowed::Only(cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()),
        };
        Some(Rule { directory, allowed })
    };
    Ok(map.lines().filter_map(rule).collect())
}

/// The files that git tracks or would add.
fn files() -> Result<Vec<PathBuf>> {
    let mut git = Command::new("git");
    git.current_dir(root()).args(["-c", "safe.directory=*", "ls-files", "-z"]);
    let listed = git.args(["--cached", "--others", "--exclude-standard"]).output()?;
    let files = str::from_utf8(&listed.stdout)?.split('\0').map(PathBuf::from);
    Ok(files.filter(|file| root().join(file).is_file()).collect())
}

/// The path dependencies in `manifest`, without those of tests on the helpers in `tests`.
fn manifest_imports(manifest: &Path) -> Result<Vec<Import>> {
    let root = root().canonicalize()?;
    let mut imports = Vec::new();
    for package in packages(&manifest.with_file_name(".").to_string_lossy())? {
        let from = Path::new(package["manifest_path"].as_str().context("no manifest")?);
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let Some(to) = dependency["path"].as_str() else { continue };
            let to = Path::new(to).strip_prefix(&root)?.to_owned();
            if !(dependency["kind"] == "dev" && to.starts_with("tests")) {
                imports.push(Import { from: from.strip_prefix(&root)?.to_owned(), to });
            }
        }
    }
    Ok(imports)
}

/// The relative paths in a script's imports, including dynamic ones and those of types, or in a
/// Rust file's `#[path]` attributes.
fn source_imports(pattern: &Regex, file: &Path, text: &str) -> Vec<Import> {
    let resolve = |relative: &str| {
        let mut to = file.parent().unwrap_or(file).to_owned();
        for component in Path::new(relative).components() {
            match component {
                Component::ParentDir => _ = to.pop(),
                Component::Normal(name) => to.push(name),
                _ => {}
            }
        }
        Import { from: file.to_owned(), to }
    };
    pattern.captures_iter(text).map(|found| resolve(&found[1])).collect()
}

fn import_pattern() -> Result<Regex> {
    Ok(Regex::new(r#"(?:\b(?:from|import|require)\s*\(?\s*|#\[path = )["'`](\.[^"'`]*)"#)?)
}

fn is_allowed(rules: &[Rule], Import { from, to }: &Import) -> bool {
    let Some(rule) = rules.iter().find(|rule| from.starts_with(&rule.directory)) else {
        return false;
    };
    match &rule.allowed {
        Allowed::Anything => true,
        Allowed::Only(others) => {
            others.iter().chain([&rule.directory]).any(|it| to.starts_with(it))
        }
    }
}

#[test]
fn the_code_map_lists_every_directory_in_the_order_of_ls() -> Result<()> {
    let files = files()?;
    let directories = files.iter().filter_map(|file| Some(file.to_str()?.split_once('/')?.0));
    let mut directories = Vec::from_iter(directories.filter(|name| !name.starts_with('.')));
    directories.sort_unstable();
    directories.dedup();
    assert_eq!(Vec::from_iter(rules()?.into_iter().map(|rule| rule.directory)), directories);
    Ok(())
}

#[test]
fn directories_import_only_what_the_code_map_allows() -> Result<()> {
    let (rules, pattern, mut imports) = (rules()?, import_pattern()?, Vec::new());
    for file in files()? {
        let text = || fs::read_to_string(root().join(&file));
        match file.extension().and_then(|it| it.to_str()) {
            Some("js" | "mjs" | "cjs" | "ts" | "html" | "rs") => {
                imports.extend(source_imports(&pattern, &file, &text()?));
            }
            Some("toml") if text()?.lines().any(|line| line == "[workspace]") => {
                imports.extend(manifest_imports(&file)?);
            }
            _ => {}
        }
    }
    let is_found =
        |from, to| imports.iter().any(|it| it.from.starts_with(from) && it.to.starts_with(to));
    assert!(is_found("server", "core") && is_found("edge", "clients/js"), "imports were missed");
    imports.retain(|import| !is_allowed(&rules, import));
    assert_eq!(imports, []);
    Ok(())
}

#[test]
fn forbidden_imports_are_found_in_every_form() -> Result<()> {
    let (rules, pattern) = (rules()?, import_pattern()?);
    let verdicts = |file: &str, text: &str| {
        let imports = source_imports(&pattern, Path::new(file), text);
        Vec::from_iter(imports.iter().map(|import| is_allowed(&rules, import)))
    };
    for text in [
        "import { a } from \"../edge/js/a.js\";",
        "export * from\n  '../clients/python/a.js';",
        "import \"./../edge/a.js\";",
        "await import(`../edge/${name}.js`)",
    ] {
        assert_eq!(verdicts("www/a.js", text), [false], "{text}");
    }
    assert_eq!(verdicts("www/a.js", "import './b.js'; import '../clients/js/a.js'"), [true, true]);
    assert_eq!(verdicts("core/src/lib.rs", "#[path = \"../../server/src/a.rs\"]"), [false]);
    let manifest =
        |from: &str, to: &str| is_allowed(&rules, &Import { from: from.into(), to: to.into() });
    assert!(!manifest("server/Cargo.toml", "faults/checks") && !manifest("api/Cargo.toml", "core"));
    assert!(manifest("cli/Cargo.toml", "faults/checks") && manifest("tests/Cargo.toml", "cli"));
    Ok(())
}
