//! The form that grants a lease, and the buttons of each lease.

use coracle_api::console::AdminRequest;
use yew::prelude::*;

use crate::controls::{Button, Field, Form, job};
use crate::strings::keys as text;
use crate::{browser, escapes, widgets};

/// The form's default TTL, in seconds.
const DEFAULT_TTL: &str = "600";

#[component]
pub(super) fn NewLease() -> Html {
    let ttl = use_node_ref();
    let granted = use_state(|| None::<String>);
    use_effect_with(ttl.clone(), |ttl| browser::set_text(ttl, DEFAULT_TTL));
    let job = {
        let ttl = ttl.clone();
        let granted = granted.setter();
        job(async move |api| {
            let ttl = browser::input_number(&ttl).unwrap_or_default();
            granted.set(api.call(&AdminRequest::GrantLease { ttl }).await?);
            Ok(())
        })
    };
    html! {
        <div class="region">
            <Form id="grant-lease" label={text::GRANT_LEASE} {job}>
                <label class="entry-field">{ text::TTL }
                    <input type="number" min="1" max="9000000000" required=true autocomplete="off"
                        ref={ttl} />
                </label>
            </Form>
            if let Some(lease) = &*granted {
                { widgets::status(&text::lease_granted_message(lease)) }
            }
        </div>
    }
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    /// The ID in hexadecimal.
    pub(super) lease: String,
    pub(super) keys: u64,
}

#[component]
pub(super) fn LeaseActions(Props { lease, keys }: &Props) -> Html {
    let input = use_node_ref();
    let is_attaching = use_state_eq(|| false);
    let renewal = AdminRequest::RenewLease { lease: lease.clone() };
    let renew = job(async move |api| api.call(&renewal).await.map(drop));
    let question = text::confirm_revocation(lease, *keys);
    let revocation = AdminRequest::RevokeLease { lease: lease.clone() };
    let revoke = job(async move |api| {
        if browser::confirm(&question) {
            api.call(&revocation).await?;
        }
        Ok(())
    });
    let attach = {
        let lease = lease.clone();
        let input = input.clone();
        let is_attaching = is_attaching.setter();
        job(async move |api| {
            let key = escapes::parse_lenient(&browser::input_text(&input));
            api.call(&AdminRequest::AttachKey { lease: lease.clone(), key }).await?;
            is_attaching.set(false);
            Ok(())
        })
    };
    let open = {
        let input = input.clone();
        let is_attaching = is_attaching.setter();
        move || {
            is_attaching.set(true);
            // Focus the field explicitly, because autofocus has no effect if the form is already
            // open.
            browser::focus(&input);
        }
    };
    html! {
        <div class="region">
            <div class="actions switches">
                <Button id="renew-lease" label={text::RENEW} job={renew} />
                { widgets::button("choose-key", text::ATTACH_KEY, open) }
                <Button id="revoke-lease" label={text::REVOKE} job={revoke} />
            </div>
            if *is_attaching {
                <Form id="attach-key" label={text::ATTACH} job={attach} autofocus=true>
                    <Field label={text::ATTACHED_KEY} class="bytes" {input} />
                </Form>
            }
        </div>
    }
}
