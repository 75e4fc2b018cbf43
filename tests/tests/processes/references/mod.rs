//! Generates the manual's reference pages from the running binary, and checks that they are up to
//! date. Run these tests with `CORACLE_BLESS=1` to regenerate the pages.

mod commands;
mod metrics;

use std::path::Path;
use std::{env, fs};

use anyhow::{Result, ensure};

fn expect_doc_up_to_date(name: &str, generated: &str) -> Result<()> {
    let path = Path::new("../docs").join(name);
    if env::var_os("CORACLE_BLESS").is_some() {
        fs::write(&path, generated)?;
    }
    let is_current = fs::read_to_string(path)? == generated;
    ensure!(is_current, "docs/{name} is old: run this test with CORACLE_BLESS=1");
    Ok(())
}
