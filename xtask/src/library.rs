//! Checks Coracle as a library: its rustdoc, and the `[patch]` that embedding programs may use.

use std::fs;

use anyhow::{Result, ensure};

use crate::paths;
use crate::run::{capture, cargo, run};

/// Fails on any rustdoc warning, such as a link to a renamed item. Private items are included,
/// because most comments are on them.
pub(crate) fn check_documentation() -> Result<()> {
    let mut rustdoc = cargo();
    rustdoc.args(["doc", "--workspace", "--no-deps", "--document-private-items", "--keep-going"]);
    // Public items may link to private ones, because the documentation is for contributors.
    run(rustdoc.env("RUSTDOCFLAGS", "-Dwarnings -Arustdoc::private_intra_doc_links"))
}

/// Compiles openraft with `crates/base2histogram`, as a project with that `[patch]` does.
pub(crate) fn check_histogram_patch() -> Result<()> {
    let project = paths::target().join("histogram-patch");
    fs::create_dir_all(project.join("src"))?;
    fs::write(project.join("src/lib.rs"), "")?;
    let workspace = fs::read_to_string(paths::root().join("Cargo.toml"))?;
    let openraft = workspace.lines().filter(|line| line.starts_with("openraft = { version"));
    let manifest = format!(
        "[package]\nname = \"patched\"\nedition = \"2024\"\n[workspace]\n[dependencies]\n{}\n\
         [patch.crates-io]\nbase2histogram = {{ path = {:?} }}\n",
        openraft.collect::<String>(),
        paths::root().join("crates/base2histogram")
    );
    fs::write(project.join("Cargo.toml"), manifest)?;
    // Check that the patch was applied, because Cargo only warns about an unused one.
    let tree = capture(cargo().current_dir(&project).args(["tree", "--invert=base2histogram"]))?;
    ensure!(tree.contains("crates/base2histogram"), "openraft does not use the patch: {tree}");
    run(cargo().current_dir(&project).arg("check"))
}
