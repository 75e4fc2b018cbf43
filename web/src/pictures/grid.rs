//! All logs as a grid, as in the Raft paper: a row for each node, and a column for each index.

use coracle_lab::protocol::{FollowerView, NodeNumber, NodeView, TAIL};
use coracle_lessons::symbol::Symbol;
use yew::prelude::*;

use crate::components::log_tail::marks;
use crate::hooks::use_slice;
use crate::state::State;
use crate::state::logs::{Slot, slots};
use crate::words::raft::entry;
use crate::words::{self, logs as text};

/// The maximum number of characters in a cell.
const LETTERS: usize = 10;

#[derive(Clone, PartialEq)]
struct Row {
    node: NodeNumber,
    role: &'static str,
    slots: Vec<Slot>,
    /// A snapshot replaces the entries before this index.
    first: u64,
    commit: u64,
    /// What the leader of the newest term knows about it.
    progress: Option<FollowerView>,
}

fn rows(state: &State, (): &()) -> Vec<Row> {
    let lab = &state.lab;
    let end = lab.nodes.iter().map(|node| node.log.next()).max().unwrap_or(0);
    let first = end.saturating_sub(TAIL).max(lab.set_up);
    let leader = lab.nodes.iter().filter(|it| !it.followers.is_empty()).max_by_key(|it| it.term);
    let row = |node: &NodeView| Row {
        node: node.id,
        role: words::role_or_condition(node),
        slots: slots(lab, node, first..end),
        first: node.log.first,
        commit: node.commit,
        progress: leader.and_then(|it| it.followers.iter().find(|it| it.node == node.id)).copied(),
    };
    lab.nodes.iter().map(row).collect()
}

#[component]
pub(super) fn Grid() -> Html {
    let rows = use_slice((), rows);
    // The variables have the names of the Raft paper, which a story has not explained.
    let has_variables =
        use_slice((), |state, ()| state.shows(Symbol::Names) && !state.classroom.is_story());
    let head = |text: String| html! { <th scope="col">{ text }</th> };
    let indexes = rows.iter().take(1).flat_map(|row| &row.slots).map(|it| it.index.to_string());
    let variable = |name: &'static str| html! { <th scope="col">{ name }<wbr />{ "Index" }</th> };
    let number = |number: Option<u64>| html! { <td class="variable">{ number }</td> };
    let row = |row: &Row| {
        let (next, matched) = row.progress.map(|it| (it.next, it.matched)).unzip();
        html! {
            <tr data-testid={format!("grid-{}", row.node)}>
                <th scope="row">{ row.node }{ " " }<small>{ row.role }</small></th>
                { for row.slots.iter().map(|slot| cell(slot, row)) }
                if has_variables { { for [Some(row.commit), next, matched].map(number) } }
            </tr>
        }
    };
    html! {
        <div class="log-grid" data-testid="picture-logs" role="group" tabindex="0"
            aria-label={text::GRID}>
            <table>
                <tr>
                    { head("index".into()) }{ for indexes.map(head) }
                    if has_variables { { for ["commit", "next", "match"].map(variable) } }
                </tr>
                { for rows.iter().map(row) }
            </table>
        </div>
    }
}

fn cell(slot: &Slot, row: &Row) -> Html {
    let (class, _, sign) = marks(slot, &Symbol::ALL);
    let label = if slot.index < row.first { text::SNAPSHOT } else { &slot.label };
    html! {
        <td {class} title={label.to_owned()}>
            if let Some(found) = slot.entry {
                <b>{ "t" }<i>{ "erm " }</i>{ found.term }{ " " }{ sign }</b>
            }
            <span>{ entry(label, LETTERS) }</span>
        </td>
    }
}
