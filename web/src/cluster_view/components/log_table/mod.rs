//! The table of logs: a row for each node, a column for each index, and the commit line.
//!
//! | module | holds |
//! |---|---|
//! | [`columns`] | the number and the widths of the columns |
//! | [`row`] | the entries of one node |
//! | [`picking`] | the selection of an entry, in the laboratory |

mod columns;
mod picking;
mod row;

use std::collections::BTreeMap;

use coracle_lessons::symbol::{Part, Symbol};
use yew::prelude::*;

use self::columns::{Columns, Room, Variable};
use self::row::Table;
use crate::cluster_view::log_sheet::Sheet;
use crate::cluster_view::use_view;
use crate::dom::{self, layout};
use crate::icon::{Icon, icon};
use crate::widgets::cells::{Cells, Place};
use crate::words::{logs as text, raft};

const AREA: &str = "log-area";

/// What entries contain, by their indexes and terms.
pub type Commands = BTreeMap<(u64, u64), String>;

#[derive(Properties, PartialEq)]
pub struct Props {
    /// The contents of entries that are too old for the nodes' labels.
    #[prop_or_default]
    pub commands: Commands,
    /// The visitor has turned to the entries of a selectable table.
    #[prop_or_default]
    pub onexplore: Callback<()>,
    /// If it is set, the table explains a visible no-op entry, and then calls it.
    #[prop_or_default]
    pub onexplain: Option<Callback<()>>,
}

#[component]
pub fn LogTable(Props { commands, onexplore, onexplain }: &Props) -> Html {
    let sheet = use_view((), |state, ()| state.log_sheet());
    let is_emphasised = use_view((), |state, ()| state.presentation.focus.part == Some(Part::Logs));
    let columns = Columns::new(&sheet, use_room());
    let has_note = use_note_on_empty_entry(&sheet, &columns, onexplain.clone());

    let picked = use_state_eq(|| None::<Place>);
    let about = picked.and_then(|place| picking::about(&sheet, place, commands));
    let newest = || sheet.rows.iter().find_map(|row| picking::near(&sheet, row, u64::MAX));
    let reached = picked.filter(|_| about.is_some()).or_else(newest);

    let content = content(&Table { sheet: &sheet, columns: &columns, commands, reached });
    let style = format!("width:{:.2}em", columns.width());
    let onpick = onexplore.reform(move |place| picked.set(Some(place)));
    let onpointerdown = onpick.reform(move |_: PointerEvent| reached.unwrap_or_default());
    let beside = {
        let sheet = sheet.clone();
        Callback::from(move |(place, arrow)| picking::beside(&sheet, place, arrow))
    };
    let class = classes!(
        "log-table",
        columns.is_narrow.then_some("is-narrow"),
        columns.is_tight.then_some("is-tight"),
        is_emphasised.then_some("is-emphasised"),
    );
    html! {
        <div {class} data-testid="picture-logs" style={format!("--nodes:{}", sheet.rows.len())}>
            { head(&sheet, has_note) }
            <div id={AREA} class="log-area" {onpointerdown}>
                if sheet.is_selectable {
                    <Cells name={picking::NAME} class="logs" {style} label={text::GRID} {onpick}
                        {beside}>{ content }</Cells>
                } else {
                    <table class="logs" {style} aria-label={text::GRID}>{ content }</table>
                }
            </div>
            if sheet.is_selectable {
                <p class="about-cell" data-testid="log-about" aria-live="polite">{ for about }</p>
            }
        </div>
    }
}

/// The width of the table's area. The component is rendered again when it changes.
#[hook]
fn use_room() -> Room {
    let room = use_state_eq(Room::default);
    use_effect_with((), {
        let setter = room.setter();
        move |()| {
            let watch = dom::SizeWatch::new(AREA, move |width, _| {
                let em = dom::element(AREA).map_or(layout::rem(), |it| layout::font_size(&it));
                setter.set(Room { em: width / em, rem: width / layout::rem() });
            });
            move || drop(watch)
        }
    });
    // Rows that do not fit are scrolled, which the keyboard can do only with the focus.
    use_effect(|| layout::focus_if_scrolled(AREA));
    *room
}

/// Whether to explain a new leader's no-op entry.
#[hook]
fn use_note_on_empty_entry(sheet: &Sheet, columns: &Columns, tell: Option<Callback<()>>) -> bool {
    let mut slots = sheet.rows.iter().flat_map(|row| &row.slots);
    let is_visible = slots.any(|it| it.index >= columns.first && it.label == raft::NEW_LEADER);
    let tell = tell.filter(|_| is_visible);
    let has_note = tell.is_some();
    use_effect_with(has_note, move |_| tell.iter().for_each(|tell| tell.emit(())));
    has_note
}

fn head(sheet: &Sheet, has_note: bool) -> Html {
    html! {
        <div class="log-head">
            <b>{ text::TITLE }</b>
            if has_note { <p data-testid="empty-entry-note">{ text::ABOUT_EMPTY_ENTRY }</p> }
            if sheet.shows(Symbol::Commits) {
                <ul class="log-legend">
                    <li>{ text::COMMITTED }</li><li>{ text::NOT_COMMITTED }</li>
                </ul>
            }
        </div>
    }
}

fn content(table: &Table) -> Html {
    let Table { sheet, columns, .. } = *table;
    let column = |width: f64| html! { <col style={format!("width:{width:.2}em")} /> };
    let index = |column: u64| match columns.first + column {
        index if index < sheet.indexes.end => html! { <th scope="col">{ index }</th> },
        _ => html! { <td /> },
    };
    let variable = |variable: &Variable| {
        let name = match variable {
            Variable::Commit => "commit",
            Variable::Next => "next",
            Variable::Match => "match",
        };
        let suffix = if columns.is_narrow { "" } else { "Index" };
        html! { <th scope="col" class="variable">{ name }<wbr />{ suffix }</th> }
    };
    html! {
        <>
            <colgroup>
                { column(columns.head_width) }
                if columns.has_set_up { { column(columns.set_up_width) } }
                { for (0..columns.count).map(|_| column(columns.entry_width)) }
                { for columns.variables.iter().map(|_| column(columns.variable_width)) }
            </colgroup>
            if sheet.has_indexes {
                <thead><tr>
                    if columns.is_narrow { <td /> } else { <th scope="col">{ text::INDEX }</th> }
                    if columns.has_set_up { <th scope="col">{ text::range(sheet.beginning) }</th> }
                    { for (0..columns.count).map(index) }
                    { for columns.variables.iter().map(variable) }
                </tr></thead>
            }
            <tbody>{ for sheet.rows.iter().map(|row| table.row(row)) }</tbody>
            { foot(table) }
        </>
    }
}

/// The word that names the commit line, and the count of copies of the entry after it.
fn foot(table: &Table) -> Html {
    let Table { sheet, columns, .. } = *table;
    let flag = html! { <span class="log-flag">{ icon(Icon::Check) }{ text::COMMITTED }</span> };
    let cell = |column: u64| {
        let ends_commit = table.line() == Some(column + 1);
        let pending = sheet.pending.as_ref().filter(|it| it.index == columns.first + column);
        html! {
            <td class={classes!(ends_commit.then_some("ends-commit"))}>
                if ends_commit {
                    { flag.clone() }
                } else if let Some(entry) = pending.filter(|it| it.index > sheet.commit) {
                    <span class="log-count">
                        { if columns.is_narrow { raft::share(entry) } else { raft::stored(entry) } }
                    </span>
                }
            </td>
        }
    };
    let is_first = table.line() == Some(0);
    let before = html! {
        if is_first { <td class="ends-commit is-first">{ flag.clone() }</td> } else { <td /> }
    };
    html! {
        <tfoot aria-hidden="true"><tr>
            if columns.has_set_up { <td /> }
            { before }
            { for (0..columns.count).map(cell) }
        </tr></tfoot>
    }
}
