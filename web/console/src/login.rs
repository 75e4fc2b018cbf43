//! The login form.

use coracle_api::console::LogIn;
use coracle_lab::protocol::Action;
use coracle_web::cluster_view::use_actions;
use coracle_web::dom::{self, is_in_demo};
use coracle_web::strings::labels::faults::HEAL;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::poll::use_api;
use super::widgets::{button, error_message};
use crate::strings;

#[component]
pub(super) fn Login() -> Html {
    let (api, actions) = (use_api(), use_actions());
    let credentials = use_mut_ref(LogIn::default);
    let error = use_state(|| None::<String>);
    let input = |field: fn(&mut LogIn) -> &mut String| {
        let credentials = credentials.clone();
        Callback::from(move |event: InputEvent| {
            *field(&mut credentials.borrow_mut()) = dom::input_value(&event)
        })
    };
    let onsubmit = {
        let (credentials, error) = (credentials.clone(), error.clone());
        Callback::from(move |event: SubmitEvent| {
            event.prevent_default();
            error.set(None);
            let (api, request, error) = (api.clone(), credentials.borrow().clone(), error.clone());
            spawn_local(async move {
                match api.call(&request).await {
                    Ok(response) => api.set_user_token(Some(response.token)),
                    Err(failure) if failure.is_uncertain() => {
                        let reason = failure.message();
                        let reason = reason.trim_end_matches('.');
                        error.set(Some(format!("{reason}. {}", strings::LOGIN_NEEDS_LEADER)));
                    }
                    Err(failure) => error.set(Some(failure.message())),
                }
            });
        })
    };
    html! {
        <form class="box login" data-testid="login" {onsubmit}>
            <h2>{ strings::LOG_IN }</h2>
            <p class="faint">{ strings::LOGIN_HINT }</p>
            <label class="entry-field">{ strings::USER }
                <input autocomplete="username" autocapitalize="off" required=true
                    oninput={input(|it| &mut it.name)} />
            </label>
            <label class="entry-field">{ strings::PASSWORD }
                <input type="password" autocomplete="current-password"
                    oninput={input(|it| &mut it.password)} />
            </label>
            { error_message(error.as_deref()) }
            <button class="primary">{ strings::LOG_IN }</button>
            // An injected fault can make login impossible, so the demo's "Heal" button must work
            // without logging in.
            if is_in_demo() { { button("heal", HEAL, move || actions.act(Action::Heal(true))) } }
        </form>
    }
}
