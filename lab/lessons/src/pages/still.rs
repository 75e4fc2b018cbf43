//! Renders a question's still image: the ring of nodes, the logs or keys, and the commands.

use coracle_lessons::lesson::{Picture, plain_text};
use coracle_lessons::question::Question;
use coracle_lessons::question::still::{Call, Entry, Key, Node, Still, Store};

use super::html::{escape, term_class};
use super::ring;

const LOST_ENTRY_REMARK: &str = r#"<span class="remark">can no longer <br>be committed</span>"#;

pub(super) fn draw(still: &Still, question: &Question) -> String {
    let has_variables = question.still_step().task.show.contains(&Picture::Logs);
    let view = still.store.as_ref().map_or_else(|| logs_table(still, has_variables), keys_table);
    let calls = match still.calls.iter().map(render_call).collect::<String>() {
        calls if calls.is_empty() => calls,
        calls => format!(r#"<ul class="card calls">{calls}</ul>"#),
    };
    let ring = ring::draw(still, &plain_text(&question.caption));
    format!("{ring}\n<div class=\"stack\">{view}\n{calls}</div>")
}

fn render_card(title: &str, note: &str, table: &str) -> String {
    format!(
        "<div class=\"card\"><p class=\"card-head\"><b>{title}</b>{note}</p>\
         <div role=\"group\" aria-label=\"{title}\" tabindex=\"0\">{table}</div></div>"
    )
}

fn logs_table(still: &Still, has_variables: bool) -> String {
    let count = still.nodes.first().map_or(0, |node| node.entries.len() as u64);
    let indexes = || still.first..still.first + count;
    let line = |index: u64| if index == still.committed { " class=\"commit\"" } else { "" };
    let variable = |cell: String| if has_variables { cell } else { String::new() };
    let row = |(at, node): (usize, &Node)| {
        let has_lost = |index: u64| is_entry_lost(still, node, index);
        let cell = |(index, slot): (u64, &Option<Entry>)| {
            let content = match slot {
                Some(slot) if has_lost(index) => render_entry(slot, " open is-lost"),
                Some(slot) => render_entry(slot, if index <= node.commit { "" } else { " open" }),
                None if index < node.start => r#"<span class="entry">snapshot</span>"#.to_owned(),
                None if has_lost(index - 1) => LOST_ENTRY_REMARK.to_owned(),
                None => String::new(),
            };
            format!("<td{}>{content}", line(index))
        };
        let cells = match node.end < still.first {
            true => format!("<td colspan=\"{count}\">log ends at index {}", node.end - 1),
            false => indexes().zip(&node.entries).map(cell).collect(),
        };
        let is_across = at > 0 && ring::are_partitioned(still, [at - 1, at]);
        let across = if is_across { r#" class="across""# } else { "" };
        let earlier = match () {
            () if node.end < still.first || still.first == 1 => "",
            () if node.start > 1 => r#"<span class="entry">snapshot</span>"#,
            () => r#"<span class="entry">earlier</span>"#,
        };
        let (id, status, commit) = (node.id, node.status.name(), node.commit);
        let next = node.next.map(|next| next.to_string()).unwrap_or_default();
        format!(
            "<tr{across}><th scope=\"row\" class=\"{status}\"><i>{id}</i> <span>{status}</span>\
             <td{}>{earlier}{cells}{}\n",
            line(still.first - 1),
            variable(format!(r#"<td class="variable">{commit}<td class="variable">{next}"#)),
        )
    };
    // The "committed" label's cell ends at the commit index. Its `colspan` includes the node column
    // and the column for earlier entries.
    let flag = (still.committed + 3).checked_sub(still.first).filter(|span| *span >= 2);
    let flag = flag.map(|span| {
        format!(r#"<tfoot><tr><td colspan="{span}"><span class="flag">committed</span>"#)
    });
    let earlier_indexes = match still.first - 1 {
        0 => "<td>".to_owned(),
        1 => "<th>1".to_owned(),
        last => format!("<th>1–{last}"),
    };
    let table = format!(
        "<table class=\"logs\"><thead><tr><th>Index{}{}{}<tbody>\n{}{}</table>",
        earlier_indexes,
        indexes().map(|index| format!("<th>{index}")).collect::<String>(),
        variable("<th>commitIndex<th>nextIndex".to_owned()),
        still.nodes.iter().enumerate().map(row).collect::<String>(),
        flag.unwrap_or_default(),
    );
    let legend = r#"<span class="key">committed</span><span class="key open">pending</span>"#;
    render_card("Logs", legend, &table)
}

/// Whether a different entry has been committed at the index of this node's entry.
fn is_entry_lost(still: &Still, node: &Node, index: u64) -> bool {
    let term = |node: &Node| {
        let column = index.checked_sub(still.first)? as usize;
        Some(node.entries.get(column)?.as_ref()?.term)
    };
    let committed = still.nodes.iter().filter(|other| other.commit >= index).find_map(term);
    term(node).zip(committed).is_some_and(|(own, committed)| own != committed)
}

fn render_entry(entry: &Entry, classes: &str) -> String {
    let (term, label) = (entry.term, escape(&entry.label));
    let label = if label.contains('=') { format!("<samp>{label}</samp>") } else { label };
    format!(r#"<span class="entry {}{classes}"><b>t{term}</b> {label}</span>"#, term_class(term))
}

fn keys_table(store: &Store) -> String {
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
    render_card("Keys", &format!("<span>revision {}{compacted}</span>", store.revision), &table)
}

fn render_call(call: &Call) -> String {
    let output = match &*call.output {
        "" => "<span>waiting</span>".to_owned(),
        output if call.has_failed => format!(r#"<samp class="failed">{}</samp>"#, escape(output)),
        output => format!("<samp>{}</samp>", escape(output)),
    };
    format!("<li><code>{}</code> <span>{}</span> {output}", escape(&call.name), escape(&call.note))
}
