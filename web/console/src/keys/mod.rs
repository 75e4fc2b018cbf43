//! The console's views of keys.
//!
//! | module | holds |
//! |---|---|
//! | [`browser`] | the keys of a prefix |
//! | [`prefix`] | the field for a prefix |
//! | [`tools`], [`found`] | the search, and the buttons for export and import |
//! | [`key`], [`history`] | one key |
//! | [`editor`], [`unsaved`] | creating and changing a key |
//! | [`changes`] | the latest changes |
//! | [`leases`], [`lease_actions`] | the leases with their keys |

mod browser;
mod changes;
mod editor;
mod found;
mod history;
mod key;
mod lease_actions;
mod leases;
mod locks;
mod prefix;
mod tools;
pub(super) mod unsaved;

pub(super) use self::browser::Browser;
pub(super) use self::changes::ChangeList;
pub(super) use self::found::Found;
pub(super) use self::leases::Leases;
pub(crate) use self::locks::LockList;

/// The pause between two requests for a list.
const REFRESH_MS: u32 = 1_000;
