//! Decides whether one condition holds, and says what is missing if it does not.

use coracle_lab::protocol::{Lab, MILLISECOND, Nanos, NodeNumber};

use super::facts::Facts;
use super::goals::Ran;
use super::miss::{Check, Miss, first, need};
use super::nodes::{Beginning, is_called, node};
use super::transcript::{Call, Transcript};
use super::{cluster, output, reads, writes};
use crate::condition::{Condition, WRITTEN};

/// A command, with the cluster as it was at its beginning and at its end.
pub(super) struct Attempt<'a> {
    pub(super) run: &'a dyn Ran,
    pub(super) moments: [&'a Lab; 2],
}

/// What conditions are checked against.
#[derive(Clone, Copy)]
pub(super) struct Judge<'a> {
    pub(super) lab: &'a Lab,
    pub(super) beginning: Beginning,
    /// The commands that may count, oldest first.
    pub(super) attempts: &'a [Attempt<'a>],
    /// This command has already counted for a goal, and cannot match `exec` again.
    pub(super) used: u64,
    /// Those of all commands of the step.
    pub(super) transcripts: &'a [&'a Transcript],
    pub(super) facts: Option<&'a Facts>,
    /// The numbers of the goals that are being worked on.
    pub(super) open: &'a [usize],
    /// What [`WRITTEN`] stands for.
    pub(super) written: &'a [String],
}

/// Adds the conditions that the nodes must check.
pub(super) fn questions(wanted: &Condition, found: &mut Vec<String>) {
    found.extend(wanted.holds.clone().filter(|question| !found.contains(question)));
    wanted.parts().for_each(|part| questions(part, found));
}

impl<'a> Judge<'a> {
    /// A judge for conditions about the state alone.
    pub(super) fn of_state(lab: &'a Lab, beginning: Beginning, facts: &'a Facts) -> Judge<'a> {
        let facts = Some(facts);
        Judge {
            lab,
            beginning,
            attempts: &[],
            used: 0,
            transcripts: &[],
            facts,
            open: &[],
            written: &[],
        }
    }

    /// Returns the latest command that the condition needed, if it is about commands.
    pub(super) fn check(&self, wanted: &Condition) -> Check<Option<u64>> {
        if !wanted.during.is_empty() && !wanted.during.iter().any(|it| self.open.contains(it)) {
            return Err(Miss::Goal);
        }
        let mut command = match wanted.has_request() || wanted.exec.is_some() {
            true => Some(self.commands(wanted)?),
            false => cluster::holds(wanted, self.lab, self.beginning).map(|()| None)?,
        };
        for part in &wanted.all {
            command = command.max(self.check(part)?);
        }
        if !wanted.any.is_empty() {
            command = command.max(first(wanted.any.iter().map(|part| self.check(part)))?);
        }
        match wanted.not.as_ref().map(|part| self.check(part)) {
            Some(Ok(_)) => return Err(Miss::Goal),
            Some(Err(Miss::Unknown)) => return Err(Miss::Unknown),
            _ => {}
        }
        if wanted.kept_alive && !self.is_kept_alive() {
            return Err(Miss::Goal);
        }
        match wanted.holds.as_ref().map(|question| self.facts?.get(question)) {
            Some(None) => Err(Miss::Unknown),
            Some(Some(false)) => Err(Miss::Goal),
            _ => Ok(command),
        }
    }

    /// Finds the commands for a condition: one, or one for each key that is to be read.
    fn commands(&self, wanted: &Condition) -> Check<u64> {
        let expand = |key: &'_ String| match key == WRITTEN {
            true => self.written.to_vec(),
            false => vec![key.clone()],
        };
        let keys: Vec<String> =
            wanted.read.iter().flat_map(|it| &it.key).flat_map(expand).collect();
        if keys.is_empty() || wanted.read.as_ref().is_some_and(|read| read.only) {
            return self.command(wanted, &keys);
        }
        keys.chunks(1).try_fold(0, |latest, key| Ok(self.command(wanted, key)?.max(latest)))
    }

    /// Finds the oldest command that fits. Otherwise, returns what the newest one lacks.
    fn command(&self, wanted: &Condition, keys: &[String]) -> Check<u64> {
        let mut newest = Miss::Goal;
        for attempt in self.attempts {
            match self.fits(wanted, keys, attempt) {
                Ok(()) => return Ok(attempt.run.id()),
                // A watch that still runs remains the subject while other commands feed it.
                Err(Miss::Goal) if wanted.watch.is_some() => {}
                Err(miss) => newest = miss,
            }
        }
        match newest {
            Miss::Goal => cluster::holds(wanted, self.lab, self.beginning).and(Err(Miss::Goal)),
            miss => Err(miss),
        }
    }

    fn fits(&self, wanted: &Condition, keys: &[String], attempt: &Attempt<'_>) -> Check {
        let Attempt { run, moments } = *attempt;
        let is_meant = match &wanted.exec {
            Some(words) => output::fits(words, run.line()),
            None => wanted.read.is_none() && wanted.watch.is_none() || !output::is_queued(run),
        };
        if !is_meant {
            return Err(Miss::Goal);
        }
        if !wanted.has_request() {
            if run.id() == self.used && run.code().is_some() {
                return Err(Miss::Goal);
            }
            self.is_at(wanted, output::asked(run), &[self.lab])?;
            need(output::ended_as(wanted, run), || "This goal needs a different result.".into())?;
            return cluster::holds(wanted, self.lab, self.beginning);
        }
        let mut node = None;
        if let Some(watch) = &wanted.watch {
            let watchers = run.transcript().watchers.iter().rev();
            let check = |it| reads::watch(watch, it, self.transcripts).map(|()| it.node);
            // The learner does not see the watch of a command such as `lock`.
            let visible = |miss| if wanted.exec.is_some() { Miss::Goal } else { miss };
            node = Some(first(watchers.map(check)).map_err(visible)?);
        }
        if (Condition { watch: None, ..wanted.clone() }).has_request() {
            let calls = run.transcript().calls.iter().rev();
            node = Some(first(calls.map(|it| call(wanted, keys, run, it).map(|()| it.node)))?);
        }
        self.is_at(wanted, node, &moments)?;
        need(!wanted.runs || run.code().is_none(), || "It has to keep running.".into())?;
        need(!wanted.ended || run.code().is_some(), || "It has to be stopped.".into())?;
        let [begun, ended] = moments.map(|lab| cluster::holds(wanted, lab, self.beginning));
        begun.or(ended).map_err(|miss| match cluster::holds(wanted, self.lab, self.beginning) {
            Ok(()) => Miss::Request(
                "The cluster was not yet in the state that this goal needs. Try again.".into(),
            ),
            Err(_) => miss,
        })
    }

    /// Checks which node was asked.
    fn is_at(&self, wanted: &Condition, asked: Option<NodeNumber>, labs: &[&Lab]) -> Check {
        let Some(name) = &wanted.node else { return Ok(()) };
        let is_it = |lab: &&Lab| asked.is_some_and(|it| is_called(it, name, lab, self.beginning));
        need(labs.iter().any(is_it), || {
            let wanted = match (name.as_str(), node(name, self.lab, self.beginning)) {
                ("follower" | "other-follower", _) => "a node that follows the leader".to_owned(),
                (_, Some(number)) => format!("node {number}"),
                (name, None) => format!("the {name}"),
            };
            format!("Send the request to {wanted}: choose it next to the command line.")
        })
    }

    fn is_kept_alive(&self) -> bool {
        let leases = || self.transcripts.iter().filter_map(|it| it.lease);
        let calls = || self.transcripts.iter().flat_map(|it| &it.calls).filter(|it| it.is_ok());
        leases().filter(|lease| lease.is_grant).any(|granted| {
            let ttl = (granted.ttl as Nanos).saturating_mul(1_000 * MILLISECOND);
            let is_over = |since: Nanos| self.lab.time > since.saturating_add(ttl);
            let has_key = calls().flat_map(|it| it.puts(true)).any(|put| put.lease == granted.id);
            // Clients renew a lease after each third of its time.
            let is_renewed =
                |at: Nanos| at.saturating_sub(granted.at) >= ttl / 3 * 2 && !is_over(at);
            let is_alive = leases().any(|lease| lease.id == granted.id && is_renewed(lease.at));
            has_key && is_over(granted.at) && is_alive
        })
    }
}

/// Checks one call of a command.
fn call(wanted: &Condition, keys: &[String], run: &dyn Ran, call: &Call) -> Check {
    if wanted.request.as_ref().is_some_and(|name| name != call.method.name()) {
        return Err(Miss::Goal);
    }
    if let Some(read) = &wanted.read {
        // All formats that show revisions quote their names.
        let shows_fields = read.fields && run.printed(false).contains("evision\"");
        reads::read(read, keys, call, shows_fields)?;
    }
    wanted.write.iter().try_for_each(|write| writes::write(write, call))?;
    wanted.txn.iter().try_for_each(|txn| writes::txn(txn, call))?;
    if !wanted.delete.is_empty() {
        writes::delete(&wanted.delete, call)?;
    }
    result(wanted, run, call)
}

fn result(wanted: &Condition, run: &dyn Ran, call: &Call) -> Check {
    need(!call.is_refused() || wanted.error.is_some(), || "Choose a running node.".into())?;
    let has_failed = run.code().is_some_and(|code| code != 0 && code != output::INTERRUPTED);
    let is_right = match (&wanted.error, &call.error) {
        (Some(wanted), Some((_, error))) => error.contains(wanted),
        (Some(_), None) => false,
        (None, _) if wanted.fails => call.is_undecided() && has_failed,
        (None, _) => call.answered.is_some(),
    };
    need(is_right, || match (wanted.fails || wanted.error.is_some(), call.is_ok()) {
        (true, true) => "This goal needs a request that fails.".into(),
        (true, false) => "This goal is about a different error.".into(),
        (false, _) => "This goal needs a request that succeeds.".into(),
    })?;
    let took = (call.answered.unwrap_or(call.begun) - call.begun) / MILLISECOND;
    let place = wanted.took_ms.map_or(std::cmp::Ordering::Equal, |it| it.place(took as i64));
    let side = if place.is_lt() { "slower" } else { "faster" };
    need(place.is_eq(), || format!("It took {took} ms; this goal needs a {side} one."))
}
