//! Tests `.ci/with-cache` with real Cargo, on a project with one dependency from the registry.
#![cfg(target_os = "linux")]

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use tempfile::TempDir;

use crate::root;

/// The test project's manifest. xtask depends on `itoa`, so it is already downloaded. The path
/// dependency `old` has the same package name.
const MANIFEST: &str = r#"
[package]
name = "my-app"
edition = "2024"

[dependencies]
itoa = "1"
old = { path = "old", package = "itoa" }
"#;
const OLD_MANIFEST: &str = "[package]\nname = \"itoa\"\nedition = \"2024\"\n";
const SOURCE: &str = "pub use itoa::Buffer;";

/// A project, and the directory in which the script keeps its cache.
struct Project {
    directory: TempDir,
}

struct RunResult {
    has_passed: bool,
    output: String,
}

impl Project {
    fn new() -> Project {
        let project = Project { directory: tempfile::tempdir().expect("a directory") };
        project.write("Cargo.toml", MANIFEST);
        project.write("src/lib.rs", SOURCE);
        project.write("old/Cargo.toml", OLD_MANIFEST);
        project.write("old/src/lib.rs", "");
        project
    }

    /// Writes a file with a modification time that is older than any build.
    fn write(&self, name: &str, text: &str) {
        let path = self.directory.path().join(name);
        fs::create_dir_all(path.with_file_name("")).expect("a directory");
        fs::write(&path, text).expect("a file");
        set_modified(&path, SystemTime::UNIX_EPOCH + Duration::from_hours(24));
    }

    fn cache(&self) -> PathBuf {
        self.directory.path().join("a cache/coracle-ci")
    }

    /// A command that runs `.ci/with-cache`. The caller appends the command to wrap.
    fn script(&self) -> Command {
        let mut command = Command::new("bash");
        command.arg(root().join(".ci/with-cache").canonicalize().expect("the script"));
        command.current_dir(&self.directory).env("XDG_CACHE_HOME", self.cache().with_file_name(""));
        command.env_remove("CARGO_TARGET_DIR").env_remove("CORACLE_CI_CACHE_MIB");
        command.env("CARGO_TERM_COLOR", "never").env("CARGO_TERM_QUIET", "false");
        command
    }

    fn check(&self) -> RunResult {
        RunResult::execute(self.script().args([env!("CARGO"), "check", "--offline"]))
    }
}

impl RunResult {
    fn execute(command: &mut Command) -> RunResult {
        let output = command.output().expect("bash starts");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
        RunResult { has_passed: output.status.success(), output: text }
    }

    #[track_caller]
    fn expect(&self, has_passed: bool, texts: &[&str]) {
        let has_texts = texts.iter().all(|text| self.output.contains(text));
        assert!(self.has_passed == has_passed && has_texts, "{}", self.output);
    }
}

fn set_modified(path: &Path, time: SystemTime) {
    File::open(path).and_then(|file| file.set_modified(time)).expect("a file of our own");
}

fn libraries(cache: &Path) -> Vec<PathBuf> {
    let mut find = Command::new("find");
    let found = RunResult::execute(find.arg(cache).args(["-name", "*.rmeta"]));
    found.output.lines().map(PathBuf::from).collect()
}

#[test]
fn caches_dependencies_but_rebuilds_sources_with_old_mtime() {
    let project = Project::new();
    project.check().expect(true, &["cold (there is none yet)", "Checking itoa v1", "saved"]);
    assert_eq!(libraries(&project.cache()).len(), 1, "only the dependency is kept");
    for (file, original) in [("src/lib.rs", SOURCE), ("old/src/lib.rs", "")] {
        project.write(file, "compile_error!(\"broken\");");
        let run = project.check();
        run.expect(false, &["warm", "error: broken"]);
        assert!(!run.output.contains("Checking itoa v1"), "{}", run.output);
        project.write(file, original);
    }
    assert!(!project.cache().join("build").exists(), "two consecutive failures discard it");
}

#[test]
fn a_corrupt_or_unfinished_cache_is_discarded() {
    let project = Project::new();
    project.check().expect(true, &["saved"]);
    let library = libraries(&project.cache()).remove(0);
    let length = fs::read(&library).unwrap().len();
    fs::write(library, vec![0; length]).unwrap();
    project.check().expect(true, &["cold (it was corrupt", "saved"]);

    let killed = format!("'{}' check --offline && kill -KILL $PPID", env!("CARGO"));
    RunResult::execute(project.script().args(["sh", "-c", &killed])).expect(false, &["warm"]);
    project.write("src/lib.rs", "compile_error!(\"broken\");");
    project.check().expect(false, &["cold (the previous run did not finish)", "error: broken"]);
}

#[test]
fn a_symlinked_cache_or_one_with_future_mtimes_is_discarded() {
    let project = Project::new();
    let build = project.cache().join("build");
    let run = || {
        RunResult::execute(project.script().args(["sh", "-c", ": > \"$CARGO_BUILD_BUILD_DIR/a\""]))
    };
    project.check().expect(true, &["saved"]);
    let elsewhere = project.directory.path().join("elsewhere");
    fs::rename(&build, &elsewhere).unwrap();
    symlink(&elsewhere, &build).unwrap();
    run().expect(true, &["cold (it was a symbolic link)", "saved"]);
    assert!(elsewhere.join("debug").exists(), "the link's target is not the script's to delete");

    set_modified(&build.join("a"), SystemTime::now() + Duration::from_hours(24));
    run().expect(true, &["cold (it had modification times in the future)"]);
}

#[test]
fn a_cache_above_its_limit_is_discarded() {
    let project = Project::new();
    let mut script = project.script();
    script.env("CORACLE_CI_CACHE_MIB", "0").args([env!("CARGO"), "check", "--offline"]);
    RunResult::execute(&mut script).expect(true, &["exceed the limit of 0 MiB"]);
    assert!(!project.cache().join("build").exists());
}

#[test]
fn a_cache_that_is_locked_or_not_a_directory_is_not_used() {
    let project = Project::new();
    let run = || {
        let mut script = project.script();
        script.env("CARGO_BUILD_BUILD_DIR", "of another clone");
        RunResult::execute(script.args(["sh", "-c", "test -z \"$CARGO_BUILD_BUILD_DIR\""]))
    };
    project.write("a cache/coracle-ci", "a file");
    run().expect(true, &["is not a writable directory"]);

    fs::remove_file(project.cache()).unwrap();
    project.write("a cache/coracle-ci/lock", "");
    let lock = File::open(project.cache().join("lock")).unwrap();
    lock.lock().unwrap();
    run().expect(true, &["flock cannot lock"]);
}
