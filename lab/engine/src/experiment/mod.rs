//! The stored form of a run: its settings, initial disks, and script.
//!
//! | version | adds |
//! |---|---|
//! | 1 | |
//! | 2 | `packed_disks`, in links |
//! | 3 | `notes` |

mod boot;
mod packed;
mod script;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value;
use serde_json::error::Category;

pub use self::boot::BootConfig;
pub(crate) use self::boot::{ClusterMetadata, NodeMetadata};
pub use self::script::{Milestone, Steering, Step};
pub(crate) use self::script::{Note, Script, TimedStep};
use crate::protocol::{
    Action, DiskImage, MILLISECOND, Nanos, NodeNumber, REPLAYED_ID_BASE, Settings,
};

const VERSION: u32 = 3;
/// The values of the settings that a stored run omits. Links omit them, so they must not follow
/// changes of the laboratory's defaults.
const OMITTED_SETTINGS: &str = r#"{
    "seed": "1", "nodes": 3, "heartbeat_ms": 100, "election_ms": 600, "snapshot_count": 1000,
    "network": {"delay_us": 10000, "jitter_us": 4000, "loss_ppm": 0, "duplicate_ppm": 0},
    "disk_latency_us": 500, "storage": "browser", "successors": [],
    "tuning": {
        "quota_bytes": 0, "segment_bytes": 1048576, "pre_vote": true, "lease_reads": false,
        "batch_interval_ms": 100, "low_limits": false, "low_backlog_limits": false,
        "loses_unsynced": false, "keeps_log_for_lagging": false, "bootstraps": false,
        "initial_term": 0, "initial_index": 0
    }
}"#;
const LINK_TOO_LARGE_ERROR: &str = "this cluster started with too much data for a link: save the \
                             experiment as a file instead, or start over with empty disks";
const OTHER_FILE_ERROR: &str =
    "this is not a saved experiment: use a file from “Save to a file”, without changes";
const TRUNCATED_ERROR: &str =
    "this is not a saved experiment, but only the start of one: ask for a new copy";
/// No run lasts this long, ten years, and its replay would never end.
const TIME_MAX: Nanos = 10 * 365 * 86_400_000 * MILLISECOND;
/// How many digits of the trace hash a link contains; enough to detect that a replay has diverged.
const LINK_HASH_DIGITS: usize = 16;

/// A saved experiment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Experiment {
    version: u32,
    /// The release of Coracle that saved the experiment.
    #[serde(default)]
    release: String,
    #[serde(deserialize_with = "deserialize_settings")]
    pub settings: Settings,
    #[serde(default)]
    memory: Option<String>,
    /// The files on each node's initial disk, by name, in base64.
    #[serde(default)]
    disks: BTreeMap<NodeNumber, BTreeMap<String, String>>,
    /// The initial disks as encoded by [`packed::pack`]. Links use this field instead of `disks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    packed_disks: Option<String>,
    pub actions: Vec<(Nanos, Action)>,
    #[serde(default)]
    pub(crate) notes: Vec<Note>,
    /// The virtual time at which the experiment was saved.
    pub until: Nanos,
    /// The hash of the trace. Empty if a link ends earlier than the virtual time at which it was
    /// created, because the hash is known only for the current time.
    pub(crate) trace_hash: String,
    /// The digest of the outcome (`replay/outcome.rs`). Absent if `trace_hash` is empty, and in
    /// experiments saved before 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<String>,
}

impl Experiment {
    pub(crate) fn new(
        boot: &BootConfig,
        script: &Script,
        until: Nanos,
        trace_hash: String,
    ) -> Experiment {
        let (actions, mut notes) = (script.actions(), script.notes());
        // To keep links short, omit a command's exit if nothing follows it closely.
        let slack = Nanos::from(boot.settings.election_ms) * MILLISECOND;
        notes.retain(|note| {
            let next = actions.get(note.after).map_or(until, |(at, _)| *at);
            !matches!(note.step, Step::Reached(Milestone::Exited(_))) || next - note.at < slack
        });
        let encode = |image: &DiskImage| {
            image.iter().map(|(name, bytes)| (name.clone(), STANDARD.encode(bytes))).collect()
        };
        Experiment {
            version: VERSION,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            settings: boot.settings.clone(),
            memory: boot.memory.clone(),
            disks: boot.disks.iter().map(|(node, image)| (*node, encode(image))).collect(),
            packed_disks: None,
            actions,
            notes,
            until,
            trace_hash,
            outcome: None,
        }
    }

    pub(crate) fn with_outcome(self, digest: String) -> Experiment {
        Experiment { outcome: Some(digest), ..self }
    }

    /// Whether the run has its milestones. Runs saved before 0.8.0 have only their actions.
    pub fn has_milestones(&self) -> bool {
        self.version >= 3
    }

    /// # Errors
    /// Fails if `text` is not a saved experiment.
    pub fn parse(text: &str) -> Result<Experiment, String> {
        let experiment: Experiment =
            serde_json::from_str(text).map_err(|error| match error.classify() {
                Category::Eof if text.starts_with(r#"{"version""#) => TRUNCATED_ERROR,
                _ => OTHER_FILE_ERROR,
            })?;
        match experiment.version {
            1..=VERSION => match experiment.find_invalid_part() {
                None => Ok(experiment),
                Some(part) => Err(format!(
                    "this experiment is corrupt: the laboratory never saves such {part}; ask for \
                     a new copy"
                )),
            },
            other => Err(format!(
                "a saved experiment of version {other}; this page reads 1 to {VERSION}"
            )),
        }
    }

    /// Checks that a conductor would load `text`.
    ///
    /// # Errors
    /// Fails with the reason for which it would reject it.
    pub fn validate(text: &str) -> Result<(), String> {
        Experiment::parse(text)?.boot_config().map(drop)
    }

    /// Validates the parts that the conductor does not check later: the node list, the order and
    /// times of actions, and the commands. Describes the first invalid part, if any.
    fn find_invalid_part(&self) -> Option<&'static str> {
        let memory = self.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        if memory.is_some_and(|memory: ClusterMetadata| !memory.is_valid()) {
            return Some("a list of nodes");
        }
        if !self.notes.is_sorted_by_key(|note| note.after)
            || !self.actions.is_sorted_by_key(|(at, _)| *at)
        {
            return Some("an order of actions");
        }
        let times = self.actions.iter().map(|(at, _)| *at).chain(self.notes.iter().map(|it| it.at));
        if times.chain([self.until]).any(|at| at > TIME_MAX) {
            return Some("a time");
        }
        self.actions.iter().any(|(_, action)| !is_recordable(action)).then_some("a command")
    }

    pub(crate) fn to_json_string(&self) -> Result<String, String> {
        serde_json::to_string(self).map_err(|error| error.to_string())
    }

    /// Serializes the experiment compactly: with packed disks, a short hash, and without default
    /// values. [`Experiment::parse`] reads the result.
    ///
    /// # Errors
    /// Fails if the cluster's initial disks contain too much data.
    pub(crate) fn to_link(&self) -> Result<String, String> {
        let (disks, mut link) = (self.boot_config()?.disks, self.clone());
        link.disks.clear();
        if disks.values().any(|files| !files.is_empty()) {
            link.packed_disks = Some(packed::pack(&disks).ok_or(LINK_TOO_LARGE_ERROR)?);
        }
        link.trace_hash = self.trace_hash.chars().take(LINK_HASH_DIGITS).collect();
        // Drop metadata that cannot be parsed, since the conductor would ignore it too.
        let memory = self.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        link.memory = memory.map(|mut memory: Value| {
            memory
                .get_mut("settings")
                .into_iter()
                .for_each(|it| strip_defaults(it, &omitted_settings()));
            memory.to_string()
        });
        let mut link = serde_json::to_value(link).map_err(|error| error.to_string())?;
        strip_defaults(&mut link["settings"], &omitted_settings());
        strip_defaults(&mut link, &serde_json::json!({ "disks": {}, "notes": [] }));
        Ok(link.to_string())
    }

    /// The settings and disks with which the experiment started.
    pub(crate) fn boot_config(&self) -> Result<BootConfig, String> {
        let decode = |files: &BTreeMap<String, String>| -> Result<DiskImage, String> {
            let decoded = files.iter().map(|(name, text)| {
                let bytes = STANDARD.decode(text).map_err(|error| format!("{name}: {error}"))?;
                Ok((name.clone(), bytes))
            });
            decoded.collect()
        };
        let disks = self.disks.iter().map(|(node, files)| Ok((*node, decode(files)?)));
        let disks = match &self.packed_disks {
            Some(text) => packed::unpack(text).ok_or("the disks in this link are corrupt")?,
            None => disks.collect::<Result<_, String>>()?,
        };
        Ok(BootConfig { settings: self.settings.clone(), memory: self.memory.clone(), disks })
    }
}

fn is_recordable(action: &Action) -> bool {
    match action {
        Action::Exec { id, .. } | Action::Input { id, .. } | Action::Interrupt { id } => {
            *id < REPLAYED_ID_BASE
        }
        Action::Burst(actions) => {
            actions.iter().all(|it| matches!(it, Action::Exec { .. }) && is_recordable(it))
        }
        _ => true,
    }
}

fn omitted_settings() -> Value {
    serde_json::from_str(OMITTED_SETTINGS).expect("the constant is JSON")
}

fn deserialize_settings<'de, D: Deserializer<'de>>(from: D) -> Result<Settings, D::Error> {
    let mut settings = Value::deserialize(from)?;
    fill_in_defaults(&mut settings, omitted_settings());
    Settings::deserialize(settings).map_err(de::Error::custom)
}

/// The inverse of [`strip_defaults`].
fn fill_in_defaults(value: &mut Value, defaults: Value) {
    match (value, defaults) {
        (value @ Value::Null, defaults) => *value = defaults,
        (Value::Object(fields), Value::Object(defaults)) => {
            for (name, default) in defaults {
                fill_in_defaults(fields.entry(name).or_insert(Value::Null), default);
            }
        }
        _ => {}
    }
}

/// Removes properties that are `null` or equal to those in `defaults`.
fn strip_defaults(value: &mut Value, defaults: &Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, value| !value.is_null() && defaults.get(name) != Some(value));
            for (name, value) in fields.iter_mut() {
                strip_defaults(value, defaults.get(name).unwrap_or(&Value::Null));
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| strip_defaults(item, &Value::Null)),
        _ => {}
    }
}
