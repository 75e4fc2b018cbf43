//! Buttons, forms and input fields shared by several views.

use std::rc::Rc;

use coracle_api::console::Data;
use coracle_web::dom;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use yew::platform::spawn_local;
use yew::prelude::*;

use crate::api::Api;
use crate::error::Error;
use crate::poll::use_api;
use crate::{browser, escapes, widgets};

/// The async action that a [`Button`] or a [`Form`] runs.
pub(crate) type Job = Callback<Api, LocalBoxFuture<'static, Result<(), Error>>>;

pub(crate) fn job(work: impl AsyncFn(Api) -> Result<(), Error> + 'static) -> Job {
    let work = Rc::new(work);
    Callback::from(move |api| {
        let work = work.clone();
        async move { work(api).await }.boxed_local()
    })
}

struct JobRunner {
    /// Starts the job, unless it is already running.
    start: Callback<()>,
    aria_busy: Option<&'static str>,
    error_message: Html,
}

#[hook]
fn use_job_runner(job: Job) -> JobRunner {
    let api = use_api();
    let is_busy = use_mut_ref(|| false);
    let error = use_state(|| None::<Error>);
    let aria_busy = is_busy.borrow().then_some("true");
    let error_message = error.as_ref().map(widgets::error).unwrap_or_default();
    let start = Callback::from(move |()| {
        if is_busy.replace(true) {
            return;
        }
        error.set(None);
        let work = job.emit(api.clone());
        let is_busy = is_busy.clone();
        let error = error.setter();
        spawn_local(async move {
            let result = work.await;
            is_busy.replace(false);
            error.set(result.err());
        });
    });
    JobRunner { start, aria_busy, error_message }
}

#[derive(Properties, PartialEq)]
pub(crate) struct ButtonProps {
    pub(crate) id: &'static str,
    pub(crate) label: &'static str,
    /// A longer label for screen readers.
    #[prop_or_default]
    pub(crate) description: Option<AttrValue>,
    pub(crate) job: Job,
}

/// A button that runs a job. If the job fails, its error is shown next to the button.
#[component]
pub(crate) fn Button(props: &ButtonProps) -> Html {
    let JobRunner { start, aria_busy, error_message } = use_job_runner(props.job.clone());
    html! {
        <>
            <button type="button" data-testid={props.id} aria-label={props.description.clone()}
                aria-busy={aria_busy} onclick={start.reform(drop)}>
                { props.label }
            </button>
            { error_message }
        </>
    }
}

#[derive(Properties, PartialEq)]
pub(crate) struct FormProps {
    pub(crate) id: &'static str,
    /// The label of the submit button.
    pub(crate) label: &'static str,
    pub(crate) job: Job,
    /// Whether to focus the first text field when the form is mounted.
    #[prop_or_default]
    pub(crate) autofocus: bool,
    pub(crate) children: Html,
}

/// A row of fields with a submit button that runs a job. The job's error is shown below the form.
#[component]
pub(crate) fn Form(props: &FormProps) -> Html {
    let JobRunner { start, aria_busy, error_message } = use_job_runner(props.job.clone());
    let form = use_node_ref();
    use_effect_with((form.clone(), props.autofocus), |(form, autofocus)| {
        if *autofocus {
            browser::focus_within(form, "input");
        }
    });
    let onsubmit = start.reform(|event: SubmitEvent| event.prevent_default());
    html! {
        <>
            <form class="fields" data-testid={props.id} aria-busy={aria_busy} ref={form} {onsubmit}>
                { props.children.clone() }
                <button>{ props.label }</button>
            </form>
            { error_message }
        </>
    }
}

#[derive(Properties, PartialEq)]
pub(crate) struct FieldProps {
    pub(crate) label: &'static str,
    /// The reference to pass to [`browser::input_text`].
    pub(crate) input: NodeRef,
    #[prop_or_default]
    pub(crate) class: Classes,
    /// The ID of a `datalist` with suggestions.
    #[prop_or_default]
    pub(crate) list: Option<AttrValue>,
    #[prop_or_default]
    pub(crate) disabled: bool,
}

/// A required text field. It is uncontrolled, so re-rendering after a poll cannot change its text.
#[component]
pub(crate) fn Field(props: &FieldProps) -> Html {
    html! {
        <label class="entry-field">{ props.label }
            <input ref={&props.input} class={props.class.clone()} list={props.list.clone()}
                disabled={props.disabled} required=true autocapitalize="off" autocomplete="off"
                spellcheck="false" />
        </label>
    }
}

/// The attributes of an input in which the user types bytes, using escape sequences.
pub(crate) struct BytesInput {
    pub(crate) value: String,
    pub(crate) oninput: Callback<InputEvent>,
}

/// Binds an input to `bytes`. Keeps the text as the user typed it, unless `bytes` was changed from
/// elsewhere, such as by a link.
#[hook]
pub(crate) fn use_bytes_input(bytes: &Data, onchange: &Callback<Data>) -> BytesInput {
    let typed = use_mut_ref(String::new);
    if escapes::parse_lenient(&typed.borrow()) != *bytes {
        typed.replace(escapes::single_line(bytes));
    }
    let value = typed.borrow().clone();
    let oninput = onchange.reform(move |event: InputEvent| {
        typed.replace(dom::input_value(&event));
        escapes::parse_lenient(&typed.borrow())
    });
    BytesInput { value, oninput }
}

pub(crate) fn checkbox(label: &str, checked: bool, onchange: impl Fn(bool) + 'static) -> Html {
    let onchange = Callback::from(move |event: Event| onchange(dom::is_checked(&event)));
    html! { <label class="tick"><input type="checkbox" {checked} {onchange} />{ label }</label> }
}

#[derive(Properties, PartialEq)]
pub(crate) struct DetailsProps {
    pub(crate) summary: Html,
    pub(crate) children: Html,
}

/// A collapsible section. Its children are not mounted, and so send no requests, until it is
/// opened.
#[component]
pub(crate) fn Details(props: &DetailsProps) -> Html {
    let was_opened = use_state_eq(|| false);
    let setter = was_opened.setter();
    html! {
        <details ontoggle={move |_| setter.set(true)}>
            <summary>{ props.summary.clone() }</summary>
            <div class="stack">if *was_opened { { props.children.clone() } }</div>
        </details>
    }
}
