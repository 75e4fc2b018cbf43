//! A table with selectable cells. The visitor selects a cell by hovering, tapping, or with the Tab
//! and arrow keys.

use yew::prelude::*;

use crate::dom;

/// The attribute that contains the position of a cell.
const POSITION_ATTRIBUTE: &str = "data-cell";

/// The row and column of a cell, as numbered by the table.
pub(crate) type CellPosition = (u64, u64);

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    /// The prefix of the cells' element IDs.
    pub(crate) name: &'static str,
    pub(crate) label: &'static str,
    #[prop_or("cells")]
    pub(crate) class: &'static str,
    #[prop_or_default]
    pub(crate) style: Option<AttrValue>,
    pub(crate) onpick: Callback<CellPosition>,
    /// Returns the neighbouring cell in the direction of an arrow key.
    pub(crate) beside: Callback<(CellPosition, ArrowKey), Option<CellPosition>>,
    pub(crate) children: Html,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArrowKey {
    Left,
    Right,
    Up,
    Down,
}

#[component]
pub(crate) fn CellTable(props: &Props) -> Html {
    let Props { name, label, class, ref style, ref onpick, ref beside, ref children } = *props;
    let pick = |onpick: &Callback<CellPosition>, event: &Event| {
        if let Some(place) = position(event) {
            onpick.emit(place);
        }
    };
    let [over, focus, click] = [onpick, onpick, onpick].map(Clone::clone);
    let beside = beside.clone();
    let onkeydown = Callback::from(move |event: KeyboardEvent| {
        let arrow = match event.key().as_str() {
            "ArrowLeft" => ArrowKey::Left,
            "ArrowRight" => ArrowKey::Right,
            "ArrowUp" => ArrowKey::Up,
            "ArrowDown" => ArrowKey::Down,
            _ => return,
        };
        let Some(from) = position(&event) else { return };
        event.prevent_default();
        if let Some(next) = beside.emit((from, arrow)) {
            dom::focus(&id(name, next));
        }
    });
    html! {
        <div class="cells-scroll">
            <table {class} style={style.clone()} aria-label={label} {onkeydown}
                onmouseover={Callback::from(move |event: MouseEvent| pick(&over, &event))}
                onfocusin={Callback::from(move |event: FocusEvent| pick(&focus, &event))}
                onclick={Callback::from(move |event: MouseEvent| pick(&click, &event))}>
                { children.clone() }
            </table>
        </div>
    }
}

/// The button in a cell. Only one cell in each table is a tab stop.
pub(crate) fn cell(name: &str, position: CellPosition, is_tab_stop: bool, content: Html) -> Html {
    let mark = format!("{}-{}", position.0, position.1);
    let tabindex = if is_tab_stop { "0" } else { "-1" };
    html! {
        <button id={id(name, position)} data-cell={mark} {tabindex}>
            { content }
        </button>
    }
}

fn id(name: &str, (row, column): CellPosition) -> String {
    format!("{name}-{row}-{column}")
}

fn position(event: &Event) -> Option<CellPosition> {
    let mark = dom::closest_attribute(event, POSITION_ATTRIBUTE)?;
    let (row, column) = mark.split_once('-')?;
    Some((row.parse().ok()?, column.parse().ok()?))
}
