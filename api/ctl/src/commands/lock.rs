//! `lock`: holds a named lock until a signal, or for as long as a program runs.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use coracle_api::go::{format_duration, format_exit_status, quote};
use futures_util::FutureExt;
use futures_util::future::{Either, select};

use super::failover::FailoverClient;
use super::renewal::{LeaseValidity, RENEWALS_PER_TTL};
use super::session::{
    Acquisition, Dequeued, QueueEntry, Session, SessionEvent, WaitOutcome, canceled_error,
};
use super::{Command, Context, ExitStatus, Failure};
use crate::args::{Flag, FlagKind};
use crate::environment::{JobDeadline, JobOutcome, Program};
use crate::invocation::Invocation;

pub(super) const COMMAND: Command = Command::new("lock", "Acquires a named lock")
    .usage("<lockname> [exec-command arg1 arg2 ...]")
    .flags(&FLAGS)
    .run(|context| Box::pin(lock(context)));

static FLAGS: [Flag; 4] = [
    Flag::switch("no-wait", "exit with code 75 if the lock is held (not in etcd)"),
    Flag::new(
        "stop-on-loss",
        FlagKind::Bool,
        "true",
        "stop the command and its children before the lease can expire, and exit with code 76 \
         (not in etcd)",
    ),
    Flag::new(
        "ttl",
        FlagKind::Int64,
        "10",
        "timeout for session; the default with a command is 30",
    ),
    Flag::new(
        "wait-timeout",
        FlagKind::Duration,
        "0s",
        "exit with code 75 if the lock is still held after this time; 0 waits forever \
         (not in etcd)",
    ),
];

/// Deadlines as percentages of the TTL since the last successful keep-alive. At the first, the
/// program receives `SIGTERM`; at the second, it receives `SIGKILL` or the user gets a warning. The
/// rest of the TTL allows for clock drift and scheduling delays.
const TERMINATE_PERCENT: u32 = 70;
const KILL_PERCENT: u32 = 90;
/// The default TTL with a program, in seconds. It lets the program outlast several elections.
const JOB_TTL: i64 = 30;
/// Keep-alives per TTL with a program. The higher rate lets a program outlast an outage of
/// 60 % of the TTL, instead of 37 %.
const JOB_RENEWALS_PER_TTL: u32 = 10;
/// The time between `SIGTERM` and `SIGKILL` once the lock is lost. It is short because the next
/// holder may already be running.
const GRACE_AFTER_LOSS: Duration = Duration::from_secs(1);
const KILLED_BY_SIGINT: i32 = -2;

async fn lock(context: &Context<'_>) -> Result<(), Failure> {
    let [name, command @ ..] = context.arguments() else {
        return Err(Failure::arguments(
            "lock takes a lock name argument and an optional command to execute",
        ));
    };
    if context.parsed.is_set("stop-on-loss") && command.is_empty() {
        return Err(Failure::arguments("--stop-on-loss needs a command after the lock's name"));
    }
    let max_wait = parse_wait_timeout(context)?;
    let cluster = match max_wait {
        Some(_) => FailoverClient::connect(context).await?,
        None => FailoverClient::wait_for_member(context).await?,
    };
    let mut session = match (command, context.parsed.int64("ttl")) {
        ([], ttl) => Session::start(&cluster, ttl, RENEWALS_PER_TTL),
        (_, ttl) if context.parsed.is_set("ttl") => {
            Session::start(&cluster, ttl, JOB_RENEWALS_PER_TTL)
        }
        _ => Session::start(&cluster, JOB_TTL, JOB_RENEWALS_PER_TTL),
    }
    .await?;
    let entry = session.enqueue(name, b"").await?;
    let event = match session.run(entry.wait(max_wait)).await {
        // A program that starts after the signal would never receive it.
        SessionEvent::Done(Ok(WaitOutcome::Acquired(_)))
            if !command.is_empty() && session.take_signal() =>
        {
            SessionEvent::Signalled
        }
        event => event,
    };
    let failure = match event {
        SessionEvent::Done(Ok(WaitOutcome::Acquired(acquisition))) if command.is_empty() => {
            return session.hold(&entry, acquisition, Failure::error("session expired")).await;
        }
        SessionEvent::Done(Ok(WaitOutcome::Acquired(acquisition))) => {
            let holder = LockHolder { context, name, session, entry, acquisition };
            return holder.execute(command).await;
        }
        SessionEvent::Done(Ok(WaitOutcome::KeyDeleted))
        | SessionEvent::Expired
        | SessionEvent::Overdue => {
            return Err(Failure::error("mutex: session is expired"));
        }
        // Leave the queue, so that later waiters are not blocked.
        SessionEvent::Signalled => {
            entry.dequeue().await?;
            return Err(canceled_error());
        }
        SessionEvent::Done(Ok(WaitOutcome::TimedOut)) => {
            lock_held_failure(name, max_wait.unwrap_or_default())
        }
        SessionEvent::Done(Err(failure)) => failure,
    };
    entry.dequeue_best_effort().await;
    Err(failure)
}

/// How long to wait for a lock that is held; `None` for no limit.
fn parse_wait_timeout(context: &Context<'_>) -> Result<Option<Duration>, Failure> {
    let timeout = context.parsed.duration("wait-timeout");
    match (context.parsed.is_enabled("no-wait"), timeout.is_zero()) {
        (true, true) => Ok(Some(Duration::ZERO)),
        (true, false) => {
            Err(Failure::arguments("--no-wait and --wait-timeout cannot be used together"))
        }
        (false, is_unlimited) => Ok((!is_unlimited).then_some(timeout)),
    }
}

fn lock_held_failure(name: &[u8], waited: Duration) -> Failure {
    let message = match waited {
        Duration::ZERO => format!("lock {} is held by another client", quote(name)),
        _ => format!("lock {} is still held after {}", quote(name), format_duration(waited)),
    };
    Failure::new(ExitStatus::LockHeld, message)
}

/// A session that holds the lock.
struct LockHolder<'a> {
    context: &'a Context<'a>,
    name: &'a [u8],
    session: Session<'a>,
    entry: QueueEntry<'a>,
    acquisition: Acquisition,
}

/// Why a holder cannot rely on its lock any more.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LockLoss {
    /// The lease has expired or was revoked, or the lock key was deleted.
    Confirmed,
    /// No keep-alive has succeeded. The lease may still exist, for example after quorum loss.
    Possible,
}

impl LockHolder<'_> {
    /// Runs the program and releases the lock when it has exited; returns the program's exit code.
    async fn execute(mut self, command: &[Vec<u8>]) -> Result<(), Failure> {
        let number = |number: i64| number.to_string().into_bytes();
        let variables = vec![
            ("ETCD_LOCK_KEY", self.entry.key.clone()),
            // etcdctl passes the current revision, which can exceed the token of the next holder.
            ("ETCD_LOCK_REV", number(self.acquisition.revision)),
            ("ETCD_LOCK_TOKEN", number(self.entry.revision)),
        ];
        let program = Program { words: command.to_vec(), variables };
        let exited = match self.context.parsed.is_enabled("stop-on-loss") {
            true => self.run_until_loss(program).await?,
            false => self.run_to_completion(program).await?,
        };
        let released = self.entry.dequeue().await;
        // A shell continues its script after Ctrl-C unless the foreground process dies of it.
        let environment = self.context.environment;
        if exited == Ok(KILLED_BY_SIGINT)
            && environment.invocation() == Invocation::Coracle
            && environment.interrupted().now_or_never().is_some()
        {
            environment.on_unhandled_interrupt();
        }
        match exited {
            Ok(0) => match released? {
                Dequeued::Released => Ok(()),
                Dequeued::AlreadyGone => Err(finished_without_lock()),
            },
            // Go reports -1 as the exit code of a program that was killed by a signal.
            Ok(code) => {
                Err(Failure::new(ExitStatus::Program(code.max(-1)), format_exit_status(code)))
            }
            Err(error) => Err(Failure::error(error)),
        }
    }

    /// Runs the program to completion even if the lock is lost, in which case it warns once.
    /// The outer error reports the loss of the lock.
    async fn run_to_completion(
        &mut self,
        program: Program,
    ) -> Result<Result<i32, String>, Failure> {
        let job = match self.context.environment.start_job(program, JobDeadline::NEVER) {
            Ok(job) => job,
            Err(error) => return Ok(Err(error)),
        };
        let mut program = job.outcome.map(|outcome| match outcome {
            JobOutcome::Exited(code) => Ok(code),
            JobOutcome::Failed(error) | JobOutcome::Survived(error) => Err(error),
            JobOutcome::Stopped => Err("the command was stopped".to_owned()),
        });
        let mut deleted = pin!(self.entry.wait_for_deletion(self.acquisition.next_revision()));
        let mut loss = loop {
            match self.session.step(KILL_PERCENT, select(&mut program, &mut deleted)).await {
                Some(SessionEvent::Done(Either::Left((exited, _)))) => return Ok(exited),
                Some(SessionEvent::Done(Either::Right(_)) | SessionEvent::Expired) => {
                    break LockLoss::Confirmed;
                }
                Some(SessionEvent::Overdue) => break LockLoss::Possible,
                Some(SessionEvent::Signalled) | None => {}
            }
        };
        self.context
            .eprint(&format!("Warning: {}; the command keeps running", self.describe(loss)));
        loop {
            match self.session.run(&mut program).await {
                SessionEvent::Done(Ok(0)) if loss == LockLoss::Confirmed => {
                    return Err(finished_without_lock());
                }
                SessionEvent::Done(exited) => return Ok(exited),
                SessionEvent::Expired => loss = LockLoss::Confirmed,
                SessionEvent::Signalled | SessionEvent::Overdue => {}
            }
        }
    }

    /// Runs the program under a deadline that each keep-alive extends. The host enforces the
    /// deadline even if this process is stopped or killed. The outer error reports the loss of the
    /// lock.
    async fn run_until_loss(&mut self, program: Program) -> Result<Result<i32, String>, Failure> {
        let environment = self.context.environment;
        // After an outage, the lock may be acquired when the deadline has already passed, so wait
        // for a keep-alive before starting the program.
        while environment.now() >= self.session.validity().at_percent(TERMINATE_PERCENT) {
            match self.session.step(100, pending::<()>()).await {
                Some(SessionEvent::Signalled) => return Ok(Err("context canceled".to_owned())),
                Some(_) => {
                    return Err(Failure::error("mutex: session is expired"));
                }
                None => {}
            }
        }
        let mut deadline = job_deadline(self.session.validity());
        let mut job = match environment.start_job(program, deadline) {
            Ok(job) => job,
            Err(error) => return Ok(Err(error)),
        };
        let mut deleted = pin!(self.entry.wait_for_deletion(self.acquisition.next_revision()));
        let mut loss = None;
        let end = loop {
            let step = match loss {
                Some(LockLoss::Confirmed) => break job.outcome.await,
                _ => {
                    self.session
                        .step(TERMINATE_PERCENT, select(&mut job.outcome, &mut deleted))
                        .await
                }
            };
            let next = match step {
                Some(SessionEvent::Done(Either::Left((end, _)))) => break end,
                Some(SessionEvent::Done(Either::Right(_)) | SessionEvent::Expired) => {
                    LockLoss::Confirmed
                }
                Some(SessionEvent::Overdue) => LockLoss::Possible,
                Some(SessionEvent::Signalled) => continue,
                None if loss.is_some() => continue,
                None => {
                    deadline = job_deadline(self.session.validity());
                    (job.set_deadline)(deadline);
                    continue;
                }
            };
            let now = environment.now();
            let kill = match next {
                LockLoss::Confirmed => deadline.kill.min(now + GRACE_AFTER_LOSS),
                LockLoss::Possible => deadline.kill,
            };
            (job.set_deadline)(JobDeadline { terminate: now, kill });
            if loss.replace(next).is_none() {
                let warning = format!("Warning: {}; stopping the command", self.describe(next));
                self.context.eprint(&warning);
            }
        };
        let reason = match (end, loss) {
            // The program exited before the deadline, so it held the lock for its whole run.
            (JobOutcome::Exited(code), None | Some(LockLoss::Possible)) => return Ok(Ok(code)),
            (JobOutcome::Failed(error), _) => return Ok(Err(error)),
            // The program could not be stopped, so leave the lock key in place to delay the next
            // holder as long as possible.
            (JobOutcome::Survived(cause), _) => {
                let message = format!("could not stop the command: {cause}");
                return Err(Failure::new(ExitStatus::LockLost, message));
            }
            (_, Some(LockLoss::Confirmed)) => "the lock was lost",
            (JobOutcome::Stopped, _) => "the lease was not renewed in time",
        };
        if loss != Some(LockLoss::Confirmed) {
            self.entry.dequeue_best_effort().await;
        }
        let message = format!("the command was stopped, because {reason}");
        Err(Failure::new(ExitStatus::LockLost, message))
    }

    fn describe(&self, loss: LockLoss) -> String {
        let name = quote(self.name);
        match loss {
            LockLoss::Confirmed => format!("lock {name} is lost: its lease or its key is gone"),
            LockLoss::Possible => {
                let silence = self.context.environment.now() - self.session.validity().sent_at;
                format!(
                    "lock {name} may be lost: no keep-alive has succeeded for {:.1}s ({})",
                    silence.as_secs_f64(),
                    self.session.cluster.last_error()
                )
            }
        }
    }
}

fn finished_without_lock() -> Failure {
    Failure::new(ExitStatus::LockLost, "the command has finished, but the lock was lost")
}

fn job_deadline(validity: LeaseValidity) -> JobDeadline {
    JobDeadline {
        terminate: validity.at_percent(TERMINATE_PERCENT),
        kill: validity.at_percent(KILL_PERCENT),
    }
}
