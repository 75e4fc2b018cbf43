//! Sets up and runs the browser tests of the site.
//!
//! The Node scripts in `tests/browser` drive the UI and check what it shows. `tests/tests/page.rs`
//! replays the etcdctl transcripts in the browser. Both find the site and the browser through
//! environment variables.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::file_server::FileServer;
use crate::run::{cargo, run};
use crate::runner::{Format, Load, Test};
use crate::setup::Browser;
use crate::wasm::Build;
use crate::{build, paths, setup};

/// The native test that saves an experiment for the browser to replay, and the file it writes.
const EXPERIMENT_TEST: &str = "an_experiment_is_saved_for_the_browser_tests";
const EXPERIMENT_FILE: &str = "native-experiment.json";

/// A locally served site and the browser that tests it.
pub(crate) struct BrowserFixture {
    server: FileServer,
    dist: PathBuf,
    browser: Browser,
}

impl BrowserFixture {
    /// Serves the site in `dist`, and installs a browser if there is none.
    pub(crate) fn prepare(dist: &Path, build: Build) -> Result<BrowserFixture> {
        let (browser, server) = (setup::browser(build)?, FileServer::start(dist, 0)?);
        Ok(BrowserFixture { server, dist: dist.to_owned(), browser })
    }

    /// Sets the environment variables through which the tests find the site and the browser.
    pub(crate) fn set_environment(&self, command: &mut Command) {
        self.browser.set_environment(command);
        command.env("CORACLE_URL", format!("http://{}/", self.server.address));
        command.env("CORACLE_EXPERIMENT", paths::target().join(EXPERIMENT_FILE));
    }

    /// Records the front page's tour as an animation for the README.
    pub(crate) fn record_animation(&self) -> Result<()> {
        setup::image_codecs()?;
        let mut command = Command::new("node");
        self.set_environment(command.current_dir(paths::root()));
        run(command.arg("tests/browser/animation.mjs"))
    }

    /// Installs and builds the tests' remaining dependencies, and passes their paths to `commands`.
    pub(crate) fn provision<'a>(
        &self,
        commands: impl IntoIterator<Item = &'a mut Command>,
        is_long: bool,
    ) -> Result<()> {
        let mut save = cargo();
        save.env("CORACLE_EXPERIMENT", paths::target().join(EXPERIMENT_FILE));
        run(save.args(["test", "--workspace", "--test", "in_process", EXPERIMENT_TEST]))?;
        let firefox = is_long.then(setup::other_browsers).transpose()?;
        let applications = is_long.then(setup::applications).transpose()?;
        // The console's tests start real members and run etcdctl against them.
        let (tools, coracle) = (setup::test_tools()?, build::test_binary("coracle")?);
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
        self.provision([&mut command], false)?;
        run(command.args(["--test-concurrency=2", "--test-reporter=spec"]).args(scripts()?))
    }
}

/// Returns a command for each selected script in `tests/browser`. Tests are named
/// `browser::SCRIPT::TITLE`. Each filter in `only` is such a name, a substring of
/// `browser::SCRIPT`, or a substring of a title in the script's source.
pub(crate) fn tests(only: &[String]) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for script in scripts()? {
        let name = format!("browser::{}", script.file_prefix().unwrap_or_default().display());
        let source = fs::read_to_string(&script)?;
        let pattern = |text: &String| match text.strip_prefix(&format!("{name}::")) {
            Some(title) => Some(format!("^{}", escape_regex(title))),
            None => source.contains(text).then(|| escape_regex(text)),
        };
        let patterns = only.iter().filter_map(pattern).collect::<Vec<_>>().join("|");
        let is_whole = only.is_empty() || only.iter().any(|text| name.contains(text));
        if is_whole || !patterns.is_empty() {
            let mut command = node_test((!is_whole).then_some(&patterns));
            command.arg("--test-reporter=tap").arg(script);
            tests.push(Test {
                name,
                command,
                load: Load::CpuBound,
                format: Format::Tap,
                needs_only_rust: false,
            });
        }
    }
    Ok(tests)
}

/// Escapes `text` so that a regular expression matches it literally.
fn escape_regex(text: &str) -> String {
    let backslash = |letter: char| letter.is_ascii_punctuation().then_some('\\');
    text.chars().flat_map(|letter| backslash(letter).into_iter().chain([letter])).collect()
}

fn node_test(pattern: Option<&str>) -> Command {
    let mut command = Command::new("node");
    command.current_dir(paths::root());
    command.arg("--test").args(pattern.map(|pattern| format!("--test-name-pattern={pattern}")));
    command
}

/// Lists the test scripts explicitly, because test discovery differs between Node versions.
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
