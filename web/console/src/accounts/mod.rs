//! The "Users" view: users with their roles, and roles with their permissions.

mod entry;
mod roles;
mod users;

use std::collections::BTreeSet;
use std::rc::Rc;

use coracle_api::console::{Accounts, ListAccounts, Session};
use coracle_core::auth::ROOT_ROLE;
use coracle_web::dom;
use yew::prelude::*;

use self::entry::AccountManager;
use crate::access::use_access;
use crate::load::use_load;
use crate::strings::accounts as text;
use crate::{browser, widgets};

/// The ID of the `datalist` that suggests role names.
const ROLE_DATALIST_ID: &str = "role-names";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) session: Rc<Session>,
}

/// The most recent change that the user has made to the accounts.
#[derive(Clone, Default, PartialEq)]
struct LastChange {
    /// The number of changes so far.
    count: u32,
    message: String,
    /// The ID of the section in which the change was made.
    section: &'static str,
}

/// The accounts as loaded after a change.
struct LoadedAccounts {
    accounts: Accounts,
    last_change: LastChange,
}

#[component]
pub(crate) fn AccountsView(Props { session }: &Props) -> Html {
    let request = use_state(ListAccounts::default);
    let latest = use_mut_ref(LastChange::default);
    let update = use_force_update();
    // Reload when the user's rights change, because it may have gained or lost the root role.
    let access = use_access();
    let key = (ListAccounts::clone(&request), latest.borrow().clone(), access);
    let loaded = use_load(key, async |api, (request, last_change, _)| {
        Ok(LoadedAccounts { accounts: api.call(request).await?, last_change: last_change.clone() })
    });
    // Announce a change only once the lists reflect it.
    let last_change =
        loaded.value().map_or_else(|| latest.borrow().clone(), |shown| shown.last_change.clone());
    use_effect_with(last_change.clone(), |last_change| browser::focus_section(last_change.section));
    let section =
        |accounts: &Accounts, id, title, render: fn(&Accounts, Option<&AccountManager>) -> Html| {
            let latest = latest.clone();
            let update = update.clone();
            let ondone = Callback::from(move |message| {
                latest.replace_with(|last_change| LastChange {
                    count: last_change.count + 1,
                    message,
                    section: id,
                });
                update.force_update();
            });
            let manager = (session.can_write && accounts.is_admin)
                .then_some(AccountManager { ondone, is_root_required: session.auth_enabled });
            widgets::section(id, title, render(accounts, manager.as_ref()))
        };
    let lists = loaded.render(|LoadedAccounts { accounts, .. }| {
        html! {
            // Changing the Yew key remounts the content, which closes and clears all forms.
            <div class="stack" key={last_change.count}>
                if !accounts.is_admin { { widgets::muted_text(text::OWN_PERMISSIONS_NOTE) } }
                if !session.can_write { { widgets::muted_text(text::READ_ONLY) } }
                if accounts.has_more { { widgets::muted_text(text::LIST_TRUNCATED) } }
                <div class="accounts">
                    { section(accounts, "list-users", text::USERS, users::list) }
                    { section(accounts, "list-roles", text::ROLES, roles::list) }
                </div>
                { role_datalist(accounts) }
            </div>
        }
    });
    let oninput =
        move |event: InputEvent| request.set(ListAccounts { text: dom::input_value(&event) });
    html! {
        <div class="region">
            if !session.auth_enabled { <p class="warning">{ text::AUTH_DISABLED }</p> }
            <div class="actions">
                <input type="search" aria-label={text::SEARCH} placeholder={text::SEARCH} {oninput}
                    autocapitalize="off" autocomplete="off" spellcheck="false" />
                { widgets::status(&last_change.message) }
            </div>
            { lists }
        </div>
    }
}

fn role_datalist(accounts: &Accounts) -> Html {
    let names = accounts.roles.iter().map(|(name, _)| name.as_str()).chain([ROOT_ROLE]);
    let option = |name: &str| html! { <option value={name.to_owned()} /> };
    let options = BTreeSet::from_iter(names).into_iter().map(option);
    html! { <datalist id={ROLE_DATALIST_ID}>{ for options }</datalist> }
}
