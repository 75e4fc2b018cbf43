//! Compares `etcdctl` and `coracle ctl`: each runs the same command lines against a new etcd and a
//! new Coracle, and the outputs must be equal. Values that vary between runs are masked first.
//!
//! ```text
//!                 etcd              Coracle
//! etcdctl 3.5   the reference     our server, their client
//! coracle ctl   our client        both ours
//! ```
//!
//! Every combination of program and server runs the same command lines; the two mixed combinations
//! run only in long test runs (`is_long`). Every difference from the reference is reported, unless
//! [`known_differences`] lists it; known differences are removed before the comparison.
//! [`crate::conformance`] also runs command lines on two servers, among its other operations.

pub mod generate;
pub(crate) mod known_differences;
pub mod matrix;
mod protobuf;
pub(crate) mod v35_output;

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Output, Stdio};

use anyhow::{Context, Result, ensure};

use crate::cluster::{Cluster, ServerKind, wait_for_membership_change};
use crate::commands;
use crate::programs::{self, EtcdctlRelease};
use crate::scale::is_long;
use crate::transcript::masks::Masks;
pub use protobuf::Reply;

/// The CLI that runs a command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    Etcdctl,
    Coracle,
}

/// One command line. The placeholder `<lease1>` stands for the id of the first captured lease,
/// `<member>` for the member's id, and `<added>` for the id of the added member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Line {
    pub args: Vec<Vec<u8>>,
    /// The command's standard input.
    pub input: Vec<u8>,
    /// Environment variables of the command.
    pub env_vars: Vec<(&'static str, &'static str)>,
    /// The type of message that the command prints with `-w protobuf`.
    pub reply: Option<Reply>,
    /// The object that the command creates and later lines refer to.
    pub captures: Option<Capture>,
}

/// An object that later lines refer to by a placeholder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capture {
    Lease,
    AddedMember,
}

impl Line {
    /// Splits `words` into arguments at single spaces; `''` stands for an empty argument.
    pub fn new(words: &str) -> Line {
        let args = words.split(' ').map(|word| word.replace("''", "").into_bytes()).collect();
        Line { args, ..Line::default() }
    }

    /// The first argument, which is normally the command's name.
    pub fn command(&self) -> String {
        self.args.first().map(|word| String::from_utf8_lossy(word).into_owned()).unwrap_or_default()
    }

    /// The line approximately as a user would type it.
    pub fn display(&self) -> String {
        let words: Vec<_> = self.args.iter().map(|word| word.escape_ascii().to_string()).collect();
        let input = String::from_utf8_lossy(&self.input).replace('\n', "⏎");
        format!("{} < {input}", words.join(" "))
    }
}

/// Runs command lines against one server and masks their output.
pub struct Shell {
    dir: PathBuf,
    endpoint: String,
    masks: Masks,
    member_id: String,
    added_member_id: String,
    leases: Vec<String>,
}

impl Shell {
    /// A shell for the first member of `cluster`.
    pub fn new(cluster: &Cluster) -> Result<Shell> {
        let known = vec![
            (cluster.dir().display().to_string(), "<tmp>".to_owned()),
            (cluster.client_address(0), "<client>".to_owned()),
            (cluster.peer_address(0), "<peer>".to_owned()),
        ];
        let (member_id, added_member_id, leases) = (String::new(), String::new(), Vec::new());
        let (dir, endpoint) = (cluster.dir().to_owned(), cluster.client_address(0));
        let masks = Masks::new(known)?;
        let mut shell = Shell { dir, endpoint, masks, member_id, added_member_id, leases };
        let listed = shell.output(Program::Etcdctl, &Line::new("member list"))?;
        let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
        shell.member_id = listed.split(',').next().context("a member")?.to_owned();
        Ok(shell)
    }

    /// Runs a line; returns its masked stdout, its stderr and its exit code.
    pub fn run(&mut self, program: Program, line: &Line) -> Result<Vec<String>> {
        if line.args.iter().any(|word| word == b"member") {
            wait_for_membership_change(&self.endpoint)?;
        }
        let output = self.output(program, line)?;
        match line.captures {
            Some(Capture::Lease) if output.status.success() => {
                self.leases.push(granted_lease_id(&output.stdout)?);
            }
            Some(Capture::AddedMember) => self.added_member_id = self.unstarted_member(program)?,
            _ => {}
        }
        let is_protobuf = line.args.iter().any(|word| word == b"protobuf");
        let mut lines = match line.reply {
            Some(reply) if is_protobuf && output.status.success() => {
                reply.decode_to_lines(&output.stdout)
            }
            _ => escaped_lines(&output.stdout),
        };
        // Log lines of etcdctl's client library are left out.
        let stderr = escaped_lines(&output.stderr).into_iter();
        lines.extend(stderr.filter(|line| !line.starts_with("{\"level\":")));
        lines.push(format!("exit {}", output.status.code().unwrap_or(-1)));
        let is_hex = line.args.iter().any(|word| word == b"--hex");
        match program {
            Program::Etcdctl => lines.retain(|line| line != v35_output::ZERO_REVISION),
            Program::Coracle => lines = v35_output::convert(&lines, is_hex),
        }
        Ok(self.masks.apply(&known_differences::normalise(lines)))
    }

    /// Registers a lease that another client granted, so that later command lines can refer to it.
    pub fn register_lease(&mut self, id: i64) {
        self.leases.push(format!("{id:x}"));
    }

    /// The most recently captured or registered lease.
    pub fn last_lease(&self) -> Option<i64> {
        self.leases.last().and_then(|id| i64::from_str_radix(id, 16).ok())
    }

    /// The id of the member that was added and has not been started.
    fn unstarted_member(&self, program: Program) -> Result<String> {
        let listed = self.output(program, &Line::new("member list"))?;
        let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
        let added = listed.lines().find(|line| line.contains(", unstarted,"));
        let id = added.and_then(|line| line.split(',').next()).context("no member was added")?;
        Ok(id.to_owned())
    }

    fn output(&self, program: Program, line: &Line) -> Result<Output> {
        let mut command = match program {
            Program::Etcdctl => commands::isolated(programs::etcdctl(EtcdctlRelease::V35)?),
            Program::Coracle => {
                let mut command = commands::isolated(programs::coracle()?);
                // All messages match etcdctl's only when the binary is invoked under this name.
                command.arg0("etcdctl");
                command
            }
        };
        let mut child = command
            .env("ETCDCTL_API", "3")
            .env("ETCDCTL_ENDPOINTS", &self.endpoint)
            .envs(commands::timeout_variables())
            .envs(line.env_vars.iter().copied())
            .args(line.args.iter().map(|word| self.resolve_placeholders(word)))
            .args(
                known_differences::confirmation(&line.args).filter(|_| program == Program::Coracle),
            )
            .current_dir(&self.dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("starting a command")?;
        let mut stdin = child.stdin.take().context("its input is a pipe")?;
        // A command that fails early does not read its input.
        let _ = stdin.write_all(&line.input);
        drop(stdin);
        Ok(child.wait_with_output()?)
    }

    /// Replaces the placeholders in an argument with this server's ids.
    fn resolve_placeholders(&self, word: &[u8]) -> OsString {
        let Ok(text) = std::str::from_utf8(word) else { return OsString::from_vec(word.to_vec()) };
        let mut text =
            text.replace("<member>", &self.member_id).replace("<added>", &self.added_member_id);
        if text.contains("<lease") {
            for (index, lease) in self.leases.iter().enumerate() {
                text = text.replace(&format!("<lease{}>", index + 1), lease);
            }
        }
        text.into()
    }
}

/// The id in the output of `lease grant`.
fn granted_lease_id(stdout: &[u8]) -> Result<String> {
    let text = String::from_utf8_lossy(stdout);
    let id = text.split_whitespace().nth(1).context("an id is the second word")?;
    ensure!(u64::from_str_radix(id, 16).is_ok(), "{text:?} has no id");
    Ok(id.to_owned())
}

/// Splits the output into lines and escapes all bytes but printable ASCII.
fn escaped_lines(bytes: &[u8]) -> Vec<String> {
    let mut text = String::new();
    for byte in bytes {
        match byte {
            b'\n' | b'\t' | b' '..=b'~' => text.push(char::from(*byte)),
            other => text.push_str(&format!("\\x{other:02x}")),
        }
    }
    let mut lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
    // Marks output whose last line does not end with a line break.
    match lines.last().is_some_and(String::is_empty) {
        true => drop(lines.pop()),
        false => lines.push("(no end of line)".to_owned()),
    }
    lines
}

/// The four pairs of server and program; the first is the reference.
const PAIRS: [(ServerKind, Program); 4] = [
    (ServerKind::Etcd, Program::Etcdctl),
    (ServerKind::Coracle, Program::Coracle),
    (ServerKind::Etcd, Program::Coracle),
    (ServerKind::Coracle, Program::Etcdctl),
];

/// Runs all command lines on the first two `PAIRS`, or on all four in a long test run. The error
/// lists every difference.
pub fn compare(lines: &[Line]) -> Result<()> {
    let pairs = if is_long() { &PAIRS[..] } else { &PAIRS[..2] };
    let mut outputs: Vec<_> = std::thread::scope(|scope| {
        let runs = pairs.iter().map(|&(kind, program)| {
            scope.spawn(move || -> Result<Vec<Vec<String>>> {
                let cluster = Cluster::start(kind, 1)?;
                let mut shell = Shell::new(&cluster)?;
                let run = |line: &Line| {
                    let context = || {
                        format!(
                            "{kind:?}, {program:?}: {}\n{}",
                            line.display(),
                            cluster.log_tails()
                        )
                    };
                    shell.run(program, line).with_context(context)
                };
                lines.iter().map(run).collect()
            })
        });
        Vec::from_iter(runs).into_iter().map(|run| run.join().expect("no panic")).collect()
    });
    let reference = outputs.remove(0)?;
    let mut differences = Vec::new();
    for (pair, output) in pairs[1..].iter().zip(outputs) {
        for ((line, expected), actual) in lines.iter().zip(&reference).zip(output?) {
            // Where etcdctl itself crashes there is nothing to compare.
            if *expected != actual && !expected.iter().any(|line| line.starts_with("panic: ")) {
                let display = line.display();
                differences.push(format!(
                    "{pair:?}: {display}\n  - {}\n  + {}",
                    expected.join("\n  - "),
                    actual.join("\n  + ")
                ));
            }
        }
    }
    ensure!(differences.is_empty(), "{} differ:\n{}", differences.len(), differences.join("\n"));
    Ok(())
}
