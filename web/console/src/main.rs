//! The web console: shows a real cluster in the laboratory's cluster view, with its clients and
//! keys.
//!
//! `?console` in the URL opens it. It sends the requests of [`coracle_api::console`] to the server
//! that it was loaded from.
//!
//! | module | holds |
//! |---|---|
//! | [`app`], [`header`], [`login`] | the application shell around the views |
//! | [`access`], [`logout`] | what the user may change, and logging out in all tabs |
//! | [`overview`], [`lab_state`] | the overview, and the conversion to the laboratory's state |
//! | [`activity`] | the views "Charts" and "Clients" |
//! | [`keys`] | the views "Keys", "Changes" and "Leases" |
//! | [`history`] | the view "History" |
//! | [`accounts`] | the view "Users" |
//! | [`values`] | values and their diffs |
//! | [`bulk`] | export, import and undo |
//! | [`api`], [`poll`], [`load`] | single requests, polling, and sequences of requests |
//! | [`widgets`], [`controls`] | the UI elements that several views use |
//! | [`location`], [`escapes`], [`strings`] | URL fragments, byte escaping, and UI strings |
//! | [`browser`] | wrappers for the browser APIs that only the console needs |

mod access;
mod accounts;
mod activity;
mod api;
mod app;
mod browser;
mod bulk;
mod controls;
mod escapes;
mod header;
mod history;
mod keys;
mod lab_state;
mod load;
mod location;
mod login;
mod logout;
mod overview;
mod poll;
mod strings;
#[cfg(test)]
mod tests;
mod values;
mod widgets;

fn main() {
    coracle_web::widgets::render::<app::App>();
}
