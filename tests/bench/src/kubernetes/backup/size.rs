//! The size of a backup of the objects that a real API server and its controllers write.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use coracle_harness::commands::run;
use coracle_harness::subprocess::{ChildGuard, free_address};

use super::{Options, compress_and_encrypt_flags, setup, wait_for_backup, wait_until};
use crate::cluster::{Cluster, Setup, System};
use crate::report::two_digits;

const MANIFEST: &str = "tests/data/backups/shop.yaml";
const NAMESPACES: usize = 100;
/// The number of pods that the manifest creates in each namespace.
const PODS_PER_NAMESPACE: usize = 10;
const SNAPSHOT_INTERVAL_SECONDS: u64 = 20;

pub(super) fn table(options: &Options) -> Result<String> {
    let mut text = "| files | last snapshot | all logs |\n|---|--:|--:|\n".to_owned();
    for (name, flags) in
        [("plain", Vec::new()), ("compressed and encrypted", compress_and_encrypt_flags()?)]
    {
        let backup = options.programs.prepare()?.join("backup");
        fill(options, &backup, flags)?;
        let generation = fs::read_dir(&backup)?.next().context("a backup generation")??.path();
        let snapshot = file_sizes(&generation.join("snapshot"))?.pop().context("a snapshot")?;
        let logs: u64 = file_sizes(&generation.join("log"))?.iter().sum();
        let [snapshot, logs] = [snapshot, logs].map(|bytes| bytes as f64 / 1e6);
        let [snapshot, logs] = [snapshot, logs].map(two_digits);
        text += &format!("| {name} | {snapshot} MB | {logs} MB |\n");
    }
    Ok(text)
}

/// The sizes of the files in `dir`, the oldest first.
fn file_sizes(dir: &Path) -> Result<Vec<u64>> {
    let mut files = fs::read_dir(dir)?.collect::<Result<Vec<_>, _>>()?;
    files.sort_by_key(fs::DirEntry::file_name);
    files.iter().map(|file| Ok(file.metadata()?.len())).collect()
}

fn fill(options: &Options, backup: &Path, mut flags: Vec<String>) -> Result<()> {
    flags.push(format!("--backup-to={}", backup.display()));
    flags.push(format!("--backup-snapshot-interval={SNAPSHOT_INTERVAL_SECONDS}s"));
    let cluster =
        Cluster::start_with(&options.programs, System::Coracle, 1, Setup { flags, ..setup() })?;
    let dir = options.programs.dir();
    let path = format!("{}:{}", options.kubernetes.display(), std::env::var("PATH")?);
    let shell = |line: &str| {
        let mut command = Command::new("bash");
        command.current_dir(dir).env("PATH", &path).env("HOME", dir).env("NO_PROXY", "*");
        command.env("KUBECONFIG", "config").args(["-ec", line]);
        command
    };
    let spawn = |name: &str, flags: &str| {
        let log = File::create(dir.join(format!("{name}.log")))?;
        anyhow::Ok(ChildGuard(shell(&format!("exec {name} {flags}")).stderr(log).spawn()?))
    };
    let address = free_address()?;
    run(&mut shell(&format!(
        "openssl genrsa -out key; echo example,admin,1,system:masters > tokens
         kubectl config set-cluster c --server=https://{address} --insecure-skip-tls-verify
         kubectl config set-credentials u --token=example
         kubectl config set-context c --cluster=c --user=u; kubectl config use-context c"
    )))?;
    let flags = format!(
        "--etcd-servers=http://{} --secure-port={} --bind-address=127.0.0.1 \
         --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --cert-dir=certificates \
         --token-auth-file=tokens --service-account-issuer=example --service-account-key-file=key \
         --service-account-signing-key-file=key",
        cluster.endpoints()[0],
        address.port()
    );
    let _server = spawn("kube-apiserver", &flags)?;
    wait_until("the API server", || run(&mut shell("kubectl get --raw /readyz")).is_ok())?;
    let flags = "--kubeconfig=config --secure-port=0 --leader-elect=false \
                 --flex-volume-plugin-dir=plugins --kube-api-qps=500 --kube-api-burst=500";
    let _controllers = spawn("kube-controller-manager", flags)?;
    let manifest = fs::canonicalize(MANIFEST)?;
    run(&mut shell(&format!(
        "for n in $(seq {NAMESPACES}); do
           kubectl create namespace team-$n; kubectl -n team-$n create -f {}
         done",
        manifest.display()
    )))?;
    let pods = || run(&mut shell("kubectl get pods -A -o name")).unwrap_or_default();
    wait_until("the pods", || pods().lines().count() >= NAMESPACES * PODS_PER_NAMESPACE)?;
    thread::sleep(Duration::from_secs(SNAPSHOT_INTERVAL_SECONDS + 10));
    wait_for_backup(&cluster)
}
