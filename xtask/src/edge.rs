//! `cargo xtask edge`: runs a store in a Durable Object on this machine, with the Workers runtime
//! `workerd`.
//!
//! `target/edge/app` contains the files that are also deployed to a hosted account: the WebAssembly
//! module, one script (`edge/js` bundled with wasm-bindgen's glue), and the configuration, which
//! users edit. A deployment's settings, such as the secret, are environment variables. Locally they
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
use clap::builder::{NonEmptyStringValueParser, RangedU64ValueParser};

use crate::build::bindgen;
use crate::files::{copy_all, files_below, remove_dir, write};
use crate::run::{capture, run};
use crate::wasm::Build;
use crate::{paths, setup, wasm};

const PACKAGE: &str = "coracle-edge";
/// The files of `edge/js` that are deployed.
const SCRIPT: &str = "worker.js";
const CONFIGURATION: &str = "wrangler.json";
/// A variant of the Worker that can abort a member, for measuring failover time.
const FAILOVER_SCRIPT: &str = "mortal.js";
/// The name with which the script imports the module.
const MODULE: &str = "coracle.wasm";
/// The startup timeout. Startup usually takes seconds.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The port to listen on at 127.0.0.1.
    #[arg(long, default_value_t = 8787)]
    port: u16,
    /// The secret that clients must send [default: a new one, which is printed].
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    secret: Option<String>,
    /// The number of members, 1 or 3, each in its own Durable Object.
    #[arg(long, default_value_t = 1, value_parser = RangedU64ValueParser::<u8>::new().range(1..=3))]
    members: u8,
    /// The directory for the objects' data [default: target/edge/data, or data-3 with three
    /// members].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Benchmark a store with a temporary data directory, print the results, and exit.
    #[arg(long, conflicts_with = "data_dir")]
    measure: bool,
}

/// Builds and starts the store, prints how to use it, and stops it on Ctrl-C.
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
            bail!("workerd has exited: {status}");
        }
    }
}

/// Builds the directory that is deployed, and returns its path.
pub(crate) fn build(build: Build) -> Result<PathBuf> {
    // Quick builds use a separate directory, so that they do not overwrite the deployable one.
    let (compiled, directory) = match build {
        Build::Quick => (wasm::compile_quick(&["--lib"])?, "edge/quick"),
        Build::Published => (wasm::compile("edge", &[PACKAGE], &["--lib"])?, "edge"),
    };
    let (compiled, directory) =
        (compiled.join("coracle_edge.wasm"), paths::target().join(directory));
    let (work, app) = (directory.join("work"), directory.join("app"));
    // Start from an empty work directory, because every script in it is included in the npm
    // package.
    remove_dir(&work)?;
    fs::create_dir_all(&work)?;
    fs::create_dir_all(&app)?;
    run(bindgen()?.arg(&compiled).arg(&work).args(["glue", "--instances"]))?;
    let sources = paths::root().join("edge/js");
    stage_scripts(paths::root(), &work)?;
    fs::rename(work.join("glue_bg.wasm"), work.join(MODULE))?;
    let mut bundle = Command::new(setup::esbuild()?);
    bundle.current_dir(&work).args([SCRIPT, "--bundle", "--format=esm", "--log-level=error"]);
    bundle.args(["--external:cloudflare:workers", "--external:*.wasm"]);
    run(bundle.arg(format!("--outfile={}", app.join(SCRIPT).display())))?;
    fs::copy(work.join(MODULE), app.join(MODULE))?;
    // Keep the deployed configuration, which users edit. The one for tests is always overwritten.
    if build == Build::Quick || !app.join(CONFIGURATION).exists() {
        fs::copy(sources.join(CONFIGURATION), app.join(CONFIGURATION))?;
    }
    println!("    the store is in {}", paths::display(&app));
    Ok(app)
}

/// Copies `edge/js` and `clients/js` from below `root` into the npm package, whose root is the
/// former and whose `client` is the latter.
fn stage_scripts(root: &Path, package: &Path) -> Result<()> {
    for (from, relative) in files_below(&root.join("edge/js"))? {
        let text = fs::read_to_string(from)?
            .replace("../../../clients/js/", "../client/")
            .replace("../../clients/js/", "./client/");
        write(&package.join(relative), text)?;
    }
    let mut client = files_below(&root.join("clients/js"))?;
    client.retain(|(from, _)| from.extension().is_some_and(|it| it != "json"));
    copy_all(&client, &package.join("client"))
}

/// Builds the npm package from the result of [`build`], and returns the path of its archive.
pub(crate) fn package(app: &Path) -> Result<PathBuf> {
    let work = app.with_file_name("work");
    let declarations = app.with_file_name("declarations");
    remove_dir(&declarations)?;
    let tsc = setup::script_checkers()?.tsc;
    for project in ["edge/js", "edge/js/testing.tsconfig.json"] {
        let mut types = Command::new(&tsc);
        types.current_dir(paths::root()).args(["--project", project, "--noEmit", "false"]);
        types.args(["--declaration", "--emitDeclarationOnly", "--rootDir", ".", "--outDir"]);
        run(types.arg(&declarations))?;
    }
    stage_scripts(&declarations, &work)?;
    fs::copy(paths::root().join("LICENSE"), work.join("LICENSE"))?;
    fs::copy(paths::root().join("docs/javascript.md"), work.join("README.md"))?;
    crate::package_docs::remove_dead_links(&work.join("README.md"))?;
    let mut pack = Command::new("npm");
    let name = capture(pack.current_dir(&work).args(["pack", "--silent"]))?;
    Ok(work.join(name.trim()))
}

/// Prints the module's size, the store's performance, and the runtime's raw write performance as a
/// baseline.
fn measure(program: &Path, app: &Path, address: SocketAddr, members: u8) -> Result<()> {
    let sources = paths::root().join("edge/js");
    let directory = paths::target().join("edge/measure");
    remove_dir(&directory)?;
    let [raw, raw_data, failover, data] =
        ["raw", "raw-data", "mortal", "data"].map(|name| directory.join(name));
    for path in [&raw, &raw_data, &failover, &data] {
        fs::create_dir_all(path)?;
    }
    for name in [SCRIPT, MODULE] {
        fs::copy(app.join(name), failover.join(name))?;
    }
    fs::copy(sources.join(FAILOVER_SCRIPT), failover.join(FAILOVER_SCRIPT))?;
    let configuration = fs::read_to_string(sources.join(CONFIGURATION))?;
    fs::write(failover.join(CONFIGURATION), configuration.replace(SCRIPT, FAILOVER_SCRIPT))?;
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
    let server = Server::start(program, &failover, &data, address, &variables)?;
    println!("start to first answer: {} ms", start.elapsed().as_millis());
    load(&["measured"])?;
    drop(server);
    Ok(fs::remove_dir_all(&directory)?)
}

/// A random secret of 128 bits.
fn new_secret() -> Result<String> {
    let mut bytes = [0; 16];
    fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(base16ct::lower::encode_string(&bytes))
}

/// A `workerd` process. Dropping it kills the process, because a graceful shutdown would wait for
/// all clients.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        // Ignore the error, which means that the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Server {
    /// Starts the process, and waits until the store is healthy.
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
            // With its own process group, workerd does not receive Ctrl-C; only xtask does.
            .process_group(0);
        let mut server = Server(command.spawn().context("workerd does not start")?);
        let start = Instant::now();
        while !is_healthy(address)? {
            if let Some(status) = server.0.try_wait()? {
                bail!("workerd has exited: {status}");
            }
            ensure!(start.elapsed() < STARTUP_TIMEOUT, "the store does not answer");
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(server)
    }
}

fn is_healthy(address: SocketAddr) -> Result<bool> {
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--silent", "--max-time", "2", "--noproxy", "*"]);
    let response = curl.arg(format!("http://{address}/health")).output();
    Ok(response.context("cannot run curl; install it")?.status.success())
}

fn print_next_steps(url: &str, secret: &str) {
    let header = format!("-H 'Authorization: {secret}' ");
    println!(
        "
etcd's JSON gateway, with keys and values in base64. In another terminal:

  curl {header}{url}/v3/kv/put -d '{{\"key\": \"Z3JlZXRpbmc=\", \"value\": \"aGVsbG8=\"}}'
  curl {header}{url}/v3/kv/range -d '{{\"key\": \"Z3JlZXRpbmc=\"}}'
  curl -N {header}{url}/v3/watch -d '{{\"create_request\": {{\"key\": \"Z3JlZXRpbmc=\"}}}}'

The data is kept for the next run. docs/edge.md explains how to deploy it. Ctrl-C stops it."
    );
}
