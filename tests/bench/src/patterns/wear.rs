//! Measures disk wear: the bytes written to a block device, including the file system's journal.
//!
//! Each member has an ext4 file system of its own on a loop device, which needs root.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_api::etcdserverpb::TxnResponse;

use super::for_each_system;
use crate::client::{Connection, Rpc};
use crate::cluster::{Cluster, Cores, Programs, System};
use crate::kubernetes::puts;
use crate::kubernetes::table::{Metric, Table};
use crate::load::block_on;
use crate::report::two_digits;

const VOLUME_BYTES: u64 = 1 << 30;
const SECTOR_BYTES: u64 = 512;
/// After this time without requests, both systems have written everything.
const SETTLE_TIME: Duration = Duration::from_secs(7);
const IDLE_TIME: Duration = Duration::from_secs(15);

/// A mounted file system. Dropping it unmounts and deletes it.
pub(super) struct Volume {
    /// The benchmark's programs, with their data directory set to the mount point.
    programs: Programs,
}

impl Volume {
    pub(super) fn mount(programs: &Programs, system: System) -> Result<Volume> {
        let programs = programs.with_subdir(&format!("volume-{system:?}"));
        let image = programs.dir().with_extension("img");
        fs::create_dir_all(programs.dir())?;
        File::create(&image)?.set_len(VOLUME_BYTES)?;
        // Disable lazy initialisation, which would make the kernel write to the file system during
        // the measurement.
        let no_lazy_init = "-Elazy_itable_init=0,lazy_journal_init=0";
        let mounted = run(Command::new("mkfs.ext4")
            .args(["-q", "-b4096", no_lazy_init])
            .arg(&image))
        .and_then(|()| run(Command::new("mount").arg("-oloop").arg(&image).arg(programs.dir())));
        let volume = mounted.map(|()| Volume { programs });
        // The image can be unlinked now: the loop device keeps it open until the file system is
        // unmounted.
        fs::remove_file(image)?;
        volume
    }

    /// The bytes that the device has written, after flushing the page cache.
    fn bytes_written(&self) -> Result<u64> {
        let dir = File::open(self.programs.dir())?;
        run(Command::new("sync").arg("-f").arg(self.programs.dir()))?;
        let device = dir.metadata()?.dev();
        let major = rustix::fs::major(device);
        let minor = rustix::fs::minor(device);
        let stat = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat"))?;
        let sectors = stat.split_whitespace().nth(6).context("no count of written sectors")?;
        Ok(sectors.parse::<u64>()? * SECTOR_BYTES)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        if let Err(error) = run(Command::new("umount").arg("-l").arg(self.programs.dir())) {
            eprintln!("{} is still mounted: {error:#}", self.programs.dir().display());
        }
    }
}

fn run(command: &mut Command) -> Result<()> {
    let name = command.get_program().display().to_string();
    let status = command.status().with_context(|| format!("`{name}` does not start"))?;
    ensure!(status.success(), "`{name}` failed");
    Ok(())
}

/// Sends both systems the same writes simultaneously, and adds the bytes written to `table`.
pub(super) fn measure(volumes: &[Volume; 2], table: &mut Table) -> Result<()> {
    let clusters =
        for_each_system(|it| Cluster::start(&volumes[it as usize].programs, it, 1, Cores::All))?;
    for batch in 0..12 {
        write(&clusters, (0..100).map(|number| format!("/pods/{batch}/{number}")), 3_000)?;
    }
    std::thread::sleep(SETTLE_TIME);
    let mut before = for_each_system(|system| volumes[system as usize].bytes_written())?;
    let mut add_row = |name: &str, writes: u32| {
        let metrics = for_each_system(|system| {
            let now = volumes[system as usize].bytes_written()?;
            let bytes = now - std::mem::replace(&mut before[system as usize], now);
            let value = bytes as f64 / f64::from(writes);
            Ok(Metric { value, text: format!("{} kB", two_digits(value / 1e3)) })
        });
        metrics.map(|metrics| table.add_metric(format!("bytes to the disk {name}"), metrics))
    };
    std::thread::sleep(IDLE_TIME);
    add_row(&format!("in {} s without requests", IDLE_TIME.as_secs()), 1)?;
    for (per_second, writes) in [(4, 80), (1, 20)] {
        for number in 0..writes {
            let size = if number % 10 == 0 { 2_500 } else { 500 };
            write(&clusters, [format!("/leases/{}", number % 8)], size)?;
            std::thread::sleep(Duration::from_secs(1) / per_second);
        }
        std::thread::sleep(SETTLE_TIME);
        add_row(&format!("for a write of 0.7 kB, {per_second} a second"), writes)?;
    }
    Ok(())
}

/// Puts values of `size` bytes at `keys`, with one request to each cluster.
fn write(clusters: &[Cluster], keys: impl IntoIterator<Item = String>, size: usize) -> Result<()> {
    let value = Bytes::from(vec![b'v'; size]);
    let request = puts(keys.into_iter().map(|key| (key.into(), value.clone())));
    block_on(async {
        for cluster in clusters {
            let connection = Connection::open(cluster.endpoints()[0]).await?;
            connection.unary::<TxnResponse>(Rpc::Txn, &request).await?;
        }
        Ok(())
    })
}
