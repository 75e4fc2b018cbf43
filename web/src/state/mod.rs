//! The site's [`State`]: the cluster view, playback, the classroom, and the laboratory around them.
//! Only a [`Msg`] changes it.
//!
//! | module | holds |
//! |---|---|
//! | [`reduce`], [`reports`] | the effects of messages, and of the engine's reports |
//! | [`playback`], [`time`] | speed and rewinding; the displayed time |
//! | [`classroom`] | the open lesson, and the learner's progress |
//! | [`presentation`], [`symbols`] | the cluster view's options; which messages are drawn |
//! | [`display`], [`workspace`] | the pictures and controls; the open parts of the laboratory |
//! | [`clusters`] | which of the tab's two clusters is shown, and what is unsaved |
//! | [`experiment`], [`confirmation`] | starting another experiment; asking before that |
//! | [`feed`], [`causes`] | the lines of the event feed; why a node's role changes |
//! | [`runs`], [`typed_command`] | commands and their output; their adapter for goal checks |
//! | [`command`], [`operation`] | builds and completes command lines; the forms' fields |
//! | [`contents`] | the store's content for the pictures |
//! | [`presets`], [`guide`] | faults for the visitor's own cluster; the open scenario |

pub(crate) mod affected;
mod causes;
pub(crate) mod classroom;
pub(crate) mod clusters;
pub(crate) mod command;
pub(crate) mod confirmation;
pub(crate) mod contents;
pub(crate) mod display;
mod experiment;
pub(crate) mod feed;
pub(crate) mod guide;
pub(crate) mod operation;
pub(crate) mod playback;
mod presentation;
pub(crate) mod presets;
mod reduce;
mod reports;
pub(crate) mod runs;
mod symbols;
#[cfg(test)]
mod tests;
pub(crate) mod time;
pub(crate) mod typed_command;
pub(crate) mod workspace;

use std::rc::Rc;

use coracle_lab::protocol::StorageReason;
use coracle_lessons::lesson::Entry;
use coracle_ring::plane::Viewport;

use self::classroom::Classroom;
use self::clusters::Clusters;
use self::confirmation::Confirmation;
use self::contents::{PastContents, StoreContents};
use self::display::DisplayOptions;
use self::feed::EventFeed;
use self::guide::ScenarioGuide;
use self::playback::Playback;
pub(crate) use self::playback::PlaybackMsg;
use self::presets::RunningPreset;
pub(crate) use self::reduce::Msg;
use self::runs::CommandRuns;
use self::workspace::Workspace;
use crate::cluster_view::ClusterView;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct State {
    pub(crate) view: ClusterView,
    pub(crate) playback: Playback,
    pub(crate) classroom: Classroom,
    pub(crate) clusters: Clusters,
    /// Whether a frame has arrived.
    pub(crate) has_frame: bool,
    pub(crate) feed: EventFeed,
    pub(crate) runs: CommandRuns,
    pub(crate) display: DisplayOptions,
    pub(crate) contents: Rc<StoreContents>,
    pub(crate) past_contents: Option<PastContents>,
    pub(crate) workspace: Workspace,
    pub(crate) storage: Option<StorageReason>,
    pub(crate) fatal_error: Option<String>,
    /// The size of the browser window.
    pub(crate) window: Viewport,
    /// Whether projector mode is on, which enlarges everything for a lecture hall.
    pub(crate) is_projector_mode: bool,
    pub(crate) is_help_open: bool,
    pub(crate) confirmation: Option<Confirmation>,
    pub(crate) running_preset: Option<RunningPreset>,
    pub(crate) guide: Option<ScenarioGuide>,
    /// The scenarios of this site, after they are loaded.
    pub(crate) scenarios: Rc<Vec<Entry>>,
    /// How many experiments have started. Used to discard late responses from an earlier one.
    pub(crate) attempt: u32,
    /// The number of commands run and faults injected in this experiment, by the visitor or a
    /// script.
    pub(crate) action_count: usize,
    /// How many of the actions in `action_count` belong to the open step's setup.
    prepared_actions: usize,
    /// Whether an action has disabled a rule of Raft, or made a node lose data that it had synced.
    pub(crate) has_broken_rule: bool,
}
