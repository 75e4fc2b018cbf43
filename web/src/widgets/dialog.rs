//! A modal dialog. The browser traps the focus while it is open, and restores it on close.

use yew::prelude::*;

use crate::dom;
use crate::strings::labels::CLOSE;

#[derive(Properties, PartialEq)]
pub struct Props {
    /// The dialog's element ID, which is also its test ID.
    pub id: &'static str,
    pub title: &'static str,
    pub is_open: bool,
    pub onclose: Callback<()>,
    pub children: Html,
}

#[component]
pub fn Dialog(props: &Props) -> Html {
    let Props { id, title, is_open, ref onclose, ref children } = *props;
    use_effect_with(is_open, move |is_open| dom::set_dialog_open(id, *is_open));
    let close = onclose.reform(|_: MouseEvent| ());
    let on_backdrop_click = {
        let onclose = onclose.clone();
        Callback::from(move |event: MouseEvent| {
            // A click on the backdrop targets the dialog itself; a click inside targets one of its
            // children.
            if dom::is_target(&event, id) {
                onclose.emit(());
            }
        })
    };
    let heading = format!("{id}-title");
    html! {
        <dialog {id} class="dialog" data-testid={id} aria-labelledby={heading.clone()}
            onclick={on_backdrop_click} onclose={onclose.reform(|_: Event| ())}>
            <div class="dialog-content">
                <div class="dialog-head">
                    <h2 id={heading}>{ title }</h2>
                    <button data-testid={format!("{id}-close")} onclick={close}>{ CLOSE }</button>
                </div>
                { children.clone() }
            </div>
        </dialog>
    }
}
