//! Writes results into a Markdown document. Each section lies between two marker comments, and the
//! prose around the markers is preserved.
//!
//! Sections are measured at different times, so each has its own environment: a release and a
//! machine. The section [`ENVIRONMENT_SECTION`] states the most common release and machine, and the
//! others state only what differs from it. Every write recomputes this for the whole document. In a
//! document without that section, each section states its full environment.

use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result};

use crate::cluster::coracle_release;
use crate::machine;

/// The name of the section with the default environment.
const ENVIRONMENT_SECTION: &str = "environment";
const RELEASE_PREFIX: &str = "- Release: ";
const MACHINE_PREFIX: &str = "- Machine: ";
const BEGIN_MARKER: &str = "<!-- begin ";

/// Prints results to stdout, below a description of the machine.
pub(crate) fn print(text: &str) {
    println!("\n{}", with_header(&[&machine_line()], text));
}

/// Replaces `section` of the document at `path` with `text`, and records its environment.
pub(crate) fn write(path: &Path, section: &str, text: &str) -> Result<()> {
    let name = path.display();
    let old = fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
    let release = format!("{RELEASE_PREFIX}Coracle {}.", coracle_release()?);
    let new = update(&old, section, &with_header(&[&release, &machine_line()], text))
        .with_context(|| format!("cannot update {name}"))?;
    fs::write(path, new).with_context(|| format!("cannot write {name}"))
}

fn machine_line() -> String {
    format!("{MACHINE_PREFIX}{}.", machine::description())
}

/// Replaces `section` with `text`, which states its full environment, and then deduplicates the
/// environments of all sections.
fn update(old: &str, section: &str, text: &str) -> Result<String> {
    let mut document = old.to_owned();
    replace_section(&mut document, section, text)?;
    let Ok(defaults) = body_range(&document, ENVIRONMENT_SECTION) else { return Ok(document) };
    let sections = parse_sections(&document, &document[defaults])?;
    let defaults = [0, 1]
        .map(|field| most_common(&Vec::from_iter(sections.iter().map(|it| it.environment[field]))));
    let mut new = document.clone();
    replace_section(&mut new, ENVIRONMENT_SECTION, &defaults.join("\n"))?;
    for Section { name, environment, results } in &sections {
        let overrides = environment.iter().copied().filter(|line| !defaults.contains(line));
        replace_section(&mut new, name, &with_header(&Vec::from_iter(overrides), results))?;
    }
    Ok(new)
}

/// A section that contains results.
struct Section<'a> {
    name: &'a str,
    /// The section's release line and machine line.
    environment: [&'a str; 2],
    /// The section's text without the release and machine lines.
    results: String,
}

/// The sections with results. Those that omit the release or machine inherit it from `defaults`.
fn parse_sections<'a>(document: &'a str, defaults: &'a str) -> Result<Vec<Section<'a>>> {
    let names =
        document.lines().filter_map(|line| line.strip_prefix(BEGIN_MARKER)?.strip_suffix(" -->"));
    let mut sections = Vec::new();
    for name in names {
        let body = &document[body_range(document, name)?];
        if name == ENVIRONMENT_SECTION || body.trim().is_empty() {
            continue;
        }
        let find = |label: &str| {
            let line = body.lines().chain(defaults.lines()).find(|line| line.starts_with(label));
            line.with_context(|| format!("no line {label:?} applies to the section {name}"))
        };
        let is_result =
            |line: &&str| !line.starts_with(RELEASE_PREFIX) && !line.starts_with(MACHINE_PREFIX);
        let results = Vec::from_iter(body.lines().filter(is_result)).join("\n");
        sections.push(Section {
            name,
            environment: [find(RELEASE_PREFIX)?, find(MACHINE_PREFIX)?],
            results,
        });
    }
    Ok(sections)
}

fn most_common<'a>(lines: &[&'a str]) -> &'a str {
    let count = |line: &&str| lines.iter().filter(|other| *other == line).count();
    lines.iter().copied().max_by_key(count).unwrap_or_default()
}

/// Prepends the list items in `header` to `text`. If `text` starts with a list, the two lists are
/// merged.
fn with_header(header: &[&str], text: &str) -> String {
    let text = text.trim();
    // Markdown needs a blank line before a table, even directly after a marker comment.
    let gap = if text.starts_with("- ") { "" } else { "\n" };
    let header: String = header.iter().flat_map(|line| [line, "\n"]).collect();
    format!("{header}{gap}{text}")
}

fn replace_section(document: &mut String, section: &str, text: &str) -> Result<()> {
    document.replace_range(body_range(document, section)?, &format!("\n{text}\n"));
    Ok(())
}

/// The byte range between the markers of `section`.
fn body_range(document: &str, section: &str) -> Result<Range<usize>> {
    let (begin, end) = (format!("{BEGIN_MARKER}{section} -->"), format!("<!-- end {section} -->"));
    let range = document.find(&begin).and_then(|marker| {
        let start = marker + begin.len();
        Some(start..start + document[start..].find(&end)?)
    });
    range.with_context(|| format!("the section {section} has no markers"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(sections: &[(&str, &str)]) -> String {
        let section = |&(name, body): &_| {
            format!("Prose\n<!-- begin {name} -->\n{body}\n<!-- end {name} -->\n")
        };
        sections.iter().map(section).collect()
    }

    #[test]
    fn without_an_environment_section_only_the_written_section_changes() {
        let old = document(&[("a", "old"), ("b", "other")]);
        let text = "- Release: 1\n- Machine: x\n\nnew";
        assert_eq!(update(&old, "a", text).unwrap(), document(&[("a", text), ("b", "other")]));
        assert!(update(&old, "c", text).is_err());
    }

    #[test]
    fn each_section_keeps_its_environment_when_the_default_changes() {
        let page = |defaults, a, b, c| {
            document(&[
                (ENVIRONMENT_SECTION, defaults),
                ("a", a),
                ("b", b),
                ("c", c),
                ("unmeasured", ""),
            ])
        };
        let old = page("- Release: 1\n- Machine: x", "\nA", "\nB", "- Machine: y\n- C");

        let first = update(&old, "a", "- Release: 2\n- Machine: x\n\nA2").unwrap();
        let a = "- Release: 2\n\nA2";
        assert_eq!(first, page("- Release: 1\n- Machine: x", a, "\nB", "- Machine: y\n- C"));

        let second = update(&first, "b", "- Release: 2\n- Machine: x\n\nB2").unwrap();
        let c = "- Release: 1\n- Machine: y\n- C";
        assert_eq!(second, page("- Release: 2\n- Machine: x", "\nA2", "\nB2", c));
    }

    #[test]
    fn the_published_page_is_already_deduplicated() {
        let page = include_str!("../../../docs/results/benchmarks.md");
        let defaults = &page[body_range(page, ENVIRONMENT_SECTION).unwrap()];
        for Section { name, environment, results } in parse_sections(page, defaults).unwrap() {
            assert_eq!(update(page, name, &with_header(&environment, &results)).unwrap(), page);
        }
    }
}
