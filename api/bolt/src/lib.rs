//! Reads and writes bbolt's file format, as far as etcd uses it. The writer produces the file as a
//! stream. The reader checks everything it reads, because the file may be corrupt or malicious.
//!
//! etcd keeps its state in a [bbolt](https://github.com/etcd-io/bbolt) file, and an etcd snapshot
//! is such a file. Coracle uses this crate to write its state as an etcd snapshot and to read one.
//! The crate does no I/O: the writer returns bytes, and the reader reads through [`ReadAt`].
//!
//! ```text
//!   page 0   page 1   page 2 …                                       high water
//!  ┌────────┬────────┬────────┬────────┬────────┬─────────────────┬────────┐
//!  │ meta   │ meta   │ leaf   │ leaf   │ branch │ leaf, overflow  │ root   │
//!  └────────┴────────┴────────┴────────┴────────┴─────────────────┴────────┘
//!   page:   id 8 · flags 2 · count 2 · overflow 4 · elements · keys and values
//!   leaf:   flags 4 · position 4 · key length 4 · value length 4        (16 bytes an element)
//!   branch: position 4 · key length 4 · child 8                         (16 bytes an element)
//!   meta:   magic 4 · version 4 · page size 4 · flags 4 · root 8 · sequence 8 · freelist 8 ·
//!           high water 8 · transaction 8 · FNV-1a checksum of all before 8
//! ```
//!
//! Numbers are little endian; an element's position counts from the element itself. A node that is
//! larger than a page continues in `overflow` pages after it. The root is a tree whose keys are the
//! names of buckets; such an entry has the flag 1, and its value is the bucket's root page and a
//! sequence (8 bytes each). A small bucket has root 0, and its only leaf page follows inside the
//! value. Of the two meta pages, the valid one with the higher transaction number applies. etcd
//! writes no freelist (its page number is all ones): every page that no tree reaches is free.
//!
//! The crate does not write into existing files, does not support nested buckets (etcd has none)
//! and does not read freelists, whose content follows from the trees.
//!
//! A database library would need a file, which WebAssembly lacks, and would trust its pages.

#![forbid(unsafe_code)]

mod format;
mod reader;
mod tree;
mod writer;

pub use reader::{
    Bucket, Cursor, CursorPosition, Database, Entry, ReadAt, ReadError, VisitedPages,
};
pub use writer::{Layout, WriteError, Writer};

#[cfg(test)]
mod tests;
