//! Builds the archive and the Debian package for `cargo xtask dist`.
//!
//! Both contain the same files, below a directory with the archive's name or below `/usr`. A Debian
//! package is an archive with three members, which `ar` and `tar` can create without `dpkg`.
//! `cargo-deb` would have to be compiled first, and would need the same list of files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::files::{remove_dir, write};
use crate::run::{capture, run};
use crate::{build, package_docs, paths, setup};

const NAME: &str = "coracle";
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The name of this machine's architecture in Debian and in container images.
pub(crate) const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// For each shell: the generated completion file's name, the name that the shell expects, and the
/// directory that the shell searches.
const COMPLETIONS: [(&str, &str, &str); 3] = [
    ("NAME.bash", "NAME", "share/bash-completion/completions"),
    ("_NAME", "_NAME", "share/zsh/vendor-completions"),
    ("NAME.fish", "NAME.fish", "share/fish/vendor_completions.d"),
];

/// Builds the archive and the Debian package from the files in `dist`; returns their paths.
pub(crate) fn package(dist: &Path) -> Result<[PathBuf; 2]> {
    let work = dist.join("work");
    let name = format!("{NAME}-{VERSION}-linux-{ARCHITECTURE}");
    let archive = dist.join(format!("{name}.tar.gz"));
    let top = work.join(&name);
    stage_files(dist, &top)?;
    copy("coracle.service", &top)?;
    copy("coracle.env", &top)?;
    copy("compaction.env", &top)?;
    tar(&work, &name, &archive)?;
    fs::remove_dir_all(work)?;
    Ok([archive, debian(dist, "tar.gz")?])
}

/// Builds the Debian package in `directory` with `binary`, without licences and without
/// compression.
pub(crate) fn debian_for_tests(binary: &Path, directory: &Path) -> Result<PathBuf> {
    remove_dir(directory)?;
    let programs = directory.join("root/usr/local/bin");
    fs::create_dir_all(&programs)?;
    fs::create_dir_all(directory.join("root/usr/share/doc").join(NAME))?;
    let program = programs.join(NAME);
    run(Command::new("strip").arg("-o").arg(&program).arg(binary))?;
    capture(Command::new(&program).arg("links"))?;
    let outline = directory.join("outline.json");
    fs::write(&outline, capture(Command::new(&program).arg("outline"))?)?;
    run(Command::new(build::test_binary("coracle-manual")?).arg(outline).arg(directory))?;
    debian(directory, "tar")
}

/// Builds the Debian package from the files in `dist`. `extension` determines its compression.
fn debian(dist: &Path, extension: &str) -> Result<PathBuf> {
    let work = dist.join("work");
    let root = work.join("data");
    stage_files(dist, &root.join("usr"))?;
    move_conflicting_files(&root.join("usr"))?;
    let unit = fs::read_to_string(paths::root().join("deploy/coracle.service"))?;
    write(&root.join("usr/lib/systemd/system/coracle.service"), packaged_unit(&unit))?;
    copy("coracle.env", &root.join("etc/coracle"))?;
    copy("compaction.env", &root.join("usr/share/coracle"))?;
    copy_script("coracle-from-etcd", &root.join("usr/sbin"))?;
    let control = work.join("control");
    write(&control.join("control"), control_file(&root)?)?;
    write(&control.join("conffiles"), "/etc/coracle/coracle.env\n")?;
    copy_script("postinst", &control)?;
    copy_script("prerm", &control)?;
    // The order of the archive's members matters.
    let members = ["debian-binary", &format!("control.{extension}"), &format!("data.{extension}")];
    write(&work.join(members[0]), "2.0\n")?;
    tar(&control, ".", &work.join(members[1]))?;
    tar(&root, ".", &work.join(members[2]))?;
    let package = dist.join(format!("{NAME}_{VERSION}_{ARCHITECTURE}.deb"));
    run(Command::new("ar").current_dir(&work).arg("rcD").arg(&package).args(members))?;
    fs::remove_dir_all(work)?;
    Ok(package)
}

/// Moves or removes every file below `usr` whose path etcd may also use, so that dpkg overwrites
/// none of etcd's. `postinst` links the binaries, man pages and completions whose names are free.
fn move_conflicting_files(usr: &Path) -> Result<()> {
    let share = usr.join("share");
    let directories = COMPLETIONS.map(|(_, _, directory)| usr.join(directory));
    for name in ["etcd", "etcdctl", "etcdutl"] {
        fs::remove_file(usr.join("bin").join(name))?;
        for directory in directories.iter().chain([&share.join("man/man1")]) {
            let staging =
                share.join("coracle/names").join(name).join(directory.strip_prefix(&share)?);
            fs::create_dir_all(&staging)?;
            for entry in fs::read_dir(directory)?.collect::<Result<Vec<_>, _>>()? {
                // Match this program's man pages and completions, such as `etcdctl-put.1` and
                // `_etcdctl`.
                let file = entry.file_name().to_string_lossy().into_owned();
                if file.trim_start_matches('_').split(['-', '.']).next() == Some(name) {
                    fs::rename(entry.path(), staging.join(file))?;
                }
            }
        }
    }
    Ok(())
}

/// Copies the binaries, man pages, completions and documentation to `top`, laid out as in `/usr`.
fn stage_files(dist: &Path, top: &Path) -> Result<()> {
    fs::create_dir_all(top.join("share/man"))?;
    // `cp -a` preserves the symlinks.
    let programs = dist.join("root/usr/local/bin");
    run(Command::new("cp").arg("-a").arg(&programs).arg(top.join("bin")))?;
    run(Command::new("cp").arg("-r").arg(dist.join("man")).arg(top.join("share/man/man1")))?;
    for program in fs::read_dir(programs)? {
        let name = program?.file_name().to_string_lossy().into_owned();
        for (generated, expected, directory) in COMPLETIONS {
            let generated = dist.join("completions").join(generated.replace("NAME", &name));
            let directory = top.join(directory);
            fs::create_dir_all(&directory)?;
            fs::copy(&generated, directory.join(expected.replace("NAME", &name)))
                .with_context(|| paths::display(&generated))?;
        }
    }
    run(Command::new("cp").arg("-r").arg(dist.join("root/usr/share/doc")).arg(top.join("share")))?;
    copy("prometheus/rules.yaml", &top.join("share/coracle/prometheus"))?;
    package_docs::copy_manual(&top.join("share/doc").join(NAME))
}

/// Copies a file from `deploy/` into `directory`.
fn copy(file: &str, directory: &Path) -> Result<()> {
    let from = paths::root().join("deploy").join(file);
    write(&directory.join(file.rsplit('/').next().unwrap_or(file)), fs::read_to_string(from)?)
}

fn copy_script(name: &str, directory: &Path) -> Result<()> {
    copy(&format!("debian/{name}"), directory)?;
    Ok(fs::set_permissions(directory.join(name), fs::Permissions::from_mode(0o755))?)
}

/// Rewrites the systemd unit for the path at which the Debian package installs the binary.
fn packaged_unit(unit: &str) -> String {
    unit.replace("/usr/local/bin/", "/usr/bin/")
}

fn control_file(root: &Path) -> Result<String> {
    let size = capture(Command::new("du").args(["--summarize", "--block-size=1024"]).arg(root))?;
    let size = size.split_whitespace().next().unwrap_or("0").to_owned();
    Ok(format!(
        "Package: {NAME}\n\
         Version: {VERSION}\n\
         Architecture: {ARCHITECTURE}\n\
         Maintainer: The Coracle authors <coracle@localhost>\n\
         Installed-Size: {size}\n\
         Depends: passwd\n\
         Provides: etcd-client, etcd-server\n\
         Section: database\n\
         Priority: optional\n\
         Description: distributed key-value store that speaks etcd's API\n \
         A drop-in etcd: server (etcd), client (etcdctl) and tool for its files (etcdutl)\n \
         in one program, which depends on no library.\n"
    ))
}

/// Packs `entry` in `directory`, with root as the owner of the files.
fn tar(directory: &Path, entry: &str, archive: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--auto-compress", "--sort=name"]);
    tar.args(["--owner=0", "--group=0", "--numeric-owner"]);
    run(tar.arg("--file").arg(archive).arg("--directory").arg(directory).arg(entry))
}

/// The smoke test of the published package, in a Debian system with etcd's data and without
/// systemd. `tests/machines` tests the service.
const SMOKE_TEST: &str = "\
set -e
cat >>/etc/default/etcd <<END
ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:32791
ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:32791
ETCD_LISTEN_PEER_URLS=http://127.0.0.1:32792
END
export ETCDCTL_ENDPOINTS=127.0.0.1:32791
# etcd 3.4 starts on ARM only with this.
export ETCD_UNSUPPORTED_ARCH=arm64
serve() { # USER DATA SETTINGS COMMAND, as the units have them
  (set -a; ETCD_DATA_DIR=$2; . $3; exec setpriv --reuid=$1 $4 >/tmp/log 2>&1) &
  trap \"kill $!; wait\" EXIT
  for attempt in $(seq 50); do etcdctl endpoint health && break; sleep 0.2; done
}
serve etcd /var/lib/etcd/default /etc/default/etcd etcd
etcdctl put from etcd
kill $!; wait
apt-get install --yes /coracle.deb
dpkg --list etcd-server | grep ^ii
grep coracle-from-etcd /etc/coracle/etcd-pending
coracle-from-etcd
test ! -e /etc/coracle/etcd-pending -a ! -e /etc/coracle/compaction.env
dpkg --purge etcd-server
serve coracle /var/lib/coracle /etc/coracle/coracle.env 'coracle serve'
test \"$(etcdctl get --print-value-only from)\" = etcd || { cat /tmp/log; exit 1; }
grep -q ^openraft /usr/share/doc/coracle/THIRD-PARTY-NOTICES
test -e /usr/share/doc/coracle/docs/operations.md
test -e /usr/share/coracle/prometheus/rules.yaml
etcdctl put greeting hello || { cat /tmp/log; exit 1; }
test \"$(etcdctl get --print-value-only greeting)\" = hello
test \"$(etcdutl version | head -c 7)\" = etcdutl
# Outside a checkout, the demo serves the page that is in the binary.
timeout 10 coracle demo >/tmp/demo &
for attempt in $(seq 50); do grep ^console: /tmp/demo && break; sleep 0.2; done
port=$(sed -n 's|^console: http://127.0.0.1:\\([0-9]*\\)/.*|\\1|p' /tmp/demo)
bash -c 'exec 3<>/dev/tcp/127.0.0.1/$0
    printf \"GET /coracle.wasm HTTP/1.0\\r\\nHost: localhost\\r\\n\\r\\n\" >&3
    head -n 1 <&3' $port | grep ' 200 '
test -e /usr/lib/systemd/system/coracle.service
getent passwd coracle
";

/// Installs the package in a minimal Debian system and runs [`SMOKE_TEST`] there. Needs root.
pub(crate) fn smoke_test(package: &Path) -> Result<()> {
    setup::require_programs(&[("mmdebstrap", "mmdebstrap")])?;
    let root = paths::target().join("debian");
    remove_dir(&root)?;
    let mut debian = Command::new("mmdebstrap");
    debian.args(["--variant=minbase", "--include=etcd-client,etcd-server", "bookworm"]);
    run(debian.arg(&root))?;
    fs::copy(package, root.join("coracle.deb"))?;
    let result = run(Command::new("chroot").arg(&root).args(["sh", "-c", SMOKE_TEST]));
    fs::remove_dir_all(root)?;
    result
}
