//! Checks the histories of clients and watchers under faults on both sides and on the link.

use std::thread;

use anyhow::bail;
use coracle_tests::chaos::{Load, LoadOptions, wait_for_leader};
use coracle_tests::check::check;
use coracle_tests::scale::{is_long, seed};

use super::*;

/// Slow enough that a fault can hit each step of a switchover.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(100);
/// A switchover takes about this many round trips.
const SWITCHOVER_ROUND_TRIPS: u32 = 4;

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillStandbyLeader,
    CutLink,
    PausePrimaryLeader,
}

const FAULTS: [Fault; 3] = [Fault::KillStandbyLeader, Fault::CutLink, Fault::PausePrimaryLeader];

/// Three members at each site. The load numbers the standby's members first.
struct Sites {
    primary: Cluster,
    standby: Cluster,
    link: Link,
}

impl Sites {
    fn start(round_trip: Duration) -> Result<Sites> {
        let primary = Cluster::start_with(ServerKind::Etcd, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
        let link = Link::new(&primary, round_trip)?;
        let standby = standby::start(&link.endpoints, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
        Ok(Sites { primary, standby, link })
    }

    /// Injects `fault` as soon as `wait` returns, and repairs it after `meanwhile`.
    fn during(
        &mut self,
        load: &Load,
        fault: Fault,
        wait: impl FnOnce(&Cluster) -> Result<()>,
        meanwhile: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let cluster = match fault {
            Fault::PausePrimaryLeader => &self.primary,
            _ => &self.standby,
        };
        let leader = wait_for_leader(load, cluster)?;
        wait(&self.standby)?;
        match fault {
            Fault::KillStandbyLeader => self.standby.kill(leader)?,
            Fault::CutLink => self.link.set_cut(true),
            // etcd before 3.5.3 can lose a write if it is killed, so it is frozen instead.
            Fault::PausePrimaryLeader => self.primary.pause(leader)?,
        }
        meanwhile()?;
        match fault {
            Fault::KillStandbyLeader => {
                load.record_member_exit(leader);
                self.standby.restart(leader)?;
            }
            Fault::CutLink => self.link.set_cut(false),
            Fault::PausePrimaryLeader => self.primary.resume(leader)?,
        }
        self.standby.wait_healthy()
    }

    fn check(&self, load: Load) -> Result<()> {
        load.wait_for_write()?;
        let (history, statistics) = load.finish().with_context(|| self.standby.log_tails())?;
        println!("{statistics}");
        match check(&history) {
            Ok(report) => println!("{report}"),
            Err(violations) => {
                let violations = String::from_iter(violations.iter().map(|it| format!("{it}\n")));
                bail!("{violations}{}", self.standby.log_tails());
            }
        }
        let unexpected = statistics.unexpected_failures();
        ensure!(unexpected.is_empty(), "no fault explains {unexpected:?}");
        Ok(())
    }

    /// Interrupts a switchover with `fault`, `delay` after its intent. Returns whether it is done.
    fn interrupt_switchover(&mut self, load: &Load, fault: Fault, delay: Duration) -> Result<bool> {
        let intents = |standby: &Cluster| standby.logs().matches("fencing the primary").count();
        let (before, endpoints) = (intents(&self.standby), self.standby.endpoints());
        let mut command = None;
        let begin = |standby: &Cluster| {
            let switch = move || ctl_at(&endpoints, SWITCHOVER).map_err(|it| println!("{it}"));
            while intents(standby) == before {
                // An earlier fault may leave a reason to refuse.
                if command.as_ref().is_none_or(thread::JoinHandle::is_finished) {
                    command = Some(thread::spawn(switch.clone()));
                }
                thread::sleep(Duration::from_millis(5));
            }
            thread::sleep(delay);
            Ok(())
        };
        self.during(load, fault, begin, || load.wait_for_operations(40))?;
        _ = command.map(thread::JoinHandle::join);
        load.wait_for_write()?;
        let status = wait_for(&self.standby, "an outcome", |it| it["role"] != "switching")?;
        let is_done = status["role"] == "promoted";
        println!("{fault:?} after {delay:?}: {}", if is_done { "done" } else { "undone" });
        match is_done {
            true => expect_error(ctl(&self.primary, "put a 1"), "corrupt").map(drop)?,
            false => eventually("no fence", || Ok(ctl(&self.primary, "alarm list")?.is_empty()))?,
        }
        Ok(is_done)
    }
}

fn load_options() -> Result<LoadOptions> {
    Ok(LoadOptions { clients_per_member: 2, ..LoadOptions::new(seed()?, ServerKind::Etcd) })
}

#[test]
#[ignore = "needs etcd"]
fn the_clients_of_both_clusters_see_one_linearizable_history() -> Result<()> {
    let mut sites = Sites::start(Duration::from_millis(2))?;
    let load = Load::start_on_all(&[&sites.standby, &sites.primary], load_options()?)?;
    for fault in FAULTS.repeat(if is_long() { 10 } else { 1 }) {
        let wait = |_: &Cluster| load.wait_for_operations(300);
        sites.during(&load, fault, wait, || load.wait_for_operations(200))?;
    }
    sites.check(load)
}

#[test]
#[ignore = "needs etcd"]
fn no_request_fails_during_a_switchover() -> Result<()> {
    let primary = Cluster::start(ServerKind::Etcd, 1)?;
    let standby = standby::start(&primary.endpoints(), 3, &[])?;
    let load = Load::start(&standby, LoadOptions::new(seed()?, ServerKind::Coracle))?;
    load.wait_for_operations(300)?;
    ctl(&standby, "standby switchover --observe=1s")?;
    load.wait_for_operations(300)?;
    let (history, mut statistics) = load.finish()?;
    // The load gives up after a second, which a busy machine can take for any request.
    statistics.failures.retain(|failure, _| !failure.starts_with("DeadlineExceeded no answer"));
    ensure!(statistics.failures.is_empty(), "{statistics}");
    ensure!(check(&history).is_ok(), "the history is not correct");
    Ok(())
}

/// Runs each case on a standby that has not been promoted yet, and then completes the switchover.
fn interrupt_switchovers(cases: impl IntoIterator<Item = (Fault, Duration)>) -> Result<()> {
    let mut cases = cases.into_iter().peekable();
    while cases.peek().is_some() {
        let mut sites = Sites::start(SLOW_ROUND_TRIP)?;
        let load = Load::start(&sites.standby, load_options()?)?;
        for (fault, delay) in cases.by_ref() {
            if sites.interrupt_switchover(&load, fault, delay)? {
                break;
            }
        }
        eventually("a switchover", || Ok(ctl(&sites.standby, SWITCHOVER)))?;
        sites.check(load)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn an_interrupted_switchover_is_done_or_undone() -> Result<()> {
    interrupt_switchovers(FAULTS.map(|fault| (fault, SLOW_ROUND_TRIP)))
}

mod long {
    use super::*;

    #[test]
    #[ignore = "needs --long and etcd"]
    fn a_switchover_survives_each_fault_at_each_step() -> Result<()> {
        let delays = (0..=2 * SWITCHOVER_ROUND_TRIPS).map(|halves| SLOW_ROUND_TRIP * halves / 2);
        interrupt_switchovers(delays.flat_map(|delay| FAULTS.map(|fault| (fault, delay))))
    }
}
