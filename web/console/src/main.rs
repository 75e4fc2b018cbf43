//! The console's program: shows a real cluster in the laboratory's picture, with its clients and
//! keys.
//!
//! `?console` in the URL opens it. It sends the requests of [`coracle_api::console`] to the server
//! that it was loaded from.
//!
//! | module | holds |
//! |---|---|
//! | [`app`], [`header`], [`login`] | the application shell around the views |
//! | [`overview`], [`picture`] | the first screen, and the conversion to the laboratory's state |
//! | [`activity`] | the views "Charts" and "Clients" |
//! | [`keys`] | the views "Keys", "Changes" and "Leases" |
//! | [`past`] | the view "History" |
//! | [`accounts`] | the view "Users" |
//! | [`values`] | values and their diffs |
//! | [`bulk`] | export, import and undo |
//! | [`api`], [`poll`], [`load`] | single requests, polling, and sequences of requests |
//! | [`parts`], [`controls`] | the elements that several views use |
//! | [`place`], [`escapes`], [`words`] | addresses, bytes as text, labels and sentences |
//! | [`browser`] | the parts of the browser's API that only the console needs |

mod accounts;
mod activity;
mod api;
mod app;
mod browser;
mod bulk;
mod controls;
mod escapes;
mod header;
mod keys;
mod load;
mod login;
mod overview;
mod parts;
mod past;
mod picture;
mod place;
mod poll;
#[cfg(test)]
mod tests;
mod values;
mod words;

fn main() {
    coracle_web::widgets::render::<app::App>();
}
