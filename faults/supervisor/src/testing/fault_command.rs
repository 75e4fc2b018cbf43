//! `coracle fault`: sends one fault request to a cluster of `coracle test` or `coracle demo`.

use std::env;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use coracle_api::go::parse_duration;
use coracle_ctl::args::{Flag, FlagError, FlagKind, ParsedArgs};
use coracle_ctl::{Outline, describe_flag};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::options::describe_flags;
use super::{EXIT_USAGE_ERROR, TOKEN_VARIABLE, URL_VARIABLE, print_line, verdict_exit_code, warn};
use crate::local_cluster::api::{
    ALIASES, ErrorBody, FaultVerb, LATENCY_MS, PATH, VERBS, find_verb, round_trip,
};
use crate::local_cluster::faults::{Fault, FaultOutcome, MAX_LEASE_TTL};

/// Timeout for the response. It exceeds the cluster's own timeouts, whose errors are more
/// informative.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(200);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

const ABOUT: &str = "\
Injects a fault into the cluster of `coracle test`, and returns once it has taken effect.
The members' faults also work on `coracle demo`.

A MEMBER is leader, follower, a name such as member-1, or one of its endpoints.";

static FLAGS: [Flag; 6] = [
    Flag::text("url", "The cluster's URL for faults, instead of CORACLE_FAULT_URL"),
    Flag::text("token", "The cluster's token, instead of CORACLE_FAULT_TOKEN"),
    Flag::new("copy", FlagKind::Uint64, "", "Apply a fault of clients only to this copy"),
    Flag::text("lease", "For expire-lease, the lease's ID in hexadecimal"),
    Flag::switch("no-wait", "Do not wait until the other members have reacted"),
    Flag::switch("json", "Print the result and the members as JSON"),
];

pub fn outline() -> Outline {
    Outline {
        name: "fault",
        usage: "VERB [ARGUMENT]...",
        short: "Injects a fault into the cluster of a test or a demo",
        long: "A verb returns once it has taken effect. `coracle fault --help` lists the verbs.",
        flags: FLAGS.iter().map(describe_flag).collect(),
        ..Outline::default()
    }
}

fn usage() -> String {
    let row = |verb: &FaultVerb| {
        format!("  {:<28}{}\n", format!("{} {}", verb.name, verb.usage), verb.help)
    };
    let (verbs, flags) =
        (String::from_iter(VERBS.iter().map(row)), describe_flags(&outline().flags));
    let aliases = ALIASES.map(|alias| alias.name).join(", ");
    format!(
        "Usage: coracle fault VERB [ARGUMENT]... [flags]\n\n{ABOUT}\n\n\
         Verbs:\n{verbs}\nThe other names of --faults work too, and last until `heal`:\n  \
         {aliases}\n\nFlags:\n{flags}"
    )
}

/// Runs `coracle fault` with these arguments.
pub fn run(arguments: &[String]) -> ExitCode {
    let words = Vec::from_iter(arguments.iter().map(|word| word.clone().into_bytes()));
    let fail = |error: anyhow::Error, code| {
        warn(&format!("Error: {error:#}"));
        ExitCode::from(code)
    };
    let misused =
        |text: &str| fail(anyhow!("{text}; see `coracle fault --help`"), EXIT_USAGE_ERROR);
    let parsed = match ParsedArgs::parse(&[&FLAGS], &words) {
        Ok(parsed) if !parsed.arguments.is_empty() => parsed,
        Ok(_) => return misused("the verb is missing"),
        Err(FlagError::Bad(text)) => return misused(&text),
        Err(FlagError::Help) => {
            print_line(usage().trim_end());
            return ExitCode::SUCCESS;
        }
    };
    let fault = match parse_fault(&parsed) {
        Ok(fault) => fault,
        Err(error) => return fail(error, EXIT_USAGE_ERROR),
    };
    match send(&parsed, &fault) {
        Ok(outcome) => {
            print(&outcome, &fault, parsed.is_enabled("json"));
            let verdict =
                outcome.report.and_then(|it| serde_json::from_value(it["verdict"].clone()).ok());
            ExitCode::from(verdict.map_or(0, verdict_exit_code))
        }
        Err(error) => fail(error, 1),
    }
}

fn parse_fault(parsed: &ParsedArgs) -> Result<Fault> {
    let words = Vec::from_iter(parsed.arguments.iter().map(|word| String::from_utf8_lossy(word)));
    let alias = ALIASES.iter().find(|alias| alias.name == words[0]);
    let verb = find_verb(alias.map_or(&words[0], |it| it.verb)).map_err(|text| anyhow!(text))?;
    let member = alias.and_then(|alias| alias.member).into_iter();
    let words = Vec::from_iter(member.chain(words[1..].iter().map(|it| &**it)).map(str::to_owned));
    let mut copy = parsed.is_set("copy").then(|| parsed.uint64("copy") as usize);
    let mut lease = parsed.is_set("lease").then(|| parsed.text("lease").to_owned());
    let first = words.first().cloned();
    let fault = match (verb.name, &words[..]) {
        ("crash", [member]) => Fault::Crash { member: member.clone() },
        ("freeze", [member]) => Fault::Freeze { member: member.clone() },
        ("isolate", [member]) => Fault::Isolate { member: member.clone() },
        ("partition", [_, ..]) => {
            let group = |list: &String| list.split(',').map(|it| it.trim().to_owned()).collect();
            Fault::Partition { groups: words.iter().map(group).collect() }
        }
        ("lose-quorum", []) => Fault::LoseQuorum {},
        ("latency", []) if alias.is_some() => Fault::Latency { member: None, ms: LATENCY_MS },
        ("latency", [duration]) => Fault::Latency { member: None, ms: parse_millis(duration)? },
        ("latency", [_, duration]) => Fault::Latency { member: first, ms: parse_millis(duration)? },
        ("restart", [] | [_]) => Fault::Restart { member: first },
        ("move-leader", [] | [_]) => Fault::MoveLeader { member: first },
        ("heal", [] | [_]) => Fault::Heal { member: first },
        ("disconnect", [] | [_]) => Fault::Disconnect { member: first, copy: copy.take() },
        ("cut-off", [] | [_]) => Fault::CutOff { member: first, copy: copy.take() },
        ("lose-response", [] | [_]) => Fault::LoseResponse { prefix: first, copy: copy.take() },
        ("expire-lease", [] | [_]) => {
            Fault::ExpireLease { prefix: first, lease: lease.take(), copy: copy.take() }
        }
        ("compact", []) => Fault::Compact { copy: copy.take() },
        ("expire-tokens", []) => Fault::ExpireTokens {},
        ("pause-holder", []) => Fault::PauseHolder { copy: copy.take() },
        ("kill-copy", []) => Fault::KillCopy { copy: copy.take() },
        ("findings", []) => Fault::Findings {},
        ("reset", []) => Fault::Reset {},
        ("status", []) => Fault::Status {},
        _ => {
            bail!("the usage is `{}`", format!("coracle fault {} {}", verb.name, verb.usage).trim())
        }
    };
    match copy.map(|_| "copy").or(lease.map(|_| "lease")) {
        Some(flag) => bail!("--{flag} does not apply to {}", verb.name),
        None => Ok(fault),
    }
}

fn parse_millis(text: &str) -> Result<u32> {
    let duration = parse_duration(text).ok();
    let duration = duration.with_context(|| format!("{text:?} is not a duration such as 200ms"))?;
    Ok(duration.as_millis().try_into().unwrap_or(u32::MAX))
}

/// The fault API's address and token.
#[derive(Debug, PartialEq, Eq)]
struct FaultEndpoint {
    /// The host and the port.
    address: String,
    token: String,
}

impl FaultEndpoint {
    fn from_flags(parsed: &ParsedArgs) -> Result<FaultEndpoint> {
        let flag = |name| Some(parsed.text(name).to_owned()).filter(|value| !value.is_empty());
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        let url = flag("url").or(variable(URL_VARIABLE)).context(
            "no cluster is known; run this inside `coracle test -- COMMAND`, or pass the --url and \
             --token that `coracle test` or `coracle demo` has printed",
        )?;
        // The URL of the demo's console contains its token.
        let in_url = url.split_once("#token=").map(|(_, token)| token.to_owned());
        let token = flag("token").or(in_url).or(variable(TOKEN_VARIABLE)).unwrap_or_default();
        let address = url.trim_start_matches("http://").split(['/', '?', '#']).next();
        let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
        let has_port =
            |it: &&str| it.rsplit_once(':').is_some_and(|it| it.1.parse::<u16>().is_ok());
        match address.filter(has_port).filter(|address| is_plain(address)) {
            Some(address) if is_plain(&token) => {
                Ok(FaultEndpoint { address: address.to_owned(), token })
            }
            Some(_) => bail!("the token contains a space or a control character; copy it again"),
            None => bail!("{url:?} is not a URL such as http://127.0.0.1:8080"),
        }
    }
}

fn send(parsed: &ParsedArgs, fault: &Fault) -> Result<FaultOutcome> {
    let FaultEndpoint { address, token } = FaultEndpoint::from_flags(parsed)?;
    let verb = fault.verb();
    let mut arguments = json!(fault)[&verb].take();
    arguments["wait"] = json!(!parsed.is_enabled("no-wait"));
    let body = arguments.to_string();
    let request = format!(
        "POST {PATH}{verb} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let expiry = if matches!(fault, Fault::ExpireLease { .. } | Fault::PauseHolder { .. }) {
        MAX_LEASE_TTL
    } else {
        <_>::default()
    };
    let exchanged = async {
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(&address)).await.ok();
        let stream = stream.and_then(Result::ok).with_context(|| {
            format!("cannot connect to {address}; the cluster has stopped, or the URL is wrong")
        })?;
        let response =
            timeout(RESPONSE_TIMEOUT + expiry, round_trip(stream, request.as_bytes())).await;
        response.ok().and_then(Result::ok).with_context(|| {
            format!("{address} sent no HTTP response; the cluster has stopped, or the URL is wrong")
        })
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (_, body) = runtime.block_on(exchanged)?;
    serde_json::from_slice(&body).map_err(|_| match serde_json::from_slice(&body) {
        Ok(ErrorBody { error }) => anyhow!(error),
        Err(_) => anyhow!(
            "{address} does not serve faults, and no member does; use {URL_VARIABLE} of `coracle \
             test`, or the address of the demo's console"
        ),
    })
}

fn print(outcome: &FaultOutcome, fault: &Fault, as_json: bool) {
    let leader = match &outcome.leader {
        Some(leader) => format!("{leader} is the leader"),
        None => "there is no leader".to_owned(),
    };
    match fault {
        _ if as_json => print_line(&json!(outcome).to_string()),
        Fault::Status {} => outcome.members.iter().for_each(|it| {
            let role = if outcome.leader.as_ref() == Some(&it.name) { ", leader" } else { "" };
            print_line(&format!("{}  {}  {}{role}", it.name, it.endpoint, it.state.name()));
        }),
        Fault::Crash { .. }
        | Fault::Restart { .. }
        | Fault::Freeze { .. }
        | Fault::Isolate { .. }
        | Fault::Partition { .. }
        | Fault::LoseQuorum {}
        | Fault::Heal { .. } => print_line(&format!("{}; {leader}", outcome.message)),
        _ => print_line(&outcome.message),
    }
    outcome.warnings.iter().for_each(|warning| warn(&format!("warning: {warning}")));
}
