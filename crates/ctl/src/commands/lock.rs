//! `lock`: holds a named lock until a signal, or for as long as a program runs.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};

use super::failover::Cluster;
use super::renewal::{PER_TTL, Validity};
use super::session::{Ended, Place, Session, Turn, canceled};
use super::{Context, Exit, Failure};
use crate::args::{Command, Flag, Kind};
use crate::environment::{JobDeadline, JobEnd};
use crate::format::Output;
use crate::go::{exit_text, format_duration, quote};

pub(super) const COMMAND: Command = Command {
    name: "lock",
    usage: "<lockname> [exec-command arg1 arg2 ...]",
    short: "Acquires a named lock",
    long: "",
    flags: &FLAGS,
    subcommands: &[],
    run: Some(|context| Box::pin(lock(context))),
};

static FLAGS: [Flag; 4] = [
    Flag::switch("no-wait", "exit with code 75 if the lock is held (not in etcd)"),
    Flag::switch(
        "stop-on-loss",
        "stop the command and its children before the lease can expire, and exit with code 76 \
         (not in etcd)",
    ),
    Flag::new("ttl", Kind::Int64, "10", "timeout for session"),
    Flag::new(
        "wait-timeout",
        Kind::Duration,
        "0s",
        "exit with code 75 if the lock is still held after this time; 0 waits forever \
         (not in etcd)",
    ),
];

/// The shares of the TTL without a keep-alive, in percent, after which a program gets `SIGTERM`,
/// and after which it gets `SIGKILL` or the user gets a warning. The rest allows for clock drift
/// and scheduling delays.
const TERMINATE_AT: u32 = 70;
const KILL_AT: u32 = 90;
/// More keep-alives let a program outlast an outage of 60 % of the TTL, instead of 37 %.
const PER_TTL_OF_JOB: u32 = 10;
/// The time between `SIGTERM` and `SIGKILL` once the lock is lost, when a successor may be running.
const GRACE_AFTER_LOSS: Duration = Duration::from_secs(1);

async fn lock(context: &Context<'_>) -> Result<(), Failure> {
    let [name, command @ ..] = context.arguments() else {
        return Err(Failure::arguments(
            "lock takes a lock name argument and an optional command to execute",
        ));
    };
    if context.parsed.is_on("stop-on-loss") && command.is_empty() {
        return Err(Failure::arguments("--stop-on-loss needs a command after the lock's name"));
    }
    let patience = patience(context)?;
    let cluster = match patience {
        Some(_) => Cluster::connect(context).await?,
        None => Cluster::wait_for(context).await?,
    };
    let per_ttl = if context.parsed.is_on("stop-on-loss") { PER_TTL_OF_JOB } else { PER_TTL };
    let mut session = Session::begin(&cluster, context.parsed.int64("ttl"), per_ttl).await?;
    let place = session.queue_up(name, b"").await?;
    let failure = match session.run(place.wait(patience)).await {
        Ended::Done(Ok(Turn::Ours(owned))) if command.is_empty() => {
            context.show(&Output::Get(owned))?;
            return match session.run(pending::<()>()).await {
                Ended::Expired | Ended::Overdue => {
                    Err(Failure::new(Exit::Error, "session expired"))
                }
                _ => Ok(place.leave().await?),
            };
        }
        Ended::Done(Ok(Turn::Ours(owned))) => {
            let revision = owned.header.unwrap_or_default().revision;
            let holder = Holder { context, name, session, place, revision };
            return holder.execute(command).await;
        }
        Ended::Done(Ok(Turn::KeyDeleted)) | Ended::Expired | Ended::Overdue => {
            return Err(Failure::new(Exit::Error, "mutex: session is expired"));
        }
        // Leave the queue, so that later waiters are not blocked.
        Ended::Signalled => {
            place.leave().await?;
            return Err(canceled());
        }
        Ended::Done(Ok(Turn::TimedOut)) => held(name, patience.unwrap_or_default()),
        Ended::Done(Err(failure)) => failure,
    };
    place.abandon().await;
    Err(failure)
}

/// How long to wait for a lock that is held; `None` for no limit.
fn patience(context: &Context<'_>) -> Result<Option<Duration>, Failure> {
    let timeout = context.parsed.duration("wait-timeout");
    match (context.parsed.is_on("no-wait"), timeout.is_zero()) {
        (true, true) => Ok(Some(Duration::ZERO)),
        (true, false) => {
            Err(Failure::arguments("--no-wait and --wait-timeout cannot be used together"))
        }
        (false, is_unlimited) => Ok((!is_unlimited).then_some(timeout)),
    }
}

fn held(name: &[u8], waited: Duration) -> Failure {
    let message = match waited {
        Duration::ZERO => format!("lock {} is held by another client", quote(name)),
        _ => format!("lock {} is still held after {}", quote(name), format_duration(waited)),
    };
    Failure::new(Exit::LockHeld, message)
}

/// A session that has acquired the lock.
struct Holder<'a> {
    context: &'a Context<'a>,
    name: &'a [u8],
    session: Session<'a>,
    place: Place<'a>,
    /// The revision at which the lock was seen to be ours.
    revision: i64,
}

/// Why a holder cannot rely on its lock any more.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    /// The lease or the key is gone.
    Confirmed,
    /// No keep-alive has succeeded. The lease may still exist, for example after quorum loss.
    Possible,
}

impl Holder<'_> {
    /// Runs the program and releases the lock when it has exited; returns the program's exit code.
    async fn execute(mut self, command: &[Vec<u8>]) -> Result<(), Failure> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let command: Vec<_> = command.iter().map(|word| text(word)).collect();
        let variables = [
            ("ETCD_LOCK_KEY".to_owned(), text(&self.place.key)),
            ("ETCD_LOCK_REV".to_owned(), self.revision.to_string()),
        ];
        let exited = match self.context.parsed.is_on("stop-on-loss") {
            true => self.run_until_loss(&command, &variables).await?,
            false => self.run_to_completion(&command, &variables).await,
        };
        let released = self.place.leave().await;
        match exited {
            Ok(0) => Ok(released?),
            // Go reports -1 as the exit code of a program that a signal ended.
            Ok(code) => Err(Failure::new(Exit::Program(code.max(-1)), exit_text(code))),
            Err(error) => Err(Failure::new(Exit::Error, error)),
        }
    }

    /// Runs the program whatever happens to the lock, and warns once. Signals are left for the
    /// program to handle.
    async fn run_to_completion(
        &mut self,
        command: &[String],
        variables: &[(String, String)],
    ) -> Result<i32, String> {
        let mut program = self.context.environment.execute(command, variables);
        let mut deleted = pin!(self.place.deleted(self.revision + 1));
        let loss = loop {
            match self.session.step(KILL_AT, select(&mut program, &mut deleted)).await {
                Some(Ended::Done(Either::Left((exited, _)))) => return exited,
                Some(Ended::Done(Either::Right(_)) | Ended::Expired) => break Loss::Confirmed,
                Some(Ended::Overdue) => break Loss::Possible,
                Some(Ended::Signalled) | None => {}
            }
        };
        self.context.complain(&format!(
            "Warning: {}; the command keeps running (--stop-on-loss would stop it)",
            self.describe(loss)
        ));
        loop {
            if let Ended::Done(exited) = self.session.run(&mut program).await {
                return exited;
            }
        }
    }

    /// Runs the program under a deadline that each keep-alive extends. The host enforces it, even
    /// if this process is stopped or killed. The outer error is the loss of the lock.
    async fn run_until_loss(
        &mut self,
        command: &[String],
        variables: &[(String, String)],
    ) -> Result<Result<i32, String>, Failure> {
        let environment = self.context.environment;
        // After an outage, the lock may be acquired shortly before the next keep-alive succeeds.
        while environment.now() >= self.session.validity().at_percent(TERMINATE_AT) {
            match self.session.step(100, pending::<()>()).await {
                Some(Ended::Signalled) => return Ok(Err("context canceled".to_owned())),
                Some(_) => return Err(Failure::new(Exit::Error, "mutex: session is expired")),
                None => {}
            }
        }
        let mut deadline = deadline_of(self.session.validity());
        let mut job = match environment.start_job(command, variables, deadline) {
            Ok(job) => job,
            Err(error) => return Ok(Err(error)),
        };
        let mut deleted = pin!(self.place.deleted(self.revision + 1));
        let mut loss = None;
        let end = loop {
            let step = match loss {
                Some(Loss::Confirmed) => break job.end.await,
                _ => self.session.step(TERMINATE_AT, select(&mut job.end, &mut deleted)).await,
            };
            let next = match step {
                Some(Ended::Done(Either::Left((end, _)))) => break end,
                Some(Ended::Done(Either::Right(_)) | Ended::Expired) => Loss::Confirmed,
                Some(Ended::Overdue) => Loss::Possible,
                Some(Ended::Signalled) => continue,
                None if loss.is_some() => continue,
                None => {
                    deadline = deadline_of(self.session.validity());
                    (job.set_deadline)(deadline);
                    continue;
                }
            };
            let now = environment.now();
            let kill = match next {
                Loss::Confirmed => deadline.kill.min(now + GRACE_AFTER_LOSS),
                Loss::Possible => deadline.kill,
            };
            (job.set_deadline)(JobDeadline { terminate: now, kill });
            if loss.replace(next).is_none() {
                let warning = format!("Warning: {}; stopping the command", self.describe(next));
                self.context.complain(&warning);
            }
        };
        let reason = match (end, loss) {
            // It has exited before the deadline, so it has had the lock for its whole run.
            (JobEnd::Exited(code), None | Some(Loss::Possible)) => return Ok(Ok(code)),
            (JobEnd::Failed(error), _) => return Ok(Err(error)),
            // The key stays, so that the next holder starts as late as possible.
            (JobEnd::Survived(cause), _) => {
                let message = format!("could not stop the command: {cause}");
                return Err(Failure::new(Exit::LockLost, message));
            }
            (_, Some(Loss::Confirmed)) => "the lock was lost",
            (JobEnd::Stopped, _) => "the lease was not renewed in time",
        };
        if loss != Some(Loss::Confirmed) {
            self.place.abandon().await;
        }
        let message = format!("the command was stopped, because {reason}");
        Err(Failure::new(Exit::LockLost, message))
    }

    fn describe(&self, loss: Loss) -> String {
        let name = quote(self.name);
        match loss {
            Loss::Confirmed => format!("lock {name} is lost: its lease or its key is gone"),
            Loss::Possible => {
                let silence = self.context.environment.now() - self.session.validity().since;
                format!(
                    "lock {name} may be lost: no keep-alive has succeeded for {:.1}s ({})",
                    silence.as_secs_f64(),
                    self.session.cluster.failure()
                )
            }
        }
    }
}

fn deadline_of(validity: Validity) -> JobDeadline {
    JobDeadline { terminate: validity.at_percent(TERMINATE_AT), kill: validity.at_percent(KILL_AT) }
}
