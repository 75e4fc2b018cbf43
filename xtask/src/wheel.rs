//! Builds the Python wheel `pytest-coracle`: the binary and the plugin in `clients/python`.
//!
//! The files are laid out here, and PyPA's `wheel pack` adds their checksums and archives them.
//!
//! No build backend is needed, because the binary is already built.

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::files::remove_dir;
use crate::run::{capture, run};
use crate::{license_expression, paths, setup};

const PACKAGE: &str = "pytest_coracle";
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The wheel's platform tags; a static binary runs on both glibc and musl. These are the oldest
/// tags that exist for both x86-64 and ARM, sorted as in the wheel's file name.
const PLATFORMS: [&str; 3] = ["manylinux2014", "manylinux_2_17", "musllinux_1_1"];

/// The path of the wheel in `directory`.
pub(crate) fn path(directory: &Path) -> PathBuf {
    let platforms = PLATFORMS.map(|platform| format!("{platform}_{ARCH}")).join(".");
    directory.join(format!("{PACKAGE}-{VERSION}-py3-none-{platforms}.whl"))
}

/// Packs a wheel for tests into `target/wheel`, with `binary` and without third-party notices.
pub(crate) fn pack_for_tests(binary: &Path) -> Result<PathBuf> {
    let directory = paths::target().join("wheel");
    fs::create_dir_all(&directory)?;
    let stripped = directory.join("coracle");
    run(Command::new("strip").arg("-o").arg(&stripped).arg(binary))?;
    let target = format!("{ARCH}-unknown-linux-musl");
    let licenses = license_expression::of_crates(&[("coracle-cli", target.as_str())])?;
    pack(&stripped, &[], &licenses, &directory)
}

/// Packs `binary` into a wheel in `directory`, with Coracle's licence and the files `notices`.
/// `expressions` are the SPDX expressions of everything in the binary.
pub(crate) fn pack(
    binary: &Path,
    notices: &[PathBuf],
    expressions: &[String],
    directory: &Path,
) -> Result<PathBuf> {
    let sources = paths::root().join("clients/python");
    let work = directory.join("unpacked-wheel");
    remove_dir(&work)?;
    for entry in fs::read_dir(sources.join(PACKAGE))? {
        let file = entry?.path();
        // Copy only files, which skips the `__pycache__` directory.
        if file.is_file() {
            copy_into(&file, &work.join(PACKAGE))?;
        }
    }
    // Installers put the files in `.data/scripts` on `PATH`.
    copy_into(binary, &work.join(format!("{PACKAGE}-{VERSION}.data/scripts")))?;
    let info = work.join(format!("{PACKAGE}-{VERSION}.dist-info"));
    copy_into(&sources.join("dist-info/entry_points.txt"), &info)?;
    let mut licences = Vec::new();
    for file in [paths::root().join("LICENSE")].iter().chain(notices) {
        licences.push(format!("License-File: {}", copy_into(file, &info.join("licenses"))?));
    }
    let metadata = fs::read_to_string(sources.join("dist-info/METADATA"))?;
    let metadata = metadata
        .replace("RELEASE", VERSION)
        .replace("LICENSE_EXPRESSION", &license_expression::conjunction(expressions)?)
        .replace("LICENSE_FILES", &licences.join("\n"));
    fs::write(info.join("METADATA"), metadata)?;
    let tags = PLATFORMS.map(|platform| format!("Tag: py3-none-{platform}_{ARCH}\n")).concat();
    let header = "Wheel-Version: 1.0\nGenerator: coracle-xtask\nRoot-Is-Purelib: false\n";
    fs::write(info.join("WHEEL"), format!("{header}{tags}"))?;
    let output_text =
        capture(setup::wheel()?.arg("pack").arg("--dest-dir").arg(directory).arg(&work))?;
    fs::remove_dir_all(work)?;
    let wheel = path(directory);
    ensure!(wheel.exists(), "{} was not written: {output_text}", paths::display(&wheel));
    Ok(wheel)
}

/// Copies `file` with its permissions; returns its name.
fn copy_into(file: &Path, directory: &Path) -> Result<String> {
    let name = file.file_name().context("a file has a name")?;
    fs::create_dir_all(directory)?;
    fs::copy(file, directory.join(name))
        .with_context(|| format!("cannot copy {}", paths::display(file)))?;
    Ok(name.to_string_lossy().into_owned())
}
