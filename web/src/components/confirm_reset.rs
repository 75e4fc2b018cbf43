//! The dialog that asks for confirmation before a new experiment deletes the cluster's data.

use yew::prelude::*;

use crate::control::{use_controller, use_slice};
use crate::state::Msg;
use crate::strings::labels::confirm_delete as text;
use crate::widgets::dialog::Dialog;

#[component]
pub(crate) fn ConfirmResetDialog() -> Html {
    let control = use_controller();
    let is_open = use_slice((), |state, ()| state.pending_start.is_some());
    let onclose = control.on(move |it| it.dispatch(Msg::ConfirmStart(None)));
    let onclick = Callback::from(move |_| {
        let pending = control.store.read().pending_start.clone();
        if let Some(experiment) = pending {
            control.cluster.start_experiment(experiment);
        }
    });
    html! {
        <Dialog id="consent" title={text::TITLE} {is_open} {onclose}>
            <p>{ text::EXPLANATION }</p>
            <div class="actions">
                <button class="primary" data-testid="consent-yes" {onclick}>{ text::YES }</button>
            </div>
        </Dialog>
    }
}
