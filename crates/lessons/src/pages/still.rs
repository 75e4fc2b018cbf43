//! Draws a still: the ring, the logs or the keys, and the commands.

use coracle_lessons::lesson::{Picture, plain};
use coracle_lessons::question::Question;
use coracle_lessons::question::still::{Call, Entry, Key, Node, Still, Store};

use super::html::{escape, term_class};
use super::ring;

pub(super) fn draw(still: &Still, question: &Question) -> String {
    let has_variables = question.decisive_step().task.show.contains(&Picture::Logs);
    let view = still.store.as_ref().map_or_else(|| logs(still, has_variables), keys);
    let calls = match still.calls.iter().map(call).collect::<String>() {
        calls if calls.is_empty() => calls,
        calls => format!(r#"<ul class="card calls">{calls}</ul>"#),
    };
    let ring = ring::draw(still, &plain(&question.moment));
    format!("{ring}\n<div class=\"stack\">{view}\n{calls}</div>")
}

fn card(title: &str, note: &str, table: &str) -> String {
    format!(
        "<div class=\"card\"><p class=\"card-head\"><b>{title}</b>{note}</p>\
         <div role=\"group\" aria-label=\"{title}\" tabindex=\"0\">{table}</div></div>"
    )
}

fn logs(still: &Still, has_variables: bool) -> String {
    let count = still.nodes.first().map_or(0, |node| node.entries.len() as u64);
    let indexes = || still.first..still.first + count;
    let line = |index: u64| if index == still.committed { " class=\"commit\"" } else { "" };
    let variable = |cell: String| if has_variables { cell } else { String::new() };
    let row = |node: &Node| {
        let cell = |(index, slot): (u64, &Option<Entry>)| {
            let content = match slot {
                Some(slot) => entry(slot, index <= node.commit),
                None if index < node.start => r#"<span class="entry">snapshot</span>"#.to_owned(),
                None => String::new(),
            };
            format!("<td{}>{content}", line(index))
        };
        let cells = match node.end < still.first {
            true => format!("<td colspan=\"{count}\">log ends at index {}", node.end - 1),
            false => indexes().zip(&node.entries).map(cell).collect(),
        };
        let earlier = match () {
            () if node.start > 1 => "snapshot",
            () if still.first <= still.set_up => "set-up",
            () => "earlier",
        };
        let (id, status, commit) = (node.id, node.status.name(), node.commit);
        let next = node.next.map(|next| next.to_string()).unwrap_or_default();
        format!(
            "<tr><th scope=\"row\" class=\"{status}\"><i>{id}</i> <span>{status}</span>\
             <td{}><span class=\"entry\">{earlier}</span>{cells}{}\n",
            line(still.first - 1),
            variable(format!(r#"<td class="variable">{commit}<td class="variable">{next}"#)),
        )
    };
    let table = format!(
        "<table class=\"logs\"><thead><tr><th>Index<th>0–{}{}{}<tbody>\n{}</table>",
        still.first - 1,
        indexes().map(|index| format!("<th>{index}")).collect::<String>(),
        variable("<th>commitIndex<th>nextIndex".to_owned()),
        still.nodes.iter().map(row).collect::<String>(),
    );
    let legend = r#"<span class="key">committed</span><span class="key open">pending</span>"#;
    card("Logs", legend, &table)
}

fn entry(entry: &Entry, is_committed: bool) -> String {
    let (term, label) = (entry.term, escape(&entry.label));
    let (class, open) = (term_class(term), if is_committed { "" } else { " open" });
    format!(r#"<span class="entry {class}{open}"><b>t{term}</b> {label}</span>"#)
}

fn keys(store: &Store) -> String {
    let has_leases = store.keys.iter().any(|key| key.lease_seconds.is_some());
    let row = |key: &Key| {
        let Key { create_revision, mod_revision, version, .. } = key;
        let last = match key.lease_seconds {
            Some(seconds) => format!("{seconds} s left"),
            None if has_leases => "none".to_owned(),
            None => version.to_string(),
        };
        let (key, value) = (escape(&key.key), escape(&key.value));
        format!("<tr><td>{key}<td>{value}<td>{create_revision}<td>{mod_revision}<td>{last}\n")
    };
    let table = format!(
        "<table class=\"keys\"><thead><tr><th>key<th>value<th>create_revision<th>mod_revision\
         <th>{}<tbody>\n{}</table>",
        if has_leases { "lease" } else { "version" },
        store.keys.iter().map(row).collect::<String>(),
    );
    let compacted = match store.compacted {
        ..=0 => String::new(),
        revision => format!(", compacted at {revision}"),
    };
    card("Keys", &format!("<span>revision {}{compacted}</span>", store.revision), &table)
}

fn call(call: &Call) -> String {
    let output = match &*call.output {
        "" => "<span>waiting</span>".to_owned(),
        output if call.has_failed => format!(r#"<samp class="failed">{}</samp>"#, escape(output)),
        output => format!("<samp>{}</samp>", escape(output)),
    };
    format!("<li><code>{}</code> <span>{}</span> {output}", escape(&call.name), escape(&call.note))
}
