//! The tests that use the laboratory's page in a browser.
//!
//! The Node scripts in `tests/browser` click and type, and check the page. `tests/tests/page.rs`
//! runs etcdctl's transcripts in the page. Both find the page and the browser through environment
//! variables.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::run::{cargo, run};
use crate::runner::{Format, Load, Test};
use crate::setup::Browser;
use crate::wasm::Build;
use crate::{build, paths, setup, site};

/// The native test that saves an experiment for the browser to repeat, and its file.
const EXPERIMENT_TEST: &str = "an_experiment_is_saved_for_the_browser_tests";
const EXPERIMENT: &str = "native-experiment.json";

/// The served page, and a browser.
pub(crate) struct Visit {
    address: SocketAddr,
    dist: PathBuf,
    browser: Browser,
}

impl Visit {
    /// Serves the page in `dist`, and installs a browser if there is none.
    pub(crate) fn prepare(dist: &Path, build: Build) -> Result<Visit> {
        let (browser, address) = (setup::browser(build)?, site::serve(dist, 0)?);
        Ok(Visit { address, dist: dist.to_owned(), browser })
    }

    /// Sets the variables through which the tests find the page and the browser.
    pub(crate) fn set_environment(&self, command: &mut Command) {
        self.browser.set_environment(command);
        command.env("CORACLE_URL", format!("http://{}/", self.address));
        command.env("CORACLE_EXPERIMENT", paths::target().join(EXPERIMENT));
    }

    /// Records the tour of the front page for the README.
    pub(crate) fn record_animation(&self) -> Result<()> {
        setup::image_codecs()?;
        let mut command = Command::new("node");
        self.set_environment(command.current_dir(paths::root()));
        run(command.arg("tests/browser/animation.mjs"))
    }

    /// Installs and builds the other things that tests need, and tells `commands` where they are.
    pub(crate) fn provide<'a>(
        &self,
        commands: impl IntoIterator<Item = &'a mut Command>,
        is_long: bool,
    ) -> Result<()> {
        let mut save = cargo();
        save.env("CORACLE_EXPERIMENT", paths::target().join(EXPERIMENT));
        run(save.args(["test", "--workspace", "--test", "in_process", EXPERIMENT_TEST]))?;
        let firefox = is_long.then(setup::other_browsers).transpose()?;
        let applications = is_long.then(setup::applications).transpose()?;
        // The tests of the console start real members, and use them with etcdctl.
        let (tools, coracle) = (setup::test_tools()?, build::tested("coracle")?);
        for command in commands {
            self.set_environment(command);
            tools.set_environment(command);
            command.env("CORACLE_BIN", &coracle).env("CORACLE_PAGE_DIR", &self.dist);
            command.envs(firefox.iter().map(|path| ("CORACLE_FIREFOX", path)));
            command.envs(applications.iter().map(|path| ("CORACLE_APPLICATIONS", path)));
        }
        Ok(())
    }

    /// Runs the tests of `tests/browser` whose names match the pattern, or all.
    pub(crate) fn test(&self, pattern: Option<&str>) -> Result<()> {
        let mut command = node_test(pattern);
        self.provide([&mut command], false)?;
        run(command.args(["--test-concurrency=2", "--test-reporter=spec"]).args(scripts()?))
    }
}

/// A command for each script in `tests/browser`. A test's name is `browser::SCRIPT::TITLE`. Each of
/// `only` is such a name, a part of `browser::SCRIPT`, or a part of a title in the source text.
pub(crate) fn tests(only: &[String]) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for script in scripts()? {
        let name = format!("browser::{}", script.file_prefix().unwrap_or_default().display());
        let source = fs::read_to_string(&script)?;
        let pattern = |text: &String| match text.strip_prefix(&format!("{name}::")) {
            Some(title) => Some(format!("^{}", escaped(title))),
            None => source.contains(text).then(|| escaped(text)),
        };
        let patterns = only.iter().filter_map(pattern).collect::<Vec<_>>().join("|");
        let is_whole = only.is_empty() || only.iter().any(|text| name.contains(text));
        if is_whole || !patterns.is_empty() {
            let mut command = node_test((!is_whole).then_some(&patterns));
            command.arg("--test-reporter=tap").arg(script);
            tests.push(Test {
                name,
                command,
                load: Load::Computes,
                format: Format::Tap,
                needs_only_rust: false,
            });
        }
    }
    Ok(tests)
}

/// The regular expression that matches `text`.
fn escaped(text: &str) -> String {
    let backslash = |letter: char| letter.is_ascii_punctuation().then_some('\\');
    text.chars().flat_map(|letter| backslash(letter).into_iter().chain([letter])).collect()
}

fn node_test(pattern: Option<&str>) -> Command {
    let mut command = Command::new("node");
    command.current_dir(paths::root());
    command.arg("--test").args(pattern.map(|pattern| format!("--test-name-pattern={pattern}")));
    command
}

/// The test scripts. They are listed here, because versions of Node search folders in different
/// ways.
fn scripts() -> Result<Vec<PathBuf>> {
    let mut scripts = Vec::new();
    for entry in fs::read_dir(paths::root().join("tests/browser"))? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with(".test.mjs") {
            scripts.push(path);
        }
    }
    scripts.sort();
    Ok(scripts)
}
