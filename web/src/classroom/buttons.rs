//! Commands and actions that the learner runs with a click.

use coracle_lessons::script::Instruction;
use yew::prelude::*;

use super::actions::{ClassroomControl, PANE_ID, use_classroom};
use crate::control::use_slice;
use crate::dom::layout;
use crate::icon::{Icon, icon};
use crate::strings::classroom as strings;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    /// The buttons: each label with its script.
    pub(super) buttons: Vec<(String, Vec<Instruction>)>,
}

#[component]
pub(super) fn Buttons(props: &Props) -> Html {
    let control = use_classroom();
    let disabled = use_slice((), |state, ()| state.classroom.is_preparing());
    let buttons =
        props.buttons.iter().map(|(label, script)| button(&control, label, script, disabled));
    html! { <ul class="run-buttons">{ for buttons }</ul> }
}

fn button(
    control: &ClassroomControl,
    label: &str,
    instructions: &[Instruction],
    disabled: bool,
) -> Html {
    let onclick = {
        let (control, instructions) = (control.clone(), instructions.to_vec());
        Callback::from(move |event: MouseEvent| {
            control.run_script(instructions.clone());
            reveal_next(&event);
        })
    };
    let fill = |name: &str| match control.store.read().classroom.lesson() {
        Some(open) => open.player.placeholders.expand(name),
        None => name.to_owned(),
    };
    let (node, input) = match instructions {
        [Instruction::Exec(command)] => {
            (command.node.as_deref().map(fill), command.input.join("\n"))
        }
        _ => Default::default(),
    };
    let is_command = matches!(instructions, [Instruction::Exec(_)]);
    html! {
        <li>
            <button class="run-button" data-testid="run-button" {onclick} {disabled}>
                { icon(Icon::Play) }
                if is_command { <code>{ label }</code> } else { { label } }
                if let Some(node) = node {
                    <span class="faint">{ strings::target_node_label(&node) }</span>
                }
            </button>
            if !input.is_empty() { <pre class="run-input">{ input.trim_end() }</pre> }
        </li>
    }
}

/// Scrolls the button after the pressed one into view, because only a few fit on a phone.
fn reveal_next(event: &MouseEvent) {
    let buttons = layout::by_class("run-button");
    let pressed = event.target_dyn_into::<web_sys::Node>();
    let mut later = buttons.iter().skip_while(|button| !button.contains(pressed.as_ref())).skip(1);
    if let Some(next) = later.next() {
        layout::scroll_into_view(PANE_ID, next);
    }
}
