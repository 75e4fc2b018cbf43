//! `snapshot restore`: makes a member's data directory from an etcd snapshot.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_core::platform::Disk;
use coracle_core::recovery::RecoveryMark;
use coracle_core::snapshot::{Import, NewCluster};
use coracle_ctl::args::ParsedArgs;
use coracle_native::disk::NativeDisk;
use coracle_net::dial::are_same_urls;
use coracle_net::urls::Url;
use coracle_net::urls::parse_initial_cluster;

use super::data_dir::create_restore_dir;
use super::revision_flags::revision_choice;
use super::snapshot_file::{self, RandomAccessFile};
use super::{DataDir, Failure, salvage, single_argument};

pub(super) fn restore(parsed: &ParsedArgs) -> Result<String, Failure> {
    let path = single_argument(parsed, "snapshot restore requires exactly one argument")?;
    let bump = parsed.uint64("bump-revision");
    if (bump > 0) != parsed.is_enabled("mark-compacted") {
        return Err(Failure::arguments("--mark-compacted required if --revision-bump > 0"));
    }
    let mut cluster = cluster_from_flags(parsed)?;
    cluster.recovery = Some(RecoveryMark::restore(revision_choice(parsed)?));
    let (data_dir, wal_dir) = output_dirs(parsed)?;
    if !parsed.is_enabled("skip-hash-check") {
        snapshot_file::check_hash(&path)?;
    }
    let new_cluster = &cluster;
    let mut is_complete = true;
    let fill: FillFn<'_> = if salvage::is_coracle_database(&path)? {
        Box::new(|disk| salvage::import(&path, disk, new_cluster).map(|it| is_complete = it))
    } else {
        let database = snapshot_file::open(&path)?;
        Box::new(move |disk| import(&database, disk, new_cluster, &mut |_, _| Ok(())))
    };
    tracing::info!(path, data_dir, "restoring snapshot");

    restore_into(&data_dir, &wal_dir, fill)?;
    for member in cluster.members() {
        tracing::info!(
            added_peer_id = format!("{:x}", member.id),
            added_peer_peer_urls = member.peer_ur_ls.join(","),
            "added member"
        );
    }
    tracing::info!(path, data_dir, "restored snapshot");
    if is_complete { Ok(String::new()) } else { Err(salvage::incomplete(&data_dir)) }
}

/// Writes a member's data to an empty disk.
type FillFn<'a> = Box<dyn FnOnce(Arc<dyn Disk>) -> Result<(), Failure> + 'a>;

/// Creates a member's data directory in `data_dir`, which must be empty or missing, with its WAL in
/// `wal_dir`, which must not exist. On failure both are rolled back, so that the command can be
/// retried.
fn restore_into(data_dir: &str, wal_dir: &Path, fill: FillFn<'_>) -> Result<(), Failure> {
    let dir = Path::new(data_dir);
    let existed = dir.exists();
    let disk = NativeDisk::open_with_wal(dir, wal_dir, true)
        .map_err(|error| Failure::error(format!("cannot use the data-dir {data_dir}: {error}")))?;
    let disk = Arc::new(disk);
    let claim = |()| Ok(DataDir::new(dir, Some(wal_dir)).lock_out_etcd()?);
    let marker = create_restore_dir(dir).map_err(Failure::from);
    let imported = marker.and_then(|_marker| fill(disk.clone())).and_then(claim);
    if imported.is_err() {
        // If a directory cannot be removed, the next attempt reports it.
        _ = std::fs::remove_dir_all(wal_dir);
        _ = std::fs::remove_dir_all(dir.join("member"));
        if !existed {
            _ = std::fs::remove_dir(dir);
        }
    }
    imported
}

/// Imports `database` as the state of a new member on the empty `disk`. `visit` gets each entry,
/// with the name of its bucket.
pub(super) fn import(
    database: &coracle_bolt::Database<RandomAccessFile>,
    disk: Arc<dyn Disk>,
    cluster: &NewCluster,
    visit: &mut dyn FnMut(&str, &coracle_bolt::Entry) -> anyhow::Result<()>,
) -> Result<(), Failure> {
    let mut import = Import::with_small_buffers(disk).map_err(Failure::error)?;
    snapshot_file::for_each_entry(database, |bucket, entry| {
        let Some((key, value)) = entry else { return Ok(()) };
        let entry = coracle_bolt::Entry { key, value };
        visit(bucket, &entry)?;
        import.add_entry(bucket, entry.key, entry.value).map_err(Failure::error)
    })?;
    for (bucket, entries) in import.unknown_buckets() {
        tracing::warn!(bucket, entries, "ignored an unknown bucket");
    }
    import.finish(cluster).map_err(Failure::error)
}

/// The cluster that the flags describe, with etcd's checks.
pub(super) fn cluster_from_flags(parsed: &ParsedArgs) -> Result<NewCluster, Failure> {
    let urls = Url::parse_list(parsed.text("initial-advertise-peer-urls"));
    let urls: Vec<_> = urls.map_err(Failure::error)?.iter().map(ToString::to_string).collect();
    let initial = parse_initial_cluster(parsed.text("initial-cluster")).map_err(Failure::error)?;
    let (token, name) = (parsed.text("initial-cluster-token"), parsed.text("name"));
    cluster_from_members(&initial, token, name, urls)
}

/// Builds the cluster from the `initial` members. `name` and the peer `urls` identify the local
/// member.
pub(super) fn cluster_from_members(
    initial: &[(String, String)],
    token: &str,
    name: &str,
    urls: Vec<String>,
) -> Result<NewCluster, Failure> {
    let listed = initial.iter().filter(|(listed, _)| listed == name);
    let listed: Vec<_> = listed.map(|(_, url)| url.clone()).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let urls = if runtime.block_on(are_same_urls(&listed, &urls)) { listed } else { urls };
    let mut cluster = NewCluster::new(initial, token, name, &urls).map_err(Failure::error)?;
    cluster.id_from_data = true;
    Ok(cluster)
}

/// A placeholder cluster, for importing a state that no member will run.
pub(super) fn placeholder_cluster() -> Result<NewCluster, Failure> {
    let url = "http://localhost:2380".to_owned();
    let alone = [("default".to_owned(), url.clone())];
    NewCluster::new(&alone, "", "default", &[url]).map_err(Failure::error)
}

/// The data directory and WAL directory to restore into. Fails if data would be overwritten.
pub(super) fn output_dirs(parsed: &ParsedArgs) -> Result<(String, PathBuf), Failure> {
    let data_dir = match parsed.text("data-dir") {
        "" => format!("{}.etcd", parsed.text("name")),
        given => given.to_owned(),
    };
    let wal_dir = check_output_dirs(&data_dir, parsed.text("wal-dir"))?;
    Ok((data_dir, wal_dir))
}

/// Fails if either directory already has data. Returns the WAL directory.
fn check_output_dirs(data_dir: &str, wal_dir: &str) -> Result<PathBuf, Failure> {
    let dir = Path::new(data_dir);
    let is_empty = || dir.read_dir().is_ok_and(|mut entries| entries.next().is_none());
    if dir.exists() && !is_empty() {
        DataDir::new(dir, None).check_no_unfinished_restore()?;
        let message = format!("data-dir {data_dir:?} not empty or could not be read");
        return Err(Failure::error(message));
    }
    if !wal_dir.is_empty() && Path::new(wal_dir).exists() {
        return Err(Failure::error(format!("wal-dir {wal_dir:?} exists")));
    }
    Ok(if wal_dir.is_empty() { dir.join("member/wal") } else { wal_dir.into() })
}

#[cfg(test)]
mod tests {
    use coracle_bolt::Writer;

    use super::*;

    /// Writes a database with an invalid entry in the bucket of keys.
    fn write_corrupt_database(path: &Path) {
        let fill = |writer: &mut Writer| {
            writer.begin_bucket(b"key").unwrap();
            writer.put(b"no revision", b"no value").unwrap();
        };
        let mut measuring = Writer::measuring();
        fill(&mut measuring);
        let mut writer = Writer::writing(measuring.finish().unwrap());
        fill(&mut writer);
        writer.finish().unwrap();
        std::fs::write(path, writer.take()).unwrap();
    }

    #[test]
    fn mnt_07_a_restore_that_fails_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("broken.db");
        write_corrupt_database(&path);
        let database = snapshot_file::open(path.to_str().unwrap()).unwrap();
        let (name, url) = ("default".to_owned(), "http://localhost:2380".to_owned());
        let cluster =
            NewCluster::new(&[(name.clone(), url.clone())], "token", &name, &[url]).unwrap();
        let data_dir = dir.path().join("new");
        let text = data_dir.to_str().unwrap();
        let elsewhere = dir.path().join("elsewhere");
        for (exists, wal_dir) in
            [(false, data_dir.join("member/wal")), (true, elsewhere.join("wal"))]
        {
            if exists {
                std::fs::create_dir(&data_dir).unwrap();
            }
            let fill = Box::new(|disk| import(&database, disk, &cluster, &mut |_, _| Ok(())));
            assert!(restore_into(text, &wal_dir, fill).is_err());
            assert_eq!(data_dir.exists(), exists);
            let wal_dir = wal_dir.to_str().unwrap();
            assert!(check_output_dirs(text, wal_dir).is_ok(), "another attempt is possible");
        }
    }
}
