//! Evaluates a goal condition, and explains the mismatch if it does not hold.

use coracle_lab::protocol::{Lab, MILLISECOND, Nanos, NodeNumber};

use super::facts::NodeFacts;
use super::goals::ExecutedCommand;
use super::mismatch::{CheckResult, Mismatch, first_match, require};
use super::nodes::{StepStart, matches_name, resolve_name};
use super::transcript::{Call, Transcript};
use super::{cluster, output, reads, writes};
use crate::condition::{Condition, WRITTEN_KEYS_PLACEHOLDER};

/// A command, with the state of the cluster when it started and when it ended.
pub(super) struct Attempt<'a> {
    pub(super) run: &'a dyn ExecutedCommand,
    pub(super) states: [&'a Lab; 2],
}

/// The context in which conditions are evaluated.
#[derive(Clone, Copy)]
pub(super) struct Evaluator<'a> {
    pub(super) lab: &'a Lab,
    pub(super) step_start: StepStart,
    /// The commands that are eligible to satisfy the condition, oldest first.
    pub(super) attempts: &'a [Attempt<'a>],
    /// The ID of a command that has already satisfied a goal, and cannot match `exec` again.
    pub(super) consumed_id: u64,
    /// The transcripts of all commands of the step.
    pub(super) transcripts: &'a [&'a Transcript],
    pub(super) facts: Option<&'a NodeFacts>,
    /// The numbers of the currently active goals, for `during` conditions.
    pub(super) open_goals: &'a [usize],
    /// The keys that [`WRITTEN_KEYS_PLACEHOLDER`] expands to.
    pub(super) written_keys: &'a [String],
}

/// Collects the `holds` conditions in `expected`, which must be evaluated on the nodes.
pub(super) fn collect_queries(expected: &Condition, found: &mut Vec<String>) {
    found.extend(expected.holds.clone().filter(|query| !found.contains(query)));
    expected.subconditions().for_each(|part| collect_queries(part, found));
}

impl<'a> Evaluator<'a> {
    /// Creates an evaluator without commands, for conditions on the cluster's state only.
    pub(super) fn for_state(
        lab: &'a Lab,
        step_start: StepStart,
        facts: &'a NodeFacts,
    ) -> Evaluator<'a> {
        let facts = Some(facts);
        Evaluator {
            lab,
            step_start,
            attempts: &[],
            consumed_id: 0,
            transcripts: &[],
            facts,
            open_goals: &[],
            written_keys: &[],
        }
    }

    /// Checks a condition. If it concerns commands, returns the ID of the latest command that it
    /// matched.
    pub(super) fn check(&self, expected: &Condition) -> CheckResult<Option<u64>> {
        if !expected.during.is_empty()
            && !expected.during.iter().any(|it| self.open_goals.contains(it))
        {
            return Err(Mismatch::Goal);
        }
        let mut command = match expected.has_request() || expected.exec.is_some() {
            true => Some(self.find_commands(expected)?),
            false => cluster::check_state(expected, self.lab, self.step_start).map(|()| None)?,
        };
        for part in &expected.all {
            command = command.max(self.check(part)?);
        }
        if !expected.any.is_empty() {
            command = command.max(first_match(expected.any.iter().map(|part| self.check(part)))?);
        }
        match expected.not.as_ref().map(|part| self.check(part)) {
            Some(Ok(_)) => return Err(Mismatch::Goal),
            Some(Err(Mismatch::Unknown)) => return Err(Mismatch::Unknown),
            _ => {}
        }
        if expected.kept_alive && !self.is_lease_kept_alive() {
            return Err(Mismatch::Goal);
        }
        match expected.holds.as_ref().map(|query| self.facts?.get(query)) {
            Some(None) => Err(Mismatch::Unknown),
            Some(Some(false)) => Err(Mismatch::Goal),
            _ => Ok(command),
        }
    }

    /// Finds the commands that satisfy a condition: a single command, or one per key that must be
    /// read. Returns the ID of the latest of them.
    fn find_commands(&self, expected: &Condition) -> CheckResult<u64> {
        let expand = |key: &'_ String| match key == WRITTEN_KEYS_PLACEHOLDER {
            true => self.written_keys.to_vec(),
            false => vec![key.clone()],
        };
        let keys: Vec<String> =
            expected.read.iter().flat_map(|it| &it.key).flat_map(expand).collect();
        if keys.is_empty() || expected.read.as_ref().is_some_and(|read| read.only) {
            return self.find_command(expected, &keys);
        }
        keys.chunks(1).try_fold(0, |latest, key| Ok(self.find_command(expected, key)?.max(latest)))
    }

    /// Finds the oldest matching command. If none matches, returns why the newest one does not.
    fn find_command(&self, expected: &Condition, keys: &[String]) -> CheckResult<u64> {
        let mut newest = Mismatch::Goal;
        for attempt in self.attempts {
            match self.check_attempt(expected, keys, attempt) {
                Ok(()) => return Ok(attempt.run.id()),
                // Do not let an unrelated later command, such as one that generates events,
                // overwrite the feedback about a running watch.
                Err(Mismatch::Goal) if expected.watch.is_some() => {}
                Err(miss) => newest = miss,
            }
        }
        match newest {
            Mismatch::Goal => {
                cluster::check_state(expected, self.lab, self.step_start).and(Err(Mismatch::Goal))
            }
            miss => Err(miss),
        }
    }

    fn check_attempt(
        &self,
        expected: &Condition,
        keys: &[String],
        attempt: &Attempt<'_>,
    ) -> CheckResult {
        let Attempt { run, states } = *attempt;
        let is_meant = match &expected.exec {
            Some(words) => output::matches_command(words, run.line()),
            None => {
                expected.read.is_none() && expected.watch.is_none()
                    || !output::is_lock_or_elect(run)
            }
        };
        if !is_meant {
            return Err(Mismatch::Goal);
        }
        if !expected.has_request() {
            if run.id() == self.consumed_id && run.exit_code().is_some() {
                return Err(Mismatch::Goal);
            }
            self.check_target_node(expected, output::target_node(run), &[self.lab])?;
            require(output::has_expected_result(expected, run), || {
                "This goal needs a different result.".into()
            })?;
            return cluster::check_state(expected, self.lab, self.step_start);
        }
        let mut node = None;
        if let Some(watch) = &expected.watch {
            let watchers = run.transcript().watchers.iter().rev();
            let check = |it| reads::check_watch(watch, it, run, self.transcripts).map(|()| it.node);
            // Give no watch-specific feedback for a command such as `lock`, whose internal watch is
            // invisible to the learner.
            let visible = |miss| if expected.exec.is_some() { Mismatch::Goal } else { miss };
            node = Some(first_match(watchers.map(check)).map_err(visible)?);
        }
        if (Condition { watch: None, ..expected.clone() }).has_request() {
            let calls = run.transcript().calls.iter().rev();
            node = Some(first_match(
                calls.map(|it| check_call(expected, keys, run, it).map(|()| it.node)),
            )?);
        }
        self.check_target_node(expected, node, &states)?;
        require(!expected.runs || run.exit_code().is_none(), || "It has to keep running.".into())?;
        require(!expected.ended || run.exit_code().is_some(), || "It has to be stopped.".into())?;
        let [begun, ended] = states.map(|lab| cluster::check_state(expected, lab, self.step_start));
        begun.or(ended).map_err(|miss| {
            match cluster::check_state(expected, self.lab, self.step_start) {
                Ok(()) => Mismatch::Request(
                    "The cluster was not yet in the state that this goal needs. Try again.".into(),
                ),
                Err(_) => miss,
            }
        })
    }

    /// Checks that the request was sent to the node that the condition names.
    fn check_target_node(
        &self,
        expected: &Condition,
        target: Option<NodeNumber>,
        labs: &[&Lab],
    ) -> CheckResult {
        let Some(name) = &expected.node else { return Ok(()) };
        let is_it =
            |lab: &&Lab| target.is_some_and(|it| matches_name(it, name, lab, self.step_start));
        require(labs.iter().any(is_it), || {
            let expected = match (name.as_str(), resolve_name(name, self.lab, self.step_start)) {
                ("follower" | "other-follower", _) => "a node that follows the leader".to_owned(),
                (_, Some(number)) => format!("node {number}"),
                (name, None) => format!("the {name}"),
            };
            format!("Send the request to {expected}: choose it next to the command line.")
        })
    }

    fn is_lease_kept_alive(&self) -> bool {
        let leases = || self.transcripts.iter().filter_map(|it| it.lease);
        let calls = || self.transcripts.iter().flat_map(|it| &it.calls).filter(|it| it.is_ok());
        leases().filter(|lease| lease.is_grant).any(|granted| {
            let ttl = (granted.ttl as Nanos).saturating_mul(1_000 * MILLISECOND);
            let is_over = |since: Nanos| self.lab.time > since.saturating_add(ttl);
            let has_key = calls().flat_map(|it| it.puts(true)).any(|put| put.lease == granted.id);
            // Clients send a keep-alive every third of the TTL.
            let is_renewed =
                |at: Nanos| at.saturating_sub(granted.at) >= ttl / 3 * 2 && !is_over(at);
            let is_alive = leases().any(|lease| lease.id == granted.id && is_renewed(lease.at));
            has_key && is_over(granted.at) && is_alive
        })
    }
}

/// Checks one RPC of a command.
fn check_call(
    expected: &Condition,
    keys: &[String],
    run: &dyn ExecutedCommand,
    call: &Call,
) -> CheckResult {
    if expected.request.as_ref().is_some_and(|name| name != call.method.name()) {
        return Err(Mismatch::Goal);
    }
    if let Some(read) = &expected.read {
        // Every output format that shows revisions puts the field names in quotes.
        let shows_fields = read.fields && run.output(false).contains("evision\"");
        reads::check_read(read, keys, call, shows_fields)?;
    }
    expected.write.iter().try_for_each(|write| writes::check_write(write, call))?;
    expected.txn.iter().try_for_each(|txn| writes::check_txn(txn, call))?;
    if !expected.delete.is_empty() {
        writes::check_delete(&expected.delete, call)?;
    }
    check_result(expected, run, call)
}

fn check_result(expected: &Condition, run: &dyn ExecutedCommand, call: &Call) -> CheckResult {
    require(!call.is_connection_refused() || expected.error.is_some(), || {
        "Choose a running node.".into()
    })?;
    let has_failed =
        run.exit_code().is_some_and(|code| code != 0 && code != output::INTERRUPTED_EXIT_CODE);
    let is_right = match (&expected.error, &call.error) {
        (Some(expected), Some((_, error))) => error.contains(expected),
        (Some(_), None) => false,
        (None, _) if expected.fails => call.is_outcome_unknown() && has_failed,
        (None, _) => call.responded_at.is_some(),
    };
    require(is_right, || match (expected.fails || expected.error.is_some(), call.is_ok()) {
        (true, true) => "This goal needs a request that fails.".into(),
        (true, false) => "This goal is about a different error.".into(),
        (false, _) => "This goal needs a request that succeeds.".into(),
    })?;
    let took = (call.responded_at.unwrap_or(call.started_at) - call.started_at) / MILLISECOND;
    let ordering = expected.took_ms.map_or(std::cmp::Ordering::Equal, |it| it.compare(took as i64));
    let side = if ordering.is_lt() { "slower" } else { "faster" };
    require(ordering.is_eq(), || format!("It took {took} ms; this goal needs a {side} one."))
}
