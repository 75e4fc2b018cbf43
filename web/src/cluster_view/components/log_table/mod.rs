//! The log table: a row for each node, a column for each index, and the commit line.
//!
//! | module | holds |
//! |---|---|
//! | [`columns`] | the number and the widths of the columns |
//! | [`row`] | the entries of one node |
//! | [`selection`] | the selection of an entry, in the laboratory |

mod columns;
mod row;
mod selection;

use std::collections::BTreeMap;

use coracle_lessons::symbol::{FocusPart, Symbol};
use web_sys::Element;
use yew::prelude::*;

use self::columns::{Columns, RaftVariable, TableWidth};
use self::row::RowContext;
use crate::cluster_view::log_sheet::LogSheet;
use crate::cluster_view::use_view;
use crate::dom::{self, layout};
use crate::icon::{Icon, icon};
use crate::strings::{logs as text, raft};
use crate::widgets::cells::{CellPosition, CellTable};

/// The commands in log entries, keyed by index and term.
pub type EntryCommands = BTreeMap<(u64, u64), String>;

#[derive(Properties, PartialEq)]
pub struct Props {
    /// The commands of entries that are too old to have a label in the node's view.
    #[prop_or_default]
    pub commands: EntryCommands,
    /// Called when the visitor starts to interact with the entries of a selectable table.
    #[prop_or_default]
    pub onexplore: Callback<()>,
    /// If set, the table explains a visible no-op entry, and then calls this callback.
    #[prop_or_default]
    pub onexplain: Option<Callback<()>>,
}

#[component]
pub fn LogTable(Props { commands, onexplore, onexplain }: &Props) -> Html {
    let sheet = use_view((), |state, ()| state.log_sheet());
    let is_emphasised =
        use_view((), |state, ()| state.presentation.focus.part == Some(FocusPart::Logs));
    let area = use_node_ref();
    let columns = Columns::new(&sheet, use_table_width(&area));
    let has_note = use_no_op_note(&sheet, &columns, onexplain.clone());

    let picked = use_state_eq(|| None::<CellPosition>);
    let about = picked.and_then(|place| selection::describe(&sheet, place, commands));
    let newest =
        || sheet.rows.iter().find_map(|row| selection::nearest_cell(&sheet, row, u64::MAX));
    let tab_stop = picked.filter(|_| about.is_some()).or_else(newest);

    let content =
        render_table(&RowContext { sheet: &sheet, columns: &columns, commands, tab_stop });
    let style = format!("width:{:.2}em", columns.width());
    let onpick = onexplore.reform(move |place| picked.set(Some(place)));
    let onpointerdown = onpick.reform(move |_: PointerEvent| tab_stop.unwrap_or_default());
    let beside = {
        let sheet = sheet.clone();
        Callback::from(move |(place, arrow)| selection::adjacent_cell(&sheet, place, arrow))
    };
    let class = classes!(
        "log-table",
        columns.is_narrow.then_some("is-narrow"),
        columns.is_stacked.then_some("is-tight"),
        is_emphasised.then_some("is-emphasised"),
    );
    html! {
        <div {class} data-testid="picture-logs" style={format!("--nodes:{}", sheet.rows.len())}>
            { header(&sheet, has_note) }
            <div ref={area} class="log-area" {onpointerdown}>
                if sheet.is_selectable {
                    <CellTable name={selection::CELL_ID_PREFIX} class="logs" {style}
                        label={text::TABLE_LABEL} {onpick} {beside}>{ content }</CellTable>
                } else {
                    <table class="logs" {style} aria-label={text::TABLE_LABEL}>{ content }</table>
                }
            </div>
            if sheet.is_selectable {
                <p class="about-cell" data-testid="log-about" aria-live="polite">{ for about }</p>
            }
        </div>
    }
}

/// The width of the table's area. The component re-renders when it changes.
#[hook]
fn use_table_width(area: &NodeRef) -> TableWidth {
    let room = use_state_eq(TableWidth::default);
    let setter = room.setter();
    use_effect_with(area.clone(), move |area| {
        let measure = move |area: &Element| {
            let width = f64::from(area.client_width());
            setter.set(TableWidth {
                em: width / layout::font_size(area),
                rem: width / layout::rem(),
            });
        };
        let watch = area.cast().and_then(|area| dom::SizeObserver::of(area, measure));
        move || drop(watch)
    });
    // An overflowing table must be focusable, so that the keyboard can scroll it.
    let area = area.clone();
    use_effect(move || area.cast().iter().for_each(layout::focusable_if_overflowing));
    *room
}

/// Whether to explain a new leader's no-op entry.
#[hook]
fn use_no_op_note(sheet: &LogSheet, columns: &Columns, on_explain: Option<Callback<()>>) -> bool {
    let mut slots = sheet.rows.iter().flat_map(|row| &row.slots);
    let is_visible =
        slots.any(|it| it.index >= columns.first_index && it.label == raft::NEW_LEADER);
    let on_explain = on_explain.filter(|_| is_visible);
    let has_note = on_explain.is_some();
    use_effect_with(has_note, move |_| {
        on_explain.iter().for_each(|on_explain| on_explain.emit(()))
    });
    has_note
}

fn header(sheet: &LogSheet, has_note: bool) -> Html {
    html! {
        <div class="log-head">
            <b>{ text::TITLE }</b>
            if has_note { <p data-testid="empty-entry-note">{ text::NO_OP_DESCRIPTION }</p> }
            if sheet.shows(Symbol::Commits) {
                <ul class="log-legend">
                    <li>{ text::COMMITTED }</li><li>{ text::NOT_COMMITTED }</li>
                </ul>
            }
        </div>
    }
}

fn render_table(table: &RowContext) -> Html {
    let RowContext { sheet, columns, .. } = *table;
    let column = |width: f64| html! { <col style={format!("width:{width:.2}em")} /> };
    let index = |column: u64| match columns.first_index + column {
        index if index < sheet.indexes.end => html! { <th scope="col">{ index }</th> },
        _ => html! { <td /> },
    };
    let variable = |variable: &RaftVariable| {
        let name = match variable {
            RaftVariable::Commit => "commit",
            RaftVariable::Next => "next",
            RaftVariable::Match => "match",
        };
        let suffix = if columns.is_narrow { "" } else { "Index" };
        html! { <th scope="col" class="variable">{ name }<wbr />{ suffix }</th> }
    };
    html! {
        <>
            <colgroup>
                { column(columns.row_header_width) }
                { for (0..columns.count).map(|_| column(columns.entry_width)) }
                { for columns.variables.iter().map(|_| column(columns.variable_width)) }
            </colgroup>
            if sheet.has_indexes {
                <thead><tr>
                    if columns.is_narrow { <td /> } else { <th scope="col">{ text::INDEX }</th> }
                    { for (0..columns.count).map(index) }
                    { for columns.variables.iter().map(variable) }
                </tr></thead>
            }
            <tbody>{ for sheet.rows.iter().map(|row| table.row(row)) }</tbody>
            { footer(table) }
        </>
    }
}

/// The table's footer: the commit line's label, and the replica count of the entry after it.
fn footer(table: &RowContext) -> Html {
    let RowContext { sheet, columns, .. } = *table;
    let flag = html! { <span class="log-flag">{ icon(Icon::Check) }{ text::COMMITTED }</span> };
    let cell = |column: u64| {
        let ends_commit = table.commit_line() == Some(column + 1);
        let pending = sheet.pending.as_ref().filter(|it| it.index == columns.first_index + column);
        html! {
            <td class={classes!(ends_commit.then_some("ends-commit"))}>
                if ends_commit {
                    { flag.clone() }
                } else if let Some(entry) = pending.filter(|it| it.index > sheet.commit) {
                    <span class="log-count">
                        { if columns.is_narrow {
                            raft::replica_fraction(entry)
                        } else {
                            raft::replica_count(entry)
                        } }
                    </span>
                }
            </td>
        }
    };
    let is_first = table.commit_line() == Some(0);
    let before = html! {
        if is_first { <td class="ends-commit is-first">{ flag.clone() }</td> } else { <td /> }
    };
    html! {
        <tfoot aria-hidden="true"><tr>
            { before }
            { for (0..columns.count).map(cell) }
        </tr></tfoot>
    }
}
