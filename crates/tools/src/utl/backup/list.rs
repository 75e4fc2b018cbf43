//! `backup list`.

use coracle_api::humanize::humanize_bytes;
use coracle_backup::catalog::Catalog;
use coracle_backup::format::Span;
use coracle_ctl::args::Parsed;
use serde_json::json;

use super::Backup;
use crate::utl::{Failure, check_format, print};

pub(super) const FORKED: &str = "this history has ended because a copy of the cluster wrote to it \
                                 too; its last writes may be those of either one";

pub(in crate::utl) fn list(parsed: &Parsed) -> Result<String, Failure> {
    check_format(parsed)?;
    let catalogs = Backup::of(parsed)?.catalogs;
    let text = match parsed.text("write-out") {
        "json" => json!(Vec::from_iter(catalogs.iter().map(as_json))).to_string(),
        _ => describe_all(&catalogs),
    };
    print(&(text + "\n"));
    match catalogs.iter().all(|catalog| catalog.problems().is_empty()) {
        true => Ok(String::new()),
        false => Err(Failure::error("files of the backup are missing or damaged")),
    }
}

fn gaps(periods: &[Span]) -> impl Iterator<Item = Span> {
    periods.windows(2).map(|pair| Span { from: pair[0].to, to: pair[1].from })
}

pub(super) fn public_keys(catalog: &Catalog) -> &[String] {
    catalog.end.as_ref().map_or(&[], |end| &end.encoding.public_keys)
}

fn as_json(catalog: &Catalog) -> serde_json::Value {
    json!({
        "history": catalog.history.to_string(),
        "cluster_id": catalog.end.as_ref().map(|end| format!("{:x}", end.cluster_id)),
        "periods": catalog.periods(),
        "gaps": Vec::from_iter(gaps(&catalog.periods())),
        "snapshots": catalog.snapshots,
        "bytes": catalog.bytes,
        "is_compressed": catalog.layers.is_compressed,
        "is_encrypted": catalog.layers.is_encrypted,
        "public_keys": public_keys(catalog),
        "is_forked": catalog.is_forked,
        "problems": Vec::from_iter(catalog.problems().iter().map(ToString::to_string)),
    })
}

pub(super) fn describe_all(catalogs: &[Catalog]) -> String {
    Vec::from_iter(catalogs.iter().map(describe)).join("\n\n")
}

fn describe(catalog: &Catalog) -> String {
    let origin = catalog
        .end
        .as_ref()
        .map(|end| format!(" of cluster {:x}, last written by {:?}", end.cluster_id, end.member));
    let (snapshots, logs, size) =
        (catalog.snapshots.len(), catalog.logs.len(), humanize_bytes(catalog.bytes));
    let mut lines = vec![
        format!("history {}{}", catalog.history, origin.unwrap_or_default()),
        format!("files:      {size} (snapshots: {snapshots}, logs: {logs}), {}", catalog.layers),
    ];
    lines.extend(public_keys(catalog).iter().map(|key| format!("public key: {key}")));
    let periods = catalog.periods();
    let mut gaps = gaps(&periods);
    for Span { from, to } in &periods {
        lines.push(format!("restorable: {from} to {to}"));
        lines.extend(gaps.next().map(|gap| format!("gap:        until {}", gap.to)));
    }
    lines.extend(catalog.is_forked.then(|| format!("note:       {FORKED}")));
    lines.extend(catalog.problems().iter().map(|problem| format!("problem:    {problem}")));
    lines.join("\n  ")
}
