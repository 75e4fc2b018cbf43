//! Tests `coracle ctl lock NAME COMMAND` in a pseudoterminal.

use std::time::Instant;
use std::{env, thread};

use coracle_tests::subprocess::attach_terminal;
use coracle_tests::wait::DEADLINE;

use super::*;

const CTRL_C: &[u8] = b"\x03";
const CTRL_Z: &[u8] = b"\x1a";

/// A shell in its own terminal and directory. `$CORACLE` is the program under test.
struct Shell {
    _running: ChildGuard,
    keyboard: File,
    directory: TempDir,
}

impl Shell {
    fn start(cluster: &Cluster, arguments: &[&str]) -> Result<Shell> {
        let directory = TempDir::new()?;
        let mut shell = commands::isolated("sh");
        shell.args(arguments).current_dir(&directory).env("CORACLE", programs::coracle()?);
        shell.env("ETCDCTL_ENDPOINTS", cluster.endpoints()).envs(commands::timeout_variables());
        let keyboard = attach_terminal(&mut shell)?;
        Ok(Shell { _running: ChildGuard(shell.spawn()?), keyboard, directory })
    }

    /// Waits until the file `name` has a complete line, and returns it.
    fn line_in(&self, name: &str) -> Result<String> {
        eventually(name, || {
            let text = fs::read_to_string(self.directory.path().join(name)).unwrap_or_default();
            Ok(text.strip_suffix('\n').map(str::to_owned))
        })
    }
}

#[test]
fn a_job_keeps_its_terminal() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let script = "echo $$ >pid; read line; echo $line >stdin
        read line </dev/tty; sleep 600 & trap \"$1 $!; exit 130\" INT; echo $line >tty; wait";
    // Only a job that is never stopped must kill its own child.
    for (flag, cleanup) in [("", "true"), ("--stop-on-loss=false", "kill")] {
        let mut shell = Shell::start(&cluster, &["-i"])?;
        fs::write(shell.directory.path().join("job"), script)?;
        writeln!(shell.keyboard, "\"$CORACLE\" ctl lock {flag} --ttl=600 job sh job {cleanup}")?;
        let stat = format!("/proc/{}/stat", shell.line_in("pid")?);
        let is_suspended = || Ok(fs::read_to_string(&stat)?.contains(") T "));
        shell.keyboard.write_all(b"one\n")?;
        assert_eq!(shell.line_in("stdin")?, "one");

        shell.keyboard.write_all(CTRL_Z)?;
        eventually("the suspension", is_suspended)?;
        shell.keyboard.write_all(b"fg; echo $? >code\n")?;
        eventually("the resumption", || Ok(!is_suspended()?))?;
        shell.keyboard.write_all(b"two\n")?;
        assert_eq!(shell.line_in("tty")?, "two");

        shell.keyboard.write_all(CTRL_C)?;
        assert_eq!(shell.line_in("code")?, "130");
        assert_eq!(ctl_ok(&cluster.endpoints(), "get job/ --prefix")?, "");
    }
    Ok(())
}

#[test]
fn a_script_gets_the_terminal_back_from_a_killed_interactive_shell() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let script = r#""$CORACLE" ctl lock --ttl=600 job -- sh -i; echo $? >code
        read line; echo $line >stdin"#;
    let mut shell = Shell::start(&cluster, &["-c", script])?;
    shell.keyboard.write_all(b"trap '' TERM; echo $$ >pid\n")?;
    let pid = shell.line_in("pid")?;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    assert_eq!(stat.split(' ').nth(7), Some(&*pid), "the job's own group has the terminal");

    ctl_ok(&cluster.endpoints(), "del job/ --prefix")?;
    assert_eq!(shell.line_in("code")?, "76");
    shell.keyboard.write_all(b"mine\n")?;
    assert_eq!(shell.line_in("stdin")?, "mine");
    Ok(())
}

/// Returns the first child of `parent` as soon as it exists. `eventually` pauses for longer than a
/// process takes to start.
fn first_child(parent: u32) -> Result<u32> {
    let start = Instant::now();
    loop {
        let children = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"))?;
        if let Some(child) = children.split_whitespace().next() {
            return Ok(child.parse()?);
        }
        ensure!(start.elapsed() < DEADLINE, "process {parent} has started no child");
        thread::yield_now();
    }
}

#[test]
fn ctrl_c_cancels_a_job_while_its_supervisor_or_its_command_is_starting() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let endpoints = &cluster.endpoints();
    // A long search prolongs the time between the command's `fork` and its `exec`.
    let path = "/dev:".repeat(20_000) + &env::var("PATH")?;
    for depth in [1, 2] {
        let mut lock = ctl(endpoints, "lock --ttl=600 job sleep 600")?;
        let mut keyboard = attach_terminal(lock.env("PATH", &path))?;
        let mut lock = ChildGuard(lock.spawn()?);
        (0..depth).try_fold(lock.0.id(), |parent, _| first_child(parent))?;
        keyboard.write_all(CTRL_C)?;
        let status = eventually("the exit of lock", || Ok(lock.0.try_wait()?))?;
        assert_eq!(status.signal(), Some(Signal::INT.as_raw()), "depth {depth}: {status}");
        assert_eq!(ctl_ok(endpoints, "get job/ --prefix")?, "");
    }
    Ok(())
}
