//! What users and roles share: their entry in a list, and the way in which they are changed.

use coracle_api::console::AdminRequest;
use coracle_api::hidden::escape_hidden;
use yew::prelude::*;

use crate::controls::{Button, Job, job};
use crate::words::accounts as text;
use crate::{browser, parts};

/// Makes changes. There is one only if the user may make them.
#[derive(Clone, PartialEq)]
pub(super) struct Manager {
    /// Gets [`Change::done`].
    pub(super) ondone: Callback<String>,
}

#[derive(Clone)]
pub(super) struct Change {
    pub(super) request: AdminRequest,
    /// What the user has to confirm first.
    pub(super) question: Option<String>,
    /// The sentence that reports the success.
    pub(super) done: String,
}

#[derive(Properties, PartialEq)]
pub(super) struct NewProps {
    pub(super) manager: Manager,
}

/// The properties of a form that changes the user or the role `name`.
#[derive(Properties, PartialEq)]
pub(super) struct ChangeProps {
    pub(super) manager: Manager,
    pub(super) name: String,
}

impl Manager {
    /// `read` runs when the job starts, so it can read the fields of a form.
    pub(super) fn job(&self, read: impl Fn() -> Change + 'static) -> Job {
        let ondone = self.ondone.clone();
        job(async move |api| {
            let Change { request, question, done } = read();
            if question.as_deref().is_none_or(browser::confirm) {
                api.call(&request).await?;
                ondone.emit(done);
            }
            Ok(())
        })
    }

    /// A button that asks before it deletes or revokes `what`.
    pub(super) fn removal(&self, what: &str, request: AdminRequest) -> Html {
        let (id, label, done) = match request {
            AdminRequest::DeleteUser { .. } | AdminRequest::DeleteRole { .. } => {
                ("delete", text::DELETE, text::deleted(what))
            }
            _ => ("revoke", text::REVOKE, text::revoked(what)),
        };
        let description = format!("{label} {what}");
        let change = Change { request, question: Some(format!("{description}?")), done };
        html! { <Button {id} {label} {description} job={self.job(move || change.clone())} /> }
    }
}

/// A form that opens with a button.
#[derive(PartialEq)]
pub(super) struct Offer {
    pub(super) label: &'static str,
    pub(super) form: Html,
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) name: String,
    pub(super) offers: Vec<Offer>,
    pub(super) removal: Option<Html>,
    pub(super) children: Html,
}

#[component]
pub(super) fn Entry(Props { name, offers, removal, children }: &Props) -> Html {
    let open = use_state(|| None::<usize>);
    let buttons = offers.iter().enumerate().map(|(place, offer)| {
        let open = open.clone();
        let toggle = move || open.set((*open != Some(place)).then_some(place));
        parts::button("open-form", offer.label, toggle)
    });
    html! {
        <li class="stack">
            <div class="actions">
                <strong>{ escape_hidden(name) }</strong>{ for buttons }{ removal.clone() }
            </div>
            { children.clone() }
            if let Some(offer) = open.and_then(|place| offers.get(place)) { { offer.form.clone() } }
        </li>
    }
}
