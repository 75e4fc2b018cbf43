//! `cargo xtask www`: builds the laboratory and the console into `www/dist`. Any web server can
//! serve this directory: all URLs are relative, and no special headers are needed.
//!
//! cargo compiles each program to WebAssembly, wasm-bindgen generates the script that loads it, and
//! `wasm-opt` makes it smaller and faster. The static files of `www` are copied. Files that are
//! newer than their sources are not built again. `--dev` omits the slow steps.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, thread};

use anyhow::{Context, Result, ensure};

use crate::browser::BrowserFixture;
use crate::build::bindgen;
use crate::file_server::FileServer;
use crate::files::{copy_all, files_below, remove_dir};
use crate::run::run;
use crate::wasm::Build;
use crate::{exercises, lessons, offline, paths, setup, styles, vendor, wasm};

/// A WebAssembly program of the site.
struct Program {
    package: &'static str,
    /// The path of its module and its script in the site, without `.wasm` and `.js`.
    site_path: &'static str,
}

const LABORATORY: Program = Program { package: "coracle-laboratory", site_path: "coracle" };
const CONSOLE: Program = Program { package: "coracle-console", site_path: "console" };
/// The program that parses YAML for the console.
const YAML: Program = Program { package: "coracle-yaml", site_path: "values/coracle-yaml" };
/// The program that grades programming exercises. Its path is relative to the exercises' directory.
const CHECKER: Program = Program { package: "coracle-exercises", site_path: "checker" };
/// The program for homework and the "You are the node" quiz. It is also in the exercises' versioned
/// directory, so that it always matches its release.
const CLASS_APP: Program = Program { package: "coracle-class", site_path: "class" };
const PACKAGES: [&str; 6] = [
    LABORATORY.package,
    lessons::PACKAGE,
    CONSOLE.package,
    YAML.package,
    CHECKER.package,
    CLASS_APP.package,
];

/// The files and directories of `www` that only the console loads.
const CONSOLE_PATHS: [&str; 4] =
    ["styles/activity.css", "styles/console.css", "styles/values.css", "values"];

/// The maximum size of a module, about twice the laboratory's. A larger one has probably gained a
/// dependency with large tables.
const MODULE_BYTES_MAX: u64 = 8_000_000;

/// The directory in `www` for the built site.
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

/// The options of `wasm-opt`, chosen to minimise the compressed size.
const WASM_PASSES: [&str; 6] = [
    "-Os",
    // Propagate constants across functions, and remove the code that this makes dead.
    "--gufa",
    "-Os",
    // Fold small constants into the offsets of loads and stores. The first kilobyte of memory is
    // the end of the stack.
    "--low-memory-unused",
    // Limit inlining: a browser compiles a function on its first call, including everything inlined
    // into it. Separate functions are also more alike, so they compress better.
    "--one-caller-inline-max-function-size=20",
    // Makes the instantiations of a generic function adjacent, so that gzip finds their common
    // parts.
    "--reorder-functions-by-name",
];

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Build faster, for development. The WebAssembly module is three times as large.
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
    let mode = if options.dev { Build::Quick } else { Build::Published };
    let dist = build(mode)?;
    println!("    the site is in {}", paths::display(&dist));
    if let Some(pattern) = &options.test {
        let pattern = Some(pattern.as_str()).filter(|pattern| !pattern.is_empty());
        BrowserFixture::prepare(&dist, mode)?.test(pattern)?;
    }
    if options.animation {
        BrowserFixture::prepare(&dist, mode)?.record_animation()?;
    }
    if let Some(port) = options.serve {
        FileServer::start(&dist, port)?.run()?;
    }
    Ok(())
}

/// Builds the parts of the site that are older than their sources. Returns the site's directory.
pub(crate) fn build(build: Build) -> Result<PathBuf> {
    let compiled = compile(build, &PACKAGES)?;
    // wasm-bindgen is mostly single-threaded, so run it in parallel. The steps below reuse the
    // results.
    thread::scope(|scope| {
        let (compiled, programs) = (&compiled, [LABORATORY, CONSOLE, CLASS_APP]);
        let threads =
            programs.map(|it| scope.spawn(move || run_bindgen(compiled, build, it.package)));
        threads
            .into_iter()
            .try_for_each(|it| it.join().expect("`run_bindgen` does not panic").map(drop))
    })?;
    publish(
        &[
            laboratory_files(build, &compiled, vendor::files()?)?,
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
    // Another demo may be serving its console from this directory, so no file is removed.
    let dist = paths::root().join("www").join(DIST);
    copy_all(&laboratory_files(Build::Quick, compiled, vendor::files_if_available())?, &dist)?;
    Ok(dist)
}

/// The command that compiles the programs for [`add_console`] and [`add_exercises`].
pub(crate) fn compile_remaining_command() -> Result<Command> {
    wasm::quick_command(&targets(&[
        CONSOLE.package,
        YAML.package,
        CHECKER.package,
        CLASS_APP.package,
    ]))
}

/// Completes the site of [`publish_laboratory`]. It changes no file that an open laboratory uses.
pub(crate) fn add_console(dist: &Path) -> Result<()> {
    let compiled = compile(Build::Quick, &[CONSOLE.package, YAML.package])?;
    copy_all(&console_files(Build::Quick, &compiled)?, dist)
}

/// Adds the exercises to the site of [`publish_laboratory`], in place of those of earlier builds.
pub(crate) fn add_exercises(dist: &Path) -> Result<()> {
    let compiled = compile(Build::Quick, &[CHECKER.package, CLASS_APP.package])?;
    let files = exercise_files(Build::Quick, &compiled)?;
    let earlier = dist.join(exercises::DIRECTORY);
    remove_dir(&earlier)?;
    copy_all(&files, dist)
}

/// Cargo's flags that select these programs.
fn targets<'a>(programs: &[&'a str]) -> Vec<&'a str> {
    programs.iter().flat_map(|name| ["--bin", name]).collect()
}

/// Returns the directory with the programs' modules.
fn compile(build: Build, programs: &[&str]) -> Result<PathBuf> {
    let targets = targets(programs);
    match build {
        Build::Quick => wasm::compile_quick(&targets),
        Build::Published => wasm::compile("web", &PACKAGES, &targets),
    }
}

/// The files that browsers cache for offline use, each with its path in the site.
fn laboratory_files(
    build: Build,
    compiled: &Path,
    vendored: Vec<(PathBuf, PathBuf)>,
) -> Result<Vec<(PathBuf, PathBuf)>> {
    let work = work_dir(build)?;
    let mut files = static_files()?;
    files.retain(|(_, site_path)| {
        !is_for_console(site_path) && !site_path.starts_with(exercises::DIRECTORY)
    });
    files.retain(|(_, site_path)| !site_path.starts_with(lessons::QUESTIONS));
    styles::bundle(&mut files, &work)?;
    files.extend(vendored);
    files.extend(LABORATORY.files(build, compiled)?);
    files.extend(lessons::files(compiled, &work)?);
    files.extend(exercises::write_loader(&files, &work)?);
    offline::stamp_release(files, &work)
}

/// The console's files. Browsers do not cache them for offline use, because the console needs a
/// server.
fn console_files(build: Build, compiled: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut files = static_files()?;
    files.retain(|(_, site_path)| is_for_console(site_path));
    files.extend(CONSOLE.files(build, compiled)?);
    files.extend(YAML.files(build, compiled)?);
    Ok(files)
}

fn exercise_files(build: Build, compiled: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let programs = [CHECKER.files(build, compiled)?, CLASS_APP.files(build, compiled)?];
    exercises::files(programs.concat(), &work_dir(build)?)
}

fn is_for_console(site_path: &Path) -> bool {
    CONSOLE_PATHS.iter().any(|path| site_path.starts_with(path))
}

/// Creates the directory for generated files.
fn work_dir(build: Build) -> Result<PathBuf> {
    let name = if build == Build::Quick { "quick" } else { "published" };
    let work = paths::target().join("www").join(name);
    fs::create_dir_all(&work)?;
    Ok(work)
}

impl Program {
    /// The program's script and WebAssembly module, each with its path in the site.
    fn files(&self, build: Build, compiled: &Path) -> Result<[(PathBuf, PathBuf); 2]> {
        let Program { package, site_path } = self;
        let (glue, mut module) = run_bindgen(compiled, build, package)?;
        if build == Build::Published {
            module = optimize(&module)?;
            let bytes = fs::metadata(&module)?.len();
            ensure!(
                bytes <= MODULE_BYTES_MAX,
                "{package} has {bytes} bytes, but its maximum is {MODULE_BYTES_MAX}"
            );
        }
        Ok([(glue, format!("{site_path}.js").into()), (module, format!("{site_path}.wasm").into())])
    }
}

/// Runs wasm-bindgen on a program. Returns the paths of its JavaScript glue and of its module.
fn run_bindgen(compiled: &Path, build: Build, name: &str) -> Result<(PathBuf, PathBuf)> {
    let (input, work) = (compiled.join(format!("{name}.wasm")), work_dir(build)?);
    let glue = work.join(format!("{name}.js"));
    let module = work.join(format!("{name}_bg.wasm"));
    if !is_newer(&module, &input)? {
        // Keep the function names in a published build: `wasm-opt` sorts the functions by name, and
        // then strips the names.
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
    let mut files = files_below(&paths::root().join("www"))?;
    files.retain(|(_, site_path)| !site_path.starts_with(DIST));
    Ok(files)
}

/// Makes the site's directory contain exactly these files, and returns it. A web server can keep
/// serving the directory during the update.
fn publish(files: &[(PathBuf, PathBuf)]) -> Result<PathBuf> {
    let dist = paths::root().join("www").join(DIST);
    copy_all(files, &dist)?;
    for (path, site_path) in files_below(&dist)? {
        if !files.iter().any(|(_, wanted)| *wanted == site_path) {
            fs::remove_file(path)?;
        }
    }
    Ok(dist)
}
