//! A table that explains its cells. The visitor selects a cell by pointing, tapping, or with the
//! Tab and arrow keys.

use yew::prelude::*;

use crate::dom;

/// The attribute that contains the position of a cell.
const PLACE: &str = "data-cell";

/// The row and column of a cell, as numbered by the table.
pub(crate) type Place = (u64, u64);

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    /// The beginning of the cells' ids.
    pub(crate) name: &'static str,
    pub(crate) label: &'static str,
    #[prop_or("cells")]
    pub(crate) class: &'static str,
    #[prop_or_default]
    pub(crate) style: Option<AttrValue>,
    pub(crate) onpick: Callback<Place>,
    /// The next cell in the direction of an arrow key.
    pub(crate) beside: Callback<(Place, Arrow), Option<Place>>,
    pub(crate) children: Html,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrow {
    Left,
    Right,
    Up,
    Down,
}

#[component]
pub(crate) fn Cells(props: &Props) -> Html {
    let Props { name, label, class, ref style, ref onpick, ref beside, ref children } = *props;
    let pick = |onpick: &Callback<Place>, event: &Event| {
        if let Some(place) = place(event) {
            onpick.emit(place);
        }
    };
    let [over, focus, click] = [onpick, onpick, onpick].map(Clone::clone);
    let beside = beside.clone();
    let onkeydown = Callback::from(move |event: KeyboardEvent| {
        let arrow = match event.key().as_str() {
            "ArrowLeft" => Arrow::Left,
            "ArrowRight" => Arrow::Right,
            "ArrowUp" => Arrow::Up,
            "ArrowDown" => Arrow::Down,
            _ => return,
        };
        let Some(from) = place(&event) else { return };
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

/// The button in a cell. The Tab key reaches only one in each table.
pub(crate) fn cell(name: &str, place: Place, is_reached: bool, content: Html) -> Html {
    let mark = format!("{}-{}", place.0, place.1);
    let tabindex = if is_reached { "0" } else { "-1" };
    html! {
        <button id={id(name, place)} data-cell={mark} {tabindex}>
            { content }
        </button>
    }
}

fn id(name: &str, (row, column): Place) -> String {
    format!("{name}-{row}-{column}")
}

fn place(event: &Event) -> Option<Place> {
    let mark = dom::marked(event, PLACE)?;
    let (row, column) = mark.split_once('-')?;
    Some((row.parse().ok()?, column.parse().ok()?))
}
