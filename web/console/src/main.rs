//! The web console: shows a real cluster in the laboratory's cluster view, with its clients and
//! keys.
//!
//! `?console` in the URL opens it. It sends the requests of [`coracle_api::console`] to the server
//! that it was loaded from.
//!
//! The modules form layers. Each imports only from the rows below its own, which
//! `xtask/tests/source/layers.rs` checks.
//!
//! | modules | job |
//! |---|---|
//! | [`app`] | the application shell around the views |
//! | [`header`], [`login`], [`lab_state`] | its parts; the conversion to the laboratory's state |
//! | [`overview`], [`keys`], [`accounts`] | the overview; "Keys", "Changes", "Leases"; "Users" |
//! | [`activity`], [`history`] | "Charts" and "Clients"; "History"; other views show their parts |
//! | [`bulk`], [`search_results`] | export, import and undo; the keys that a search has found |
//! | [`values`], [`access`] | values and their diffs; what the user may change |
//! | [`controls`], [`load`] | buttons and forms that send requests; sequences of requests |
//! | [`poll`] | polling |
//! | [`api`] | single requests, and their tokens |
//! | [`widgets`], [`logout`] | stateless UI elements; logging out in all tabs |
//! | [`error`] | why a request has failed |
//! | [`strings`] | UI strings |
//! | [`location`], [`key_label`], [`chart_data`] | URL fragments; keys as text; a chart's series |
//! | [`browser`], [`escapes`] | the browser APIs that only the console needs; byte escaping |

mod access;
mod accounts;
mod activity;
mod api;
mod app;
mod browser;
mod bulk;
mod chart_data;
mod controls;
mod error;
mod escapes;
mod header;
mod history;
mod key_label;
mod keys;
mod lab_state;
mod load;
mod location;
mod login;
mod logout;
mod overview;
mod poll;
mod search_results;
mod strings;
#[cfg(test)]
mod tests;
mod values;
mod widgets;

fn main() {
    coracle_web::widgets::render::<app::App>();
}
