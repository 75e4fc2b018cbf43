//! How long requests wait during a switchover, and during a migration in place.

use coracle_api::etcdserverpb::LeaseGrantRequest;
use coracle_harness::commands;

use super::*;
use crate::kubernetes::objects::{Generator, object_count_for, pod_key};
use crate::load::call_all;
use crate::meter::with_background;

const LEASES: i64 = 10_000;
const LEASE_TTL: i64 = 3_600;

/// Grants the leases, and puts objects of `bytes` in total. Each lease has a small key.
fn fill(etcd: &Cluster, bytes: f64) -> Result<()> {
    let grant = |id| framed(&LeaseGrantRequest { id, ttl: LEASE_TTL });
    call_all(&etcd.endpoints(), Rpc::LeaseGrant, (1..=LEASES).map(grant))?;
    let attach = |lease| {
        framed(&PutRequest { key: format!("lease/{lease}").into(), lease, ..<_>::default() })
    };
    call_all(&etcd.endpoints(), Rpc::Put, (1..=LEASES).map(attach))?;
    let mut objects = Generator::new();
    let put = move |number| {
        framed(&PutRequest { key: pod_key(number), value: objects.value(None), ..<_>::default() })
    };
    call_all(&etcd.endpoints(), Rpc::Put, (0..object_count_for(bytes)).map(put))
}

pub(super) fn pause(programs: &Programs) -> Result<String> {
    let mut text = table_head(&[
        "store with 10,000 leases",
        "first copy",
        "switchover: longest request",
        "migration in place: unavailable",
    ]);
    for (name, bytes) in [("10 MB", 1e7), ("1 GB", 1e9)] {
        let mut etcd = start_etcd(programs)?;
        fill(&etcd, bytes)?;
        let began = Instant::now();
        let standby = start_standby(programs, address(&etcd))?;
        let (seeded, endpoint) = (began.elapsed(), address(&standby));
        // Both sites share one disk here, so etcd would wait for the copy to be written back.
        rustix::fs::sync();
        let ctl = |line: &str, endpoint: SocketAddr| {
            let mut command = programs.ctl_command(System::Coracle);
            commands::run(command.arg(format!("--endpoints={endpoint}")).args(line.split(' ')))
        };
        let (longest, switched) = with_background(
            |is_done| longest_call(endpoint, is_done),
            || {
                ctl("standby switchover", endpoint)
                    .inspect(|_| std::thread::sleep(Duration::from_secs(1)))
            },
        );
        eprint!("{}", switched?);
        drop(standby);

        ctl("alarm disarm", address(&etcd))?;
        let began = Instant::now();
        etcd.migrate_to_coracle()?;
        let [seeded, longest, migration] = [seeded, longest?, began.elapsed()].map(time);
        text += &format!("| {name} | {seeded} | {longest} | {migration} |\n");
    }
    Ok(text)
}
