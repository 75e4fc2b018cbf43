//! `backup list`: prints each generation's restorable spans, gaps and problems.

use coracle_api::humanize::humanize_bytes;
use coracle_backup::catalog::Catalog;
use coracle_backup::format::Span;
use coracle_backup::succession::is_successor;
use coracle_ctl::args::ParsedArgs;
use serde_json::json;

use super::Backup;
use crate::utl::{Failure, check_format, print};

pub(super) const FORKED_NOTICE: &str = "this generation ended because a copy of the cluster also \
                                 wrote to it; its last writes may come from either cluster";

pub(in crate::utl) fn list(parsed: &ParsedArgs) -> Result<String, Failure> {
    check_format(parsed)?;
    let backup = Backup::from_args(parsed)?;
    let all = &backup.catalogs;
    let text = match parsed.text("write-out") {
        "json" => json!(Vec::from_iter(backup.selected().map(|it| as_json(it, all)))).to_string(),
        _ => Vec::from_iter(backup.selected().map(|it| describe(it, all))).join("\n\n"),
    };
    print(&(text + "\n"));
    // An unreadable generation that has a successor may have been archived on purpose.
    let is_archived = |catalog: &Catalog| {
        catalog.read_error.is_some() && backup.selected().any(|later| is_successor(later, catalog))
    };
    let is_whole = backup.selected().all(|it| it.problems().is_empty() || is_archived(it));
    match is_whole {
        true => Ok(String::new()),
        false => Err(Failure::error("backup files are missing or corrupt")),
    }
}

fn gaps(periods: &[Span]) -> impl Iterator<Item = Span> {
    periods.array_windows().map(|[before, after]| Span { from: before.to, to: after.from })
}

pub(super) fn public_keys(catalog: &Catalog) -> &[String] {
    catalog.end_marker.as_ref().map_or(&[], |end| &end.encoding.public_keys)
}

/// The generations among `all` that continue `catalog`.
fn successors(catalog: &Catalog, all: &[Catalog]) -> Vec<String> {
    all.iter()
        .filter(|later| is_successor(later, catalog))
        .map(|it| it.generation.to_string())
        .collect()
}

fn as_json(catalog: &Catalog, all: &[Catalog]) -> serde_json::Value {
    json!({
        "history": catalog.generation.to_string(),
        "cluster_id": catalog.end_marker.as_ref().map(|end| format!("{:x}", end.cluster_id)),
        "periods": catalog.restorable_spans(),
        "gaps": Vec::from_iter(gaps(&catalog.restorable_spans())),
        "snapshots": catalog.snapshots,
        "bytes": catalog.bytes,
        "is_compressed": catalog.layers.is_compressed,
        "is_encrypted": catalog.layers.is_encrypted,
        "public_keys": public_keys(catalog),
        "continued_by": successors(catalog, all),
        "is_forked": catalog.is_forked,
        "problems": Vec::from_iter(catalog.problems().iter().map(ToString::to_string)),
    })
}

pub(super) fn describe_all(catalogs: &[Catalog]) -> String {
    Vec::from_iter(catalogs.iter().map(|it| describe(it, catalogs))).join("\n\n")
}

fn describe(catalog: &Catalog, all: &[Catalog]) -> String {
    let origin = catalog
        .end_marker
        .as_ref()
        .map(|end| format!(" of cluster {:x}, last written by {:?}", end.cluster_id, end.member));
    let (snapshots, logs, size) =
        (catalog.snapshots.len(), catalog.logs.len(), humanize_bytes(catalog.bytes));
    let mut lines = vec![
        format!("history {}{}", catalog.generation, origin.unwrap_or_default()),
        format!("files:      {size} (snapshots: {snapshots}, logs: {logs}), {}", catalog.layers),
    ];
    lines.extend(public_keys(catalog).iter().map(|key| format!("public key: {key}")));
    let periods = catalog.restorable_spans();
    let mut gaps = gaps(&periods);
    let label = if catalog.read_error.is_some() { "by names:  " } else { "restorable:" };
    for Span { from, to } in &periods {
        lines.push(format!("{label} {from} to {to}"));
        lines.extend(gaps.next().map(|gap| format!("gap:        until {}", gap.to)));
    }
    lines.extend(successors(catalog, all).iter().map(|later| format!("continued:  by {later}")));
    lines.extend(catalog.is_forked.then(|| format!("note:       {FORKED_NOTICE}")));
    lines.extend(catalog.problems().iter().map(|problem| format!("problem:    {problem}")));
    lines.join("\n  ")
}
