//! The code shared by users and roles: their list entry, and how changes are submitted.

use coracle_api::console::AdminRequest;
use coracle_api::hidden::escape_hidden;
use coracle_core::auth::{ROOT_ROLE, ROOT_USER};
use yew::prelude::*;

use crate::controls::{Button, Job, job};
use crate::strings::accounts as text;
use crate::{browser, widgets};

/// Submits changes to users and roles. It exists only if the user is allowed to make them.
#[derive(Clone, PartialEq)]
pub(super) struct AccountManager {
    /// Called with [`Change::success_message`] after a change succeeds.
    pub(super) ondone: Callback<String>,
    /// Whether authentication is enabled, so that the user `root` must keep the role `root`.
    pub(super) is_root_required: bool,
}

#[derive(Clone)]
pub(super) struct Change {
    pub(super) request: AdminRequest,
    /// The question that the user must confirm first, if any.
    pub(super) confirmation: Option<String>,
    /// The message shown on success.
    pub(super) success_message: String,
}

#[derive(Properties, PartialEq)]
pub(super) struct NewProps {
    pub(super) manager: AccountManager,
}

/// The properties of a form that edits the user or role called `name`.
#[derive(Properties, PartialEq)]
pub(super) struct ChangeProps {
    pub(super) manager: AccountManager,
    pub(super) name: String,
}

impl AccountManager {
    /// Creates a job that submits a change. `read` runs when the job starts, so it can read the
    /// form.
    pub(super) fn job(&self, read: impl Fn() -> Change + 'static) -> Job {
        let ondone = self.ondone.clone();
        job(async move |api| {
            let Change { request, confirmation, success_message } = read();
            if confirmation.as_deref().is_none_or(browser::confirm) {
                api.call(&request).await?;
                ondone.emit(success_message);
            }
            Ok(())
        })
    }

    /// A button that deletes or revokes `what` after a confirmation, unless the cluster cannot do
    /// without it.
    pub(super) fn remove_button(&self, what: &str, request: AdminRequest) -> Html {
        let removes_root = match &request {
            AdminRequest::DeleteUser { user } => user == ROOT_USER,
            AdminRequest::DeleteRole { role } => role == ROOT_ROLE,
            AdminRequest::RevokeRole { user, role } => user == ROOT_USER && role == ROOT_ROLE,
            _ => false,
        };
        if removes_root && self.is_root_required {
            return Html::default();
        }
        let (id, label, success_message) = match request {
            AdminRequest::DeleteUser { .. } | AdminRequest::DeleteRole { .. } => {
                ("delete", text::DELETE, text::deleted_message(what))
            }
            _ => ("revoke", text::REVOKE, text::revoked_message(what)),
        };
        let description = format!("{label} {what}");
        let change =
            Change { request, confirmation: Some(format!("{description}?")), success_message };
        html! { <Button {id} {label} {description} job={self.job(move || change.clone())} /> }
    }
}

/// A form that is opened by a button.
#[derive(PartialEq)]
pub(super) struct FormToggle {
    pub(super) label: &'static str,
    pub(super) form: Html,
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) name: String,
    pub(super) forms: Vec<FormToggle>,
    pub(super) remove_button: Option<Html>,
    pub(super) children: Html,
}

#[component]
pub(super) fn Entry(Props { name, forms, remove_button, children }: &Props) -> Html {
    let open = use_state(|| None::<usize>);
    let buttons = forms.iter().enumerate().map(|(index, form)| {
        let open = open.clone();
        let toggle = move || open.set((*open != Some(index)).then_some(index));
        widgets::button("open-form", form.label, toggle)
    });
    html! {
        <li class="stack">
            <div class="actions">
                <strong>{ escape_hidden(name) }</strong>{ for buttons }{ remove_button.clone() }
            </div>
            { children.clone() }
            if let Some(it) = open.and_then(|index| forms.get(index)) { { it.form.clone() } }
        </li>
    }
}
