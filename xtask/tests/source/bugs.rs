//! Checks that the deliberate bugs in `tests/sim/bugs` apply to the source, and that each has a
//! score.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

use crate::root;

/// The name and the text of each patch, in the order in which `cargo xtask sim` applies them.
fn patches() -> Vec<(String, String)> {
    let mut patches = Vec::new();
    for entry in fs::read_dir(root().join("tests/sim/bugs")).expect("the directory of patches") {
        let path = entry.expect("a readable directory").path();
        if path.extension().is_some_and(|extension| extension == "patch") {
            let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
            patches.push((name, fs::read_to_string(&path).expect("UTF-8")));
        }
    }
    patches.sort_by_key(|(name, _)| (name != "base", name.clone()));
    patches
}

/// Returns Git's errors if `patch` does not apply. No file is modified.
fn apply_errors(patch: &str) -> Option<String> {
    let mut git = Command::new("git");
    git.current_dir(root()).args(["apply", "--check"]);
    let mut git = git.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("git");
    git.stdin.take().expect("a pipe").write_all(patch.as_bytes()).expect("git reads it");
    let output = git.wait_with_output().expect("git ends");
    (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Git's errors for each patch that does not apply after the earlier ones.
fn conflicts(patches: &[(String, String)]) -> String {
    let (mut applied, mut failures) = (String::new(), String::new());
    for (name, patch) in patches {
        match apply_errors(&format!("{applied}{patch}")) {
            Some(errors) => failures += &format!("tests/sim/bugs/{name}.patch:\n{errors}"),
            None => applied += patch,
        }
    }
    failures
}

/// Checks that a bug's patch has a description, a run-time switch and a row in `page`, the text of
/// the README with the scores.
fn check_bug(name: &str, patch: &str, page: &str) -> Result<()> {
    let description = patch.lines().next().unwrap_or_default();
    ensure!(description.ends_with('.'), "{name}.patch must begin with a sentence");
    let switch = format!("crate::bug(\"{name}\")");
    ensure!(patch.contains(&switch), "{name}.patch must guard its change with {switch}");
    let has_row = page.contains(&format!("| `{name}` | {description} |"));
    ensure!(has_row, "run `cargo xtask sim --bugs --bug {name}`");
    Ok(())
}

#[test]
fn all_patches_apply_together() {
    let failures = conflicts(&patches());
    assert!(failures.is_empty(), "CONTRIBUTING.md says how to refresh these patches:\n{failures}");
}

#[test]
fn each_bug_has_a_description_a_switch_and_a_score() -> Result<()> {
    let page = fs::read_to_string(root().join("tests/sim/bugs/README.md"))?;
    let mut bugs = patches().into_iter().filter(|(name, _)| name != "base");
    bugs.try_for_each(|(name, patch)| check_bug(&name, &patch, &page))
}

#[test]
fn a_stale_patch_is_rejected() {
    let patch = "--- a/Cargo.toml\n+++ b/Cargo.toml\n@@ -1 +1 @@\n-no such line\n+another\n";
    let failures = conflicts(&[("stale".to_owned(), patch.to_owned())]);
    assert!(failures.contains("stale.patch") && failures.contains("Cargo.toml:1"), "{failures}");
}

#[test]
fn an_incomplete_bug_is_rejected() {
    let (patch, page) = ("It fails.\n+crate::bug(\"a\")", "| `a` | It fails. |");
    check_bug("a", patch, page).unwrap();
    let error = |patch, page| check_bug("a", patch, page).unwrap_err().to_string();
    assert!(error("+crate::bug(\"a\")", page).contains("sentence"));
    assert!(error("It fails.\n+crate::bug(\"b\")", page).contains("guard"));
    assert!(error(patch, "| `a` | It is slow. |").contains("--bugs"));
}
