//! The view "Users": users with their roles, and roles with their permissions.

mod entry;
mod roles;
mod users;

use std::collections::BTreeSet;
use std::rc::Rc;

use coracle_api::console::{Accounts, ListAccounts, Session};
use coracle_web::dom;
use yew::prelude::*;

use self::entry::Manager;
use crate::load::use_load;
use crate::words::accounts as text;
use crate::{browser, parts};

/// The ID of the list that suggests the names of roles.
const ROLE_NAMES: &str = "role-names";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) session: Rc<Session>,
}

/// The user's latest change.
#[derive(Clone, Default, PartialEq)]
struct Done {
    /// How many changes there were.
    count: u32,
    sentence: String,
    /// The ID of the section in which it was made.
    section: &'static str,
}

/// The accounts after a change.
struct Shown {
    accounts: Accounts,
    done: Done,
}

#[component]
pub(crate) fn AccountsView(Props { session }: &Props) -> Html {
    let request = use_state(ListAccounts::default);
    let latest = use_mut_ref(Done::default);
    let update = use_force_update();
    let key = (ListAccounts::clone(&request), latest.borrow().clone());
    let loaded = use_load(key, async |api, (request, done)| {
        Ok(Shown { accounts: api.call(request).await?, done: done.clone() })
    });
    // A change is announced together with the lists that show it.
    let done = loaded.value().map_or_else(|| latest.borrow().clone(), |shown| shown.done.clone());
    use_effect_with(done.clone(), |done| browser::focus_section(done.section));
    let section =
        |accounts: &Accounts, id, title, draw: fn(&Accounts, Option<&Manager>) -> Html| {
            let latest = latest.clone();
            let update = update.clone();
            let ondone = Callback::from(move |sentence| {
                latest.replace_with(|done| Done { count: done.count + 1, sentence, section: id });
                update.force_update();
            });
            let manager = (session.can_write && accounts.is_admin).then_some(Manager { ondone });
            parts::section(id, title, draw(accounts, manager.as_ref()))
        };
    let lists = loaded.draw(|Shown { accounts, .. }| {
        html! {
            // Another key closes and empties all forms.
            <div class="stack" key={done.count}>
                if !accounts.is_admin { { parts::faint(text::OWN_RIGHTS) } }
                if !session.can_write { { parts::faint(text::READ_ONLY) } }
                if accounts.has_more { { parts::faint(text::HAS_MORE) } }
                <div class="accounts">
                    { section(accounts, "list-users", text::USERS, users::list) }
                    { section(accounts, "list-roles", text::ROLES, roles::list) }
                </div>
                { role_names(accounts) }
            </div>
        }
    });
    let oninput =
        move |event: InputEvent| request.set(ListAccounts { text: dom::input_value(&event) });
    html! {
        <div class="region">
            if !session.auth_enabled { <p class="warning">{ text::AUTH_IS_OFF }</p> }
            <div class="actions">
                <input type="search" aria-label={text::SEARCH} placeholder={text::SEARCH} {oninput}
                    autocapitalize="off" autocomplete="off" spellcheck="false" />
                { parts::status(&done.sentence) }
            </div>
            { lists }
        </div>
    }
}

fn role_names(accounts: &Accounts) -> Html {
    let names = accounts.roles.iter().map(|(name, _)| name.as_str()).chain([roles::ROOT]);
    let option = |name: &str| html! { <option value={name.to_owned()} /> };
    let options = BTreeSet::from_iter(names).into_iter().map(option);
    html! { <datalist id={ROLE_NAMES}>{ for options }</datalist> }
}
