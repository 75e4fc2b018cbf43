//! The site's [`State`]: the cluster view, playback, the classroom, and the laboratory around them.
//! Only a [`Msg`] changes it.
//!
//! | module | holds |
//! |---|---|
//! | [`reduce`], [`reports`] | the effects of messages, and of the engine's reports |
//! | [`playback`], [`time`] | speed and earlier moments; the moment that is shown |
//! | [`classroom`] | the open lesson, and the learner's progress |
//! | [`presentation`], [`symbols`] | what the cluster view gets; which messages are drawn |
//! | [`display`], [`workspace`] | the pictures and controls; the open parts of the laboratory |
//! | [`experiment`] | the beginning of another experiment |
//! | [`feed`], [`causes`] | the lines of the event feed; why a node's role changes |
//! | [`runs`], [`typed`] | commands and their output; their form for goals |
//! | [`command`], [`operation`] | builds and completes command lines; the forms' fields |
//! | [`contents`] | the store's content for the pictures |
//! | [`presets`], [`guide`] | faults for the visitor's own cluster; the open scenario |

pub(crate) mod affected;
mod causes;
pub(crate) mod classroom;
pub(crate) mod command;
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
mod time;
pub(crate) mod typed;
pub(crate) mod workspace;

use std::rc::Rc;

use coracle_lab::protocol::StorageReason;
use coracle_lessons::lesson::Entry;

use self::classroom::Classroom;
use self::contents::Contents;
use self::display::Display;
pub(crate) use self::experiment::Beginning;
use self::feed::Feed;
use self::guide::Guide;
use self::playback::Playback;
pub(crate) use self::playback::PlaybackMsg;
use self::presets::Playing;
pub(crate) use self::reduce::Msg;
use self::runs::Runs;
use self::workspace::Workspace;
use crate::cluster_view::ClusterView;
use crate::model::Room;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct State {
    pub(crate) view: ClusterView,
    pub(crate) playback: Playback,
    pub(crate) classroom: Classroom,
    /// Whether a frame has arrived.
    pub(crate) is_alive: bool,
    pub(crate) feed: Feed,
    pub(crate) runs: Runs,
    pub(crate) display: Display,
    pub(crate) contents: Rc<Contents>,
    pub(crate) workspace: Workspace,
    pub(crate) storage: Option<StorageReason>,
    pub(crate) fatal: Option<String>,
    /// The room for the whole site.
    pub(crate) window: Room,
    /// Whether everything is large enough for a lecture hall.
    pub(crate) is_projected: bool,
    pub(crate) is_help_open: bool,
    /// The experiment that begins if the visitor agrees to delete the data.
    pub(crate) asked: Option<Beginning>,
    pub(crate) playing: Option<Playing>,
    pub(crate) guide: Option<Guide>,
    /// The scenarios of this site, after they are loaded.
    pub(crate) scenarios: Rc<Vec<Entry>>,
    /// How many experiments have begun: a late answer belongs to an earlier one.
    pub(crate) attempt: u32,
    /// The number of commands and faults of the visitor or a script in this experiment.
    pub(crate) actions: usize,
    /// How many of them have prepared the open step.
    prepared_actions: usize,
    /// Whether one of them has disabled a rule of Raft, or made a node forget what it had synced.
    pub(crate) has_broken_rule: bool,
    /// Whether the run is from a link, and not from the visitor's own disks.
    pub(crate) is_linked: bool,
}
