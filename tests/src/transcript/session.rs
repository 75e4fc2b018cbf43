//! One run of a transcript with one cluster and one `etcdctl`.

use anyhow::{Context, Result, bail};
use serde_json::Value;

use super::masks::Masks;
use super::subject::{Subject, split_words};
use crate::wait::eventually;

/// A running transcript.
pub(super) struct Session<S> {
    subject: S,
    masks: Masks,
}

impl<S: Subject> Session<S> {
    pub(super) fn new(subject: S) -> Result<Session<S>> {
        let masks = Masks::new(subject.placeholders())?;
        Ok(Session { subject, masks })
    }

    /// Executes one step; returns its masked output.
    pub(super) fn run(&mut self, line: &str, input: &[String]) -> Result<Vec<String>> {
        self.step(line, input).with_context(|| format!("at {line}\n{}", self.subject.log_tails()))
    }

    fn step(&mut self, line: &str, input: &[String]) -> Result<Vec<String>> {
        let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
        match verb {
            "cluster" => Ok(Vec::new()),
            "$" => {
                let output = self.etcdctl(rest, input)?;
                Ok(self.masks.apply(&output))
            }
            "sort" => {
                let command = rest.strip_prefix("$ ").context("`sort` is followed by `$`")?;
                let mut output = self.etcdctl(command, input)?;
                output.sort_by_key(|line| without_ids(&self.masks.mask_literals(line)));
                Ok(self.masks.apply(&output))
            }
            "until-empty" => {
                let command =
                    rest.strip_prefix("$ ").context("`until-empty` is followed by `$`")?;
                self.wait_for_empty_output(command)
            }
            "watch" => {
                let (name, arguments) = rest.split_once(' ').context("watch NAME ARGUMENTS")?;
                let arguments = self.resolve_arguments(&format!("watch {arguments}"))?;
                self.subject.watch(name, &arguments)?;
                Ok(Vec::new())
            }
            "show" => {
                let (name, count) = rest.split_once(' ').context("show NAME LINES")?;
                let lines = self.subject.finish_watch(name, count.parse()?)?;
                Ok(self.masks.apply(&lines))
            }
            "restart" => {
                let index =
                    rest.parse::<usize>()?.checked_sub(1).context("members count from 1")?;
                self.subject.restart(index)?;
                Ok(Vec::new())
            }
            _ => bail!("not a step of a transcript"),
        }
    }

    /// Substitutes this run's addresses and ids for the placeholders in `arguments`, and adds
    /// `--endpoints` if it is missing.
    fn resolve_arguments(&mut self, arguments: &str) -> Result<String> {
        let arguments = self.resolve_roles(arguments)?;
        let arguments = self.masks.unmask(&arguments);
        match split_words(&arguments)?.iter().any(|argument| argument.starts_with("--endpoints")) {
            true => Ok(arguments),
            false => Ok(format!("--endpoints={} {arguments}", self.subject.endpoints())),
        }
    }

    /// Runs a command; returns its stdout, its stderr, and its exit code unless it is 0.
    fn etcdctl(&mut self, arguments: &str, input: &[String]) -> Result<Vec<String>> {
        let arguments = self.resolve_arguments(arguments)?;
        Ok(self.subject.etcdctl(&arguments, input)?.lines())
    }

    /// Replaces `<leader>` and `<follower>` by querying the cluster.
    fn resolve_roles(&mut self, arguments: &str) -> Result<String> {
        if !arguments.contains("<leader>") && !arguments.contains("<follower>") {
            return Ok(arguments.to_string());
        }
        let status = self.etcdctl("endpoint status -w json", &[])?.concat();
        let status: Vec<Value> = serde_json::from_str(&status).context("endpoint status")?;
        let id = |one: &Value| one["Status"]["header"]["member_id"].as_u64();
        let leader = status.first().and_then(|one| one["Status"]["leader"].as_u64());
        let endpoint = |one: &Value| one["Endpoint"].as_str().map(str::to_string);
        let leader_endpoint = status.iter().find(|one| id(one) == leader).and_then(endpoint);
        let follower = status.iter().filter_map(id).find(|id| Some(*id) != leader);
        let leader_endpoint = leader_endpoint.context("no leader among the members")?;
        let follower = follower.context("no follower among the members")?;
        Ok(arguments
            .replace("<leader>", leader_endpoint.trim_start_matches("http://"))
            .replace("<follower>", &format!("{follower:x}")))
    }

    fn wait_for_empty_output(&mut self, command: &str) -> Result<Vec<String>> {
        eventually("an empty output", || {
            self.subject.advance_time()?;
            Ok(self.etcdctl(command, &[])?.is_empty())
        })?;
        Ok(Vec::new())
    }
}

/// The line without its ids, as a key for sorting lines that were ordered by random ids.
fn without_ids(line: &str) -> String {
    let word = |character: char| !character.is_ascii_alphanumeric();
    line.split(word).filter(|word| word.len() < 12).collect::<Vec<_>>().join(" ")
}
