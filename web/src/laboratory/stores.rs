//! The panel that compares the keys of the nodes at any revision.

use coracle_lab::protocol::queries::{Keys, KeysQuery, Lease, NodeQuery, Query, QueryResult};
use coracle_lab::protocol::{Condition, NodeNumber};
use yew::prelude::*;

use crate::control::{QueryResults, use_past_queries, use_queries, use_slice};
use crate::dom;
use crate::model::stores::{KeyCell, KeyTable, table};
use crate::strings::{stores as text, timeline};
use crate::widgets::cells::{ArrowKey, CellPosition, CellTable, cell};

/// How many keys of each node are compared.
const KEYS_MAX: u32 = 200;
/// The prefix of the cells' element IDs.
const CELL_ID_PREFIX: &str = "key";

#[component]
pub(super) fn KeysPanel() -> Html {
    let (nodes, newest) = use_slice((), |state, ()| {
        let is_past = state.playback.is_rewound();
        let revision =
            |node: NodeNumber| state.view.node(node).map_or(1, |view| view.revision.max(1));
        let revisions = state.view.ring().into_iter().map(|node| (node, revision(node)));
        let newest = revisions.clone().map(|(_, revision)| revision).max();
        // While rewound, each node shows the revision that it had at that time.
        let requested =
            revisions.map(|(node, revision)| (node, if is_past { revision } else { 0 }));
        (requested.collect::<Vec<_>>(), newest.unwrap_or(1))
    });
    // `None` for the newest revision.
    let revision = use_state_eq(|| None::<i64>);
    let chosen = revision.filter(|chosen| *chosen < newest);
    let Some(result) = use_keys(queries(&nodes, chosen)) else {
        return html! {
            <div class="inspect" data-testid="keys" aria-busy="true">
                <p class="faint">{ timeline::REPLAYING_PAST }</p>
            </div>
        };
    };
    let table = table(&keys_by_node(&result));
    let onchange = {
        let revision = revision.clone();
        Callback::from(move |event: InputEvent| {
            let chosen = dom::input_number(&event).map(|number| number as i64);
            revision.set(chosen.filter(|chosen| *chosen < newest));
        })
    };
    let (is_newest, chosen) = (chosen.is_none(), chosen.unwrap_or(newest));
    let errors = result.iter().filter_map(|(query, result)| match (query, result) {
        (Query::Keys(KeysQuery { node: Some(node), .. }), Err(error)) => {
            Some(html! { <li>{ text::query_error(*node, error) }</li> })
        }
        _ => None,
    });
    html! {
        <div class="inspect" data-testid="keys">
            <label class="slider">
                <span>{ text::REVISION }</span>
                <input type="range" data-testid="keys-revision"
                    min={table.compacted.clamp(1, newest).to_string()} max={newest.to_string()}
                    value={chosen.to_string()} oninput={onchange} />
                <output>{ chosen }{ " " }if is_newest { { text::NEWEST } }</output>
            </label>
            <KeysTable {table} leases={leases(&result)} />
            <ul class="faint">{ for errors }</ul>
        </div>
    }
}

/// The results of the panel's queries at the displayed time, or `None` while they need a replay.
/// Usually the nodes still have their keys at an earlier revision, which is quicker.
#[hook]
fn use_keys(queries: Vec<Query>) -> Option<QueryResults> {
    let (moment, was_complete) = use_slice((), |state, ()| {
        let is_complete = state.view.lab.nodes.iter().all(|node| node.condition == Condition::Up);
        (state.past_moment(), is_complete && !state.has_broken_rule)
    });
    let present = use_queries(queries.clone(), true);
    // Leases have no history.
    let is_enough = was_complete
        && present.iter().all(|(_, result)| match result {
            Ok(QueryResult::Keys(keys)) => keys.keys.iter().all(|key| key.lease == 0),
            result => result.is_ok(),
        });
    let moment = moment.filter(|_| !is_enough);
    let past = use_past_queries(moment.clone(), queries);
    if moment.is_some() { past } else { Some(present) }
}

#[derive(Properties, PartialEq)]
struct Props {
    table: KeyTable,
    leases: Vec<Lease>,
}

/// The comparison table. A cell's row is the index of its key, and its column the index of its
/// node.
#[component]
fn KeysTable(props: &Props) -> Html {
    let Props { table, leases } = props;
    let picked = use_state_eq(|| None::<CellPosition>);
    let onpick = {
        let picked = picked.clone();
        Callback::from(move |place| picked.set(Some(place)))
    };
    let beside = {
        let (rows, columns) = (table.rows.len() as u64, table.nodes.len() as u64);
        Callback::from(move |((row, column), arrow)| {
            let (row, column) = match arrow {
                ArrowKey::Left => (row, u64::checked_sub(column, 1)?),
                ArrowKey::Right => (row, column + 1),
                ArrowKey::Up => (u64::checked_sub(row, 1)?, column),
                ArrowKey::Down => (row + 1, column),
            };
            (row < rows && column < columns).then_some((row, column))
        })
    };
    if table.rows.is_empty() {
        return html! { <p class="faint" data-testid="key-about">{ text::EMPTY }</p> };
    }
    let shown = picked.filter(|place| cell_at(table, *place).is_some());
    let tab_stop = shown.unwrap_or((0, 0));
    let about = shown.and_then(|place| cell_at(table, place)).map(|(node, name, cell)| {
        let id = match cell {
            KeyCell::Key { key: Some(key), .. } => key.lease,
            _ => 0,
        };
        text::describe(node, name, cell, leases.iter().find(|lease| lease.id == id))
    });
    let row = |(at, (name, cells)): (usize, &(Vec<u8>, Vec<KeyCell>))| {
        let one = |(column, cell): (usize, &KeyCell)| {
            key_cell((at as u64, column as u64), tab_stop, cell)
        };
        html! {
            <tr key={at}>
                <th scope="row"><span class="cell-text">{ text::key_name(name) }</span></th>
                { for cells.iter().enumerate().map(one) }
            </tr>
        }
    };
    html! {
        <>
            <CellTable name={CELL_ID_PREFIX} label={text::TITLE} {onpick} {beside}>
                <thead><tr>
                    <th scope="col">{ text::KEY }</th>
                    { for table.nodes.iter().map(|node| html! {
                        <th scope="col" key={*node}>{ text::node_column(*node) }</th>
                    }) }
                </tr></thead>
                <tbody>{ for table.rows.iter().enumerate().map(row) }</tbody>
            </CellTable>
            if table.is_truncated { <p class="faint">{ text::TRUNCATED }</p> }
            <p class="about-cell" data-testid="key-about" aria-live="polite">
                { about.unwrap_or_else(|| text::ABOUT.into()) }
            </p>
        </>
    }
}

fn key_cell(place: CellPosition, tab_stop: CellPosition, of: &KeyCell) -> Html {
    let (class, content) = match of {
        KeyCell::Unknown => ("is-unknown", text::UNKNOWN.into()),
        KeyCell::Key { key, diverges } => {
            let class = if *diverges { "is-different" } else { "" };
            let content = match key {
                None => text::NO_KEY.into(),
                Some(key) => html! {
                    <>
                        <span class="cell-text">{ text::value(key) }</span>
                        <small>{ text::mod_revision(key) }</small>
                    </>
                },
            };
            (class, content)
        }
    };
    html! {
        <td key={place.1} {class}>{ cell(CELL_ID_PREFIX, place, place == tab_stop, content) }</td>
    }
}

fn cell_at(table: &KeyTable, (row, column): CellPosition) -> Option<(NodeNumber, &[u8], &KeyCell)> {
    let (name, cells) = table.rows.get(row as usize)?;
    Some((*table.nodes.get(column as usize)?, name, cells.get(column as usize)?))
}

/// The queries for the panel: the keys of each node, and the leader's leases.
fn queries(nodes: &[(NodeNumber, i64)], chosen: Option<i64>) -> Vec<Query> {
    let keys = |(node, own): &(NodeNumber, i64)| {
        let revision = chosen.unwrap_or(*own);
        Query::Keys(KeysQuery {
            node: Some(*node),
            revision,
            limit: KEYS_MAX,
            ..KeysQuery::default()
        })
    };
    let leases = Query::Leases(NodeQuery::default());
    nodes.iter().map(keys).chain([leases]).collect()
}

fn keys_by_node(result: &QueryResults) -> Vec<(NodeNumber, Option<&Keys>)> {
    result.iter().filter_map(node_keys).collect()
}

fn node_keys(entry: &(Query, Result<QueryResult, String>)) -> Option<(NodeNumber, Option<&Keys>)> {
    let (Query::Keys(KeysQuery { node: Some(node), .. }), result) = entry else { return None };
    let keys = match result {
        Ok(QueryResult::Keys(keys)) => Some(keys),
        _ => None,
    };
    Some((*node, keys))
}

fn leases(result: &QueryResults) -> Vec<Lease> {
    let leases = result.iter().find_map(|(_, result)| match result {
        Ok(QueryResult::Leases(leases)) => Some(leases.leases.clone()),
        _ => None,
    });
    leases.unwrap_or_default()
}
