//! The documentation that packages contain: the manual and the third-party licence notices.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::paths;
use crate::run::{capture, cargo, run};

pub(crate) const NOTICES: &str = "THIRD-PARTY-NOTICES";
pub(crate) const WASM: &str = "wasm32-unknown-unknown";
const MANUAL: [&str; 5] = ["README.md", "CHANGELOG.md", "SECURITY.md", "LICENSE", "docs"];

/// Copies the manual into `directory`.
pub(crate) fn copy_manual(directory: &Path) -> Result<()> {
    run(Command::new("cp").current_dir(paths::root()).arg("-r").args(MANUAL).arg(directory))?;
    files(directory)?
        .iter()
        .filter(|path| path.extension().is_some_and(|it| it == "md"))
        .try_for_each(|page| remove_dead_links(page))
}

/// Replaces each link to a missing file with the link's text.
pub(crate) fn remove_dead_links(page: &Path) -> Result<()> {
    let text =
        without_links(&fs::read_to_string(page)?, |target| !page.with_file_name(target).exists());
    Ok(fs::write(page, text)?)
}

fn without_links(page: &str, is_dead: impl Fn(&str) -> bool) -> String {
    let mut parts = page.split("](");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (target, rest) = part.split_once(')').unwrap_or_default();
        let file = target.split('#').next().unwrap_or_default();
        let is_code = text.matches('`').count() % 2 == 1;
        match text
            .rfind('[')
            .filter(|_| !is_code && !file.is_empty() && !file.contains(':') && is_dead(file))
        {
            Some(open) => {
                text.remove(open);
                text += rest;
            }
            None => text += &format!("]({part}"),
        }
    }
    text
}

pub(crate) struct CLibrary {
    /// The end of its target triples.
    suffix: &'static str,
    /// Its name in Debian.
    package: &'static str,
    pub(crate) license: &'static str,
}

/// The C library that is linked into a static binary for `target`.
pub(crate) fn c_library(target: &str) -> Option<CLibrary> {
    let libraries = [
        CLibrary { suffix: "musl", package: "musl", license: "MIT" },
        CLibrary { suffix: "gnu", package: "libc6", license: "LGPL-2.1-or-later" },
    ];
    libraries.into_iter().find(|library| target.ends_with(library.suffix))
}

/// The crates that are linked into `product`, one per line in cargo's `format`.
pub(crate) fn dependency_tree(product: &str, target: &str, format: &str) -> Result<String> {
    let mut tree = cargo();
    tree.args(["tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=none"]);
    capture(tree.args(["-p", product, "--target", target, "--format", format]))
}

/// The licence notices of all dependencies of `products`, each of which is a crate with its target.
pub(crate) fn notices(products: &[(&str, &str)]) -> Result<String> {
    // Maps each licence text to the dependencies that use it.
    let mut texts = BTreeMap::<String, BTreeSet<String>>::new();
    for (product, target) in products {
        let tree = dependency_tree(product, target, "{p}")?;
        let metadata = capture(cargo().args([
            "metadata",
            "--locked",
            "--format-version=1",
            "--filter-platform",
            target,
        ]))?;
        let metadata: Value = serde_json::from_str(&metadata)?;
        for package in metadata["packages"].as_array().context("cargo lists no packages")? {
            let field = |name: &str| package[name].as_str().unwrap_or_default();
            let name = format!("{} v{}", field("name"), field("version"));
            if !tree.lines().any(|line| line == name) {
                continue;
            }
            let mut found = licences(&Path::new(field("manifest_path")).with_file_name(""))?;
            if found.is_empty() {
                found.push(format!(
                    "By {}; {}\nThe licence's text is that of the other crates with this licence.",
                    package["authors"],
                    field("repository")
                ));
            }
            found.into_iter().for_each(|text| {
                _ = texts.entry(text).or_default().insert(format!("{name} ({})", field("license")))
            });
        }
        // Debian keeps the notices of its C libraries here.
        if let Some(CLibrary { suffix, package, .. }) = c_library(target) {
            let text = fs::read_to_string(format!("/usr/share/doc/{package}/copyright"));
            let text =
                text.unwrap_or_else(|_| format!("See the licence of the C library {suffix}."));
            texts.entry(text).or_default().insert(package.to_owned());
        }
    }
    let mut all =
        "Coracle contains Rust's standard library, under Apache-2.0, and the following.\n"
            .to_owned();
    for (text, users) in texts {
        all += &format!("\n{}\n{}\n\n{text}\n", "=".repeat(80), Vec::from_iter(users).join("\n"));
    }
    Ok(all)
}

/// The licence texts anywhere below `directory`, including those of a crate's vendored C code.
pub(crate) fn licences(directory: &Path) -> Result<Vec<String>> {
    let is_notice = |path: &&PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
        ["LICENSE", "LICENCE", "NOTICE", "COPYING", "COPYRIGHT"]
            .iter()
            .any(|it| name.starts_with(it))
            && !name.ends_with(".RS")
    };
    files(directory)?
        .iter()
        .filter(is_notice)
        .map(|path| Ok(String::from_utf8_lossy(&fs::read(path)?).trim_end().to_owned()))
        .collect()
}

fn files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        all.extend(if path.is_dir() { files(&path)? } else { vec![path] });
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    #[test]
    fn replaces_only_dead_links_with_plain_text() {
        let kept = "[a](a.md#x) [b](#y) [c](https://c) `[d](d)`";
        assert_eq!(
            super::without_links(&format!("[`e`](../e.rs) {kept}"), |file| file != "a.md"),
            format!("`e` {kept}")
        );
    }
}
