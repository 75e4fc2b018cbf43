//! The site, and the cluster view that the console shares with it.
//!
//! `web/laboratory` calls [`app::start`]. `web/console` uses [`cluster_view`] and the layers below
//! it, and so links neither the engine's client nor the lesson engine.
//!
//! A module imports only from later rows of the layer table, and defines all methods of its own
//! types. No type has more than 40 methods. `xtask/tests/source/layers.rs` enforces this.
//!
//! | modules | hold |
//! |---|---|
//! | [`app`], [`class`] | the site's root component; what `web/class` uses for homework |
//! | [`api`] | `window.coracle` |
//! | [`classroom`], [`laboratory`] | the front page and lessons; panels, menus and scenarios |
//! | [`pictures`], [`paint`], [`exercise`] | diagrams of keys, leases etc.; animation; editor |
//! | [`components`] | the parts that the classroom and the laboratory share |
//! | [`control`] | actions on the state and the engine, and the hooks for components |
//! | [`state`] | the site's state: the view, playback, the classroom and the laboratory |
//! | [`client`], [`library`] | the engine in its workers; lesson files and stored progress |
//! | [`cluster_view`] | a cluster's state at one time, drawn as a ring and a log table |
//! | [`widgets`] | stateless dialogs, menus and tables |
//! | [`dom`] | wrappers for browser APIs |
//! | [`strings`] | UI strings |
//! | [`model`], [`icon`], [`shapes`] | plain data; icons; SVG shapes for the ring |

mod api;
pub mod app;
pub mod class;
mod classroom;
mod client;
pub mod cluster_view;
mod components;
mod control;
pub mod dom;
mod exercise;
pub mod icon;
mod laboratory;
mod library;
mod model;
mod paint;
mod pictures;
mod shapes;
mod state;
pub mod strings;
pub mod widgets;

/// Runs a job of `dom::jobs` in its worker.
pub fn run_job(job: &str) -> String {
    coracle_lessons::play::past::execute(job).unwrap_or_else(|| classroom::discover::run_trial(job))
}
