//! The site's controller layer, through which components read the state and send actions. Each part
//! of [`Controller`] uses only the modules in later rows of this table.
//!
//! | module | holds |
//! |---|---|
//! | [`controller`], [`queries`] | assembles the parts, handles shortcuts; components' queries |
//! | [`transcript`], [`past`] | the terminal across a reload; queries about an earlier time |
//! | [`cluster`] | actions, commands and experiments |
//! | [`playback`] | speed, single steps and rewinding |
//! | [`director`], [`stops`] | stories and challenges, which may defer or reject a change |
//! | [`script_cluster`] | the cluster on which scripts are played |
//! | [`driver`] | direct requests to the engine, which are never deferred |
//! | [`store`] | the state |

mod cluster;
mod controller;
mod director;
mod driver;
mod past;
mod playback;
mod queries;
mod script_cluster;
pub(crate) mod stops;
mod store;
pub(crate) mod transcript;

use yew::prelude::*;

pub(crate) use self::cluster::{ClusterControl, ExperimentStart};
pub(crate) use self::controller::{Controller, TERMINAL_INPUT};
pub(crate) use self::director::Director;
pub(crate) use self::driver::EngineDriver;
pub(crate) use self::past::PastCluster;
pub(crate) use self::playback::PlaybackControl;
pub(crate) use self::queries::{QueryResults, use_past_queries, use_queries};
pub(crate) use self::script_cluster::{Pace, ScriptCluster, ScriptKind};
pub(crate) use self::store::Store;
use crate::cluster_view::ViewStore;
use crate::cluster_view::subscribers::use_subscription;
use crate::state::State;

#[hook]
pub(crate) fn use_controller() -> Controller {
    use_context().expect("the app provides the controller")
}

/// Returns the part of the state that `select` picks for `key`, and re-renders the component when
/// it changes.
#[hook]
pub(crate) fn use_slice<K, T>(key: K, select: fn(&State, &K) -> T) -> T
where
    K: PartialEq + Clone + 'static,
    T: PartialEq + Clone + 'static,
{
    let store = use_controller().store;
    use_subscription(store.subscribers(), key, move |key: &K| select(&store.read(), key))
}
