//! The tab's two clusters: which one is shown, the state of the other, and what is unsaved.

use std::mem::swap;
use std::rc::Rc;

use coracle_lab::protocol::{Lab, NodeView, Settings, StorageKind, StorageReason};

use super::State;
use super::contents::StoreContents;
use super::feed::EventFeed;
use super::guide::ScenarioGuide;
use super::playback::Playback;
use super::presets::RunningPreset;
use super::runs::CommandRuns;
use crate::model::{ClusterRole, TourStep};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Clusters {
    shown: ClusterRole,
    suspended: Option<Box<SuspendedCluster>>,
    /// The URL fragment that opens the guest.
    guest_address: String,
    /// Whether the visitor has written in the guest since that address was opened or copied.
    has_guest_writes: bool,
    has_own_writes: bool,
}

/// The fields of [`State`] that belong to the cluster that is not shown.
#[derive(Clone, Debug, Default, PartialEq)]
struct SuspendedCluster {
    lab: Lab,
    playback: Playback,
    has_frame: bool,
    feed: EventFeed,
    runs: CommandRuns,
    contents: Rc<StoreContents>,
    storage: Option<StorageReason>,
    fatal_error: Option<String>,
    running_preset: Option<RunningPreset>,
    guide: Option<ScenarioGuide>,
    action_count: usize,
    has_broken_rule: bool,
    tour: TourStep,
}

impl Clusters {
    pub(crate) fn is_guest(&self) -> bool {
        self.shown == ClusterRole::Guest
    }

    /// Whether the visitor has written in the cluster that is shown.
    pub(crate) fn has_visitor_writes(&self) -> bool {
        if self.is_guest() { self.has_guest_writes } else { self.has_own_writes }
    }

    /// The address of the guest, shown or not, if reopening it would lose writes of the visitor.
    pub(crate) fn unsaved_guest(&self) -> Option<&str> {
        self.has_guest_writes.then_some(&self.guest_address)
    }

    /// The guest can be reopened at this address, with everything that is in it now.
    pub(super) fn set_guest_address(&mut self, address: String) {
        (self.guest_address, self.has_guest_writes) = (address, false);
    }

    /// Records whether the cluster that is shown has writes of the visitor.
    pub(super) fn set_has_writes(&mut self, has_writes: bool) {
        match self.shown {
            ClusterRole::Own => self.has_own_writes = has_writes,
            ClusterRole::Guest => self.has_guest_writes = has_writes,
        }
    }

    pub(super) fn forget_writes(&mut self) {
        (self.has_own_writes, self.has_guest_writes) = (false, false);
    }
}

impl State {
    pub(super) fn show_cluster(&mut self, role: ClusterRole) {
        self.confirmation = None;
        if std::mem::replace(&mut self.clusters.shown, role) == role {
            return;
        }
        let mut other = self.clusters.suspended.take().unwrap_or_else(|| {
            Box::new(SuspendedCluster { lab: placeholder_lab(), ..SuspendedCluster::default() })
        });
        other.playback.adopt_preferences(&self.playback);
        if role == ClusterRole::Guest {
            other.playback.resume_speed = self.playback.resume_speed;
        }
        swap(&mut self.view.lab, &mut other.lab);
        swap(&mut self.playback, &mut other.playback);
        swap(&mut self.has_frame, &mut other.has_frame);
        swap(&mut self.feed, &mut other.feed);
        swap(&mut self.runs, &mut other.runs);
        swap(&mut self.contents, &mut other.contents);
        swap(&mut self.storage, &mut other.storage);
        swap(&mut self.fatal_error, &mut other.fatal_error);
        swap(&mut self.running_preset, &mut other.running_preset);
        swap(&mut self.guide, &mut other.guide);
        swap(&mut self.action_count, &mut other.action_count);
        swap(&mut self.has_broken_rule, &mut other.has_broken_rule);
        swap(&mut self.classroom.tour, &mut other.tour);
        self.clusters.suspended = Some(other);
        self.view.selection = None;
        self.view.notices.clear();
        self.attempt += 1;
        // A scenario's script ends with its attempt, and could not finish the stop.
        if self.is_scenario_playing() {
            self.guide = None;
        }
    }
}

/// The visitor's own cluster, whether it is shown or suspended.
pub(crate) struct OwnCluster<'a> {
    /// `None` until it has started.
    pub(crate) storage: Option<&'a StorageReason>,
    pub(crate) has_stopped: bool,
    pub(crate) runs: &'a CommandRuns,
}

impl OwnCluster<'_> {
    pub(crate) fn of(state: &State) -> OwnCluster<'_> {
        match state.clusters.suspended.as_ref().filter(|_| state.clusters.is_guest()) {
            Some(own) => OwnCluster {
                storage: own.storage.as_ref(),
                has_stopped: own.fatal_error.is_some(),
                runs: &own.runs,
            },
            None => OwnCluster {
                storage: state.storage.as_ref(),
                has_stopped: state.fatal_error.is_some(),
                runs: &state.runs,
            },
        }
    }

    pub(crate) fn is_in_memory(&self) -> bool {
        self.storage.is_some_and(|it| it.kind() == StorageKind::Memory)
    }
}

pub(crate) fn loses_writes_on_unload(state: &State) -> bool {
    let is_own_unsaved = state.clusters.has_own_writes && OwnCluster::of(state).is_in_memory();
    is_own_unsaved || state.clusters.has_guest_writes
}

/// The cluster that is shown until the first frame arrives.
pub(crate) fn placeholder_lab() -> Lab {
    let nodes = 1..=Settings::default().nodes;
    let nodes = nodes.map(|id| NodeView { id, ..NodeView::default() }).collect();
    Lab { nodes, ..Lab::default() }
}
