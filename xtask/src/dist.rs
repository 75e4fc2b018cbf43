//! `cargo xtask dist`: builds the packages in `target/dist`.
//!
//! The part `site` writes `coracle-site-….zip`, and `npm` writes `coracle-….tgz`. All other files
//! belong to the part `server`:
//!
//! | path | content |
//! |---|---|
//! | `coracle-….tar.gz`, `coracle_….deb` | packages for any Linux system and for Debian |
//! | `coracle-….oci.tar`, `coracle-chart-….tgz` | the container image and the Helm chart |
//! | `pytest_coracle-….whl` | the Python wheel: the binary and a pytest plugin |
//! | `root/usr/local/bin/coracle` | the static binary with the site, and its etcd symlinks |
//! | `root/etc/ssl`, `root/usr/share/zoneinfo` | root certificates and time zones |
//! | `root/tmp` | an empty directory that every user can write to |
//! | `Dockerfile` | for an image with the content of `root/` |
//! | `coracle.service`, `kubernetes/` | a systemd unit and example manifests |
//! | `prometheus/` | alert rules |
//! | `man/`, `completions/` | man pages; completions for bash, zsh and fish |
//! | `coracle.debug` | the binary's symbols, which debuggers find next to it |
//!
//! The binary is statically linked with musl. Where musl is not available, glibc is linked
//! statically, and then cannot use the system's name services (`nsswitch.conf`).

use std::env::consts::ARCH;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::package::{package, smoke_test};
use crate::run::{Steps, capture, cargo, run, run_with_timeout};
use crate::wasm::Build;
use crate::{
    containers, edge, exercises, license_expression, manual, package_docs, paths, pgo, setup,
    vendor, wheel, www,
};

/// Target triples without the architecture.
const MUSL: &str = "unknown-linux-musl";
const GLIBC: &str = "unknown-linux-gnu";
/// When invoked under one of these names, the binary behaves like that etcd program.
const ETCD_NAMES: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];
/// The crates of the site's WebAssembly programs, each with its target.
const SITE_CRATES: [(&str, &str); 5] = [
    ("coracle-laboratory", package_docs::WASM),
    ("coracle-class", package_docs::WASM),
    ("coracle-console", package_docs::WASM),
    ("coracle-exercises", package_docs::WASM),
    ("coracle-yaml", package_docs::WASM),
];

#[derive(clap::Args, Default)]
pub(crate) struct Options {
    /// The parts to build [default: all]. The outputs of other parts are kept.
    #[arg(value_name = "PART")]
    pub(crate) parts: Vec<Part>,
    /// Link glibc statically, even if musl is available.
    #[arg(long)]
    pub(crate) glibc: bool,
    /// Use profile-guided optimisation with the benchmark's workloads; compiles the binary twice.
    #[arg(long)]
    pub(crate) pgo: bool,
    /// Smoke-test the Debian package in a minimal Debian system.
    #[arg(long)]
    pub(crate) try_out: bool,
    /// Build only the binary, without the embedded site, as `cargo xtask bench` does.
    #[arg(long, conflicts_with_all = ["try_out", "parts"])]
    pub(crate) binary: bool,
    /// Build nothing: pack an image with this binary, and the chart, into target/containers.
    #[arg(long, value_name = "BINARY", exclusive = true)]
    pub(crate) containers_with: Option<PathBuf>,
    /// Build nothing: pack a Python wheel with this binary into target/wheel.
    #[arg(long, value_name = "BINARY", exclusive = true)]
    pub(crate) wheel_with: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Part {
    /// For operators: the archive, the Debian package, the image and the Helm chart; and the wheel
    Server,
    /// For teachers: the lessons, the laboratory and the manual as a ZIP, for any web server
    Site,
    /// For JavaScript: the npm package, with the edge, the client and a store for tests
    Npm,
}

impl Options {
    fn selects(&self, part: Part) -> bool {
        self.parts.is_empty() || self.parts.contains(&part)
    }
}

impl Part {
    /// The part that writes the file or directory `name` in `target/dist`, in any release.
    fn for_output(name: &str) -> Part {
        if name.ends_with(".zip") {
            Part::Site
        } else if name.ends_with(".tgz") && !name.starts_with(containers::CHART_PREFIX) {
            Part::Npm
        } else {
            Part::Server
        }
    }

    /// Creates `dist` if needed, and deletes this part's previous outputs from it.
    fn clear(self, dist: &Path) -> Result<()> {
        fs::create_dir_all(dist)?;
        for entry in fs::read_dir(dist)? {
            let entry = entry?;
            if Part::for_output(&entry.file_name().to_string_lossy()) != self {
                continue;
            }
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

/// Builds the selected parts into `target/dist`.
pub(crate) fn dist(options: &Options) -> Result<()> {
    if let Some(binary) = &options.containers_with {
        println!("\n    {}", paths::display(&pack_test_containers(binary)?));
        return Ok(());
    }
    if let Some(binary) = &options.wheel_with {
        println!("\n    {}", paths::display(&wheel::pack_for_tests(binary)?));
        return Ok(());
    }
    ensure!(
        options.selects(Part::Server) || !(options.glibc || options.pgo || options.try_out),
        "--glibc, --pgo and --try-out apply only to the part `server`: add it, or leave them out"
    );
    let mut steps = Steps::default();
    let results = if options.binary {
        let target = select_target(options, &mut steps)?;
        vec![build_with_optional_pgo(options, &mut steps, target, None)?]
    } else {
        build_parts(options, &mut steps)?
    };
    steps.print();
    println!();
    for result in results {
        println!("    {}", paths::display(&result));
    }
    Ok(())
}

/// Returns the paths of the packages.
fn build_parts(options: &Options, steps: &mut Steps) -> Result<Vec<PathBuf>> {
    let dist = paths::target().join("dist");
    let mut packages = Vec::new();
    if options.selects(Part::Site) {
        steps.step("zip", "the program that packs the site", || {
            setup::require_programs(&[("zip", "zip")])
        })?;
    }
    if options.selects(Part::Server) {
        steps.step("python", "the program that packs the wheel", || setup::wheel().map(drop))?;
    }
    if options.selects(Part::Server) || options.selects(Part::Site) {
        let page = steps.step("page", "the console, the lessons and the laboratory", || {
            www::build(Build::Published)
        })?;
        if options.selects(Part::Site) {
            let about = "the page and the manual as a ZIP";
            packages.push(steps.step("site", about, || site(&page, &dist))?);
        }
        if options.selects(Part::Server) {
            packages.extend(server(options, steps, &page, &dist)?);
        }
    }
    if options.selects(Part::Npm) {
        packages.push(steps.step("npm", "the package for JavaScript", || npm(&dist))?);
    }
    Ok(packages)
}

fn server(options: &Options, steps: &mut Steps, page: &Path, dist: &Path) -> Result<Vec<PathBuf>> {
    let target = select_target(options, steps)?;
    let binary = build_with_optional_pgo(options, steps, target, Some(page))?;
    steps.step("lay out", "binary, links, Dockerfile, units, manifests", || {
        stage_files(&binary, dist)
    })?;
    steps.step("manual", "manual pages and completions", || man_pages(dist))?;
    let notices =
        steps.step("notices", "the licences of the dependencies", || notices(target, dist))?;
    let packages = steps.step("package", "an archive and a Debian package", || package(dist))?;
    let containers =
        steps.step("containers", "the image and the Helm chart", || containers::pack(dist))?;
    let wheel = steps.step("wheel", "the binary and the pytest plugin", || {
        let crates = license_expression::of_crates(&binary_crates(&format!("{ARCH}-{target}")))?;
        let licenses = [crates, vendor::licenses()?, exercises::licenses()?].concat();
        wheel::pack(&dist.join("root/usr/local/bin/coracle"), &[notices], &licenses, dist)
    })?;
    if options.try_out {
        steps.step("try out", "the package in a bare Debian", || smoke_test(&packages[1]))?;
    }
    Ok(packages.into_iter().chain(containers).chain([wheel]).collect())
}

/// Packs the site in `page` with the manual and licences. The files are at the top of the ZIP,
/// because a learning platform looks for `imsmanifest.xml` there.
fn site(page: &Path, dist: &Path) -> Result<PathBuf> {
    let site = paths::target().join("site");
    manual::assemble_site(page, &manual::build()?, &site)?;
    let notices = paths::target().join(package_docs::NOTICES);
    fs::write(&notices, package_docs::notices(&SITE_CRATES)?)?;
    // `zip` would keep the files of an existing archive.
    Part::Site.clear(dist)?;
    let archive = dist.join(format!("coracle-site-{}.zip", env!("CARGO_PKG_VERSION")));
    let zip = |flag: &str| {
        let mut zip = Command::new("zip");
        zip.current_dir(&site).args(["--quiet", "-X", "--no-dir-entries", flag]).arg(&archive);
        zip
    };
    run(zip("--recurse-paths").arg("."))?;
    run(zip("--junk-paths").arg(paths::root().join("LICENSE")).arg(&notices))?;
    Ok(archive)
}

fn npm(dist: &Path) -> Result<PathBuf> {
    let app = edge::build(Build::Published)?;
    fs::write(
        app.with_file_name("work").join(package_docs::NOTICES),
        package_docs::notices(&[("coracle-edge", package_docs::WASM)])?,
    )?;
    let built = edge::package(&app)?;
    let archive = dist.join(built.file_name().context("the package has a name")?);
    Part::Npm.clear(dist)?;
    fs::copy(built, &archive)?;
    Ok(archive)
}

/// Packs an image for tests, with `binary` and without licences. Returns a directory with the
/// image, the chart and the manifests, named as in `target/dist`.
pub(crate) fn pack_test_containers(binary: &Path) -> Result<PathBuf> {
    let directory = paths::target().join("containers");
    stage_files(binary, &directory)?;
    containers::pack(&directory)?;
    Ok(directory)
}

/// Builds the release binary without the embedded site, which does not affect its code.
pub(crate) fn binary() -> Result<PathBuf> {
    build(static_target()?, None, &[])
}

fn select_target(options: &Options, steps: &mut Steps) -> Result<&'static str> {
    steps.step("target", "a C library for static linking", || {
        if options.glibc { Ok(GLIBC) } else { static_target() }
    })
}

/// Returns the musl target, installing it if possible, or else the glibc target.
fn static_target() -> Result<&'static str> {
    let mut add = Command::new("rustup");
    add.current_dir(paths::root()).args(["target", "add", &format!("{ARCH}-{MUSL}")]);
    if let Err(error) = run_with_timeout(&mut add, Duration::from_secs(180)) {
        println!("    {error:#}; linking glibc statically instead");
        return Ok(GLIBC);
    }
    // The allocator and the cryptography library contain C code, which needs `musl-gcc`.
    if paths::program("musl-gcc").is_none()
        && let Err(error) = setup::apt(&["musl-tools"])
    {
        println!("    {error:#}; linking glibc statically instead");
        return Ok(GLIBC);
    }
    Ok(MUSL)
}

fn build_with_optional_pgo(
    options: &Options,
    steps: &mut Steps,
    target: &str,
    page: Option<&Path>,
) -> Result<PathBuf> {
    let mut flags = Vec::new();
    if options.pgo {
        flags = steps.step("profile", "an instrumented binary under load", || {
            pgo::train(|flags| build(target, page, flags))
        })?;
    }
    steps.step("build", "the static binary", || build(target, page, &flags))
}

/// Builds the binary for `target` with the files in `page` and these compiler flags, and checks
/// that it is static.
fn build(target: &str, page: Option<&Path>, flags: &[String]) -> Result<PathBuf> {
    let triple = format!("{ARCH}-{target}");
    let mut command = cargo();
    command.args(["build", "--profile=dist", "-p", "coracle-cli", "--target", &triple]);
    // Use a separate target directory. Otherwise Cargo would put this profile's build scripts in
    // `target/dist`, where `stage_files` deletes them.
    let builds = paths::target().join("static");
    command.arg("--target-dir").arg(&builds);
    if let Some(page) = page {
        command.env("CORACLE_EMBED_PAGE", page);
    }
    let mut flags = flags.to_vec();
    if target == GLIBC {
        flags.push("-Ctarget-feature=+crt-static".to_owned());
    }
    if !flags.is_empty() {
        // Unlike RUSTFLAGS, this variable allows spaces in paths.
        command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    }
    run(&mut command)?;
    let binary = builds.join(triple).join("dist/coracle");
    let headers = capture(Command::new("readelf").arg("--program-headers").arg(&binary))?;
    ensure!(!headers.contains("INTERP"), "{} needs a dynamic linker", paths::display(&binary));
    Ok(binary)
}

fn stage_files(binary: &Path, dist: &Path) -> Result<()> {
    Part::Server.clear(dist)?;
    let programs = dist.join("root/usr/local/bin");
    fs::create_dir_all(&programs)?;
    // `etcdutl hashkv` needs temporary files.
    let scratch = dist.join("root/tmp");
    fs::create_dir(&scratch)?;
    fs::set_permissions(&scratch, fs::Permissions::from_mode(0o1777))?;
    let program = programs.join("coracle");
    fs::copy(binary, &program)?;
    let symbols = dist.join("coracle.debug");
    run(Command::new("objcopy").arg("--only-keep-debug").arg(&program).arg(&symbols))?;
    run(Command::new("strip").arg(&program))?;
    let link = format!("--add-gnu-debuglink={}", symbols.display());
    run(Command::new("objcopy").arg(link).arg(&program))?;
    for name in ETCD_NAMES {
        symlink("coracle", programs.join(name))?;
    }
    let packaging = paths::root().join("deploy");
    fs::create_dir_all(dist.join("kubernetes"))?;
    fs::create_dir_all(dist.join("prometheus"))?;
    for file in [
        "Dockerfile",
        "compaction.env",
        "coracle.env",
        "coracle.service",
        "kubernetes/static-pod.yaml",
        "kubernetes/stateful-set.yaml",
        "prometheus/rules.yaml",
    ] {
        let text = fs::read_to_string(packaging.join(file)).with_context(|| file.to_owned())?;
        fs::write(dist.join(file), text.replace("RELEASE", env!("CARGO_PKG_VERSION")))?;
    }
    let version = capture(Command::new(&program).arg("--version"))?;
    println!(
        "    {} bytes; {}",
        fs::metadata(&program)?.len(),
        version.lines().next().unwrap_or("")
    );
    Ok(())
}

/// Writes the licences into the image's root, from which the packages copy them. Returns the path
/// of the third-party notices.
fn notices(target: &str, dist: &Path) -> Result<PathBuf> {
    let directory = dist.join("root/usr/share/doc/coracle");
    fs::create_dir_all(&directory)?;
    // Debian expects the licence under this name.
    fs::copy(paths::root().join("LICENSE"), directory.join("copyright"))?;
    let path = directory.join(package_docs::NOTICES);
    fs::write(&path, package_docs::notices(&binary_crates(&format!("{ARCH}-{target}")))?)?;
    Ok(path)
}

/// The crates in the binary for `triple`, each with its target. The binary embeds the site.
fn binary_crates(triple: &str) -> Vec<(&str, &str)> {
    let mut crates = vec![("coracle-cli", triple)];
    crates.extend_from_slice(&SITE_CRATES);
    crates
}

/// Writes man pages and shell completions from the output of `coracle outline`.
fn man_pages(dist: &Path) -> Result<()> {
    let outline = paths::target().join("outline.json");
    let program = dist.join("root/usr/local/bin/coracle");
    fs::write(&outline, capture(Command::new(program).arg("outline"))?)?;
    let mut command = cargo();
    run(command
        .args(["run", "--quiet", "-p", "coracle-generate", "--bin", "coracle-manual", "--"])
        .arg(outline)
        .arg(dist))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_deletes_only_its_own_outputs() {
        let owners = [
            ("coracle-0.1.0-linux-arm64.tar.gz", Part::Server),
            ("coracle-chart-0.1.0.tgz", Part::Server),
            ("pytest_coracle-0.1.0-py3-none-musllinux_1_1_x86_64.whl", Part::Server),
            ("man/etcd.1", Part::Server),
            ("coracle-site-0.1.0.zip", Part::Site),
            ("coracle-0.1.0.tgz", Part::Npm),
        ];
        for &part in Part::value_variants() {
            let dist = tempfile::tempdir().unwrap();
            fs::create_dir(dist.path().join("man")).unwrap();
            for (file, _) in owners {
                fs::write(dist.path().join(file), "").unwrap();
            }
            part.clear(dist.path()).unwrap();
            for (file, owner) in owners {
                assert_eq!(dist.path().join(file).exists(), owner != part, "{part:?}: {file}");
            }
        }
    }

    #[test]
    fn image_and_packages_contain_the_binary_and_its_etcd_symlinks() {
        let dist = std::env::temp_dir().join(format!("coracle-dist-{}", std::process::id()));
        // Any program with `--version` is sufficient.
        stage_files(Path::new("/bin/true"), &dist).unwrap();
        let root = dist.join("root");
        let mode = fs::metadata(root.join("tmp")).unwrap().permissions().mode();
        assert_eq!(mode & 0o7777, 0o1777);
        for name in ETCD_NAMES {
            let link = fs::read_link(root.join("usr/local/bin").join(name)).unwrap();
            assert_eq!(link, Path::new("coracle"));
        }
        assert!(dist.join("Dockerfile").exists());
        // `man_pages` normally creates these directories.
        for directory in ["man", "completions"] {
            fs::create_dir(dist.join(directory)).unwrap();
        }
        fs::write(dist.join("man/etcd.1"), "").unwrap();
        for name in ["coracle", "etcd", "etcdctl", "etcdutl"] {
            for file in [format!("{name}.bash"), format!("_{name}"), format!("{name}.fish")] {
                fs::write(dist.join("completions").join(file), "").unwrap();
            }
        }
        fs::create_dir_all(root.join("usr/share/doc/coracle")).unwrap();
        let [archive, debian] = package(&dist).unwrap();
        let listed = capture(Command::new("tar").arg("-tzf").arg(archive)).unwrap();
        let members = capture(Command::new("ar").arg("p").arg(&debian).arg("debian-binary"));
        fs::remove_dir_all(dist).unwrap();
        for file in
            ["/bin/etcd\n", "/share/man/man1/etcd.1\n", "/coracle.service", "/docs/operations.md"]
        {
            assert!(listed.contains(file), "{file}: {listed}");
        }
        assert_eq!(members.unwrap(), "2.0");
    }
}
