//! `cargo xtask www`: builds the page and its workers into `www/dist`. Any web server can serve
//! this folder: all addresses are relative, and no special headers are needed.
//!
//! cargo compiles the program to WebAssembly, wasm-bindgen generates the script that loads it, and
//! `wasm-opt` makes it smaller and faster. The static files of `www` are copied. Files that are
//! newer than their sources are not built again. `--dev` omits the slow steps.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::browser::Visit;
use crate::build::bindgen;
use crate::run::run;
use crate::wasm::Build;
use crate::{lessons, offline, paths, setup, site, wasm};

/// The package of the page and its workers, and the name of its files in the site.
const PACKAGE: &str = "coracle-web";
const NAME: &str = "coracle";
/// The package that parses YAML for the console, and the name of its files.
const YAML: &str = "coracle-yaml";

/// The name of the program in the site.
const MODULE: &str = "coracle.wasm";

/// The maximum size of the program, about twice its normal size. A larger program has probably got
/// a new dependency with large tables.
const MODULE_BYTES_MAX: u64 = 8_000_000;

/// The folder in `www` for the built site.
const DIST: &str = "dist";

/// Features of WebAssembly that rustc's output uses. Every browser with module workers and OPFS has
/// them.
const WASM_FEATURES: [&str; 7] = [
    "--enable-bulk-memory",
    "--enable-multivalue",
    "--enable-mutable-globals",
    "--enable-nontrapping-float-to-int",
    "--enable-reference-types",
    "--enable-sign-ext",
    "--enable-call-indirect-overlong",
];

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Build faster, for work on the page. The program is three times as large.
    #[arg(long)]
    dev: bool,
    /// Serve the site on this port of 127.0.0.1 until Ctrl-C.
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "8080")]
    serve: Option<u16>,
    /// Run the browser tests whose names match the pattern, or all.
    #[arg(long, value_name = "PATTERN", num_args = 0..=1, default_missing_value = "")]
    test: Option<String>,
    /// Record the tour of the front page as docs/tour.gif.
    #[arg(long)]
    animation: bool,
}

pub(crate) fn www(options: &Options) -> Result<()> {
    let kind = if options.dev { Build::Quick } else { Build::Published };
    let dist = build(kind)?;
    println!("    the site is in {}", paths::shown(&dist));
    if let Some(pattern) = &options.test {
        let pattern = Some(pattern.as_str()).filter(|pattern| !pattern.is_empty());
        Visit::prepare(&dist, kind)?.test(pattern)?;
    }
    if options.animation {
        Visit::prepare(&dist, kind)?.record_animation()?;
    }
    if let Some(port) = options.serve {
        let address = site::serve(&dist, port)?;
        println!("\nhttp://{address}/ until Ctrl-C");
        loop {
            std::thread::park();
        }
    }
    Ok(())
}

/// Builds the parts of the site that are older than their sources. Returns the site's folder.
pub(crate) fn build(build: Build) -> Result<PathBuf> {
    let dev = build == Build::Quick;
    let targets = ["--bin", PACKAGE, "--bin", lessons::PACKAGE, "--bin", YAML];
    let compiled = match build {
        Build::Quick => wasm::compile_quickly(&targets)?,
        Build::Published => wasm::compile("web", &[PACKAGE, lessons::PACKAGE, YAML], &targets)?,
    };
    let work = paths::target().join("www").join(if dev { "quick" } else { "published" });
    let dist = paths::root().join("www").join(DIST);
    fs::create_dir_all(&work)?;
    let input = compiled.join(format!("{PACKAGE}.wasm"));
    let (glue, module) = bind(&input, &work, NAME)?;
    let module = if dev { module } else { optimize(&module, &work)? };
    let bytes = fs::metadata(&module)?.len();
    ensure!(
        dev || bytes <= MODULE_BYTES_MAX,
        "the program has {bytes} bytes, but its maximum is {MODULE_BYTES_MAX}"
    );
    let mut files = static_files()?;
    files.push((glue, PathBuf::from(format!("{NAME}.js"))));
    files.push((module, PathBuf::from(MODULE)));
    let (glue, module) = bind(&compiled.join(format!("{YAML}.wasm")), &work, YAML)?;
    files.push((glue, PathBuf::from(format!("values/{YAML}.js"))));
    files.push((module, PathBuf::from(format!("values/{YAML}.wasm"))));
    files.extend(lessons::files(&compiled, &work)?);
    publish(&offline::release(files, &work)?, &dist)?;
    Ok(dist)
}

/// Generates the script that loads the program. Returns its path and that of the program.
fn bind(input: &Path, work: &Path, name: &str) -> Result<(PathBuf, PathBuf)> {
    let glue = work.join(format!("{name}.js"));
    let module = work.join(format!("{name}_bg.wasm"));
    if !is_newer(&module, input)? {
        run(bindgen()?.arg(input).arg(work).arg(name))?;
    }
    Ok((glue, module))
}

/// Optimises the program with `wasm-opt`.
fn optimize(module: &Path, work: &Path) -> Result<PathBuf> {
    let optimized = work.join(MODULE);
    if !is_newer(&optimized, module)? {
        let program = setup::wasm_opt()?;
        let mut command = Command::new("node");
        command.arg(program).args(WASM_FEATURES).arg("-Os");
        run(command.arg(module).arg("-o").arg(&optimized))?;
    }
    Ok(optimized)
}

/// Whether `output` exists and was written after `input`.
fn is_newer(output: &Path, input: &Path) -> Result<bool> {
    let written = fs::metadata(input)
        .and_then(|input| input.modified())
        .with_context(|| format!("{} is missing", input.display()))?;
    Ok(fs::metadata(output).and_then(|output| output.modified()).is_ok_and(|time| time > written))
}

/// The static files of `www`, each with its path in the site.
fn static_files() -> Result<Vec<(PathBuf, PathBuf)>> {
    let www = paths::root().join("www");
    let places = files_below(&www, Path::new(DIST))?;
    Ok(places.into_iter().map(|place| (www.join(&place), place)).collect())
}

/// The paths of all files below `root`, except those in its folder `except`.
fn files_below(root: &Path, except: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root.join(&folder))? {
            let entry = entry?;
            let place = folder.join(entry.file_name());
            if entry.file_type()?.is_file() {
                files.push(place);
            } else if place != except {
                folders.push(place);
            }
        }
    }
    Ok(files)
}

/// Makes `dist` contain exactly these files. A web server can serve the folder meanwhile.
fn publish(files: &[(PathBuf, PathBuf)], dist: &Path) -> Result<()> {
    for (from, place) in files {
        let to = dist.join(place);
        if let Some(folder) = to.parent() {
            fs::create_dir_all(folder)?;
        }
        fs::copy(from, &to)
            .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))?;
    }
    for place in files_below(dist, Path::new(""))? {
        if !files.iter().any(|(_, wanted)| *wanted == place) {
            fs::remove_file(dist.join(place))?;
        }
    }
    Ok(())
}
