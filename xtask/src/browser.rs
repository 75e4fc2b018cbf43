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
use crate::setup::Browser;
use crate::wasm::Build;
use crate::{build, paths, setup, site};

/// The native test that saves an experiment for the browser to repeat, and its file.
const EXPERIMENT_TEST: &str = "an_experiment_is_saved_for_the_browser_tests";
const EXPERIMENT: &str = "tmp/native-experiment.json";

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

    /// Runs the tests of `tests/browser` whose names match the pattern, or all.
    /// `is_long` selects their long versions.
    pub(crate) fn test(&self, pattern: Option<&str>, is_long: bool) -> Result<()> {
        if pattern.is_none() {
            run(cargo().args(["test", "--workspace", "--test", "in_process", EXPERIMENT_TEST]))?;
        }
        let mut command = Command::new("node");
        command
            .current_dir(paths::root())
            // The test in Firefox needs a WebSocket, which Node has without this since version 22.
            .env("NODE_OPTIONS", "--experimental-websocket")
            // One browser leaves a core idle much of the time, and many tests wait for timeouts.
            .args(["--test", "--test-concurrency=2", "--test-reporter=spec"]);
        if let Some(pattern) = pattern {
            command.arg(format!("--test-name-pattern={pattern}"));
        }
        if is_long {
            command.env("CORACLE_LONG", "1").env("CORACLE_FIREFOX", setup::firefox()?);
        }
        self.set_environment(&mut command);
        // The tests of the console start real members, and use them with etcdctl.
        setup::test_tools()?.set_environment(&mut command);
        command.env("CORACLE_BIN", build::binary("coracle")?).env("CORACLE_PAGE_DIR", &self.dist);
        run(command.args(scripts()?))
    }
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
