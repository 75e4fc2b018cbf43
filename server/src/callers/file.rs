//! Reads `--limits-file` again and again, and keeps its last good rules.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_api::console;
use coracle_core::sync::Mutex;

use super::rules::{self, Rule};

/// Enough for about 10,000 rules.
const LARGEST_FILE_BYTES: u64 = 1 << 20;

/// The file's text, or why it cannot be read.
type Content = Result<String, String>;

pub(crate) struct LimitsFile {
    path: PathBuf,
    state: Mutex<State>,
}

struct State {
    rules: Vec<Arc<Rule>>,
    error: Option<String>,
    last_read: Content,
    is_parsed: bool,
}

impl LimitsFile {
    pub(crate) fn open(path: &Path) -> Result<LimitsFile, String> {
        let last_read = read(path);
        let rules = parse(path, &last_read)?;
        let state = State { rules, error: None, last_read, is_parsed: true };
        Ok(LimitsFile { path: path.to_owned(), state: Mutex::new(state) })
    }

    pub(super) fn rules(&self) -> Vec<Arc<Rule>> {
        self.state.lock().rules.clone()
    }

    pub(super) fn status(&self) -> console::LimitsFile {
        let state = self.state.lock();
        console::LimitsFile { rules: state.rules.len() as u64, error: state.error.clone() }
    }

    /// Returns whether there are new rules. A content counts when two successive calls have found
    /// it, because an editor may be in the middle of writing it.
    pub(super) fn reload(&self) -> bool {
        let content = read(&self.path);
        let mut state = self.state.lock();
        if content != state.last_read {
            state.last_read = content;
            state.is_parsed = false;
            return false;
        }
        if std::mem::replace(&mut state.is_parsed, true) {
            return false;
        }
        // The node's thread takes the lock for its report.
        drop(state);
        let parsed = parse(&self.path, &content).inspect_err(|error| {
            tracing::warn!(error, "refused the limits file; the last good limits stay");
        });
        let mut state = self.state.lock();
        state.error = parsed.map(|rules| state.rules = rules).err();
        state.error.is_none()
    }
}

fn read(path: &Path) -> Content {
    let metadata = fs::metadata(path).map_err(|error| error.to_string())?;
    if !metadata.is_file() || metadata.len() > LARGEST_FILE_BYTES {
        return Err("it must be a regular file of at most 1 MiB".to_owned());
    }
    String::from_utf8(fs::read(path).map_err(|error| error.to_string())?).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        format!("invalid text at line {line}; save the file as UTF-8")
    })
}

fn parse(path: &Path, content: &Content) -> Result<Vec<Arc<Rule>>, String> {
    let path = path.display();
    let rules = content.clone().and_then(|text| rules::parse(&text));
    let rules = rules.map_err(|cause| format!("{path}: {cause}"))?;
    tracing::info!(%path, rules = rules.len(), "loaded the limits file");
    Ok(rules)
}
