//! The console's views of keys.
//!
//! | module | holds |
//! |---|---|
//! | [`browser`] | the keys under a prefix |
//! | [`prefix`] | the prefix input |
//! | [`toolbar`] | the search, and the buttons for export and import |
//! | [`key`], [`history`] | one key |
//! | [`editor`], [`unsaved`] | creating and changing a key |
//! | [`changes`] | the latest changes |
//! | [`leases`], [`lease_actions`] | the leases with their keys |
//! | [`locks`] | the locks and elections |

mod browser;
mod changes;
mod editor;
mod history;
mod key;
mod lease_actions;
mod leases;
mod locks;
mod prefix;
mod toolbar;
pub(super) mod unsaved;

pub(super) use self::browser::KeyBrowser;
pub(super) use self::changes::ChangeList;
pub(super) use self::leases::Leases;
pub(crate) use self::locks::LockList;

/// The poll interval of lists.
const POLL_INTERVAL_MS: u32 = 1_000;
