//! `cargo xtask install`: `cargo install` with the site embedded, which Cargo alone cannot build.

use std::path::PathBuf;

use anyhow::Result;

use crate::run::{cargo, run};
use crate::wasm::Build;
use crate::www;

const PACKAGE_PATH: &str = "--path=cli";

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Install into DIR/bin instead of Cargo's default directory.
    #[arg(long, value_name = "DIR")]
    pub(crate) root: Option<PathBuf>,
    /// Build faster, without optimisation.
    #[arg(long)]
    pub(crate) debug: bool,
}

pub(crate) fn install(options: &Options) -> Result<()> {
    // The quick build of the site needs only the tools that the demo needs.
    let page = www::build(Build::Quick)?;
    let mut install = cargo();
    install
        .args(["install", "--locked", "--force", PACKAGE_PATH])
        .args(options.debug.then_some("--debug"));
    if let Some(root) = &options.root {
        install.arg("--root").arg(std::path::absolute(root)?);
    }
    run(install.env("CORACLE_EMBED_PAGE", page))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_installed_package_has_the_program() {
        let package = crate::paths::root().join(PACKAGE_PATH.trim_start_matches("--path="));
        let manifest = std::fs::read_to_string(package.join("Cargo.toml")).unwrap();
        assert!(manifest.contains("[[bin]]\nname = \"coracle\"\n"));
    }
}
