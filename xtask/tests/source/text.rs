//! Reads Rust source text for the source rules. It works line by line without a parser, so string
//! literals count as code.

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use crate::root;

/// All directories with Rust code.
pub(crate) const PACKAGES: [&str; 13] = [
    "api", "cli", "clients", "core", "edge", "faults", "lab", "native", "server", "tests", "web",
    "worker", "xtask",
];

/// All Rust files that are not generated.
pub(crate) static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_sources);

pub(crate) struct Source {
    /// Relative to the repository's root.
    pub(crate) path: String,
    pub(crate) text: String,
}

impl Source {
    pub(crate) fn new(path: &str, text: &str) -> Source {
        Source { path: path.to_owned(), text: text.to_owned() }
    }

    pub(crate) fn is_in(&self, directory: &str) -> bool {
        self.path.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'))
    }

    /// Whether the file contains only tests, according to its path.
    pub(crate) fn is_test(&self) -> bool {
        self.is_in("tests") || self.path.contains("/tests/") || self.path.ends_with("/tests.rs")
    }

    /// The lines with their numbers, beginning with 1.
    pub(crate) fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text.lines().enumerate().map(|(index, line)| (index + 1, line))
    }

    /// The lines before the inline unit test module, without comments. Other `#[cfg(test)]` items
    /// do not stop the scan, because production code may follow them.
    pub(crate) fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let begins_tests = |number: usize| {
            let item = self.text.lines().skip(number).find(|line| !line.starts_with("#["));
            item.is_some_and(|item| item.ends_with('{') && item.split(' ').any(|it| it == "mod"))
        };
        self.lines()
            .take_while(move |(number, line)| *line != "#[cfg(test)]" || !begins_tests(*number))
            .map(|(number, line)| (number, without_comment(line)))
    }

    pub(crate) fn violation(&self, number: usize, what: &str) -> String {
        format!("{}:{number}: {what}", self.path)
    }
}

/// Strips a trailing comment. rustfmt puts a space before its `//`, which distinguishes it from a
/// URL.
pub(crate) fn without_comment(line: &str) -> &str {
    if line.starts_with("//") { "" } else { line.split(" //").next().unwrap_or_default() }
}

/// Whether a function begins at the start of `code`.
pub(crate) fn is_function(code: &str) -> bool {
    let restricted = code.strip_prefix("pub(").and_then(|rest| rest.split_once(") "));
    let is_qualifier = |word: &&str| {
        let is_abi = word.starts_with('"') && word.ends_with('"');
        is_abi || ["pub", "const", "async", "unsafe", "extern"].contains(word)
    };
    let mut words = restricted.map_or(code, |(_, rest)| rest).split(' ');
    words.find(|word| !is_qualifier(word)) == Some("fn")
}

fn read_sources() -> Vec<Source> {
    let mut sources = Vec::new();
    let mut directories: Vec<PathBuf> = PACKAGES.iter().map(|it| root().join(it)).collect();
    while let Some(directory) = directories.pop() {
        // Skip a directory that does not exist.
        let Ok(entries) = fs::read_dir(&directory) else { continue };
        for entry in entries {
            let path = entry.expect("a readable directory").path();
            if path.is_dir() && !path.ends_with("generated") && !path.ends_with("target") {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = fs::read_to_string(&path).expect("UTF-8");
                let path = path.strip_prefix(root()).expect("below the root").display().to_string();
                sources.push(Source { path, text });
            }
        }
    }
    assert!(sources.len() > 20, "the source files have moved: {} found", sources.len());
    sources.sort_by(|one, other| one.path.cmp(&other.path));
    sources
}

#[test]
fn code_scan_stops_only_at_inline_test_module() {
    let last = |text: &str| Source::new("a.rs", text).code().last().map(|(number, _)| number);
    assert_eq!(last("a\n#[cfg(test)]\nmod tests {\nb"), Some(1));
    assert_eq!(last("a\n#[cfg(test)]\n#[expect(deprecated)]\nmod tests {\nb"), Some(1));
    assert_eq!(last("#[cfg(test)]\n#[path = \"a.rs\"]\nmod tests;\nb"), Some(4));
    assert_eq!(last("#[cfg(test)]\nimpl A {\n}\nb"), Some(4));
}

#[test]
fn comment_stripping_preserves_urls() {
    assert_eq!(without_comment("get(\"http://a\", b); // c"), "get(\"http://a\", b);");
    assert_eq!(without_comment("//! a"), "");
}
