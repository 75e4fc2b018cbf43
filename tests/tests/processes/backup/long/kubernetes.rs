//! Tests that `undo` restores a deleted Kubernetes namespace, with a real API server and controller
//! manager.

use std::collections::BTreeMap;
use std::fs::File;

use coracle_tests::subprocess::{ChildGuard, free_port};

use crate::backup::*;

const RESOURCE_KINDS: &str =
    "deployments,replicasets,statefulsets,controllerrevisions,pods,pvc,secrets,services";

struct Kubernetes {
    cluster: Cluster,
    programs: PathBuf,
}

impl Kubernetes {
    fn command(&self, line: &str) -> Command {
        let mut command = commands::isolated("bash");
        let path = std::env::var("PATH").unwrap_or_default();
        let dir = self.cluster.dir();
        command.env("PATH", format!("{}:{}:{path}", dir.display(), self.programs.display()));
        command.env("HOME", dir).env("KUBECONFIG", "config").env("NO_PROXY", "*");
        command.env("ETCDCTL_ENDPOINTS", self.cluster.endpoints());
        command.current_dir(dir).args(["-ec", line]);
        command
    }

    fn run(&self, line: &str) -> Result<String> {
        run(&mut self.command(line))
    }

    fn spawn(&self, line: &str) -> Result<ChildGuard> {
        let log = File::create(self.cluster.dir().join(&line[..10]))?;
        Ok(ChildGuard(self.command(&format!("exec {line}")).stderr(log).spawn()?))
    }

    fn start_api_server(&self) -> Result<ChildGuard> {
        let port = free_port()?;
        std::os::unix::fs::symlink(programs::coracle()?, self.cluster.dir().join("coracle"))?;
        self.run(&format!(
            "openssl genrsa -out key; echo example,admin,1,system:masters > tokens
             kubectl config set-cluster c --server=https://127.0.0.1:{port} \
               --insecure-skip-tls-verify
             kubectl config set-credentials u --token=example
             kubectl config set-context c --cluster=c --user=u; kubectl config use-context c"
        ))?;
        let server = self.spawn(&format!(
            "kube-apiserver --etcd-servers={} --secure-port={port} --bind-address=127.0.0.1 \
             --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --cert-dir=certificates \
             --token-auth-file=tokens --service-account-issuer=example \
             --service-account-key-file=key --service-account-signing-key-file=key",
            self.cluster.endpoints()
        ))?;
        eventually("the API server", || Ok(self.run("kubectl get --raw /readyz"))).map(|_| server)
    }

    fn start_controllers(&self) -> Result<ChildGuard> {
        self.spawn(
            "kube-controller-manager --kubeconfig=config --secure-port=0 --leader-elect=false \
             --flex-volume-plugin-dir=plugins --kube-api-qps=500 --kube-api-burst=500",
        )
    }

    /// The UID of each object in the namespace that is not being deleted.
    fn object_uids(&self) -> Result<BTreeMap<String, Value>> {
        let list = self.run(&format!("kubectl -n shop get {RESOURCE_KINDS} -o json"))?;
        let list: Value = serde_json::from_str(&list)?;
        let items = list["items"].as_array().context("a list")?.iter();
        let living = items.filter(|it| it["metadata"]["deletionTimestamp"].is_null());
        let name = |it: &Value| format!("{} {}", it["kind"], it["metadata"]["name"]);
        Ok(living.map(|it| (name(it), it["metadata"]["uid"].clone())).collect())
    }

    fn delete_namespace(&self) -> Result<()> {
        self.run("kubectl delete namespace shop --wait=false")?;
        let find = "kubectl get namespace shop --ignore-not-found";
        eventually("the deletion", || Ok(self.run(find)?.is_empty()))
    }

    /// Waits until the garbage collector has removed a new orphan, which shows that it has
    /// processed the earlier objects.
    fn wait_for_garbage_collector(&self) -> Result<()> {
        self.run(
            r#"echo '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "orphan",
                "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "n", "uid": "n"}]
            }}' | kubectl -n shop create -f -"#,
        )?;
        let find = "kubectl -n shop get configmap orphan --ignore-not-found";
        eventually("the collector", || Ok(self.run(find)?.is_empty()))?;
        // Sleeps, because the other controllers give no signal that they have caught up.
        std::thread::sleep(std::time::Duration::from_secs(10));
        Ok(())
    }
}

/// Extracts the commands of the manual's section "Restore a Kubernetes namespace".
fn documented_steps() -> Result<String> {
    let page = fs::read_to_string("../docs/operations/undo.md")?;
    let (_, section) = page.split_once("# Restore a Kubernetes namespace").context("the title")?;
    let blocks = section.split("```bash\n").skip(1).take(2).filter_map(|it| it.split_once("\n```"));
    Ok(blocks.map(|(commands, _)| commands).collect::<Vec<_>>().join(" &&\n"))
}

#[test]
#[ignore = "needs --long and Kubernetes"]
fn undo_restores_a_deleted_namespace_completely() -> Result<()> {
    let programs = programs::from_environment("CORACLE_APPLICATIONS", "a folder with Kubernetes")?;
    let kubernetes = Kubernetes { cluster: Cluster::start(ServerKind::Coracle, 1)?, programs };
    let _server = kubernetes.start_api_server()?;
    let mut controllers = Some(kubernetes.start_controllers()?);
    let manifest = fs::canonicalize("data/backups/shop.yaml")?;
    kubernetes.run("kubectl create namespace shop; kubectl create namespace other")?;
    kubernetes.run(&format!("kubectl -n shop create -f {}", manifest.display()))?;
    // In key order, these secrets lie between the volume claims and their owner, so an undo in key
    // order would restore them several transactions apart.
    kubernetes.run(
        r#"for n in $(seq 150); do
             echo '{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s'$n'"}}'
           done | kubectl -n shop create -f -"#,
    )?;
    let count = |kind: &str| {
        anyhow::Ok(kubernetes.object_uids()?.keys().filter(|name| name.contains(kind)).count())
    };
    eventually("the pods", || Ok(count("\"Pod\"")? == 10 && count("PersistentVolumeClaim")? == 8))?;
    kubernetes.wait_for_garbage_collector()?;
    let expected = kubernetes.object_uids()?;
    let before = undo::revision_timestamp(&kubernetes.cluster, 0)?;
    let steps = format!("before={before}\n{}", documented_steps()?);

    kubernetes.delete_namespace()?;
    kubernetes.run("kubectl -n other create configmap later")?;
    controllers.take();
    println!("{}", kubernetes.run(&steps)?.lines().last().unwrap_or_default());
    let _controllers = kubernetes.start_controllers()?;
    kubernetes.wait_for_garbage_collector()?;
    assert_eq!(kubernetes.object_uids()?, expected);
    kubernetes.run("kubectl -n other get configmap later")?;

    // Repeats the undo with the controllers running. Only the order of the undo's writes then keeps
    // the volume claims from being garbage-collected. A pod may be replaced.
    kubernetes.delete_namespace()?;
    println!("{:?}", kubernetes.run(&steps).map(|it| it.lines().last().map(str::to_owned)));
    kubernetes.wait_for_garbage_collector()?;
    let found = kubernetes.object_uids()?;
    for (name, uid) in expected.iter().filter(|(name, _)| !name.contains("\"Pod\"")) {
        assert_eq!(found.get(name), Some(uid), "{name}");
    }
    Ok(())
}
