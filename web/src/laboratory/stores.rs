//! The panel that compares the keys of the nodes at any revision.

use coracle_lab::looks::{Keys, KeysOf, Lease, Look, NodeOf, Seen};
use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use crate::control::{Answers, use_looks, use_slice};
use crate::dom;
use crate::model::stores::{Cell, Table, table};
use crate::widgets::cells::{Arrow, Cells, Place, cell};
use crate::words::stores as text;

/// How many keys of each node are compared.
const KEYS: u32 = 200;
/// The beginning of the cells' ids.
const NAME: &str = "key";

#[component]
pub(super) fn Stores() -> Html {
    let (nodes, newest) = use_slice((), |state, ()| {
        let is_past = state.playback.is_looking_back();
        let revision =
            |node: NodeNumber| state.view.node(node).map_or(1, |view| view.revision.max(1));
        let revisions = state.view.ring().into_iter().map(|node| (node, revision(node)));
        let newest = revisions.clone().map(|(_, revision)| revision).max();
        // For an earlier moment, each node shows the revision that it had then.
        let asked = revisions.map(|(node, revision)| (node, if is_past { revision } else { 0 }));
        (asked.collect::<Vec<_>>(), newest.unwrap_or(1))
    });
    // `None` for the newest revision.
    let revision = use_state_eq(|| None::<i64>);
    let seen = use_looks(looks(&nodes, *revision), true);
    let table = table(&stores(&seen));
    let onchange = {
        let revision = revision.clone();
        Callback::from(move |event: InputEvent| {
            let chosen = dom::number(&event).map(|number| number as i64);
            revision.set(chosen.filter(|chosen| *chosen < newest));
        })
    };
    let chosen = revision.unwrap_or(newest);
    let errors = seen.iter().filter_map(|(look, seen)| match (look, seen) {
        (Look::Keys(KeysOf { node: Some(node), .. }), Err(error)) => {
            Some(html! { <li>{ text::no_answer(*node, error) }</li> })
        }
        _ => None,
    });
    html! {
        <div class="inspect" data-testid="keys">
            <label class="slider">
                <span>{ text::REVISION }</span>
                <input type="range" data-testid="keys-revision"
                    min={table.compacted.max(1).to_string()} max={newest.to_string()}
                    value={chosen.to_string()} oninput={onchange} />
                <output>{ chosen }{ " " }if revision.is_none() { { text::NEWEST } }</output>
            </label>
            <Compared {table} leases={leases(&seen)} />
            <ul class="faint">{ for errors }</ul>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct Props {
    table: Table,
    leases: Vec<Lease>,
}

/// The row of a cell is the index of its key, and the column the index of its node.
#[component]
fn Compared(props: &Props) -> Html {
    let Props { table, leases } = props;
    let picked = use_state_eq(|| None::<Place>);
    let onpick = {
        let picked = picked.clone();
        Callback::from(move |place| picked.set(Some(place)))
    };
    let beside = {
        let (rows, columns) = (table.rows.len() as u64, table.nodes.len() as u64);
        Callback::from(move |((row, column), arrow)| {
            let (row, column) = match arrow {
                Arrow::Left => (row, u64::checked_sub(column, 1)?),
                Arrow::Right => (row, column + 1),
                Arrow::Up => (u64::checked_sub(row, 1)?, column),
                Arrow::Down => (row + 1, column),
            };
            (row < rows && column < columns).then_some((row, column))
        })
    };
    if table.rows.is_empty() {
        return html! { <p class="faint" data-testid="key-about">{ text::EMPTY }</p> };
    }
    let shown = picked.filter(|place| find(table, *place).is_some());
    let reached = shown.unwrap_or((0, 0));
    let about = shown.and_then(|place| find(table, place)).map(|(node, name, cell)| {
        let id = match cell {
            Cell::Key { key: Some(key), .. } => key.lease,
            _ => 0,
        };
        text::about(node, name, cell, leases.iter().find(|lease| lease.id == id))
    });
    let row = |(at, (name, cells)): (usize, &(Vec<u8>, Vec<Cell>))| {
        let one = |(column, cell): (usize, &Cell)| one((at as u64, column as u64), reached, cell);
        html! {
            <tr key={at}>
                <th scope="row"><span class="cell-text">{ text::key_name(name) }</span></th>
                { for cells.iter().enumerate().map(one) }
            </tr>
        }
    };
    html! {
        <>
            <Cells name={NAME} label={text::TITLE} {onpick} {beside}>
                <thead><tr>
                    <th scope="col">{ text::KEY }</th>
                    { for table.nodes.iter().map(|node| html! {
                        <th scope="col" key={*node}>{ text::node_column(*node) }</th>
                    }) }
                </tr></thead>
                <tbody>{ for table.rows.iter().enumerate().map(row) }</tbody>
            </Cells>
            if table.is_cut { <p class="faint">{ text::CUT }</p> }
            <p class="about-cell" data-testid="key-about" aria-live="polite">
                { about.unwrap_or_else(|| text::ABOUT.into()) }
            </p>
        </>
    }
}

fn one(place: Place, reached: Place, of: &Cell) -> Html {
    let (class, content) = match of {
        Cell::Unknown => ("is-unknown", text::UNKNOWN.into()),
        Cell::Key { key, differs } => {
            let class = if *differs { "is-different" } else { "" };
            let content = match key {
                None => text::NO_KEY.into(),
                Some(key) => html! {
                    <>
                        <span class="cell-text">{ text::value(key) }</span>
                        <small>{ text::versions(key) }</small>
                    </>
                },
            };
            (class, content)
        }
    };
    html! { <td key={place.1} {class}>{ cell(NAME, place, place == reached, content) }</td> }
}

fn find(table: &Table, (row, column): Place) -> Option<(NodeNumber, &[u8], &Cell)> {
    let (name, cells) = table.rows.get(row as usize)?;
    Some((*table.nodes.get(column as usize)?, name, cells.get(column as usize)?))
}

/// The queries for the panel: the keys of each node, and the leader's leases.
fn looks(nodes: &[(NodeNumber, i64)], chosen: Option<i64>) -> Vec<Look> {
    let keys = |(node, own): &(NodeNumber, i64)| {
        let revision = chosen.unwrap_or(*own);
        Look::Keys(KeysOf { node: Some(*node), revision, limit: KEYS, ..KeysOf::default() })
    };
    let leases = Look::Leases(NodeOf::default());
    nodes.iter().map(keys).chain([leases]).collect()
}

fn stores(seen: &Answers) -> Vec<(NodeNumber, Option<&Keys>)> {
    seen.iter().filter_map(store).collect()
}

fn store(answer: &(Look, Result<Seen, String>)) -> Option<(NodeNumber, Option<&Keys>)> {
    let (Look::Keys(KeysOf { node: Some(node), .. }), seen) = answer else { return None };
    let keys = match seen {
        Ok(Seen::Keys(keys)) => Some(keys),
        _ => None,
    };
    Some((*node, keys))
}

fn leases(seen: &Answers) -> Vec<Lease> {
    let leases = seen.iter().find_map(|(_, seen)| match seen {
        Ok(Seen::Leases(leases)) => Some(leases.leases.clone()),
        _ => None,
    });
    leases.unwrap_or_default()
}
