//! Asks whether the cluster's data may be deleted, before an experiment begins anew.

use yew::prelude::*;

use crate::control::{use_controller, use_slice};
use crate::state::Msg;
use crate::widgets::dialog::Dialog;
use crate::words::labels::consent as text;

#[component]
pub(crate) fn Consent() -> Html {
    let control = use_controller();
    let is_open = use_slice((), |state, ()| state.asked.is_some());
    let onclose = control.on(move |it| it.dispatch(Msg::Ask(None)));
    let onclick = Callback::from(move |_| {
        let asked = control.store.read().asked.clone();
        if let Some(beginning) = asked {
            control.cluster.begin(beginning);
        }
    });
    html! {
        <Dialog id="consent" title={text::TITLE} {is_open} {onclose}>
            <p>{ text::WHY }</p>
            <div class="actions">
                <button class="primary" data-testid="consent-yes" {onclick}>{ text::YES }</button>
            </div>
        </Dialog>
    }
}
