//! The laboratory's choices in the header: the number of nodes, and the scenarios.

use coracle_lab::protocol::{NodeNumber, StorageReason};
use yew::prelude::*;

use super::icon::{Icon, icon};
use crate::dom;
use crate::hooks::{SCENARIO, use_slice, use_visitor};
use crate::state::Beginning;
use crate::state::scenarios::Scenario;
use crate::words::labels::{experiment, header as text};
use crate::words::scenarios;

/// The usual numbers of nodes. The settings of the experiment have the others.
const SIZES: [NodeNumber; 3] = [3, 5, 7];

#[component]
pub(super) fn LaboratoryMenu() -> Html {
    let visitor = use_visitor();
    let count = use_slice((), |state, ()| state.ring().len());
    let size = |nodes: NodeNumber| {
        let visitor = visitor.clone();
        let is_chosen = count == usize::from(nodes);
        let onclick = Callback::from(move |_| {
            let beginning = {
                let state = visitor.store.read();
                let storage = state.storage.as_ref().map(StorageReason::kind).unwrap_or_default();
                Beginning::New { seed: state.lab.seed, nodes, storage }
            };
            if !is_chosen {
                visitor.begin_if_allowed(beginning);
            }
        });
        html! {
            <button class={classes!("segment", is_chosen.then_some("is-chosen"))} {onclick}
                data-testid={format!("size-{nodes}")} aria-pressed={is_chosen.to_string()}>
                { nodes }
            </button>
        }
    };
    let link = |scenario: &'static Scenario| {
        html! {
            <a class="button" href={format!("{SCENARIO}{}", scenario.id)}>
                { icon(Icon::Play) }{ scenario.title }<small>{ scenario.about }</small>
            </a>
        }
    };
    html! {
        <>
            <div class="sizes" role="group" aria-label={text::SIZE}>
                { experiment::NODES }<div class="segments">{ for SIZES.map(size) }</div>
            </div>
            <details class="dropdown scenarios" data-testid="scenarios">
                <summary class="button quiet">{ text::SCENARIOS }{ icon(Icon::Down) }</summary>
                <div class="menu" onclick={|_| dom::close_details()}>
                    { for scenarios::ALL.into_iter().map(link) }
                </div>
            </details>
        </>
    }
}
