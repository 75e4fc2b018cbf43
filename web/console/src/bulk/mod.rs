//! Bulk operations: export, import and undo.
//!
//! Each component starts its work when it is mounted, and cancels it when it is unmounted. Import
//! and undo first build a [`plan`], which [`preview`] shows and [`apply`] executes.

mod apply;
mod export;
mod import;
mod plan;
mod preview;
mod undo;

pub(crate) use self::export::Exporter;
pub(crate) use self::import::Importer;
pub(crate) use self::undo::UndoPreview;

/// The maximum file size. The browser holds the whole file in memory.
const FILE_BYTES_MAX: usize = 256 << 20;
