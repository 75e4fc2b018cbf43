//! Polls `--limits-file` for changes, and keeps its last valid rules.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_api::console;
use coracle_core::node::Node;
use coracle_core::sync::Mutex;

use super::rules::{self, Rule};
use super::unused_rules;
use crate::config::Config;

/// Maximum size of the limits file, enough for about 10,000 rules.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The file's text, or why it cannot be read.
type FileContent = Result<String, String>;

pub(crate) struct LimitsFile {
    path: PathBuf,
    /// Whether the member reads names from its clients' certificates.
    has_certificates: bool,
    state: Mutex<FileState>,
}

struct FileState {
    rules: Vec<Arc<Rule>>,
    /// The warnings from the last call of [`LimitsFile::log_unknown_user_warnings`], so that each
    /// is logged only once.
    logged_user_warnings: Vec<String>,
    error: Option<String>,
    last_read: FileContent,
    is_parsed: bool,
}

impl LimitsFile {
    pub(crate) fn open(path: &Path, config: &Config) -> Result<LimitsFile, String> {
        let mut urls = config.listen_client_urls.iter().chain(&config.listen_client_http_urls);
        let has_certificates = config.tls.client.client_cert_auth && urls.any(|url| url.secure);
        let last_read = read(path);
        let rules = parse(path, &last_read, has_certificates)?;
        let state = FileState {
            rules,
            logged_user_warnings: Vec::new(),
            error: None,
            last_read,
            is_parsed: true,
        };
        Ok(LimitsFile { path: path.to_owned(), has_certificates, state: Mutex::new(state) })
    }

    pub(super) fn rules(&self) -> Vec<Arc<Rule>> {
        self.state.lock().rules.clone()
    }

    pub(super) fn is_valid(&self) -> bool {
        self.state.lock().error.is_none()
    }

    pub(super) fn status(&self, member: Option<&Node>) -> console::LimitsFile {
        let unused_rules = member.map(|it| self.unknown_user_warnings(it)).unwrap_or_default();
        let state = self.state.lock();
        console::LimitsFile {
            rules: state.rules.len() as u64,
            error: state.error.clone(),
            unused_rules,
        }
    }

    fn unknown_user_warnings(&self, member: &Node) -> Vec<String> {
        unused_rules::user_warnings(&self.rules(), member.authenticator().auth_enabled(), |name| {
            member.inspector().has_user(name)
        })
    }

    /// Logs each rule that cannot match any existing user, once.
    pub(super) fn log_unknown_user_warnings(&self, member: &Node) {
        let found = self.unknown_user_warnings(member);
        let logged = std::mem::replace(&mut self.state.lock().logged_user_warnings, found.clone());
        for problem in found.iter().filter(|problem| !logged.contains(problem)) {
            let path = self.path.display();
            tracing::warn!(%path, problem, "a rule of the limits file has no effect");
        }
    }

    /// Rereads the file and returns whether there are new rules. A change takes effect only after
    /// two successive reads agree, because an editor may be in the middle of writing the file.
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
        // Release the lock before parsing, because the node thread takes it to build the member's
        // status report.
        drop(state);
        let parsed = parse(&self.path, &content, self.has_certificates).inspect_err(|error| {
            tracing::warn!(error, "refused the limits file; the last good limits stay");
        });
        let mut state = self.state.lock();
        state.error = parsed.map(|rules| state.rules = rules).err();
        state.error.is_none()
    }
}

fn read(path: &Path) -> FileContent {
    let metadata = fs::metadata(path).map_err(|error| error.to_string())?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err("it must be a regular file of at most 1 MiB".to_owned());
    }
    let bytes = fs::read(path).map_err(|error| error.to_string())?;
    // Non-UTF-8 characters are harmless in a comment, and are rejected in a name.
    Ok(encoding_rs::UTF_8.decode(&bytes).0.into_owned())
}

fn parse(
    path: &Path,
    content: &FileContent,
    has_certificates: bool,
) -> Result<Vec<Arc<Rule>>, String> {
    let invalid = |cause: String| format!("{}: {cause}", path.display());
    let rules = content.clone().and_then(|text| rules::parse(&text)).map_err(invalid)?;
    let unmatchable = unused_rules::unmatchable_rules(&rules, has_certificates);
    if !unmatchable.is_empty() {
        return Err(invalid(unmatchable.join(" ")));
    }
    tracing::info!(path = %path.display(), rules = rules.len(), "loaded the limits file");
    Ok(rules)
}
