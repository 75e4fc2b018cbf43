//! `cargo xtask edge`: runs a store in a Durable Object on this machine, with the platform's
//! runtime `workerd`.
//!
//! `target/edge/app` contains the files that are also deployed to a hosted account: the module, one
//! script (those of `edge/js` and the code that wasm-bindgen generates), and their configuration,
//! which users edit. Variables contain the settings of a deployment, such as the secret. Here they
//! are in a file that only its owner can read.

use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::builder::RangedU64ValueParser;

use crate::build::bindgen;
use crate::run::{capture, run};
use crate::wasm::Build;
use crate::{health, paths, setup, wasm};

const PACKAGE: &str = "coracle-edge";
/// The files of `edge/js` that are deployed.
const SCRIPT: &str = "worker.js";
const CONFIGURATION: &str = "wrangler.json";
/// The script for measuring the time until there is a new leader.
const MORTAL: &str = "mortal.js";
/// The name with which the script imports the module.
const MODULE: &str = "coracle.wasm";
/// The time limit for the start, which usually takes seconds.
const START_LIMIT: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The port of 127.0.0.1.
    #[arg(long, default_value_t = 8787)]
    port: u16,
    /// The secret that clients must send; empty for none [default: a new one, which is printed].
    #[arg(long)]
    secret: Option<String>,
    /// The number of members, 1 or 3, each in its own object.
    #[arg(long, default_value_t = 1, value_parser = RangedU64ValueParser::<u8>::new().range(1..=3))]
    members: u8,
    /// The folder for the objects' data [default: target/edge/data, or data-3 with three members].
    #[arg(long, value_name = "FOLDER")]
    data_dir: Option<PathBuf>,
    /// Measure a store with its own data, print the results, and end.
    #[arg(long, conflicts_with = "data_dir")]
    measure: bool,
}

/// Builds and starts the store, prints how to use it, and ends it on Ctrl-C.
pub(crate) fn edge(options: &Options) -> Result<()> {
    ensure!(
        options.members != 2,
        "a store has one member or three: with two, it would fail when either of them fails"
    );
    let signals = crate::run::watch_signals()?;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, options.port));
    TcpListener::bind(address).with_context(|| format!("{address} cannot be listened on"))?;
    let secret = options.secret.clone().map_or_else(new_secret, Ok)?;
    let app = build(Build::Published)?;
    let program = setup::workerd()?;
    if options.measure {
        return measure(&program, &app, address, options.members);
    }
    let data = options.data_dir.clone().unwrap_or_else(|| {
        let name = if options.members == 1 { "data" } else { "data-3" };
        paths::target().join("edge").join(name)
    });
    fs::create_dir_all(&data)?;
    let url = format!("http://{address}");
    let variables = format!(
        "CORACLE_SECRET={secret}\nCORACLE_MEMBERS={}\nCORACLE_URL={url}\n",
        options.members
    );
    let mut server = Server::start(&program, &app, &data, address, &variables)?;
    println!("edge ready: {url}");
    print_next_steps(&url, &secret);
    loop {
        if signals.recv_timeout(Duration::from_millis(200)).is_ok() {
            return Ok(());
        }
        if let Some(status) = server.0.try_wait()? {
            bail!("workerd has ended: {status}");
        }
    }
}

/// Builds the folder that is deployed, and returns its path.
pub(crate) fn build(build: Build) -> Result<PathBuf> {
    // A quick build must not replace the folder that is deployed.
    let (compiled, folder) = match build {
        Build::Quick => (wasm::compile_quickly(&["--lib"])?, "edge/quick"),
        Build::Published => (wasm::compile("edge", &[PACKAGE], &["--lib"])?, "edge"),
    };
    let (compiled, folder) = (compiled.join("coracle_edge.wasm"), paths::target().join(folder));
    let (work, app) = (folder.join("work"), folder.join("app"));
    // All scripts in this folder become part of the package.
    if work.exists() {
        fs::remove_dir_all(&work)?;
    }
    fs::create_dir_all(&work)?;
    fs::create_dir_all(&app)?;
    run(bindgen()?.arg(&compiled).arg(&work).args(["glue", "--instances"]))?;
    let sources = paths::root().join("edge/js");
    copy_scripts(&sources, &work)?;
    fs::rename(work.join("glue_bg.wasm"), work.join(MODULE))?;
    let mut bundle = Command::new(setup::esbuild()?);
    bundle.current_dir(&work).args([SCRIPT, "--bundle", "--format=esm", "--log-level=error"]);
    bundle.args(["--external:cloudflare:workers", "--external:*.wasm"]);
    run(bundle.arg(format!("--outfile={}", app.join(SCRIPT).display())))?;
    fs::copy(work.join(MODULE), app.join(MODULE))?;
    // Users edit the deployed configuration. The one for tests follows its source.
    if build == Build::Quick || !app.join(CONFIGURATION).exists() {
        fs::copy(sources.join(CONFIGURATION), app.join(CONFIGURATION))?;
    }
    println!("    the store is in {}", paths::shown(&app));
    Ok(app)
}

/// Copies the scripts and types in `from` and its folders.
fn copy_scripts(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => copy_scripts(&entry.path(), &to.join(entry.file_name()))?,
            false => drop(fs::copy(entry.path(), to.join(entry.file_name()))?),
        }
    }
    Ok(())
}

/// Builds the npm package from the result of [`build`], and returns the path of its archive.
pub(crate) fn package(app: &Path) -> Result<PathBuf> {
    let work = app.with_file_name("work");
    let tsc = setup::script_checkers()?.tsc;
    for project in ["edge/js", "edge/js/testing.tsconfig.json"] {
        let mut types = Command::new(&tsc);
        types.current_dir(paths::root()).args(["--project", project, "--noEmit", "false"]);
        types.args(["--declaration", "--emitDeclarationOnly", "--rootDir", "edge/js", "--outDir"]);
        run(types.arg(&work))?;
    }
    fs::copy(paths::root().join("LICENSE"), work.join("LICENSE"))?;
    fs::copy(paths::root().join("docs/javascript.md"), work.join("README.md"))?;
    crate::texts::remove_dead_links(&work.join("README.md"))?;
    let mut pack = Command::new("npm");
    let name = capture(pack.current_dir(&work).args(["pack", "--silent"]))?;
    Ok(work.join(name.trim()))
}

/// Measures the store's size and speed, and those of the runtime's own writes, and prints them.
fn measure(program: &Path, app: &Path, address: SocketAddr, members: u8) -> Result<()> {
    let sources = paths::root().join("edge/js");
    let folder = paths::target().join("edge/measure");
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    let [raw, raw_data, mortal, data] =
        ["raw", "raw-data", "mortal", "data"].map(|name| folder.join(name));
    for folder in [&raw, &raw_data, &mortal, &data] {
        fs::create_dir_all(folder)?;
    }
    for name in [SCRIPT, MODULE] {
        fs::copy(app.join(name), mortal.join(name))?;
    }
    fs::copy(sources.join(MORTAL), mortal.join(MORTAL))?;
    let configuration = fs::read_to_string(sources.join(CONFIGURATION))?;
    fs::write(mortal.join(CONFIGURATION), configuration.replace(SCRIPT, MORTAL))?;
    println!("module: {} bytes", fs::metadata(app.join(MODULE))?.len());
    let load = |secret: &[&str]| {
        let mut command = Command::new("node");
        command.arg(sources.join("measure.mjs")).arg(format!("http://{address}")).args(secret);
        run(&mut command)
    };
    fs::copy(sources.join("raw.js"), raw.join(SCRIPT))?;
    fs::copy(sources.join(CONFIGURATION), raw.join(CONFIGURATION))?;
    let server = Server::start(program, &raw, &raw_data, address, "")?;
    load(&[])?;
    drop(server);
    let start = Instant::now();
    let variables = format!("CORACLE_SECRET=measured\nCORACLE_MEMBERS={members}\n");
    let server = Server::start(program, &mortal, &data, address, &variables)?;
    println!("start to first answer: {} ms", start.elapsed().as_millis());
    load(&["measured"])?;
    drop(server);
    Ok(fs::remove_dir_all(&folder)?)
}

/// A random secret of 128 bits.
fn new_secret() -> Result<String> {
    let mut bytes = [0; 16];
    fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// The process of `workerd`. Dropping it kills the process, because a regular stop would wait for
/// all clients.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        // Fails if the process has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Server {
    /// Starts the process, and waits until the store answers.
    fn start(
        program: &Path,
        app: &Path,
        data: &Path,
        address: SocketAddr,
        variables: &str,
    ) -> Result<Server> {
        let file = data.join("variables");
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        options.open(&file)?.write_all(variables.as_bytes())?;
        let mut command = Command::new(program);
        command
            .arg("serve")
            .arg("--env-file")
            .arg(&file)
            .arg(format!("--socket-addr=http={address}"))
            .arg("--data-dir")
            .arg(data)
            .arg(app.join(CONFIGURATION))
            .stdin(Stdio::null())
            // Only this program receives Ctrl-C.
            .process_group(0);
        let mut server = Server(command.spawn().context("workerd does not start")?);
        let start = Instant::now();
        while !health::answers(address) {
            if let Some(status) = server.0.try_wait()? {
                bail!("workerd has ended: {status}");
            }
            ensure!(start.elapsed() < START_LIMIT, "the store does not answer");
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(server)
    }
}

fn print_next_steps(url: &str, secret: &str) {
    let header = match secret {
        "" => String::new(),
        secret => format!("-H 'Authorization: {secret}' "),
    };
    println!(
        "
etcd's JSON gateway, with keys and values in base64. In another terminal:

  curl {header}{url}/v3/kv/put -d '{{\"key\": \"Z3JlZXRpbmc=\", \"value\": \"aGVsbG8=\"}}'
  curl {header}{url}/v3/kv/range -d '{{\"key\": \"Z3JlZXRpbmc=\"}}'
  curl -N {header}{url}/v3/watch -d '{{\"create_request\": {{\"key\": \"Z3JlZXRpbmc=\"}}}}'

The data stays for the next time. docs/edge.md tells how to deploy it. Ctrl-C ends it."
    );
}
