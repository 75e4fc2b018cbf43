//! Serializes an experiment: its settings, initial disks, and the user's timestamped actions.
//! Everything else follows from the seed, so a replay is deterministic.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::replay::REPLAYED_ID_BASE;
use super::{BootConfig, DiskImage, packed};
use crate::protocol::{Action, MAX_NODES, Nanos, NodeNumber, Settings};

const VERSION: u32 = 1;
/// The version of links that contain `packed_disks`. A release that reads only version 1 would
/// ignore the disks.
const PACKED_VERSION: u32 = 2;
const LINK_TOO_LARGE_ERROR: &str = "this cluster started with too much data for a link: save the \
                             experiment as a file instead, or start over with empty disks";
/// How many digits of the trace hash a link contains; enough to detect that a replay has diverged.
const LINK_HASH_DIGITS: usize = 16;

/// A saved experiment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Experiment {
    version: u32,
    /// The release of Coracle that saved the experiment.
    #[serde(default)]
    release: String,
    #[serde(deserialize_with = "Settings::deserialize_saved")]
    settings: Settings,
    #[serde(default)]
    memory: Option<String>,
    /// The files on each node's initial disk, by name, in base64.
    #[serde(default)]
    disks: BTreeMap<NodeNumber, BTreeMap<String, String>>,
    /// The initial disks as encoded by [`packed::pack`]. Links use this field instead of `disks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    packed_disks: Option<String>,
    pub(super) actions: Vec<(Nanos, Action)>,
    /// The virtual time at which the experiment was saved.
    pub(super) until: Nanos,
    /// The hash of the trace. Empty if a link ends earlier than the virtual time at which it was
    /// created, because the hash is known only for the current time.
    pub(super) trace_hash: String,
    /// The digest of the [outcome](super::outcome). Absent if `trace_hash` is empty, and in
    /// experiments saved by releases up to 0.4.0, which also ignore this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) outcome: Option<String>,
}

impl Experiment {
    pub(super) fn new(
        boot: &BootConfig,
        actions: &[(Nanos, Action)],
        until: Nanos,
        trace_hash: String,
    ) -> Experiment {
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
            actions: actions.to_vec(),
            until,
            trace_hash,
            outcome: None,
        }
    }

    pub(super) fn with_outcome(self, digest: String) -> Experiment {
        Experiment { outcome: Some(digest), ..self }
    }

    /// # Errors
    /// Fails if `text` is not a saved experiment.
    pub(super) fn parse(text: &str) -> Result<Experiment, String> {
        let experiment: Experiment = serde_json::from_str(text)
            .map_err(|error| format!("this is not a saved experiment: {error}"))?;
        match experiment.version {
            VERSION | PACKED_VERSION => match experiment.find_invalid_part() {
                None => Ok(experiment),
                Some(part) => Err(format!(
                    "this experiment is corrupt: the laboratory never saves such {part}; ask for \
                     a new copy"
                )),
            },
            other => Err(format!(
                "a saved experiment of version {other}; this page reads {VERSION} and \
                 {PACKED_VERSION}"
            )),
        }
    }

    /// Validates the parts that the conductor does not check later: the node list, the order of
    /// actions, and the commands. Returns a description of the first invalid part, if any.
    fn find_invalid_part(&self) -> Option<&'static str> {
        let memory = self.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        if memory.is_some_and(|memory: ClusterMetadata| !memory.is_valid()) {
            return Some("a list of nodes");
        }
        if !self.actions.is_sorted_by_key(|(at, _)| *at) {
            return Some("an order of actions");
        }
        self.actions.iter().any(|(_, action)| !is_recordable(action)).then_some("a command")
    }

    pub(super) fn to_json_string(&self) -> Result<String, String> {
        serde_json::to_string(self).map_err(|error| error.to_string())
    }

    /// An experiment for [`Experiment::to_link`], with packed disks and a short hash.
    ///
    /// # Errors
    /// Fails if the cluster's initial disks contain too much data.
    pub(super) fn for_link(
        boot: &BootConfig,
        actions: &[(Nanos, Action)],
        until: Nanos,
        trace_hash: &str,
    ) -> Result<Experiment, String> {
        let defaults = to_json_value(&Settings::saved_run_defaults())?;
        // Drop metadata that cannot be parsed, since the conductor would ignore it too.
        let memory = boot.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        let memory = memory.map(|mut memory: Value| {
            memory
                .get_mut("settings")
                .into_iter()
                .for_each(|settings| strip_defaults(settings, &defaults));
            memory.to_string()
        });
        let bare = BootConfig { settings: boot.settings.clone(), memory, disks: BTreeMap::new() };
        let hash = trace_hash[..LINK_HASH_DIGITS.min(trace_hash.len())].to_owned();
        let mut experiment = Experiment::new(&bare, actions, until, hash);
        if boot.disks.values().any(|files| !files.is_empty()) {
            experiment.version = PACKED_VERSION;
            experiment.packed_disks = Some(packed::pack(&boot.disks).ok_or(LINK_TOO_LARGE_ERROR)?);
        }
        Ok(experiment)
    }

    /// Serializes the experiment compactly, without default values. [`Experiment::parse`] reads the
    /// result.
    pub(super) fn to_link(&self) -> Result<String, String> {
        let mut link = to_json_value(self)?;
        strip_defaults(&mut link["settings"], &to_json_value(&Settings::saved_run_defaults())?);
        strip_defaults(&mut link, &serde_json::json!({ "disks": {} }));
        Ok(link.to_string())
    }

    /// The settings and disks with which the experiment started.
    pub(super) fn boot_config(&self) -> Result<BootConfig, String> {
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

fn to_json_value(value: &impl Serialize) -> Result<Value, String> {
    serde_json::to_value(value).map_err(|error| error.to_string())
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

/// The metadata stored alongside the nodes' disks, so that the cluster can be resumed after a page
/// reload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClusterMetadata {
    pub(super) settings: Settings,
    /// How many times a cluster was started on these disks. Each start uses different random
    /// numbers.
    pub(super) boots: u64,
    /// The nodes, with the data that their next start needs.
    pub(super) nodes: Vec<NodeMetadata>,
    pub(super) initial: Vec<NodeNumber>,
}

impl ClusterMetadata {
    fn is_valid(&self) -> bool {
        let mut numbers = self.nodes.iter().map(|node| &node.number).chain(&self.initial);
        self.boots <= u32::MAX.into()
            && self.initial.len() <= MAX_NODES.into()
            && numbers.all(|number| (1..=MAX_NODES).contains(number))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeMetadata {
    pub(super) number: NodeNumber,
    pub(super) existing: bool,
    pub(super) disk_lost: bool,
    pub(super) promote: bool,
}
