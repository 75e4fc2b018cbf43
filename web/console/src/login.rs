//! The form with which a user logs in.

use coracle_api::console::LogIn;
use coracle_lab::protocol::Action;
use coracle_web::cluster_view::use_actions;
use coracle_web::dom::{self, is_in_demo};
use coracle_web::strings::labels::faults::HEAL;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::parts::{button, problem};
use super::poll::use_api;
use crate::words;

#[component]
pub(super) fn Login() -> Html {
    let (api, actions) = (use_api(), use_actions());
    let typed = use_mut_ref(LogIn::default);
    let error = use_state(|| None::<String>);
    let input = |field: fn(&mut LogIn) -> &mut String| {
        let typed = typed.clone();
        Callback::from(move |event: InputEvent| {
            *field(&mut typed.borrow_mut()) = dom::input_value(&event)
        })
    };
    let onsubmit = {
        let (typed, error) = (typed.clone(), error.clone());
        Callback::from(move |event: SubmitEvent| {
            event.prevent_default();
            error.set(None);
            let (api, request, error) = (api.clone(), typed.borrow().clone(), error.clone());
            spawn_local(async move {
                match api.call(&request).await {
                    Ok(response) => api.set_user_token(Some(response.token)),
                    Err(failure) if failure.is_uncertain() => {
                        let reason = failure.message();
                        let reason = reason.trim_end_matches('.');
                        error.set(Some(format!("{reason}. {}", words::LOGIN_NEEDS_LEADER)));
                    }
                    Err(failure) => error.set(Some(failure.message())),
                }
            });
        })
    };
    html! {
        <form class="box login" data-testid="login" {onsubmit}>
            <h2>{ words::LOG_IN }</h2>
            <p class="faint">{ words::ABOUT_LOGIN }</p>
            <label class="entry-field">{ words::USER }
                <input autocomplete="username" autocapitalize="off" required=true
                    oninput={input(|it| &mut it.name)} />
            </label>
            <label class="entry-field">{ words::PASSWORD }
                <input type="password" autocomplete="current-password"
                    oninput={input(|it| &mut it.password)} />
            </label>
            { problem(error.as_deref()) }
            <button class="primary">{ words::LOG_IN }</button>
            // The faults that prevent a log-in must be repairable without one.
            if is_in_demo() { { button("heal", HEAL, move || actions.act(Action::Heal(true))) } }
        </form>
    }
}
