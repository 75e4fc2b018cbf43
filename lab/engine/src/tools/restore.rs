//! `etcdutl snapshot restore`: imports a saved snapshot as the data of a new cluster's members.

use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use coracle_bolt::Database;
use coracle_core::node::Limits;
use coracle_core::platform::{Disk, MemoryDisk};
use coracle_core::recovery::{RecoveryMark, RevisionChoice};
use coracle_core::snapshot::{Import, NewCluster};

use super::ToolOutput;
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::node::{member_url, node_name};
use crate::protocol::DiskImage;
use crate::shell::ToolCommand;

pub(crate) fn restore(line: &ToolCommand, cluster: &mut Cluster, clients: &Clients) -> ToolOutput {
    let name = line.first_argument()?;
    if let Some(word) = line.arguments.get(1) {
        return Err(format!("restore takes one file, not {word}: see `help tools`"));
    }
    let file = clients.terminal.process.files().get(name);
    let file = file.ok_or_else(|| format!("there is no file {name}: `ls` lists them"))?;
    // The laboratory's clock is too early to choose the revision, so the leader estimates one.
    // This keeps a second restore above the first, as a real clock does.
    let mark = RecoveryMark {
        highest_revision: cluster.highest_revision(),
        ..RecoveryMark::restore(revision_choice(line)?)
    };
    let members = line
        .node_list_flag("initial-cluster")?
        .unwrap_or_else(|| cluster.initial_members().to_vec());
    let restored = line.node_list_flag("name")?.unwrap_or_else(|| members.clone());
    if let Some(node) = restored.iter().find(|node| !cluster.nodes.has_empty_disk(**node)) {
        let node = node_name(*node);
        return Err(format!("the data-dir of {node} is not empty: stop and wipe it first"));
    }
    let initial: Vec<_> = members.iter().map(|it| (node_name(*it), member_url(*it))).collect();
    let token = line.flag("initial-cluster-token").unwrap_or("etcd-cluster");
    let image = |node| {
        let mut cluster = NewCluster::new(&initial, token, &node_name(node), &[member_url(node)])?;
        cluster.recovery = Some(mark);
        cluster.id_from_data = true;
        import(file.clone(), &cluster)
    };
    let images: Result<Vec<_>, _> = restored.iter().copied().map(image).collect();
    let images = images.map_err(|error| error.to_string())?;
    cluster.restore(&members, restored.iter().copied().zip(images), clients);
    let report = |node| format!("restored {name} as the data of {}\n", node_name(node));
    Ok(restored.into_iter().map(report).collect())
}

/// The revision that the flags choose, or `None` for the default.
fn revision_choice(line: &ToolCommand) -> Result<Option<RevisionChoice>, String> {
    let parse = |value: &str| {
        value.parse::<u64>().map_err(|_| format!("--bump-revision needs a number, not {value}"))
    };
    let bump = line.flag("bump-revision").map(parse).transpose()?;
    if bump.is_some_and(|bump| bump > 0) != line.flag("mark-compacted").is_some() {
        return Err("--mark-compacted and a --bump-revision above 0 need each other".to_owned());
    }
    Ok(bump.map(RevisionChoice::BumpRevision))
}

/// Builds the disk image of a member of `cluster` from the snapshot in `file`.
fn import(file: Bytes, cluster: &NewCluster) -> Result<DiskImage, Box<dyn Error>> {
    let (database, disk) = (Database::open(file)?, MemoryDisk::default());
    let mut import = Import::create(Arc::new(disk.clone()), Limits::DEFAULT.large_value_bytes)?;
    for bucket in database.buckets() {
        let name = String::from_utf8_lossy(bucket.name());
        let mut entries = database.entries(bucket)?;
        while let Some(entry) = entries.next()? {
            import.add_entry(&name, entry.key, entry.value)?;
        }
    }
    import.finish(cluster)?;
    let mut image = DiskImage::new();
    for name in disk.list()? {
        let file = disk.open(&name, false)?;
        let mut bytes = vec![0; usize::try_from(file.len()?)?];
        file.read_exact_at(0, &mut bytes)?;
        image.insert(name, bytes);
    }
    Ok(image)
}
