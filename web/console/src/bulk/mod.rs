//! Work on many keys: export, import and undo.
//!
//! Each component begins its work when it appears, and stops it when it is removed. An import and
//! an undo first make a [`plan`], which [`preview`] shows and [`writing`] carries out.

mod export;
mod import;
mod plan;
mod preview;
mod undo;
mod writing;

pub(crate) use self::export::Exporter;
pub(crate) use self::import::Importer;
pub(crate) use self::undo::Undoer;

/// The size of the largest file. The browser holds it in memory.
const FILE_BYTES_MAX: usize = 256 << 20;
