//! Tests `coracle ctl lock NAME COMMAND` as a runner for cron jobs and interactive commands. Each
//! job holds an `flock` that its children inherit, which shows whether any of them is still alive.

mod terminal;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::subprocess::{ChildGuard, restore_keyboard_signals};
use coracle_tests::wait::eventually;
use coracle_tests::{commands, programs};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tempfile::TempDir;

const EXIT_LOCK_HELD: Option<i32> = Some(75);
const EXIT_LOCK_LOST: Option<i32> = Some(76);

/// A shell script that spawns three children that ignore `SIGTERM`: one in the job's process group,
/// one in another group, and a daemon.
const CHILDREN_IGNORING_SIGTERM: &str = r#"stubborn="trap '' TERM; touch \$0; exec sleep 600"
    sh -c "$stubborn" plain & timeout 600 sh -c "$stubborn" group &
    (setsid sh -c "$stubborn" daemon &)
    until [ -e plain ] && [ -e group ] && [ -e daemon ]; do sleep 0.01; done"#;

/// A running `coracle ctl lock` process that has started its job.
struct Job {
    running: ChildGuard,
    directory: TempDir,
}

impl Job {
    /// Starts a job that runs the script `setup` and then the script `rest`. Returns once `setup`
    /// has finished.
    fn start(endpoints: &str, arguments: &str, setup: &str, rest: &str) -> Result<Job> {
        let directory = TempDir::new()?;
        let script = format!(
            "exec 9>alive; flock 9; echo $PPID >parent; echo $ETCD_LOCK_KEY >key\n{setup}\n\
             touch started; {rest}"
        );
        let mut command = ctl(endpoints, &format!("lock {arguments} -- sh -c"))?;
        restore_keyboard_signals(&mut command).arg(script).current_dir(&directory).process_group(0);
        let running =
            ChildGuard(command.stderr(File::create(directory.path().join("stderr"))?).spawn()?);
        let job = Job { running, directory };
        eventually("the job's start", || Ok(job.path("started").exists()))?;
        Ok(job)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn read(&self, name: &str) -> Result<String> {
        Ok(fs::read_to_string(self.path(name))?.trim_end().to_owned())
    }

    fn is_alive(&self) -> Result<bool> {
        Ok(File::open(self.path("alive"))?.try_lock().is_err())
    }

    fn lease(&self) -> Result<String> {
        Ok(self.read("key")?.rsplit('/').next().context("no key")?.to_owned())
    }

    fn supervisor(&self) -> Result<Pid> {
        Pid::from_raw(self.read("parent")?.parse()?).context("no parent")
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.running.0), signal)?)
    }

    fn exit_code(&mut self) -> Result<Option<i32>> {
        Ok(eventually("the exit of lock", || Ok(self.running.0.try_wait()?))?.code())
    }
}

fn ctl(endpoints: &str, line: &str) -> Result<Command> {
    let mut command = commands::coracle_ctl()?;
    command.args(["--endpoints", endpoints]).args(line.split(' '));
    Ok(command)
}

fn ctl_ok(endpoints: &str, line: &str) -> Result<String> {
    commands::run(&mut ctl(endpoints, line)?)
}

#[test]
fn a_run_is_skipped_or_times_out_while_the_lock_is_held() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    let mut holder =
        Job::start(endpoints, "--ttl=600 job", "", "until [ -e end ]; do sleep 0.01; done")?;
    for (flag, error) in [
        ("--no-wait", "Error: lock \"job\" is held by another client\n"),
        ("--wait-timeout=200ms", "Error: lock \"job\" is still held after 200ms\n"),
    ] {
        let output = ctl(endpoints, &format!("lock {flag} --ttl=600 job echo ran"))?.output()?;
        assert_eq!((output.status.code(), &*output.stdout), (EXIT_LOCK_HELD, &b""[..]));
        assert_eq!(String::from_utf8(output.stderr)?, error);
    }
    assert_eq!(ctl_ok(endpoints, "get job/ --prefix --keys-only")?.trim(), holder.read("key")?);
    fs::write(holder.path("end"), "")?;
    assert_eq!(holder.exit_code()?, Some(0));
    for flag in ["--no-wait", "--wait-timeout=1ns"] {
        assert_eq!(ctl_ok(endpoints, &format!("lock {flag} --ttl=600 job echo ran"))?, "ran\n");
    }
    Ok(())
}

#[test]
fn a_job_that_is_never_stopped_gets_one_warning_and_does_not_succeed() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    for (own, code, error) in
        [(3, 3, "exit status 3"), (0, 76, "the command has finished, but the lock was lost")]
    {
        let rest = format!("until [ -e end ]; do sleep 0.01; done; exit {own}");
        let mut job = Job::start(endpoints, "--stop-on-loss=false --ttl=600 job", "", &rest)?;
        ctl_ok(endpoints, &format!("lease revoke {}", job.lease()?))?;
        eventually("the warning", || Ok(!job.read("stderr")?.is_empty()))?;
        fs::write(job.path("end"), "")?;
        assert_eq!(job.exit_code()?, Some(code));
        let warning = "Warning: lock \"job\" is lost: its lease or its key is gone; the command \
                       keeps running";
        assert_eq!(job.read("stderr")?, format!("{warning}\nError: {error}"));
    }
    Ok(())
}

#[test]
fn a_job_that_is_never_stopped_gets_signals_and_outlives_a_killed_lock_command() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let (endpoints, arguments) = (&cluster.endpoints(), "--stop-on-loss=false --ttl=600 job");
    let until_end = "until [ -e end ]; do sleep 0.01; done; echo whole >output";
    let finish = |job: &Job| {
        fs::write(job.path("end"), "")?;
        eventually("the last exit", || Ok(!job.is_alive()?))?;
        job.read("output")
    };
    let mut job = Job::start(endpoints, arguments, &format!("({until_end}) &"), "wait")?;
    job.signal(Signal::HUP)?;
    assert_eq!(job.exit_code()?, Some(255));
    assert_eq!(finish(&job)?, "whole");

    let mut job = Job::start(endpoints, arguments, "", until_end)?;
    job.signal(Signal::KILL)?;
    assert_eq!(job.exit_code()?, None);
    assert_eq!(finish(&job)?, "whole");
    Ok(())
}

#[test]
fn lock_and_elect_without_a_command_fail_when_their_key_is_deleted() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    for line in ["lock --ttl=600 job", "elect job me"] {
        let mut holder = ChildGuard(ctl(endpoints, line)?.stdout(Stdio::piped()).spawn()?);
        let mut output = holder.0.stdout.take().context("a pipe")?;
        output.read_exact(&mut [0])?;
        let keys = || ctl_ok(endpoints, "get job/ --prefix --keys-only --sort-by=CREATE");
        let mut waiter = ChildGuard(ctl(endpoints, line)?.spawn()?);
        let key =
            eventually("the waiter", || Ok(keys()?.split_whitespace().nth(1).map(String::from)))?;
        ctl_ok(endpoints, &format!("del {key}"))?;
        assert_eq!(eventually("the waiter's exit", || Ok(waiter.0.try_wait()?))?.code(), Some(1));
        ctl_ok(endpoints, "del job/ --prefix")?;
        assert_eq!(eventually("its exit", || Ok(holder.0.try_wait()?))?.code(), Some(1));
    }
    Ok(())
}

#[test]
fn the_token_is_the_create_revision_and_no_revision_reaches_the_next_token() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    ctl_ok(endpoints, "put job/holder x")?;
    let mut waiters = Vec::new();
    for count in [2, 3] {
        let mut command = ctl(endpoints, "lock --ttl=600 job -- sh -c")?;
        command.arg("echo $ETCD_LOCK_TOKEN $ETCD_LOCK_REV").stdout(Stdio::piped());
        waiters.push(ChildGuard(command.spawn()?));
        eventually("the waiter", || {
            Ok(ctl_ok(endpoints, "get job/ --prefix")?.matches("job/").count() == count)
        })?;
    }
    ctl_ok(endpoints, "del job/holder")?;
    // The last holder gets the current revision, as from etcdctl.
    for (waiter, expected) in waiters.iter_mut().zip(["3 3\n", "4 6\n"]) {
        assert_eq!(io::read_to_string(waiter.0.stdout.take().context("a pipe")?)?, expected);
    }
    Ok(())
}

#[test]
fn a_revoked_lease_or_a_deleted_key_stops_the_job_with_all_its_children() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    for is_revoked in [true, false] {
        let mut job = Job::start(endpoints, "--ttl=600 job", CHILDREN_IGNORING_SIGTERM, "wait")?;
        match is_revoked {
            true => ctl_ok(endpoints, &format!("lease revoke {}", job.lease()?))?,
            false => ctl_ok(endpoints, "del job/ --prefix")?,
        };
        assert_eq!(job.exit_code()?, EXIT_LOCK_LOST);
        assert!(!job.is_alive()?);
        assert!(
            job.read("stderr")?.ends_with("the command was stopped, because the lock was lost")
        );
    }
    Ok(())
}

#[test]
fn signals_reach_the_job_and_its_children_exit_before_the_unlock() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    for (signal, name) in [(Signal::TERM, "TERM"), (Signal::QUIT, "QUIT")] {
        let setup = format!(
            "trap 'exit 9' {name}; timeout 600 sh -c 'touch up; exec sleep 600' &
            until [ -e up ]; do sleep 0.01; done"
        );
        let mut job = Job::start(endpoints, "--ttl=600 job", &setup, "wait")?;
        job.signal(signal)?;
        assert_eq!(job.exit_code()?, Some(9));
        assert!(!job.is_alive()?);
        assert_eq!(ctl_ok(endpoints, "get job/ --prefix")?, "");
    }
    let output = ctl(endpoints, "lock job ./none")?.output()?;
    assert_eq!(output.stderr, b"Error: fork/exec ./none: no such file or directory\n");
    assert_eq!(output.status.code(), Some(1));
    Ok(())
}

#[test]
fn a_deleted_key_stops_the_job_while_the_output_is_blocked() -> Result<()> {
    let (cluster, directory) = (Cluster::start(ServerKind::Coracle, 1)?, TempDir::new()?);
    let (endpoints, (_reader, writer)) = (&cluster.endpoints(), io::pipe()?);
    rustix::io::ioctl_fionbio(&writer, true)?;
    while (&writer).write_all(&[0; 4096]).is_ok() {}
    rustix::io::ioctl_fionbio(&writer, false)?;
    let mut lock = ctl(endpoints, "lock --ttl=6000 job -- sh -c")?;
    lock.arg("trap 'touch stopped; exit' TERM; sleep 600 & touch started; wait");
    let _lock = ChildGuard(lock.current_dir(&directory).stderr(writer).spawn()?);
    eventually("the job's start", || Ok(directory.path().join("started").exists()))?;
    ctl_ok(endpoints, "del job/ --prefix")?;
    eventually("the job's stop", || Ok(directory.path().join("stopped").exists()))?;
    Ok(())
}

#[test]
fn a_signal_reaches_the_job_once_and_a_reload_spares_its_children() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let setup = "trap '' TERM; sleep 600 & child=$!; trap 'echo term >>log' TERM
        trap 'echo usr1 >>log' USR1; touch log";
    let rest = "while kill -0 $child; do wait $child; done";
    let job = Job::start(&cluster.endpoints(), "--ttl=600 job", setup, rest)?;
    let expect = |log: &str| eventually(log, || Ok(job.read("log")? == log));
    job.signal(Signal::USR1)?;
    expect("usr1")?;
    kill_process_group(Pid::from_child(&job.running.0), Signal::TERM)?;
    expect("usr1\nterm")?;
    // Signals are forwarded in order, so a second `SIGTERM` would precede this one.
    job.signal(Signal::USR1)?;
    expect("usr1\nterm\nusr1")?;
    job.signal(Signal::TERM)?;
    expect("usr1\nterm\nusr1\nterm")?;
    Ok(())
}

#[test]
fn a_job_reads_piped_input_and_an_interrupt_reaches_the_calling_shell() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let mut lock = ctl(&cluster.endpoints(), "lock --ttl=600 job -- cat")?;
    restore_keyboard_signals(&mut lock).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut lock = ChildGuard(lock.spawn()?);
    lock.0.stdin.as_mut().context("a pipe")?.write_all(b"x")?;
    lock.0.stdout.as_mut().context("a pipe")?.read_exact(&mut [0])?;
    kill_process(Pid::from_child(&lock.0), Signal::INT)?;
    let status = eventually("its exit", || Ok(lock.0.try_wait()?))?;
    assert_eq!(status.signal(), Some(Signal::INT.as_raw()));
    assert_eq!(ctl_ok(&cluster.endpoints(), "get job/ --prefix")?, "");
    Ok(())
}

#[test]
fn etcdctl_leaves_piped_input_to_the_calling_script() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(b"next line\n")?;
    drop(writer);
    let mut lock = commands::isolated(programs::coracle()?);
    lock.arg0("etcdctl").envs(commands::timeout_variables()).stdin(reader.try_clone()?);
    lock.args(["--endpoints", &cluster.endpoints(), "lock", "--ttl=600", "job", "cat"]);
    let output = lock.output()?;
    assert_eq!((output.status.code(), &*output.stdout), (Some(0), &b""[..]));
    assert_eq!(io::read_to_string(reader)?, "next line\n");
    Ok(())
}

#[test]
fn children_may_finish_after_the_job_and_a_suspended_job_gets_signals() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    let child = "(until [ -e end ]; do sleep 0.01; done; echo whole >output) &";
    let mut job = Job::start(endpoints, "--ttl=600 job", child, "exit 0")?;
    assert_eq!(job.exit_code()?, Some(0));
    fs::write(job.path("end"), "")?;
    eventually("the child's exit", || Ok(!job.is_alive()?))?;
    assert_eq!(job.read("output")?, "whole");

    let mut job = Job::start(endpoints, "--ttl=600 job", "echo $$ >pid", "kill -STOP $$")?;
    let stat = format!("/proc/{}/stat", job.read("pid")?);
    eventually("the suspension", || Ok(fs::read_to_string(&stat)?.contains(") T ")))?;
    job.signal(Signal::TERM)?;
    assert_eq!(job.exit_code()?, Some(255));
    Ok(())
}

#[test]
fn the_wait_timeout_also_applies_during_an_outage() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    ctl_ok(endpoints, "put job/holder x")?;
    let line = "lock --wait-timeout=3s --command-timeout=3s --ttl=600 job true";
    let mut waiter = ChildGuard(ctl(endpoints, line)?.spawn()?);
    eventually("the waiter", || {
        let is_queued = ctl_ok(endpoints, "get job/ --prefix")?.matches("job/").count() == 2;
        Ok(is_queued || waiter.0.try_wait()?.is_some())
    })?;
    cluster.kill(0)?;
    assert!(!eventually("its exit", || Ok(waiter.0.try_wait()?))?.success());
    Ok(())
}

#[test]
fn a_job_does_not_outlive_a_killed_lock_command_or_supervisor() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    let job = Job::start(endpoints, "--ttl=600 one", CHILDREN_IGNORING_SIGTERM, "wait")?;
    job.signal(Signal::KILL)?;
    eventually("the job's exit", || Ok(!job.is_alive()?))?;

    let mut job = Job::start(endpoints, "--ttl=600 two", CHILDREN_IGNORING_SIGTERM, "wait")?;
    kill_process(job.supervisor()?, Signal::KILL)?;
    assert_eq!(job.exit_code()?, Some(1));
    assert!(!job.is_alive()?);
    Ok(())
}

/// Long-running tests, which wait for leases to expire in real time.
mod long {
    use std::net::{TcpListener, TcpStream};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;
    use std::time::{Duration, Instant};

    use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
    use coracle_tests::relay::{Delivery, Direction, LinkPolicy, Relay};

    use super::*;

    /// A relay link that drops all traffic once its flag is set.
    struct Blackhole(Arc<AtomicBool>);

    impl LinkPolicy for Blackhole {
        type Client = ();

        fn accept(&self, _: &TcpStream) -> Option<()> {
            Some(())
        }

        fn handshake_delay(&self) -> Duration {
            Duration::ZERO
        }

        fn delivery(&self, (): (), _: Direction) -> Delivery {
            match self.0.load(Ordering::SeqCst) {
                true => Delivery::Dropped,
                false => Delivery::Delayed(Duration::ZERO),
            }
        }
    }

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Fault {
        Isolate,
        KillCtl,
        PauseCtl,
        /// Pauses `ctl`, its supervisor and the job.
        PauseHost,
    }

    /// Checks that the job of a holder with default flags does not overlap with the next holder's,
    /// or stops within a second if nothing could stop it earlier. `run` selects the point in the
    /// keep-alive cycle at which the fault is injected.
    fn check_lock_loss(cluster: &Cluster, run: usize, fault: Fault) -> Result<()> {
        let (listener, is_isolated) =
            (TcpListener::bind("127.0.0.1:0")?, Arc::<AtomicBool>::default());
        let endpoint = listener.local_addr()?.to_string();
        let member = cluster.client_address(run % cluster.size()).parse()?;
        let _relay = Relay::start(listener, member, Blackhole(is_isolated.clone()))?;
        thread::sleep(Duration::from_millis(250) * u32::try_from(run % BATCH_RUNS)?);
        // The harness raises the command timeout.
        let arguments = format!("--command-timeout=5s job-{run}");
        let mut job = Job::start(&endpoint, &arguments, CHILDREN_IGNORING_SIGTERM, "wait")?;
        let (group, supervisor) = (Pid::from_child(&job.running.0), job.supervisor()?);
        let signal_host =
            |signal| kill_process(supervisor, signal).and(kill_process_group(group, signal));
        thread::sleep(Duration::from_millis(37) * u32::try_from(run)?);
        match fault {
            Fault::Isolate => is_isolated.store(true, Ordering::SeqCst),
            Fault::KillCtl => job.signal(Signal::KILL)?,
            Fault::PauseCtl => job.signal(Signal::STOP)?,
            Fault::PauseHost => signal_host(Signal::STOP)?,
        }
        let mut successor = ctl(&cluster.endpoints(), &format!("lock job-{run} -- flock -n"))?;
        let output = successor.arg(job.path("alive")).arg("true").output()?;
        if fault == Fault::PauseHost {
            ensure!(output.stderr == b"Error: exit status 1\n", "run {run}: {output:?}");
            let resumed = Instant::now();
            signal_host(Signal::CONT)?;
            eventually("the job's exit", || Ok(!job.is_alive()?))?;
            let delay = resumed.elapsed();
            ensure!(delay < Duration::from_secs(1), "run {run}: stopped after {delay:?}");
        } else {
            ensure!(output.status.success(), "run {run}, {fault:?}: the jobs overlap: {output:?}");
            job.signal(Signal::CONT)?;
        }
        let expected = if fault == Fault::KillCtl { None } else { EXIT_LOCK_LOST };
        ensure!(job.exit_code()? == expected, "run {run}: {}", job.read("stderr")?);
        Ok(())
    }

    /// How many holders are tested at once.
    const BATCH_RUNS: usize = 40;

    #[test]
    #[ignore = "needs --long and etcd"]
    fn jobs_never_overlap_when_the_holder_is_isolated_killed_or_paused() -> Result<()> {
        let others = [Fault::KillCtl, Fault::PauseCtl, Fault::PauseHost].repeat(10);
        let runs = Vec::from_iter([Fault::Isolate; 50].into_iter().chain(others).enumerate());
        for kind in [ServerKind::Coracle, ServerKind::Etcd] {
            let cluster = &Cluster::start(kind, 3)?;
            for batch in runs.chunks(BATCH_RUNS) {
                thread::scope(|scope| {
                    let start =
                        |&(run, fault)| scope.spawn(move || check_lock_loss(cluster, run, fault));
                    let runs = Vec::from_iter(batch.iter().map(start));
                    runs.into_iter().try_for_each(|run| run.join().expect("no panic"))
                })?;
            }
        }
        Ok(())
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn a_holder_keeps_its_lock_while_any_one_member_is_frozen() -> Result<()> {
        for kind in [ServerKind::Coracle, ServerKind::Etcd] {
            let cluster = Cluster::start_with(kind, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
            let endpoints = &cluster.endpoints();
            // Use several jobs, so that their keep-alives hit the election at different times.
            let start = |name| Job::start(endpoints, name, "", "sleep 600");
            let jobs = ["job", "a", "b", "c", "d", "e", "f", "g"].map(start);
            for member in 0..3 {
                cluster.pause(member)?;
                let contender = "lock --wait-timeout=15s job true";
                assert_eq!(ctl(endpoints, contender)?.output()?.status.code(), EXIT_LOCK_HELD);
                cluster.resume(member)?;
                ctl_ok(&cluster.endpoint(member), "get job")?;
            }
            for job in jobs {
                let job = job?;
                assert_eq!((job.is_alive()?, &*job.read("stderr")?), (true, ""));
            }
        }
        Ok(())
    }

    #[test]
    #[ignore = "needs --long"]
    fn a_job_that_is_never_stopped_and_its_lock_survive_quorum_loss() -> Result<()> {
        let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
        let endpoints = &cluster.endpoints();
        let rest = "until [ -e end ]; do sleep 0.1; done";
        let mut job = Job::start(
            endpoints,
            "--stop-on-loss=false --command-timeout=5s --ttl=10 job",
            "",
            rest,
        )?;
        cluster.kill(1)?;
        cluster.kill(2)?;
        eventually("the warning", || Ok(job.read("stderr")?.contains("may be lost")))?;
        cluster.restart(1)?;
        let contender = "lock --wait-timeout=25s job true";
        assert_eq!(ctl(endpoints, contender)?.output()?.status.code(), EXIT_LOCK_HELD);
        fs::write(job.path("end"), "")?;
        assert_eq!((job.exit_code()?, job.read("stderr")?.lines().count()), (Some(0), 1));
        Ok(())
    }
}
