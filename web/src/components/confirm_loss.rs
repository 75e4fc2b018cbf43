//! The dialog that asks before a step discards the visitor's data.

use yew::prelude::*;

use crate::control::{Controller, use_controller, use_slice};
use crate::state::Msg;
use crate::state::confirmation::{Confirmation, Loss};
use crate::strings::labels::confirm_loss as text;
use crate::widgets::dialog::Dialog;

#[component]
pub(crate) fn ConfirmLossDialog() -> Html {
    let control = use_controller();
    let loss = use_slice((), |state, ()| state.confirmation.as_ref().map(|it| it.loss));
    let onclose = control.on(|it| answer(it, |confirmation| confirmation.on_cancel));
    let onclick = control.on(|it| answer(it, |confirmation| confirmation.on_confirm));
    let can_show = use_slice((), |state, ()| {
        state.confirmation.as_ref().is_some_and(|it| it.on_show.is_some())
    });
    let show = control.on(|it| answer(it, |it| it.on_show.unwrap_or_default()));
    let question = match loss {
        Some(Loss::GuestWrites | Loss::Navigation) => text::GUEST_WRITES,
        Some(Loss::Cluster) | None => text::CLUSTER,
    };
    html! {
        <Dialog id="consent" title={question.title} is_open={loss.is_some()} {onclose}>
            <p>{ question.explanation }</p>
            <div class="actions">
                <button class="primary" data-testid="consent-yes" {onclick}>
                    { question.yes }
                </button>
                if can_show {
                    <button data-testid="consent-show" onclick={show}>{ text::SHOW }</button>
                }
            </div>
        </Dialog>
    }
}

fn answer(control: &Controller, choose: fn(Confirmation) -> Callback<()>) {
    if let Some(confirmation) = control.store.get(|it| it.confirmation.clone()) {
        control.dispatch(Msg::Confirm(None));
        choose(confirmation).emit(());
    }
}
