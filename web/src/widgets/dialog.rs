//! A dialog over the page. The browser keeps the focus in it, and restores it afterwards.

use yew::prelude::*;

use crate::dom;
use crate::words::labels::CLOSE;

#[derive(Properties, PartialEq)]
pub struct Props {
    /// Tests also use it.
    pub id: &'static str,
    pub title: &'static str,
    pub is_open: bool,
    pub onclose: Callback<()>,
    pub children: Html,
}

#[component]
pub fn Dialog(props: &Props) -> Html {
    let Props { id, title, is_open, ref onclose, ref children } = *props;
    use_effect_with(is_open, move |is_open| dom::open_dialog(id, *is_open));
    let close = onclose.reform(|_: MouseEvent| ());
    let beside = {
        let onclose = onclose.clone();
        Callback::from(move |event: MouseEvent| {
            // A click beside the dialog has the dialog itself as its target; a click in it has an
            // element in it.
            if dom::is_target(&event, id) {
                onclose.emit(());
            }
        })
    };
    let heading = format!("{id}-title");
    html! {
        <dialog {id} class="dialog" data-testid={id} aria-labelledby={heading.clone()}
            onclick={beside} onclose={onclose.reform(|_: Event| ())}>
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
