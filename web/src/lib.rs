//! The laboratory's page, and the components that the console shares with it.
//!
//! Two programs use this library: `web/laboratory` calls [`app::start`], and `web/console` draws a
//! real cluster with the other public items. Yew draws the parts that change seldom, and [`paint`]
//! those that move. The laboratory's cluster runs in workers, which only [`client`] uses.
//!
//! | module | holds |
//! |---|---|
//! | [`api`] | `window.coracle` |
//! | [`app`] | the structure of the page |
//! | [`components`] | the parts of the page |
//! | [`laboratory`] | the views, menus and panels around the ring in the laboratory |
//! | [`pictures`] | keys, revisions, leases and the other pictures of ideas |
//! | [`classroom`] | the front page and the lessons |
//! | [`class`] | what a third program, `web/class`, uses for homework |
//! | [`exercise`] | programming exercises |
//! | [`paint`], [`shapes`], [`tags`] | messages and their labels, arcs, the clock |
//! | [`words`] | labels and sentences |
//! | [`state`] | the page's state, and its changes |
//! | [`hooks`] | connects components to the state and the engine |
//! | [`dom`] | the browser |
//! | [`client`] | the engine |

mod api;
pub mod app;
pub mod class;
mod classroom;
mod client;
pub mod cluster_view;
pub mod components;
pub mod control;
pub mod dom;
mod exercise;
pub mod icon;
mod laboratory;
mod library;
mod model;
mod paint;
mod pictures;
mod shapes;
pub mod state;
pub mod widgets;
pub mod words;

pub use classroom::discover::work;
