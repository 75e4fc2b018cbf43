//! `locks`: the holders and waiters of locks and elections.

use coracle_api::console::{Contender, Data, LOCKS_RPC, ListLocks, Lock};

use super::console::{call_console, print_json, print_rows, wants_json};
use super::{Command, Context, Failure};
use crate::client::Effect;
use crate::findings::display::{escape_bytes, format_caller, format_lock_duration};

pub(super) const COMMAND: Command =
    Command::new("locks", "Lists locks and elections with their holders and waiters (not in etcd)")
        .usage("[prefix]")
        .run(|context| Box::pin(locks(context)));

const COLUMN_HEADINGS: [&str; 6] = ["NAME", "STATE", "FOR", "CALLER", "LEASE", "VALUE"];

async fn locks(context: &Context<'_>) -> Result<(), Failure> {
    let prefix = match context.arguments() {
        [] => Data::default(),
        [prefix] => Data(prefix.clone()),
        _ => return Err(Failure::arguments("locks takes at most one prefix")),
    };
    let is_json = wants_json(context)?;
    let client = context.client().await?;
    let found =
        call_console(context, &*client, LOCKS_RPC, Effect::Reads, &ListLocks { prefix }).await?;
    match is_json {
        true => print_json(context, &found),
        false => print_rows(context, &COLUMN_HEADINGS, found.locks.iter().flat_map(rows).collect()),
    }
    if found.has_more {
        context.eprint("There are more results. Specify a prefix to see them.");
    }
    Ok(())
}

fn rows(lock: &Lock) -> Vec<Vec<String>> {
    let row = |state: &str, contender: &Contender| {
        vec![
            escape_bytes(&lock.name),
            state.to_owned(),
            format_lock_duration(contender),
            contender.who.as_ref().map_or_else(|| "unknown".into(), format_caller),
            contender
                .lease
                .clone()
                .unwrap_or_else(|| format!("none on {}", escape_bytes(&contender.key))),
            escape_bytes(&contender.value),
        ]
    };
    let mut rows = vec![row("holds", &lock.holder)];
    rows.extend(lock.waiters.iter().map(|waiter| row("waits", waiter)));
    let more = lock.waiter_count.saturating_sub(lock.waiters.len() as u64);
    if more > 0 {
        let mut last = vec![escape_bytes(&lock.name), format!("{more} more")];
        last.resize(COLUMN_HEADINGS.len(), String::new());
        rows.push(last);
    }
    rows
}
