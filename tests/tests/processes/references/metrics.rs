//! Generates `docs/metrics.md` from the `/metrics` output of a member with a backup and of its
//! standby, and from the edge's source code.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::standby::{self, ctl};
use coracle_tests::wait::eventually;
use regex::Regex;

use crate::standby_operations::wait_for_metric;

const INTRODUCTION: &str = "\
# Metrics

Each member serves Prometheus metrics on its client URLs and on `--listen-metrics-urls`:

```text
curl http://127.0.0.1:2379/metrics
```

Most match etcd's, so etcd's dashboards and alerts work unchanged.
This page lists the metrics that Coracle adds. A test generates it from the program's definitions.
";
const BACKUP_PREFIX: &str = "coracle_backup_";
/// The label values of the certificate metrics. They are listed by hand, because a member reports
/// only the flags that it was given.
const CERTIFICATE_LABELS: &str = "`flag`: `--cert-file` or `--auto-tls`, `--client-cert-file`, \
                                  `--trusted-ca-file`, and the same with `--peer-`; \
                                  `--standby-cert-file`, `--standby-trusted-ca-file`";

struct Metric {
    name: String,
    kind: String,
    labels: String,
    help: String,
}

/// Parses the `coracle_*` metrics from a page in Prometheus' text format.
fn parse_coracle_metrics(page: &str) -> Result<Vec<Metric>> {
    let family = Regex::new(r"# HELP (coracle_\w+) (.*)\n# TYPE \w+ (\w+)\n([^#]*)")?;
    let label = Regex::new(r#"(\w+)="([^"]*)""#)?;
    let mut metrics = Vec::new();
    for (_, [name, help, kind, samples]) in family.captures_iter(page).map(|it| it.extract()) {
        let mut values: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (_, [label, value]) in label.captures_iter(samples).map(|it| it.extract()) {
            values.entry(label).or_default().insert(value);
        }
        let labels = values
            .into_iter()
            .map(|(label, values)| format!("`{label}`: `{}`", Vec::from_iter(values).join("`, `")));
        let labels = Vec::from_iter(labels).join("; ");
        metrics.push(Metric { name: name.into(), kind: kind.into(), labels, help: help.into() });
    }
    Ok(metrics)
}

/// Extracts the edge-only metrics from the source code, because running the edge would need a
/// WebAssembly build.
fn edge_metrics() -> Result<Vec<Metric>> {
    let call = Regex::new(r#"\.(gauge|counter)\(\s*"(coracle_\w+)",[^"]*"([^"]*)""#)?;
    let source = source_text(Path::new("../edge/src"))?;
    let metrics = call.captures_iter(&source).map(|found| {
        let (_, [kind, name, help]) = found.extract();
        Metric { name: name.into(), kind: kind.into(), labels: String::new(), help: help.into() }
    });
    Ok(metrics.collect())
}

/// Returns the concatenated content of all files under `path`.
fn source_text(path: &Path) -> Result<String> {
    if path.is_dir() {
        return fs::read_dir(path)?.map(|entry| source_text(&entry?.path())).collect();
    }
    Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned())
}

fn section(title: &str, mut metrics: Vec<Metric>) -> String {
    metrics.sort_by(|one, other| one.name.cmp(&other.name));
    let mut text =
        format!("\n## {title}\n\n| metric | type | labels | description |\n|---|---|---|---|\n");
    for Metric { name, kind, labels, help } in metrics {
        text += &format!("| `{name}` | {kind} | {labels} | {help} |\n");
    }
    text
}

/// Checks the packaged Prometheus rules. A rule with a misspelt metric would never fire, although
/// its own unit test passes.
fn check_rules(page: &str) -> Result<()> {
    let rules = fs::read_to_string("../deploy/prometheus/rules.yaml")?;
    for name in Regex::new(r"(coracle|process)_\w+")?.find_iter(&rules).map(|it| it.as_str()) {
        let is_sample = |line: &str| line.split([' ', '{']).next() == Some(name);
        ensure!(page.lines().any(is_sample), "a rule needs {name}, which is not served");
    }
    let tests = fs::read_to_string("../deploy/prometheus/rules.test.yaml")?;
    for alert in Regex::new(r"alert: (\w+)")?.captures_iter(&rules) {
        ensure!(tests.contains(&format!("\"{}\"", &alert[1])), "{} has no test", &alert[1]);
    }
    Ok(())
}

/// The pages of a standby of `primary` before and after a failover, and of the fenced `primary`.
fn standby_pages(primary: &Cluster) -> Result<String> {
    let standby = standby::start(&primary.endpoints(), 1, &[])?;
    let following = wait_for_metric(&standby, "coracle_standby_connected 1")?;
    ctl(&standby, "standby failover --force")?;
    let promoted = wait_for_metric(&standby, "coracle_standby_lost_revisions")?;
    Ok(following + &promoted + &wait_for_metric(primary, "coracle_fenced 1")?)
}

#[test]
fn the_metrics_reference_lists_all_coracle_metrics() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let flag = format!("--backup-to={}", dir.path().display());
    let cluster = Cluster::new(ServerKind::Coracle, 1, "https", &[&flag, "--peer-auto-tls"])?;
    let cluster = cluster.start_and_wait()?;
    let page = eventually("the backup's metrics", || {
        let page = http_get(&cluster.client_address(0), "/metrics")?;
        Ok(page.contains(BACKUP_PREFIX).then_some(page))
    })?;
    let mut general = parse_coracle_metrics(&page)?;
    let mut take = |prefixes: &[&str]| -> Vec<Metric> {
        general
            .extract_if(.., |it| prefixes.iter().any(|start| it.name.starts_with(start)))
            .collect()
    };
    let backup = take(&[BACKUP_PREFIX]);
    let clients = take(&["coracle_client_", "coracle_limits_"]);
    let mut certificates = take(&["coracle_certificate_"]);
    for metric in &mut certificates {
        ensure!(metric.labels == "`flag`: `--peer-auto-tls`", "{} has other labels", metric.name);
        metric.labels = CERTIFICATE_LABELS.to_owned();
    }
    let standby_pages = standby_pages(&cluster)?;
    let mut standby = parse_coracle_metrics(&standby_pages)?;
    let mut names = BTreeSet::new();
    standby.retain(|it| {
        (it.name.starts_with("coracle_standby_") || it.name == "coracle_fenced")
            && names.insert(it.name.clone())
    });
    let text = INTRODUCTION.to_owned()
        + &section("Storage and repairs", general)
        + &section("Clients and limits", clients)
        + &section("Only with TLS, for each flag that gives a certificate", certificates)
        + &section("Only in a cluster with a backup", backup)
        + &section("Only on a standby, a promoted standby or a fenced primary", standby)
        + &section("Only at the edge", edge_metrics()?);

    // Catch metrics that a member serves only in another state or with other flags.
    let name = Regex::new(r#""(coracle_\w+)["{]"#)?;
    for dir in ["../core/gateway/src", "../edge/src", "../server/src"] {
        for found in name.captures_iter(&source_text(Path::new(dir))?) {
            ensure!(text.contains(&found[1]), "this test's member does not serve {}", &found[1]);
        }
    }
    check_rules(&(page + &standby_pages))?;
    super::expect_doc_up_to_date("metrics.md", &text)
}
