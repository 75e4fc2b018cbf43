//! The files that the site takes unchanged from npm packages: its fonts and its search libraries.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::{license_expression, setup};

struct VendoredFile {
    package: &'static str,
    version: &'static str,
    /// The paths of the file and of its licence in the package.
    file: &'static str,
    license: &'static str,
    site_path: &'static str,
}

const FILES: [VendoredFile; 4] = [
    VendoredFile {
        package: "@fontsource-variable/inter",
        version: "6.0.1",
        file: "files/inter-latin-opsz-normal.woff2",
        license: "LICENSE",
        site_path: "fonts/inter.woff2",
    },
    VendoredFile {
        package: "@fontsource/jetbrains-mono",
        version: "5.3.1",
        file: "files/jetbrains-mono-latin-500-normal.woff2",
        license: "LICENSE",
        site_path: "fonts/jetbrains-mono.woff2",
    },
    VendoredFile {
        package: "minisearch",
        version: "7.3.1",
        file: "dist/es/index.js",
        license: "LICENSE.txt",
        site_path: "vendor/minisearch.js",
    },
    VendoredFile {
        package: "stemmer",
        version: "2.0.1",
        file: "index.js",
        license: "license",
        site_path: "vendor/stemmer.js",
    },
];

impl VendoredFile {
    /// Installs the package, and returns its directory.
    fn install(&self) -> Result<PathBuf> {
        let VendoredFile { package, version, .. } = self;
        Ok(setup::node_package(&format!("{package}@{version}"))?.join(package))
    }
}

/// Installs the packages. Returns the files and their licences, each with its path in the site.
pub(crate) fn files() -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut files = Vec::new();
    for vendored in FILES {
        let directory = vendored.install()?;
        let stem = Path::new(vendored.site_path).with_extension("");
        let license = format!("{}-license.txt", stem.display());
        files.push((directory.join(vendored.file), vendored.site_path.into()));
        files.push((directory.join(vendored.license), license.into()));
    }
    Ok(files)
}

/// The SPDX expression of each package.
pub(crate) fn licenses() -> Result<Vec<String>> {
    FILES.iter().map(|file| license_expression::of_npm_package(&file.install()?)).collect()
}

/// Like [`files`], but returns nothing on failure, because the demo must also start without npm.
pub(crate) fn files_if_available() -> Vec<(PathBuf, PathBuf)> {
    files().unwrap_or_else(|_| {
        println!("    npm failed, so the site uses the system's fonts and has no question search");
        Vec::new()
    })
}
