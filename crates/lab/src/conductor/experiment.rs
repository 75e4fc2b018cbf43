//! An experiment as text: its settings and first disks, and the visitor's actions with their times.
//! Everything else follows from the seed, so that a replay is the same run.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::replay::REPEATED;
use super::{Boot, DiskImage, packed};
use crate::protocol::{Action, MAX_NODES, Nanos, NodeNumber, Settings};

const VERSION: u32 = 1;
/// The version of links that contain `packed_disks`. A release that reads only version 1 would
/// ignore the disks.
const PACKED_VERSION: u32 = 2;
const TOO_MUCH_DATA: &str = "this cluster started with too much data for a link: save the \
                             experiment as a file instead, or start over with empty disks";
/// How many digits of the trace's hash a link contains; enough to notice a different course.
const LINKED_HASH: usize = 16;

/// A saved experiment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Experiment {
    version: u32,
    /// The release of Coracle that saved it.
    #[serde(default)]
    release: String,
    #[serde(deserialize_with = "Settings::deserialize_saved")]
    settings: Settings,
    #[serde(default)]
    memory: Option<String>,
    /// The files, in base64.
    #[serde(default)]
    disks: BTreeMap<NodeNumber, BTreeMap<String, String>>,
    /// The files as [`packed::pack`] writes them, in place of `disks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    packed_disks: Option<String>,
    pub(super) actions: Vec<(Nanos, Action)>,
    /// The virtual time at which it was saved.
    pub(super) until: Nanos,
    /// Empty in a link to a moment that was past when the link was made.
    pub(super) trace_hash: String,
    /// The digest of the [outcome](super::outcome). It is absent where `trace_hash` is empty, and
    /// in experiments of releases up to 0.4.0, which also ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) outcome: Option<String>,
}

impl Experiment {
    pub(super) fn new(
        boot: &Boot,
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
    /// Returns a sentence if the text is not a saved experiment.
    pub(super) fn parse(text: &str) -> Result<Experiment, String> {
        let experiment: Experiment = serde_json::from_str(text)
            .map_err(|error| format!("this is not a saved experiment: {error}"))?;
        match experiment.version {
            VERSION | PACKED_VERSION => match experiment.impossible_part() {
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

    /// The part with values that the conductor never writes, and that it does not check later.
    fn impossible_part(&self) -> Option<&'static str> {
        let memory = self.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        if memory.is_some_and(|memory: Memory| !memory.is_possible()) {
            return Some("a list of nodes");
        }
        if !self.actions.is_sorted_by_key(|(at, _)| *at) {
            return Some("an order of actions");
        }
        self.actions.iter().any(|(_, action)| !is_recordable(action)).then_some("a command")
    }

    pub(super) fn to_text(&self) -> Result<String, String> {
        serde_json::to_string(self).map_err(|error| error.to_string())
    }

    /// An experiment for [`Experiment::to_link`], with packed disks and a short hash.
    ///
    /// # Errors
    /// Returns a sentence if the cluster began with too much data on its disks.
    pub(super) fn for_link(
        boot: &Boot,
        actions: &[(Nanos, Action)],
        until: Nanos,
        trace_hash: &str,
    ) -> Result<Experiment, String> {
        let usual = json(&Settings::omitted_in_saved())?;
        // The conductor also ignores a memory that it cannot read.
        let memory = boot.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        let memory = memory.map(|mut memory: Value| {
            memory.get_mut("settings").into_iter().for_each(|settings| shorten(settings, &usual));
            memory.to_string()
        });
        let bare = Boot { settings: boot.settings.clone(), memory, disks: BTreeMap::new() };
        let hash = trace_hash[..LINKED_HASH.min(trace_hash.len())].to_owned();
        let mut experiment = Experiment::new(&bare, actions, until, hash);
        if boot.disks.values().any(|files| !files.is_empty()) {
            experiment.version = PACKED_VERSION;
            experiment.packed_disks = Some(packed::pack(&boot.disks).ok_or(TOO_MUCH_DATA)?);
        }
        Ok(experiment)
    }

    /// A short text without default values. [`Experiment::parse`] reads it.
    pub(super) fn to_link(&self) -> Result<String, String> {
        let mut link = json(self)?;
        shorten(&mut link["settings"], &json(&Settings::omitted_in_saved())?);
        shorten(&mut link, &serde_json::json!({ "disks": {} }));
        Ok(link.to_string())
    }

    /// The settings and disks with which it began.
    pub(super) fn boot(&self) -> Result<Boot, String> {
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
        Ok(Boot { settings: self.settings.clone(), memory: self.memory.clone(), disks })
    }
}

fn is_recordable(action: &Action) -> bool {
    match action {
        Action::Exec { id, .. } | Action::Input { id, .. } | Action::Interrupt { id } => {
            *id < REPEATED
        }
        Action::Burst(actions) => {
            actions.iter().all(|it| matches!(it, Action::Exec { .. }) && is_recordable(it))
        }
        _ => true,
    }
}

fn json(value: &impl Serialize) -> Result<Value, String> {
    serde_json::to_value(value).map_err(|error| error.to_string())
}

/// Removes properties that are `null` or equal to those in `usual`.
fn shorten(value: &mut Value, usual: &Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, value| !value.is_null() && usual.get(name) != Some(value));
            for (name, value) in fields.iter_mut() {
                shorten(value, usual.get(name).unwrap_or(&Value::Null));
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| shorten(item, &Value::Null)),
        _ => {}
    }
}

/// What is stored beside the nodes' disks, so that a reloaded page can continue with its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Memory {
    pub(super) settings: Settings,
    /// How many times a cluster was started on these disks. Each start uses other random numbers.
    pub(super) boots: u64,
    /// The nodes, with the data that their next start needs.
    pub(super) nodes: Vec<RememberedNode>,
    pub(super) initial: Vec<NodeNumber>,
}

impl Memory {
    fn is_possible(&self) -> bool {
        let mut numbers = self.nodes.iter().map(|node| &node.number).chain(&self.initial);
        self.boots <= u32::MAX.into()
            && self.initial.len() <= MAX_NODES.into()
            && numbers.all(|number| (1..=MAX_NODES).contains(number))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RememberedNode {
    pub(super) number: NodeNumber,
    pub(super) existing: bool,
    pub(super) disk_lost: bool,
    pub(super) promote: bool,
}
