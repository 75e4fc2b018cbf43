//! Bundles the scripts of the programming exercises with their editor and their interpreter.
//!
//! The demo builds these files after it has computed the release ID, and browsers load them on
//! demand. They are therefore in a directory named after a hash of their sources, and the release
//! contains a small loader script with that hash. This ensures that a tab never loads the checker
//! of another release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::files::files_below;
use crate::offline::hash;
use crate::run::run;
use crate::{package_docs, paths, setup};

/// The directory of the sources in `www`, and of the built files in the site.
pub(crate) const DIRECTORY: &str = "exercises";
/// The exercises' sources, apart from the code that they share with the laboratory.
const SOURCES: [&str; 6] = [
    "lab/exercises/src",
    "core/gateway/src",
    "lab/lessons/src",
    "clients/js",
    "web",
    "www/exercises",
];
/// The script that `web/src/exercise/bindings.rs` loads.
const LOADER: &str = "exercises.js";
/// The list of the paths of [`BUILT_FILES`], which `www/offline.js` stores with the release.
const LIST: &str = "extras.json";
/// The files in the directory. The list is written before they are built.
const BUILT_FILES: [&str; 11] = [
    package_docs::NOTICES,
    "checker.js",
    "checker.wasm",
    "class.js",
    "class.wasm",
    "guest.js",
    "interpreter.wasm",
    "page.js",
    "search.js",
    "style.css",
    "worker.js",
];
/// The file in which [`write_loader`] stores the hash for [`files`].
const VERSION_FILE: &str = "exercises.version";
const INTERPRETER: &str = "@jitl/quickjs-wasmfile-release-sync/dist/emscripten-module.wasm";
/// The names of the bundles, and their sources.
const ENTRY_POINTS: [&str; 5] = [
    "page=page.js",
    "style=style.css",
    "worker=worker.js",
    "search=search.js",
    "guest=guest/main.js",
];

/// Writes the script that loads the exercises, and the list of their files. Returns each with its
/// path in the site.
pub(crate) fn write_loader(
    laboratory: &[(PathBuf, PathBuf)],
    work: &Path,
) -> Result<[(PathBuf, PathBuf); 2]> {
    let mut inputs: Vec<_> = laboratory.iter().map(|(from, _)| from.clone()).collect();
    inputs.push(paths::root().join("Cargo.lock"));
    for directory in SOURCES.map(|directory| paths::root().join(directory)) {
        inputs.extend(files_below(&directory)?.into_iter().map(|(path, _)| path));
    }
    let mut parts = Vec::from(setup::EXERCISE_LIBRARIES.map(str::to_owned));
    for input in inputs {
        parts.push(hash(&fs::read(input)?));
    }
    parts.sort();
    let version = hash(parts.concat().as_bytes());
    let script = format!("export default () => import(\"./{DIRECTORY}/{version}/page.js\");\n");
    let export = format!("export const folder = \"./{DIRECTORY}/{version}/\";\n");
    fs::write(work.join(LOADER), script + &export)?;
    let list = BUILT_FILES.map(|name| format!("{DIRECTORY}/{version}/{name}"));
    fs::write(work.join(LIST), serde_json::to_string(&list)?)?;
    fs::write(work.join(VERSION_FILE), version)?;
    Ok([LOADER, LIST].map(|name| (work.join(name), name.into())))
}

/// Builds the files that the latest loader refers to, and returns each with its path in the site.
/// `programs` contains the files of `lab/exercises` and `web/class`.
pub(crate) fn files(
    programs: Vec<(PathBuf, PathBuf)>,
    work: &Path,
) -> Result<Vec<(PathBuf, PathBuf)>> {
    let modules = setup::exercise_libraries()?;
    let built = work.join(DIRECTORY);
    let mut bundle = Command::new(setup::esbuild()?);
    bundle.current_dir(paths::root().join("www").join(DIRECTORY)).env("NODE_PATH", &modules);
    bundle.args(ENTRY_POINTS).args(["--bundle", "--format=esm", "--minify", "--log-level=warning"]);
    bundle.args(["--external:*/checker.js", "--external:*/search.js"]);
    run(bundle.arg(format!("--outdir={}", built.display())))?;
    fs::copy(modules.join(INTERPRETER), built.join("interpreter.wasm"))?;
    fs::write(built.join(package_docs::NOTICES), notices(&modules)?)?;
    let directory = Path::new(DIRECTORY).join(fs::read_to_string(work.join(VERSION_FILE))?);
    let files = [files_below(&built)?, programs].concat();
    let mut names: Vec<_> = files.iter().map(|(_, name)| name.display().to_string()).collect();
    names.sort();
    ensure!(names == BUILT_FILES, "`BUILT_FILES` must be {names:?}");
    Ok(files.into_iter().map(|(from, name)| (from, directory.join(name))).collect())
}

/// The SPDX expression of each bundled library.
pub(crate) fn licenses() -> Result<Vec<String>> {
    let modules = setup::exercise_libraries()?;
    let license = |package: &str| {
        let (name, _) = package.rsplit_once('@').context("a package has a version")?;
        crate::license_expression::of_npm_package(&modules.join(name))
    };
    setup::EXERCISE_LIBRARIES.into_iter().map(license).collect()
}

fn notices(modules: &Path) -> Result<String> {
    let mut all = "The files in this directory contain parts of these packages.\n".to_owned();
    for package in setup::EXERCISE_LIBRARIES {
        let (name, _) = package.rsplit_once('@').context("a package has a version")?;
        let licences = package_docs::licences(&modules.join(name))?.join("\n\n");
        all += &format!("\n{}\n{package}\n\n{licences}\n", "=".repeat(80));
    }
    Ok(all)
}
