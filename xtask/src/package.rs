//! Builds the archive and the Debian package for `cargo xtask dist`.
//!
//! Both contain the same files, below a folder with the archive's name or below `/usr`. A Debian
//! package is an archive with three members, which `ar` and `tar` can create without `dpkg`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::run::{capture, run};
use crate::{paths, setup, texts};

const NAME: &str = "coracle";
/// The name of this machine's architecture in Debian and in container images.
pub(crate) const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// For each shell: the name of the file with the completions, the shell's name for it, and the
/// folder in which the shell searches.
const COMPLETIONS: [(&str, &str, &str); 3] = [
    ("NAME.bash", "NAME", "share/bash-completion/completions"),
    ("_NAME", "_NAME", "share/zsh/vendor-completions"),
    ("NAME.fish", "NAME.fish", "share/fish/vendor_completions.d"),
];

/// Builds both from the files in `dist`; returns their paths.
pub(crate) fn package(dist: &Path) -> Result<[PathBuf; 2]> {
    let version = env!("CARGO_PKG_VERSION");
    let work = dist.join("work");
    let name = format!("{NAME}-{version}-linux-{ARCHITECTURE}");
    let archive = dist.join(format!("{name}.tar.gz"));
    let top = work.join("archive").join(&name);
    lay_out(dist, &top)?;
    copy("coracle.service", &top)?;
    copy("coracle.env", &top)?;
    copy("compaction.env", &top)?;
    tar(&work.join("archive"), &name, &archive)?;

    let root = work.join("data");
    lay_out(dist, &root.join("usr"))?;
    let unit = fs::read_to_string(paths::root().join("xtask/packaging/coracle.service"))?;
    write(&root.join("usr/lib/systemd/system/coracle.service"), &installed(&unit))?;
    copy("coracle.env", &root.join("etc/coracle"))?;
    copy("compaction.env", &root.join("usr/share/coracle"))?;
    copy("debian/coracle-from-etcd", &root.join("usr/sbin"))?;
    fs::set_permissions(
        root.join("usr/sbin/coracle-from-etcd"),
        fs::Permissions::from_mode(0o755),
    )?;
    let control = work.join("control");
    write(&control.join("control"), &control_file(version, &root)?)?;
    write(&control.join("conffiles"), "/etc/coracle/coracle.env\n")?;
    for script in ["postinst", "prerm"] {
        copy(&format!("debian/{script}"), &control)?;
        fs::set_permissions(control.join(script), fs::Permissions::from_mode(0o755))?;
    }
    write(&work.join("debian-binary"), "2.0\n")?;
    tar(&control, ".", &work.join("control.tar.gz"))?;
    tar(&root, ".", &work.join("data.tar.gz"))?;
    let package = dist.join(format!("{NAME}_{version}_{ARCHITECTURE}.deb"));
    // The order of the members matters.
    let members = ["debian-binary", "control.tar.gz", "data.tar.gz"];
    run(Command::new("ar").current_dir(&work).arg("rcD").arg(&package).args(members))?;
    fs::remove_dir_all(work)?;
    Ok([archive, package])
}

/// Copies programs, manual pages, completions and texts, in the structure that they have below
/// `/usr`.
fn lay_out(dist: &Path, top: &Path) -> Result<()> {
    fs::create_dir_all(top.join("share/man"))?;
    // `-a` keeps the links.
    let programs = dist.join("root/usr/local/bin");
    run(Command::new("cp").arg("-a").arg(&programs).arg(top.join("bin")))?;
    run(Command::new("cp").arg("-r").arg(dist.join("man")).arg(top.join("share/man/man1")))?;
    for program in fs::read_dir(programs)? {
        let name = program?.file_name().to_string_lossy().into_owned();
        for (made, wanted, folder) in COMPLETIONS {
            let made = dist.join("completions").join(made.replace("NAME", &name));
            let folder = top.join(folder);
            fs::create_dir_all(&folder)?;
            fs::copy(&made, folder.join(wanted.replace("NAME", &name)))
                .with_context(|| paths::shown(&made))?;
        }
    }
    run(Command::new("cp").arg("-r").arg(dist.join("root/usr/share/doc")).arg(top.join("share")))?;
    copy("prometheus/rules.yaml", &top.join("share/coracle/prometheus"))?;
    texts::manual(&top.join("share/doc").join(NAME))
}

/// Copies a file from `xtask/packaging/` into `folder`.
fn copy(file: &str, folder: &Path) -> Result<()> {
    let from = paths::root().join("xtask/packaging").join(file);
    write(&folder.join(file.rsplit('/').next().unwrap_or(file)), &fs::read_to_string(from)?)
}

fn write(path: &Path, content: &str) -> Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    fs::write(path, content).with_context(|| paths::shown(path))
}

/// The systemd unit for the program that a package installs.
fn installed(unit: &str) -> String {
    unit.replace("/usr/local/bin/", "/usr/bin/")
}

fn control_file(version: &str, root: &Path) -> Result<String> {
    let size = capture(Command::new("du").args(["--summarize", "--block-size=1024"]).arg(root))?;
    let size = size.split_whitespace().next().unwrap_or("0").to_owned();
    Ok(format!(
        "Package: {NAME}\n\
         Version: {version}\n\
         Architecture: {ARCHITECTURE}\n\
         Maintainer: The Coracle authors <coracle@localhost>\n\
         Installed-Size: {size}\n\
         Depends: passwd\n\
         Conflicts: etcd, etcd-client, etcd-server\n\
         Replaces: etcd, etcd-client, etcd-server\n\
         Provides: etcd-client, etcd-server\n\
         Section: database\n\
         Priority: optional\n\
         Description: distributed key-value store that speaks etcd's API\n \
         A drop-in etcd: server (etcd), client (etcdctl) and tool for its files (etcdutl)\n \
         in one program, which depends on no library.\n"
    ))
}

/// Packs `what` in `folder`, with root as the owner of the files.
fn tar(folder: &Path, what: &str, archive: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--gzip", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    run(tar.arg("--file").arg(archive).arg("--directory").arg(folder).arg(what))
}

/// The test of the package, in a Debian system with etcd and its data.
const TRIAL: &str = "\
set -e
cat >>/etc/default/etcd <<END
ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:32791
ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:32791
ETCD_LISTEN_PEER_URLS=http://127.0.0.1:32792
END
export ETCDCTL_ENDPOINTS=127.0.0.1:32791
serve() { # USER DATA SETTINGS, as the units have them
  (set -a; ETCD_DATA_DIR=$2; . $3; exec setpriv --reuid=$1 etcd >/tmp/log 2>&1) &
  trap \"kill $!; wait\" EXIT
  for attempt in $(seq 50); do etcdctl endpoint health && break; sleep 0.2; done
}
serve etcd /var/lib/etcd/default /etc/default/etcd
etcdctl put from etcd
kill $!; wait
apt-get install --yes /coracle.deb
if dpkg --list etcd-client | grep ^ii; then exit 1; fi
grep coracle-from-etcd /etc/coracle/etcd-pending
coracle-from-etcd
test ! -e /etc/coracle/etcd-pending -a ! -e /etc/coracle/compaction.env
dpkg --purge etcd-server
serve coracle /var/lib/coracle /etc/coracle/coracle.env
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

/// Installs the package in a minimal Debian system and uses it there. This needs root.
pub(crate) fn try_out(package: &Path) -> Result<()> {
    if paths::program("mmdebstrap").is_none() {
        setup::apt(&["mmdebstrap"])?;
    }
    let root = paths::target().join("debian");
    if root.exists() {
        fs::remove_dir_all(&root)?;
    }
    let mut debian = Command::new("mmdebstrap");
    debian.args(["--variant=minbase", "--include=etcd-client,etcd-server", "bookworm"]);
    run(debian.arg(&root))?;
    fs::copy(package, root.join("coracle.deb"))?;
    let tried = run(Command::new("chroot").arg(&root).args(["sh", "-c", TRIAL]));
    fs::remove_dir_all(root)?;
    tried
}
