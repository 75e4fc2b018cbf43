//! Tests that `coracle ctl`'s long-running commands and `coracle-concurrency` survive faults.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use coracle_tests::commands;
use coracle_tests::subprocess::ChildGuard;
use coracle_tests::wait::eventually;

use super::TestCluster;

/// A running client program that is given all endpoints of a cluster, and the file that captures
/// its output.
struct ClientProgram {
    running: ChildGuard,
    output: PathBuf,
}

impl ClientProgram {
    fn start(cluster: &TestCluster, command: &mut Command) -> Result<ClientProgram> {
        let (file, output) = tempfile::NamedTempFile::new_in(&cluster.directory)?.keep()?;
        for name in ["ETCD_ENDPOINTS", "ETCDCTL_ENDPOINTS"] {
            command.env(name, cluster.field("/env/ETCD_ENDPOINTS"));
        }
        let running = ChildGuard(command.stdout(File::try_clone(&file)?).stderr(file).spawn()?);
        Ok(ClientProgram { running, output })
    }

    fn ctl(cluster: &TestCluster, line: &str) -> Result<ClientProgram> {
        ClientProgram::start(cluster, commands::coracle_ctl()?.args(line.split(' ')))
    }

    fn output(&self) -> Result<String> {
        Ok(fs::read_to_string(&self.output)?)
    }

    fn wait_for(&mut self, text: &str, count: usize) -> Result<()> {
        eventually(text, || {
            anyhow::ensure!(self.running.0.try_wait()?.is_none(), "exited: {}", self.output()?);
            Ok(self.output()?.matches(text).count() >= count)
        })
    }
}

#[test]
fn a_watch_and_a_lock_waiter_fail_over_from_an_isolated_member() -> Result<()> {
    let cluster = TestCluster::start(&[])?;
    let majority = |line| cluster.ctl("/direct_endpoints/1", line);
    majority("put job/holder x")?;
    majority("put key one")?;
    let mut watch = ClientProgram::ctl(&cluster, "watch key --rev=1")?;
    let mut waiter = ClientProgram::ctl(&cluster, "lock --ttl=600 job")?;
    watch.wait_for("one", 1)?;
    eventually("the waiter", || Ok(majority("get job/ --prefix")?.matches("job/").count() == 2))?;
    cluster.fault("isolate member-1")?;
    majority("put key two")?;
    majority("del job/holder")?;
    watch.wait_for("two", 1)?;
    waiter.wait_for("job/", 1)?;
    assert_eq!(watch.output()?, "PUT\nkey\none\nPUT\nkey\ntwo\n");
    // A one-shot command also avoids the isolated member.
    assert_eq!(cluster.ctl("/env/ETCD_ENDPOINTS", "put key three")?, "OK\n");
    Ok(())
}

mod long {
    use std::path::Path;
    use std::thread;
    use std::time::{Duration, Instant};

    use anyhow::ensure;
    use coracle_tests::programs;
    use tempfile::TempDir;

    use super::super::{coracle_test, stdout_on_success};
    use super::*;
    use crate::long::rust_clients::cargo;

    /// The faults that expire no lease and lose no event, so no command may exit during them.
    const SURVIVABLE_FAULTS: &str = "--faults=crash-leader,isolate-leader,add-latency,move-leader,\
                                     freeze-follower,disconnect-copy";
    /// These outlast any lease, so only commands without one survive them.
    const OUTAGES: &str = ",lose-quorum,cut-off-copy";

    /// Shell scripts that each run one long-running command. `$ctl` is `coracle ctl`.
    const SCRIPTS: [&str; 6] = [
        "$ctl put config/a 1; read=$($ctl get config/ --prefix -w fields | grep '^\"Revision') \
         && $ctl watch config/ --prefix --rev=$((${read##* } + 1))",
        "$ctl lock job",
        r#"$ctl lock job -- sh -c 'echo "coracle: holds job while $$"; exec sleep 1'"#,
        "$ctl elect scheduler copy-$CORACLE_COPY",
        "$ctl elect --listen scheduler",
        "id=$($ctl lease grant 10 | cut -d' ' -f2) \
         && $ctl put services/$CORACLE_COPY up --lease=$id && $ctl lease keep-alive $id",
    ];

    fn run_under_faults(faults: &str, program: &[&str]) -> Result<()> {
        let directory = TempDir::new()?;
        let mut flags = vec![faults, "--strict", "--copies=3", "--report="];
        // Without a job, no line can declare a holder.
        let has_no_job = |it: &&str| it.contains("$ctl") && !it.contains("coracle: holds");
        flags.extend(program.iter().any(has_no_job).then_some("--ignore=two-holders"));
        flags.push("--");
        let mut command = coracle_test(directory.path(), &[&flags, program].concat())?;
        // The commands must pass with their default timeouts.
        for (name, _) in commands::timeout_variables() {
            command.env_remove(name);
        }
        command.env("ctl", format!("{} ctl", fs::canonicalize(programs::coracle()?)?.display()));
        stdout_on_success(command.output()?)
            .map(drop)
            .map_err(|error| error.context(program.join(" ")))
    }

    fn in_parallel<T: Sync>(cases: &[T], test: impl Fn(&T) -> Result<()> + Sync) -> Result<()> {
        thread::scope(|scope| {
            let runs = Vec::from_iter(cases.iter().map(|case| scope.spawn(|| test(case))));
            let errors = runs.into_iter().filter_map(|run| run.join().expect("no panic").err());
            let errors = String::from_iter(errors.map(|error| format!("{error:#}\n")));
            ensure!(errors.is_empty(), "{errors}");
            Ok(())
        })
    }

    #[test]
    #[ignore = "needs --long"]
    fn commands_keep_running_through_survivable_faults() -> Result<()> {
        in_parallel(&SCRIPTS, |script| {
            let script = script.replace("sleep 1", "sleep 3600");
            let has_no_lease = script.contains("watch");
            let faults = [SURVIVABLE_FAULTS, if has_no_lease { OUTAGES } else { "" }].concat();
            run_under_faults(&faults, &["sh", "-c", &script])
        })
    }

    /// As in etcdctl, a command exits when its lease has expired or its watch revision is
    /// compacted, so the scripts restart it in a loop.
    #[test]
    #[ignore = "needs --long"]
    fn commands_in_a_restart_loop_tolerate_every_fault() -> Result<()> {
        in_parallel(&SCRIPTS, |script| {
            run_under_faults(
                "--faults",
                &["sh", "-c", &format!("while :; do {script}; sleep 0.5; done")],
            )
        })
    }

    /// Freezes or isolates a leader or a follower for a minute, in all four combinations. `step`
    /// must keep succeeding.
    fn with_a_faulty_member<State>(
        start: impl Fn(&TestCluster) -> Result<State> + Sync,
        step: impl Fn(&TestCluster, &mut State, usize) -> Result<()> + Sync,
    ) -> Result<()> {
        let cases = [("freeze", 1), ("freeze", 2), ("isolate", 1), ("isolate", 2)];
        in_parallel(&cases, |(fault, leader)| {
            let cluster = TestCluster::start(&[])?;
            cluster.fault(&format!("move-leader member-{leader}"))?;
            let mut state = start(&cluster)?;
            step(&cluster, &mut state, 1)?;
            cluster.fault(&format!("{fault} member-1"))?;
            let (began, mut count) = (Instant::now(), 1);
            while began.elapsed() < Duration::from_secs(60) {
                count += 1;
                step(&cluster, &mut state, count)?;
            }
            // Once the fault is healed, the member processes the requests that it still has queued.
            cluster.fault("heal")?;
            (count + 1..count + 10).try_for_each(|count| step(&cluster, &mut state, count))
        })
    }

    #[test]
    #[ignore = "needs --long"]
    fn locks_elections_and_watches_make_progress_with_a_faulty_member() -> Result<()> {
        let start = |cluster: &TestCluster| {
            let job = "flock -n \"$0\" sleep 0.2 && echo locked || echo twice";
            let contender = |script: &str| {
                let mut shell = Command::new("sh");
                shell.args(["-c", &format!("while :; do {script}; done"), "sh", job]);
                shell.arg(cluster.directory.path().join("held")).arg(programs::coracle()?);
                ClientProgram::start(cluster, &mut shell)
            };
            let lock = "\"$3\" ctl lock job -- sh -c \"$1\" \"$2\"";
            let elect = "timeout 3 \"$3\" ctl elect scheduler led";
            let contenders = [lock, lock, lock, elect, elect].map(contender);
            let contenders = contenders.into_iter().collect::<Result<Vec<_>>>()?;
            Ok((ClientProgram::ctl(cluster, "watch key --rev=1")?, contenders))
        };
        with_a_faulty_member(start, |cluster, (watch, contenders), count| {
            cluster.ctl("/direct_endpoints/2", "put key value")?;
            watch.wait_for("PUT", count)?;
            ensure!(watch.output()? == "PUT\nkey\nvalue\n".repeat(count));
            for (text, programs) in [("locked\n", &contenders[..3]), ("\nled\n", &contenders[3..])]
            {
                let all = || programs.iter().map(ClientProgram::output).collect::<Result<String>>();
                let before = all()?.matches(text).count();
                eventually(text, || Ok(all()?.matches(text).count() > before))?;
                ensure!(!all()?.contains("twice"), "a lock was held twice");
            }
            Ok(())
        })
    }

    #[test]
    #[ignore = "needs --long"]
    fn an_idle_watch_fails_over_after_a_compaction() -> Result<()> {
        let cluster = TestCluster::start(&[])?;
        let majority = |line: &str| cluster.ctl("/direct_endpoints/1", line);
        majority("put key one")?;
        let mut watch = ClientProgram::ctl(&cluster, "watch key --rev=1")?;
        watch.wait_for("one", 1)?;
        (0..3).try_for_each(|_| majority("put other value").map(drop))?;
        majority("compaction 5")?;
        // Wait for two progress notifications, which the watch needs but does not print.
        thread::sleep(Duration::from_secs(15));
        cluster.fault("freeze member-1")?;
        majority("put key two")?;
        watch.wait_for("two", 1)?;
        assert_eq!(watch.output()?, "PUT\nkey\none\nPUT\nkey\ntwo\n");
        Ok(())
    }

    #[test]
    #[ignore = "needs --long and protoc"]
    fn concurrency_crate_tolerates_every_fault_and_a_faulty_member() -> Result<()> {
        let mut build = cargo("build", Path::new("../clients/rust/concurrency"))?;
        stdout_on_success(build.args(["--example", "worker"]).output()?)?;
        let worker =
            fs::canonicalize(programs::scratch_dir()?.join("client-smoke/debug/examples/worker"))?;
        run_under_faults("--faults", &[&worker.to_string_lossy()])?;
        let start = |cluster: &TestCluster| {
            (0..3).map(|_| ClientProgram::start(cluster, &mut Command::new(&worker))).collect()
        };
        with_a_faulty_member(start, |_, workers: &mut Vec<ClientProgram>, _| {
            for (worker, text) in
                (0..3).flat_map(|it| ["locked", "led\n", "observed"].map(|text| (it, text)))
            {
                let before = workers[worker].output()?.matches(text).count();
                workers[worker].wait_for(text, before + 1)?;
            }
            Ok(())
        })
    }
}
