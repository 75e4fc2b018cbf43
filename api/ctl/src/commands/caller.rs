//! `caller list` and `caller disconnect`.

use std::cmp::Reverse;

use coracle_api::console::{CALLERS_RPC, CallerId, DISCONNECT_RPC, Disconnect, GetCallers};

use super::console::{call_console, print_json, print_rows, wants_json};
use super::{Command, Context, Failure};
use crate::args::Flag;
use crate::client::Effect;
use crate::findings::display::{
    describe_disconnect, describe_limit, describe_missing, format_caller, plural, responder_name,
};

pub(super) const COMMAND: Command =
    Command::new("caller", "Commands for connected clients (not in etcd)")
        .usage("<subcommand>")
        .subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new(
        "disconnect",
        "Closes callers' connections and cancels their watches on all members",
    )
    .usage("[options]")
    .long(
        "Requires the root role and one of --name, --certificate or --address.\n\
         Leases are kept, and clients may reconnect.",
    )
    .flags(FILTER_FLAGS)
    .run(|context| Box::pin(disconnect(context))),
    Command::new("list", "Lists callers with their connections, watchers and leases")
        .usage("[options]")
        .flags(FILTER_FLAGS)
        .run(|context| Box::pin(list(context))),
];

/// The flags that select callers. The user filter is `--name`, because `--user` is the global login
/// flag.
const FILTER_FLAGS: &[Flag] = &[
    Flag::text("address", "Only callers at this IP address"),
    Flag::text("certificate", "Only callers whose certificate has this common name"),
    Flag::text("name", "Only callers logged in as this user"),
];

fn caller_filter(context: &Context<'_>) -> Result<CallerId, Failure> {
    context.no_arguments("select callers with --name, --certificate or --address")?;
    let text = |flag| match context.parsed.text(flag) {
        // Reject an empty value, so that an unset variable in a script does not select more
        // callers.
        "" if context.parsed.is_set(flag) => Err(Failure::arguments(format!("--{flag} is empty"))),
        text => Ok(text.to_owned()),
    };
    Ok(CallerId {
        user: text("name")?,
        certificate: text("certificate")?,
        address: text("address")?,
    })
}

async fn list(context: &Context<'_>) -> Result<(), Failure> {
    let request = GetCallers { who: caller_filter(context)? };
    let is_json = wants_json(context)?;
    let client = context.client().await?;
    let all = call_console(context, &*client, CALLERS_RPC, Effect::Reads, &request).await?;
    if is_json {
        print_json(context, &all);
        return Ok(());
    }
    let mut states = Vec::new();
    for member in &all.members {
        let Some(list) = &member.answer else {
            context.eprint(&format!("{}, so its callers are missing.", describe_missing(member)));
            continue;
        };
        if list.omitted > 0 {
            let omitted = plural(list.omitted, "smaller caller");
            context.eprint(&format!("{} omitted {omitted}.", responder_name(member)));
        }
        states.extend(list.callers.iter().map(|state| (member, state)));
    }
    states.sort_by_key(|(_, it)| Reverse(it.connections + it.watchers + it.leases));
    let rows = states.into_iter().map(|(member, it)| {
        let mut row = vec![format_caller(&it.who), responder_name(member)];
        row.extend([it.connections, it.watchers, it.leases, it.waiting].map(|it| it.to_string()));
        row.push(describe_limit(it));
        row
    });
    let heading = ["CALLER", "MEMBER", "CONNECTIONS", "WATCHERS", "LEASES", "WAITING", "LIMIT"];
    print_rows(context, &heading, rows.collect());
    if all.is_restricted {
        context.eprint("Only the root role can see other users.");
    }
    Ok(())
}

async fn disconnect(context: &Context<'_>) -> Result<(), Failure> {
    let who = caller_filter(context)?;
    if who == CallerId::default() {
        return Err(Failure::arguments(
            "specify at least one of --name, --certificate and --address",
        ));
    }
    let is_json = wants_json(context)?;
    let client = context.client().await?;
    let all = call_console(context, &*client, DISCONNECT_RPC, Effect::Writes, &Disconnect { who })
        .await?;
    match is_json {
        true => print_json(context, &all),
        false => all.members.iter().for_each(|member| context.print(&describe_disconnect(member))),
    }
    if all.members.iter().all(|it| it.answer.is_some()) { Ok(()) } else { Err(Failure::silent()) }
}
