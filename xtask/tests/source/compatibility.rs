//! Generates and checks `docs/results/compatibility.md`, which lists etcd's behaviour and whether
//! tests cover it.
//!
//! `tests/data/requirements.txt` lists the behaviour, and the names of tests contain its labels
//! (`kv_01_...` covers KV-01). The test fails if the page differs from the generated one, if a
//! requirement has neither a test nor a reason, or if a label or a named test does not exist.
//! `CORACLE_BLESS=1` writes the page.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use regex::Regex;

use crate::root;
use crate::text::PACKAGES;

struct Requirement {
    label: String,
    title: String,
    /// The section of the page.
    section: String,
    /// The tests or files that cover the requirement.
    tests: Vec<String>,
    /// Reasons why the requirement is met differently, or not completely.
    differences: Vec<String>,
    gaps: Vec<String>,
}

impl Requirement {
    fn status(&self) -> &'static str {
        match (self.tests.is_empty(), self.differences.is_empty(), self.gaps.is_empty()) {
            (_, _, false) if self.tests.is_empty() => "not done",
            (_, _, false) => "in part",
            (_, false, true) => "differs",
            _ => "tested",
        }
    }
}

fn check_coverage(requirements: &[Requirement]) -> Result<()> {
    let uncovered: Vec<&str> = requirements
        .iter()
        .filter(|one| one.tests.is_empty() && one.differences.is_empty() && one.gaps.is_empty())
        .map(|one| one.label.as_str())
        .collect();
    ensure!(
        uncovered.is_empty(),
        "neither a test with its label nor a reason: {}",
        uncovered.join(", ")
    );
    Ok(())
}

#[test]
fn every_requirement_has_a_test_or_a_reason() -> Result<()> {
    check_coverage(&requirements()?)
}

#[test]
fn a_bad_list_of_requirements_is_rejected() {
    let check = |list: &str| check_coverage(&parse(list)?);
    check("KV-01 Put\n    not done: a reason").unwrap();
    for (list, expected) in [
        ("KV-01 Put", "neither a test"),
        ("KV-01 Put\nKV-01 Get", "twice"),
        ("KV-01 Put\n    + missing.rs", "proof missing.rs"),
        ("KV-01 Put\n    + Cargo.toml: kv_01_missing", "has no test"),
    ] {
        let error = check(list).unwrap_err().to_string();
        assert!(error.contains(expected), "{list}: {error}");
    }
}

#[test]
fn the_compatibility_page_is_up_to_date() -> Result<()> {
    let page = root().join("docs/results/compatibility.md");
    let text = render(&requirements()?);
    if std::env::var_os("CORACLE_BLESS").is_some() {
        fs::write(&page, &text)?;
    }
    let written = fs::read_to_string(&page).context("docs/results/compatibility.md")?;
    ensure!(
        written == text,
        "docs/results/compatibility.md is out of date: regenerate it with \
         `CORACLE_BLESS=1 cargo test -p coracle-xtask`"
    );
    Ok(())
}

/// The requirements, each with all tests that cover it.
fn requirements() -> Result<Vec<Requirement>> {
    let mut all = parse(&fs::read_to_string(root().join("tests/data/requirements.txt"))?)?;
    let mut named = tests_by_label()?;
    for requirement in &mut all {
        requirement.tests.extend(named.remove(&requirement.label).unwrap_or_default());
    }
    Ok(all)
}

fn parse(text: &str) -> Result<Vec<Requirement>> {
    let mut all: Vec<Requirement> = Vec::new();
    let mut section = String::new();
    let is_comment = |line: &str| line.starts_with('#') && !line.starts_with("##");
    for line in text.lines().filter(|line| !line.is_empty() && !is_comment(line)) {
        if let Some(name) = line.strip_prefix("## ") {
            section = name.to_owned();
        } else if let Some(note) = line.strip_prefix("    ") {
            let last = all.last_mut().with_context(|| format!("a note on nothing: {note}"))?;
            if let Some(reference) = note.strip_prefix("+ ") {
                check_test_reference(reference)?;
                last.tests.push(reference.to_owned());
            } else if let Some(reason) = note.strip_prefix("differs: ") {
                last.differences.push(reason.to_owned());
            } else if let Some(reason) = note.strip_prefix("not done: ") {
                last.gaps.push(reason.to_owned());
            } else {
                bail!("{}: what is `{note}`?", last.label);
            }
        } else {
            let (label, title) = line.split_once(' ').with_context(|| line.to_owned())?;
            ensure!(all.iter().all(|one| one.label != label), "{label} appears twice");
            all.push(Requirement {
                label: label.to_owned(),
                title: title.to_owned(),
                section: section.clone(),
                tests: Vec::new(),
                differences: Vec::new(),
                gaps: Vec::new(),
            });
        }
    }
    Ok(all)
}

/// Checks that a reference of the form `file` or `file: test` names an existing file and test.
fn check_test_reference(reference: &str) -> Result<()> {
    let (file, test) = reference.split_once(": ").unwrap_or((reference, ""));
    let text = fs::read_to_string(root().join(file)).with_context(|| format!("proof {file}"))?;
    ensure!(text.contains(test), "{file} has no test `{test}`");
    Ok(())
}

/// The tests whose names contain a label, by label, in the form `file: test`.
fn tests_by_label() -> Result<BTreeMap<String, Vec<String>>> {
    let rust = Regex::new(r"(?m)^\s*(?:async )?fn ([a-z]+_\d\d_\w+)\(")?;
    let script = Regex::new(r#"(?m)^\s*test\(\s*["'`]([A-Z]+-\d\d)[ :](.*?)["'`]"#)?;
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (path, text) in sources()? {
        for parts in rust.captures_iter(&text) {
            for label in labels(&parts[1]) {
                found.entry(label).or_default().push(format!("{path}: {}", &parts[1]));
            }
        }
        for parts in script.captures_iter(&text) {
            let test = format!("{path}: {} {}", &parts[1], &parts[2]);
            found.entry(parts[1].to_owned()).or_default().push(test);
        }
    }
    Ok(found)
}

/// The labels at the beginning of a test's name: `gw_02_03_h_01_pages` has GW-02, GW-03 and H-01.
fn labels(name: &str) -> Vec<String> {
    let mut labels = Vec::new();
    let mut group = "";
    let words: Vec<&str> = name.split('_').collect();
    let is_number = |word: &str| word.len() == 2 && word.bytes().all(|byte| byte.is_ascii_digit());
    for (index, word) in words.iter().enumerate() {
        if is_number(word) && !group.is_empty() {
            labels.push(format!("{}-{word}", group.to_uppercase()));
        } else if words.get(index + 1).is_some_and(|next| is_number(next)) {
            group = word;
        } else {
            break;
        }
    }
    labels
}

#[test]
fn a_name_may_carry_several_labels() {
    assert_eq!(labels("gw_02_03_h_01_pages_and_10_more"), ["GW-02", "GW-03", "H-01"]);
    assert_eq!(labels("most_of_it"), Vec::<String>::new());
}

/// The path and text of each file that may contain tests.
fn sources() -> Result<Vec<(String, String)>> {
    let mut sources = Vec::new();
    let mut directories: Vec<PathBuf> = PACKAGES
        .iter()
        .filter(|it| **it != "xtask")
        .map(|directory| root().join(directory))
        .collect();
    while let Some(directory) = directories.pop() {
        // Skip a directory that does not exist.
        let Ok(entries) = fs::read_dir(&directory) else { continue };
        for entry in entries {
            let path = entry?.path();
            let skipped = ["target", "generated", "node_modules"];
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_dir() && !skipped.contains(&name.as_str()) {
                directories.push(path);
            } else if name.ends_with(".rs") || name.ends_with(".mjs") {
                let shown = path.strip_prefix(root())?.display().to_string();
                sources.push((shown, fs::read_to_string(&path)?));
            }
        }
    }
    sources.sort();
    ensure!(sources.len() > 20, "the source files have moved: {} found", sources.len());
    Ok(sources)
}

fn render(requirements: &[Requirement]) -> String {
    let mut text = String::from(
        "# Compatibility with etcd\n\n\
         This page lists the etcd behaviour that Coracle must match, and whether it is tested.\n\
         Tests may cover only some cases, so details such as an error code or a limit can still \
         differ; see the [known differences](../differences.md).\n\
         Test names contain the labels, as in `kv_07_…`. The page is generated from those names \
         and `tests/data/requirements.txt`.\n\n",
    );
    let count = |status: &str| requirements.iter().filter(|one| one.status() == status).count();
    // Writing to a string cannot fail.
    let _ = writeln!(
        text,
        "{} requirements: {} tested, {} met in a different way, {} done in part, {} not done.",
        requirements.len(),
        count("tested"),
        count("differs"),
        count("in part"),
        count("not done"),
    );
    let mut section = "";
    for requirement in requirements {
        if requirement.section != section {
            section = &requirement.section;
            let _ =
                write!(text, "\n## {section}\n\n| label | requirement | status |\n|---|---|---|\n");
        }
        let reasons = requirement.differences.iter().chain(&requirement.gaps);
        let status = std::iter::once(requirement.status().to_owned()).chain(reasons.cloned());
        let _ = writeln!(
            text,
            "| {} | {} | {} |",
            requirement.label,
            requirement.title,
            status.collect::<Vec<_>>().join(": "),
        );
    }
    text
}
