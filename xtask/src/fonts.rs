//! The site's fonts: their Latin subsets and their licences, from Fontsource's npm packages.

use std::path::PathBuf;

use anyhow::Result;

use crate::{license_expression, setup};

struct Font {
    package: &'static str,
    version: &'static str,
    /// The path of the subset in the package.
    file: &'static str,
    /// Its name in the site, which `www/styles/base.css` uses.
    name: &'static str,
}

const FONTS: [Font; 2] = [
    Font {
        package: "@fontsource-variable/inter",
        version: "6.0.1",
        file: "files/inter-latin-opsz-normal.woff2",
        name: "inter",
    },
    Font {
        package: "@fontsource/jetbrains-mono",
        version: "5.3.1",
        file: "files/jetbrains-mono-latin-500-normal.woff2",
        name: "jetbrains-mono",
    },
];

/// Installs the packages. Returns the fonts and their licences, each with its path in the site.
pub(crate) fn files() -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut files = Vec::new();
    for Font { package, version, file, name } in FONTS {
        let directory = setup::node_package(&format!("{package}@{version}"))?.join(package);
        files.push((directory.join(file), format!("fonts/{name}.woff2").into()));
        files.push((directory.join("LICENSE"), format!("fonts/{name}-license.txt").into()));
    }
    Ok(files)
}

/// The SPDX expression of each font.
pub(crate) fn licenses() -> Result<Vec<String>> {
    let license = |Font { package, version, .. }: &Font| {
        let modules = setup::node_package(&format!("{package}@{version}"))?;
        license_expression::of_npm_package(&modules.join(package))
    };
    FONTS.iter().map(license).collect()
}

/// Like [`files`], but returns nothing on failure, because the demo must also start without npm.
/// Browsers then use the system's fonts.
pub(crate) fn files_if_available() -> Vec<(PathBuf, PathBuf)> {
    files().unwrap_or_else(|_| {
        println!("    npm cannot install the page's fonts, so the page uses those of the system");
        Vec::new()
    })
}
