//! How the site's components read the state, and act on it and on the engine. Each part of
//! [`Controller`] uses only those in later rows.
//!
//! | module | holds |
//! |---|---|
//! | [`controller`], [`looks`] | assembles the parts, and handles keys; queries of components |
//! | [`cluster`] | actions, commands and experiments |
//! | [`playback`] | speed, steps and earlier moments |
//! | [`director`], [`stops`] | stories and challenges, which may postpone or reject a change |
//! | [`mod@bench`] | the cluster on which scripts are played |
//! | [`driver`] | requests that nothing postpones |
//! | [`store`] | the state |

mod bench;
mod cluster;
mod controller;
mod director;
mod driver;
mod looks;
mod playback;
pub(crate) mod stops;
mod store;

use yew::prelude::*;

pub(crate) use self::bench::{Bench, Pace, Script};
pub(crate) use self::cluster::ClusterControl;
pub(crate) use self::controller::{Controller, INPUT};
pub(crate) use self::director::Director;
pub(crate) use self::driver::Driver;
pub(crate) use self::looks::{Answers, use_looks};
pub(crate) use self::playback::PlaybackControl;
pub(crate) use self::store::Store;
use crate::cluster_view::ViewStore;
use crate::cluster_view::subscribers::use_subscription;
use crate::state::State;

#[hook]
pub(crate) fn use_controller() -> Controller {
    use_context().expect("the app provides the controller")
}

/// Returns what `select` finds in the state for `key`, and follows its changes.
#[hook]
pub(crate) fn use_slice<K, T>(key: K, select: fn(&State, &K) -> T) -> T
where
    K: PartialEq + Clone + 'static,
    T: PartialEq + Clone + 'static,
{
    let store = use_controller().store;
    use_subscription(store.subscribers(), key, move |key: &K| select(&store.read(), key))
}
