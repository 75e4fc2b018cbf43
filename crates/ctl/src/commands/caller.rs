//! `caller list` and `caller disconnect`.

use std::cmp::Reverse;

use coracle_api::console::{CALLERS_RPC, DISCONNECT_RPC, Disconnect, GetCallers, Who};

use super::console::{ask, print_json, print_rows, wants_json};
use super::{Context, Failure};
use crate::args::{Command, Flag, Kind};
use crate::client::Effect;
use crate::findings::words::{caller, disconnected, limited, part_name, plural, unanswered};

pub(super) const COMMAND: Command = Command {
    name: "caller",
    usage: "<subcommand>",
    short: "Commands for connected clients (not in etcd)",
    long: "",
    flags: &[],
    subcommands: &[
        Command {
            name: "disconnect",
            usage: "[options]",
            short: "Closes callers' connections and cancels their watches on all members",
            long: "Requires the root role and one of --name, --certificate or --address.\n\
                   Leases are kept, and clients may reconnect.",
            flags: NAMES,
            subcommands: &[],
            run: Some(|context| Box::pin(disconnect(context))),
        },
        command!(
            "list" "[options]" "Lists callers with their connections, watchers and leases"
            NAMES, list
        ),
    ],
    run: None,
};

/// `--user` is the global flag with which the command itself logs in.
const NAMES: &[Flag] = &[
    Flag::new("address", Kind::Text, "", "Only callers at this IP address"),
    Flag::new("certificate", Kind::Text, "", "Only callers whose certificate has this common name"),
    Flag::new("name", Kind::Text, "", "Only callers logged in as this user"),
];

fn chosen(context: &Context<'_>) -> Result<Who, Failure> {
    context.no_arguments("select callers with --name, --certificate or --address")?;
    let text = |flag| match context.parsed.text(flag) {
        // An unset variable in a script must not choose more callers.
        "" if context.parsed.is_set(flag) => Err(Failure::arguments(format!("--{flag} is empty"))),
        text => Ok(text.to_owned()),
    };
    Ok(Who { user: text("name")?, certificate: text("certificate")?, address: text("address")? })
}

async fn list(context: &Context<'_>) -> Result<(), Failure> {
    let request = GetCallers { who: chosen(context)? };
    let is_json = wants_json(context)?;
    let client = context.client().await?;
    let all = ask(context, &*client, CALLERS_RPC, Effect::Reads, &request).await?;
    if is_json {
        print_json(context, &all);
        return Ok(());
    }
    let mut states = Vec::new();
    for part in &all.members {
        let Some(list) = &part.answer else {
            context.complain(&format!("{}, so its callers are missing.", unanswered(part)));
            continue;
        };
        if list.omitted > 0 {
            let omitted = plural(list.omitted, "smaller caller");
            context.complain(&format!("{} omitted {omitted}.", part_name(part)));
        }
        states.extend(list.callers.iter().map(|state| (part, state)));
    }
    states.sort_by_key(|(_, it)| Reverse(it.connections + it.watchers + it.leases));
    let rows = states.into_iter().map(|(part, it)| {
        let mut row = vec![caller(&it.who), part_name(part)];
        row.extend([it.connections, it.watchers, it.leases, it.waiting].map(|it| it.to_string()));
        row.push(limited(it));
        row
    });
    let heading = ["CALLER", "MEMBER", "CONNECTIONS", "WATCHERS", "LEASES", "WAITING", "LIMIT"];
    print_rows(context, &heading, rows.collect());
    if all.is_restricted {
        context.complain("Only the root role can see other users.");
    }
    Ok(())
}

async fn disconnect(context: &Context<'_>) -> Result<(), Failure> {
    let who = chosen(context)?;
    if who == Who::default() {
        return Err(Failure::arguments(
            "specify at least one of --name, --certificate and --address",
        ));
    }
    let is_json = wants_json(context)?;
    let client = context.client().await?;
    let all = ask(context, &*client, DISCONNECT_RPC, Effect::Writes, &Disconnect { who }).await?;
    match is_json {
        true => print_json(context, &all),
        false => all.members.iter().for_each(|part| context.print(&disconnected(part))),
    }
    if all.members.iter().all(|it| it.answer.is_some()) { Ok(()) } else { Err(Failure::silent()) }
}
