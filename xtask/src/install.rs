//! `cargo xtask install`: `cargo install` with the page, which cargo cannot build by itself.

use std::path::PathBuf;

use anyhow::Result;

use crate::run::{cargo, run};
use crate::wasm::Build;
use crate::www;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Install into FOLDER/bin instead of cargo's folder.
    #[arg(long, value_name = "FOLDER")]
    pub(crate) root: Option<PathBuf>,
    /// Build sooner, without optimisation.
    #[arg(long)]
    pub(crate) debug: bool,
}

pub(crate) fn install(options: &Options) -> Result<()> {
    // The demo's build of the page needs no other tools than the demo does.
    let page = www::build(Build::Quick)?;
    let mut install = cargo();
    install
        .args(["install", "--locked", "--force", "--path=server"])
        .args(options.debug.then_some("--debug"));
    if let Some(root) = &options.root {
        install.arg("--root").arg(std::path::absolute(root)?);
    }
    run(install.env("CORACLE_EMBED_PAGE", page))
}
