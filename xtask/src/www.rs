//! `cargo xtask www`: builds the laboratory and the console into `www/dist`. Any web server can
//! serve this folder: all addresses are relative, and no special headers are needed.
//!
//! cargo compiles each program to WebAssembly, wasm-bindgen generates the script that loads it, and
//! `wasm-opt` makes it smaller and faster. The static files of `www` are copied. Files that are
//! newer than their sources are not built again. `--dev` omits the slow steps.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, thread};

use anyhow::{Context, Result, ensure};

use crate::browser::Visit;
use crate::build::bindgen;
use crate::run::run;
use crate::wasm::Build;
use crate::{exercises, fonts, lessons, offline, paths, setup, site, styles, wasm};

/// A WebAssembly program of the site.
struct Program {
    package: &'static str,
    /// The path of its module and its script in the site, without `.wasm` and `.js`.
    place: &'static str,
}

const LABORATORY: Program = Program { package: "coracle-laboratory", place: "coracle" };
const CONSOLE: Program = Program { package: "coracle-console", place: "console" };
/// Parses YAML for the console.
const YAML: Program = Program { package: "coracle-yaml", place: "values/coracle-yaml" };
/// Judges programming exercises. Its place is in their folder.
const CHECKER: Program = Program { package: "coracle-exercises", place: "checker" };
/// Homework and "You are the node". It is in the same folder, so that it too fits its release.
const CLASS: Program = Program { package: "coracle-class", place: "class" };
const PACKAGES: [&str; 6] = [
    LABORATORY.package,
    lessons::PACKAGE,
    CONSOLE.package,
    YAML.package,
    CHECKER.package,
    CLASS.package,
];

/// The files and folders of `www` that only the console loads.
const CONSOLE_PATHS: [&str; 4] =
    ["styles/activity.css", "styles/console.css", "styles/values.css", "values"];

/// The maximum size of a program, about twice the laboratory's. A larger program has probably got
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

/// The options of `wasm-opt`. They make the compressed program small.
const WASM_PASSES: [&str; 3] = [
    "-Os",
    // A browser compiles a function at its first call, with all that was inlined into it. Separate
    // functions also resemble each other more.
    "--one-caller-inline-max-function-size=20",
    // Puts the copies of a generic function side by side, where gzip finds their common parts.
    "--reorder-functions-by-name",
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
            thread::park();
        }
    }
    Ok(())
}

/// Builds the parts of the site that are older than their sources. Returns the site's folder.
pub(crate) fn build(build: Build) -> Result<PathBuf> {
    let compiled = compile(build, &PACKAGES)?;
    // wasm-bindgen uses one core most of the time. The steps below find these results.
    thread::scope(|scope| {
        let (compiled, programs) = (&compiled, [LABORATORY, CONSOLE, CLASS]);
        let threads = programs.map(|it| scope.spawn(move || bind(compiled, build, it.package)));
        threads.into_iter().try_for_each(|it| it.join().expect("`bind` does not panic").map(drop))
    })?;
    publish(
        &[
            laboratory_files(build, &compiled, fonts::files()?)?,
            console_files(build, &compiled)?,
            exercise_files(build, &compiled)?,
        ]
        .concat(),
    )
}

/// Compiles the programs for [`publish_laboratory`]. Returns the directory with their modules.
pub(crate) fn compile_laboratory() -> Result<PathBuf> {
    compile(Build::Quick, &[LABORATORY.package, lessons::PACKAGE])
}

/// Writes the site without the console and the exercises. Returns the site's directory.
pub(crate) fn publish_laboratory(compiled: &Path) -> Result<PathBuf> {
    // Another demo may be serving its console from this folder, so no file is removed.
    let dist = paths::root().join("www").join(DIST);
    copy(&laboratory_files(Build::Quick, compiled, fonts::files_if_available())?, &dist)?;
    Ok(dist)
}

/// The command that compiles the programs for [`add_console`] and [`add_exercises`].
pub(crate) fn remaining_programs() -> Result<Command> {
    wasm::quick_command(&targets(&[CONSOLE.package, YAML.package, CHECKER.package, CLASS.package]))
}

/// Completes the site of [`publish_laboratory`]. It changes no file that an open laboratory uses.
pub(crate) fn add_console(dist: &Path) -> Result<()> {
    let compiled = compile(Build::Quick, &[CONSOLE.package, YAML.package])?;
    copy(&console_files(Build::Quick, &compiled)?, dist)
}

/// Adds the exercises to the site of [`publish_laboratory`], in place of those of earlier builds.
pub(crate) fn add_exercises(dist: &Path) -> Result<()> {
    let compiled = compile(Build::Quick, &[CHECKER.package, CLASS.package])?;
    let files = exercise_files(Build::Quick, &compiled)?;
    let earlier = dist.join(exercises::FOLDER);
    if earlier.exists() {
        fs::remove_dir_all(earlier)?;
    }
    copy(&files, dist)
}

/// Cargo's flags that select these programs.
fn targets<'a>(programs: &[&'a str]) -> Vec<&'a str> {
    programs.iter().flat_map(|name| ["--bin", name]).collect()
}

/// Returns the folder with the programs' modules.
fn compile(build: Build, programs: &[&str]) -> Result<PathBuf> {
    let targets = targets(programs);
    match build {
        Build::Quick => wasm::compile_quickly(&targets),
        Build::Published => wasm::compile("web", &PACKAGES, &targets),
    }
}

/// The files that browsers store for visits without a network, each with its path in the site.
fn laboratory_files(
    build: Build,
    compiled: &Path,
    fonts: Vec<(PathBuf, PathBuf)>,
) -> Result<Vec<(PathBuf, PathBuf)>> {
    let work = work_folder(build)?;
    let mut files = static_files()?;
    files.retain(|(_, place)| !is_for_console(place) && !place.starts_with(exercises::FOLDER));
    files.retain(|(_, place)| !place.starts_with(lessons::QUESTIONS));
    styles::join(&mut files, &work)?;
    files.extend(fonts);
    files.extend(LABORATORY.files(build, compiled)?);
    files.extend(lessons::files(compiled, &work)?);
    files.push(exercises::loader(&files, &work)?);
    offline::release(files, &work)
}

/// The console needs its server, so browsers do not store these files.
fn console_files(build: Build, compiled: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut files = static_files()?;
    files.retain(|(_, place)| is_for_console(place));
    files.extend(CONSOLE.files(build, compiled)?);
    files.extend(YAML.files(build, compiled)?);
    Ok(files)
}

fn exercise_files(build: Build, compiled: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let programs = [CHECKER.files(build, compiled)?, CLASS.files(build, compiled)?];
    exercises::files(programs.concat(), &work_folder(build)?)
}

fn is_for_console(place: &Path) -> bool {
    CONSOLE_PATHS.iter().any(|path| place.starts_with(path))
}

/// Creates the folder for generated files.
fn work_folder(build: Build) -> Result<PathBuf> {
    let name = if build == Build::Quick { "quick" } else { "published" };
    let work = paths::target().join("www").join(name);
    fs::create_dir_all(&work)?;
    Ok(work)
}

impl Program {
    /// Its script and its module, each with its path in the site.
    fn files(&self, build: Build, compiled: &Path) -> Result<[(PathBuf, PathBuf); 2]> {
        let Program { package, place } = self;
        let (glue, mut module) = bind(compiled, build, package)?;
        if build == Build::Published {
            module = optimize(&module)?;
            let bytes = fs::metadata(&module)?.len();
            ensure!(
                bytes <= MODULE_BYTES_MAX,
                "{package} has {bytes} bytes, but its maximum is {MODULE_BYTES_MAX}"
            );
        }
        Ok([(glue, format!("{place}.js").into()), (module, format!("{place}.wasm").into())])
    }
}

/// Generates the script that loads the program. Returns its path and that of the program.
fn bind(compiled: &Path, build: Build, name: &str) -> Result<(PathBuf, PathBuf)> {
    let (input, work) = (compiled.join(format!("{name}.wasm")), work_folder(build)?);
    let glue = work.join(format!("{name}.js"));
    let module = work.join(format!("{name}_bg.wasm"));
    if !is_newer(&module, &input)? {
        // `wasm-opt` sorts the functions by their names, and then removes the names.
        let names = (build == Build::Published).then_some("--names");
        run(bindgen()?.arg(input).arg(work).arg(name).args(names))?;
    }
    Ok((glue, module))
}

/// Optimises the program with `wasm-opt`.
fn optimize(module: &Path) -> Result<PathBuf> {
    let optimized = module.with_extension("optimized.wasm");
    if !is_newer(&optimized, module)? {
        let program = setup::wasm_opt()?;
        let mut command = Command::new("node");
        command.arg(program).args(WASM_FEATURES).args(WASM_PASSES);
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

/// The paths of all files below `root`, except those in its folder `except`. It follows links.
pub(crate) fn files_below(root: &Path, except: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root.join(&folder))? {
            let entry = entry?;
            let place = folder.join(entry.file_name());
            if !entry.path().is_dir() {
                files.push(place);
            } else if place != except {
                folders.push(place);
            }
        }
    }
    Ok(files)
}

/// Makes the site's folder contain exactly these files, and returns it. A web server can serve the
/// folder meanwhile.
fn publish(files: &[(PathBuf, PathBuf)]) -> Result<PathBuf> {
    let dist = paths::root().join("www").join(DIST);
    copy(files, &dist)?;
    for place in files_below(&dist, Path::new(""))? {
        if !files.iter().any(|(_, wanted)| *wanted == place) {
            fs::remove_file(dist.join(place))?;
        }
    }
    Ok(dist)
}

fn copy(files: &[(PathBuf, PathBuf)], dist: &Path) -> Result<()> {
    for (from, place) in files {
        let to = dist.join(place);
        if let Some(folder) = to.parent() {
            fs::create_dir_all(folder)?;
        }
        fs::copy(from, &to)
            .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))?;
    }
    Ok(())
}
