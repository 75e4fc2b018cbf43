//! Checks Coracle as a library: its rustdoc.

use anyhow::Result;

use crate::run::{cargo, run};

/// Fails on any rustdoc warning, such as a link to a renamed item. Private items are included,
/// because most comments are on them.
pub(crate) fn check_documentation() -> Result<()> {
    let mut rustdoc = cargo();
    rustdoc.args(["doc", "--workspace", "--no-deps", "--document-private-items", "--keep-going"]);
    // Public items may link to private ones, because the documentation is for contributors.
    run(rustdoc.env("RUSTDOCFLAGS", "-Dwarnings -Arustdoc::private_intra_doc_links"))
}
