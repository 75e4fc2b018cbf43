//! Runs commands in the browser laboratory with `window.coracle.exec`. The Node script
//! `tests/browser/bridge.mjs` controls the browser, and replies to each line of JSON with one line
//! of JSON.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::subject::{Output, Subject};

/// A dummy directory that does not exist; transcripts that run in the browser write no files.
const DUMMY_DIR: &str = "/tmp/page";

/// The laboratory in a browser tab.
pub struct BrowserPage {
    cluster_size: usize,
    bridge: Child,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
    /// Deferred watch commands, by name. They start at a past revision, so they need to run only
    /// when their output is requested.
    watches: BTreeMap<String, String>,
}

impl Drop for BrowserPage {
    fn drop(&mut self) {
        // A `null` request tells the bridge script to close the browser and exit.
        let _ = writeln!(self.requests, "null");
        let _ = self.bridge.wait();
    }
}

impl BrowserPage {
    /// Opens the page.
    ///
    /// # Errors
    /// If Node is not installed.
    pub fn open() -> Result<BrowserPage> {
        let mut bridge = Command::new("node")
            .arg("browser/bridge.mjs")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start Node")?;
        let requests = bridge.stdin.take().context("the bridge's input is a pipe")?;
        let responses = bridge.stdout.take().context("the bridge's output is a pipe")?;
        let responses = BufReader::new(responses);
        Ok(BrowserPage { cluster_size: 0, bridge, requests, responses, watches: BTreeMap::new() })
    }

    /// Starts an experiment with a cluster of `size` nodes.
    pub(super) fn start(&mut self, size: usize) -> Result<()> {
        self.cluster_size = size;
        self.watches.clear();
        self.request(&json!({ "start": size })).map(|_| ())
    }

    fn request(&mut self, request: &Value) -> Result<Value> {
        writeln!(self.requests, "{request}").context("the bridge has ended")?;
        let mut line = String::new();
        self.responses.read_line(&mut line)?;
        let response: Value = serde_json::from_str(&line).context("the bridge has ended")?;
        match response["error"].as_str() {
            Some(error) => bail!("in the page: {error}"),
            None => Ok(response),
        }
    }

    fn exec(&mut self, arguments: &str, options: &Value) -> Result<Output> {
        let response = self.request(&json!({ "exec": arguments, "options": options }))?;
        let text = |name: &str| response[name].as_str().unwrap_or_default().as_bytes().to_vec();
        let code = response["code"].as_i64().and_then(|code| code.try_into().ok());
        Ok(Output { stdout: text("stdout"), stderr: text("stderr"), code })
    }
}

impl Subject for &mut BrowserPage {
    fn placeholders(&self) -> Vec<(String, String)> {
        let mut placeholders = vec![(DUMMY_DIR.to_string(), "<tmp>".to_string())];
        for number in 1..=self.cluster_size {
            placeholders.push((format!("node{number}:2379"), format!("<client{number}>")));
            placeholders.push((format!("node{number}:2380"), format!("<peer{number}>")));
            placeholders.push((format!("node{number}"), format!("n{number}")));
        }
        placeholders
    }

    fn endpoints(&self) -> String {
        let all: Vec<String> =
            (1..=self.cluster_size).map(|n| format!("http://node{n}:2379")).collect();
        all.join(",")
    }

    fn etcdctl(&mut self, arguments: &str, input: &[String]) -> Result<Output> {
        let input: String = input.iter().map(|line| format!("{line}\n")).collect();
        self.exec(arguments, &json!({ "input": input }))
    }

    fn watch(&mut self, name: &str, arguments: &str) -> Result<()> {
        ensure!(arguments.contains("--rev="), "a watch in the page has to start at a revision");
        self.watches.insert(name.to_string(), arguments.to_string());
        Ok(())
    }

    fn finish_watch(&mut self, name: &str, count: usize) -> Result<Vec<String>> {
        let arguments = self.watches.remove(name).context("no watch of this name")?;
        let output = self.exec(&arguments, &json!({ "lines": count }))?;
        let mut lines = Output { code: Some(0), ..output }.lines();
        lines.truncate(count);
        Ok(lines)
    }

    fn restart(&mut self, index: usize) -> Result<()> {
        self.request(&json!({ "restart": index + 1 })).map(|_| ())
    }

    fn advance_time(&mut self) -> Result<()> {
        self.request(&json!({ "run": 1000 })).map(|_| ())
    }

    fn log_tails(&self) -> String {
        String::new()
    }
}
