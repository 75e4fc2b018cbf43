//! `watch`, on the command line and interactively.
//!
//! A watch ends only if the server cancels it (usually because its revision was compacted), or if
//! no endpoint has a leader, in which case its events may be delayed.
//!
//! `watch key -- command args` runs the command for each event, if the host can run programs.

use std::collections::BTreeMap;

use coracle_api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use coracle_api::go::{format_exit_status, quote};
use coracle_api::mvccpb::Event;
use futures_util::future::{Either, select};

use super::failover::FailoverClient;
use super::mistakes::Mistake;
use super::revision;
use super::watches::Watches;
use super::words::{Words, split_words};
use super::{Command, Context, ExitStatus, Failure};
use crate::args::{Flag, FlagError, ParsedArgs};
use crate::client::RpcError;
use crate::environment::Program;
use crate::format::Output;
use crate::key_range::prefix_range;

pub(super) const COMMAND: Command =
    Command::new("watch", "Watches events stream on keys or prefixes")
        .usage("[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]")
        .flags(&FLAGS)
        .run(|context| Box::pin(watch(context)));

static FLAGS: [Flag; 6] = [
    Flag::switch("interactive", "Interactive mode").short('i'),
    Flag::switch("prefix", "Watch on a prefix if prefix is set"),
    Flag::switch("prev-kv", "get the previous key-value pair before the event happens"),
    Flag::switch("progress-notify", "get periodic watch progress notification from server"),
    Flag::int64("rev", "Revision to start watching"),
    revision::TIME,
];

const ARG_COUNT_ERROR: &str = "bad number of arguments";

async fn watch(context: &Context<'_>) -> Result<(), Failure> {
    let env_range = EnvRange::from_environment(context)?;
    if !context.parsed.is_enabled("interactive") {
        let watcher = Watcher::parse(&context.parsed, &env_range)?.map_err(Failure::arguments)?;
        let time = revision::parse_time_flag(context, &context.parsed)?;
        let cluster = FailoverClient::wait_for_member(context).await?;
        let mut printer = Printer::new(&cluster);
        printer.add(time, watcher).await?;
        while !printer.watches.is_empty() {
            let reply = printer.watches.next().await;
            printer.handle_reply(reply).await?;
        }
        return Err(Failure::new(ExitStatus::Interrupted, "watch is canceled by the server"));
    }
    let cluster = FailoverClient::wait_for_member(context).await?;
    let mut printer = Printer::new(&cluster);
    let mut line = context.environment.read_line();
    loop {
        // Input is polled first, so that a flood of events cannot block the user.
        let first = match select(line, Box::pin(printer.watches.next())).await {
            Either::Left((input, _)) => Either::Left(input),
            Either::Right((reply, unread)) => Either::Right((reply, unread)),
        };
        match first {
            Either::Left(input) => {
                handle_input_line(context, &env_range, input, &mut printer).await?;
                line = context.environment.read_line();
            }
            Either::Right((reply, unread)) => {
                printer.handle_reply(reply).await?;
                line = unread;
            }
        }
    }
}

/// Handles a line of interactive input.
async fn handle_input_line(
    context: &Context<'_>,
    env_range: &EnvRange,
    input: Result<Option<Vec<u8>>, String>,
    printer: &mut Printer<'_>,
) -> Result<(), Failure> {
    let unreadable = |error: String| {
        let message = format!("error reading watch request line: {error}");
        Failure::new(ExitStatus::InvalidInput, message)
    };
    let Some(line) = input.map_err(unreadable)? else {
        return Err(unreadable("EOF".into()));
    };
    let line = line.strip_suffix(b"\n").unwrap_or(&line);
    let shown = String::from_utf8_lossy(line);
    let Words { words, has_open_quote } = split_words(line)?;
    // A rejected line does not end the session.
    let is_rejected = |checked: Result<(), Failure>| {
        let Err(Failure { message, .. }) = checked else { return false };
        context.eprint(&format!("Invalid command {shown} ({})", message.unwrap_or_default()));
        true
    };
    let rejects = |text: &str| is_rejected(context.report(Mistake::Tolerable(text.to_owned())));
    if has_open_quote && rejects("unterminated quote; close it on the same line") {
        return Ok(());
    }
    match words.split_first().map(|(name, rest)| (name.as_slice(), rest)) {
        None => {
            context.eprint(&format!("Invalid command: {shown} (watch and progress supported)"));
        }
        Some((b"watch", [])) if env_range.key.is_empty() => {
            context
                .eprint(&format!("Invalid command {shown} (command type or key is not provided)"));
        }
        Some((b"watch", words)) => {
            let parsed = ParsedArgs::parse_as(context.parsed.invocation, &[&FLAGS], words)
                .map_err(|error| match error {
                    FlagError::Bad(message) => Failure::arguments(message),
                    FlagError::Help => Failure::arguments("pflag: help requested"),
                })?;
            if is_rejected(context.check_usage("watch", &parsed)) {
                return Ok(());
            }
            match Watcher::parse(&parsed, env_range)? {
                Ok(watcher) => {
                    printer.add(revision::parse_time_flag(context, &parsed)?, watcher).await?
                }
                Err(error) => context.eprint(&format!("Invalid command {shown} ({error})")),
            }
        }
        Some((b"progress", [_, ..])) if rejects("progress takes no arguments") => {}
        Some((b"progress", _)) => printer.watches.request_progress(),
        Some(_) => {
            context.eprint(&format!("Invalid command {shown} (only support watch)"));
        }
    }
    Ok(())
}

/// The key range from `ETCDCTL_WATCH_KEY` and `ETCDCTL_WATCH_RANGE_END`; empty if they are not set.
struct EnvRange {
    key: Vec<u8>,
    range_end: Vec<u8>,
}

impl EnvRange {
    fn from_environment(context: &Context<'_>) -> Result<EnvRange, Failure> {
        let variable = |name| context.environment.env_var(name).unwrap_or_default().into_bytes();
        let key = variable("ETCDCTL_WATCH_KEY");
        let range_end = variable("ETCDCTL_WATCH_RANGE_END");
        if key.is_empty() && !range_end.is_empty() {
            return Err(Failure::arguments(format!(
                "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={}",
                quote(&range_end)
            )));
        }
        Ok(EnvRange { key, range_end })
    }
}

/// One watch that the user has requested.
struct Watcher {
    request: WatchCreateRequest,
    /// The program to run for each event; empty for none.
    command: Vec<Vec<u8>>,
}

impl Watcher {
    /// Parses the arguments of a watch. The inner error is recoverable: an interactive session
    /// continues after it.
    fn parse(
        parsed: &ParsedArgs,
        env_range: &EnvRange,
    ) -> Result<Result<Watcher, &'static str>, Failure> {
        let arguments = parsed.arguments.as_slice();
        let (words, command) = match parsed.args_before_dashes {
            Some(index) => arguments.split_at(index),
            None => (arguments, &[][..]),
        };
        if parsed.args_before_dashes.is_some() && command.is_empty() {
            let message = format!("{ARG_COUNT_ERROR} (found separator --, but no commands)");
            return Err(Failure::arguments(message));
        }
        let mut range = vec![env_range.key.as_slice(), env_range.range_end.as_slice()];
        range.retain(|word| !word.is_empty());
        if !range.is_empty() && !words.is_empty() {
            let message = format!("{ARG_COUNT_ERROR} (found conflicting environment key)");
            return Err(Failure::arguments(message));
        }
        range.extend(words.iter().map(Vec::as_slice));
        let prefix = parsed.is_enabled("prefix");
        let (key, range_end) = match range.as_slice() {
            [] => return Err(Failure::arguments(ARG_COUNT_ERROR)),
            [_, _] if prefix => {
                return Ok(Err("`range_end` and `--prefix` are mutually exclusive"));
            }
            [key, end] => (key.to_vec(), end.to_vec()),
            [key, ..] if prefix => prefix_range(key),
            [key, ..] => (key.to_vec(), Vec::new()),
        };
        Ok(Ok(Watcher {
            request: WatchCreateRequest {
                key: key.into(),
                range_end: range_end.into(),
                start_revision: parsed.int64("rev"),
                progress_notify: parsed.is_enabled("progress-notify"),
                filters: Vec::new(),
                prev_kv: parsed.is_enabled("prev-kv"),
                watch_id: 0,
                fragment: false,
            },
            command: command.to_vec(),
        }))
    }
}

/// Prints the events of all watches, and runs their programs.
struct Printer<'a> {
    context: &'a Context<'a>,
    cluster: &'a FailoverClient<'a>,
    watches: Watches<'a>,
    /// The program to run for each event, by watch ID.
    commands: BTreeMap<i64, Vec<Vec<u8>>>,
}

impl<'a> Printer<'a> {
    fn new(cluster: &'a FailoverClient<'a>) -> Printer<'a> {
        let watches = Watches::open(cluster);
        Printer { context: cluster.context, cluster, watches, commands: BTreeMap::new() }
    }

    /// Adds a watch. If `time` is given, the watch starts at the first revision written at or after
    /// that time.
    async fn add(&mut self, time: Option<u64>, mut watcher: Watcher) -> Result<(), Failure> {
        if let Some(time) = time {
            let client = self.cluster.client();
            let before =
                revision::revision_at_time(self.context, &*client, time.saturating_sub(1)).await?;
            watcher.request.start_revision = before + 1;
        }
        self.commands.insert(self.watches.add(watcher.request), watcher.command);
        Ok(())
    }

    /// Prints a response, and removes the watch if the response cancels it.
    async fn handle_reply(
        &mut self,
        reply: Result<WatchResponse, RpcError>,
    ) -> Result<(), Failure> {
        let reply = match reply {
            Ok(reply) => reply,
            Err(error) => {
                let canceled = WatchResponse { canceled: true, ..WatchResponse::default() };
                self.watches.clear();
                for _ in std::mem::take(&mut self.commands) {
                    self.context.eprint(&format!("watch was canceled ({error})"));
                    self.context.show(&Output::Watch(canceled.clone()))?;
                }
                return Ok(());
            }
        };
        for id in self.watches.target_ids(&reply) {
            if !reply.created || reply.canceled {
                self.print_response(&reply, id).await?;
            }
            if reply.canceled {
                self.commands.remove(&id);
            }
        }
        self.watches.advance(&reply);
        Ok(())
    }

    async fn print_response(&self, reply: &WatchResponse, id: i64) -> Result<(), Failure> {
        if reply.canceled {
            self.context.eprint(&format!("watch was canceled ({})", cancel_reason(reply)));
        }
        let revision = reply.header.unwrap_or_default().revision;
        if !reply.canceled && reply.events.is_empty() && revision != 0 {
            self.context.print(&format!("progress notify: {revision}"));
        }
        self.context.show(&Output::Watch(reply.clone()))?;
        let command = &self.commands[&id];
        if !command.is_empty() {
            for event in &reply.events {
                self.run_event_command(command, revision, event).await?;
            }
        }
        Ok(())
    }

    async fn run_event_command(
        &self,
        command: &[Vec<u8>],
        revision: i64,
        event: &Event,
    ) -> Result<(), Failure> {
        let kv = event.kv.clone().unwrap_or_default();
        let variables = [
            ("ETCD_WATCH_REVISION", revision.to_string()),
            ("ETCD_WATCH_EVENT_TYPE", quote(event.r#type().as_str_name().as_bytes())),
            ("ETCD_WATCH_KEY", quote(&kv.key)),
            ("ETCD_WATCH_VALUE", quote(&kv.value)),
        ];
        let variables = variables.map(|(name, value)| (name, value.into_bytes())).into();
        let program = Program { words: command.to_vec(), variables };
        let error = match self.context.environment.execute(program).await {
            Ok(0) => return Ok(()),
            Ok(code) => format_exit_status(code),
            Err(error) => error,
        };
        let words: Vec<_> = command.iter().map(|word| quote(word)).collect();
        self.context.eprint(&format!("command [{}] error ({error})", words.join(" ")));
        Err(Failure::silent())
    }
}

/// Why the server has canceled a watch.
fn cancel_reason(reply: &WatchResponse) -> &str {
    if reply.compact_revision != 0 {
        "etcdserver: mvcc: required revision has been compacted"
    } else if !reply.cancel_reason.is_empty() {
        &reply.cancel_reason
    } else {
        "etcdserver: mvcc: required revision is a future revision"
    }
}
