//! Draws a client in the cluster diagram.

use coracle_lab::protocol::{ClientView, Condition};
use coracle_ring::geometry::ClientSlot;
use yew::prelude::*;

use super::node::badge;
use crate::cluster_view::{Selection, use_view, use_view_control};
use crate::strings::classroom;

/// The maximum length of a client's name in the diagram. The panel shows the whole name.
const NAME_CHARS_MAX: usize = 12;
/// The distance of the badge from the centre.
const BADGE_OFFSET: f64 = 20.0;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) stand: ClientSlot,
}

#[component]
pub(crate) fn ClientShape(props: &Props) -> Html {
    let control = use_view_control();
    let ClientSlot { client, at, has_details, .. } = props.stand;
    let (view, is_selected) = use_view(client, |state, client| {
        let view = state.lab.clients.iter().find(|view| view.id == *client);
        // Omit the client's output, which would cause frequent re-renders.
        let view = view.map(|view| ClientView { lines: Vec::new(), ..view.clone() });
        (view, state.selection == Some(Selection::Client(*client)))
    });
    let is_focused = use_view((), |state, ()| state.is_focused());
    let geometry = use_view((), |state, ()| state.geometry.clone());
    let transform = format!("translate({} {})", at.x, at.y);
    let Some(view) = view else { return html! {} };
    let onkeydown = Callback::from(move |event: KeyboardEvent| {
        if event.key() == "Enter" {
            control.open_actions(Selection::Client(client));
        }
    });
    let name = truncate_name(&if is_focused { view.name.clone() } else { name_with_number(&view) });
    let doing = classroom::client_status(&view);
    let mut class = classes!("client", "is-program", format!("is-{}", view.condition.name()));
    class.extend(is_selected.then_some("is-selected"));
    html! {
        <g {class} {transform} role="button" tabindex="0" aria-pressed={is_selected.to_string()}
            aria-label={format!("{name} {doing}")} {onkeydown}
            data-client={client.to_string()} data-testid={format!("client-{client}")}
            data-condition={view.condition.name()}>
            <rect x="-16" y="-16" width="32" height="32" rx="8" />
            <path d="M0 -10a4 4 0 1 1 -.01 0M-9 10a9 7 0 0 1 18 0" />
            if view.condition != Condition::Up { { badge(&view.condition, BADGE_OFFSET) } }
            <text x={geometry.text_shift_to_fit(at.x, &name).to_string()} y="27">
                { &name }{ " " }
            </text>
            if has_details {
                <text x={geometry.text_shift_to_fit(at.x, doing).to_string()} y="42">
                    { doing }{ " " }
                </text>
            }
        </g>
    }
}

/// The client's name with its number, by which the event feed refers to it.
fn name_with_number(view: &ClientView) -> String {
    let number = view.id.to_string();
    match view.name.contains(&number) {
        true => view.name.clone(),
        false => format!("{number} {}", view.name),
    }
}

fn truncate_name(name: &str) -> String {
    match name.chars().count() > NAME_CHARS_MAX {
        true => name.chars().take(NAME_CHARS_MAX - 1).chain(['…']).collect(),
        false => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_are_shortened() {
        assert_eq!(truncate_name("ada"), "ada");
        assert_eq!(truncate_name("a very long name"), "a very long…");
    }
}
