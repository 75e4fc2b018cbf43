//! Buttons, forms and fields that several views use.

use std::rc::Rc;

use coracle_api::console::Data;
use coracle_web::dom;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use yew::platform::spawn_local;
use yew::prelude::*;

use crate::api::{Api, Error};
use crate::poll::use_api;
use crate::{browser, escapes, parts};

/// What a [`Button`] or a [`Form`] does.
pub(crate) type Job = Callback<Api, LocalBoxFuture<'static, Result<(), Error>>>;

pub(crate) fn job(work: impl AsyncFn(Api) -> Result<(), Error> + 'static) -> Job {
    let work = Rc::new(work);
    Callback::from(move |api| {
        let work = work.clone();
        async move { work(api).await }.boxed_local()
    })
}

struct Runner {
    /// Does nothing while the job runs.
    start: Callback<()>,
    aria_busy: Option<&'static str>,
    problem: Html,
}

#[hook]
fn use_runner(job: Job) -> Runner {
    let api = use_api();
    let is_busy = use_mut_ref(|| false);
    let error = use_state(|| None::<Error>);
    let aria_busy = is_busy.borrow().then_some("true");
    let problem = error.as_ref().map(parts::error).unwrap_or_default();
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
    Runner { start, aria_busy, problem }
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

/// A button that is followed by the error of its job.
#[component]
pub(crate) fn Button(props: &ButtonProps) -> Html {
    let Runner { start, aria_busy, problem } = use_runner(props.job.clone());
    html! {
        <>
            <button type="button" data-testid={props.id} aria-label={props.description.clone()}
                aria-busy={aria_busy} onclick={start.reform(drop)}>
                { props.label }
            </button>
            { problem }
        </>
    }
}

#[derive(Properties, PartialEq)]
pub(crate) struct FormProps {
    pub(crate) id: &'static str,
    /// The label of its button.
    pub(crate) label: &'static str,
    pub(crate) job: Job,
    /// Whether its first text field gets the focus when the form appears.
    #[prop_or_default]
    pub(crate) takes_focus: bool,
    pub(crate) children: Html,
}

/// A row of fields with a button, which is followed by the error of its job.
#[component]
pub(crate) fn Form(props: &FormProps) -> Html {
    let Runner { start, aria_busy, problem } = use_runner(props.job.clone());
    let form = use_node_ref();
    use_effect_with((form.clone(), props.takes_focus), |(form, takes_focus)| {
        if *takes_focus {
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
            { problem }
        </>
    }
}

#[derive(Properties, PartialEq)]
pub(crate) struct FieldProps {
    pub(crate) label: &'static str,
    /// For [`browser::text_of`].
    pub(crate) input: NodeRef,
    #[prop_or_default]
    pub(crate) class: Classes,
    /// The ID of a `datalist` with suggestions.
    #[prop_or_default]
    pub(crate) list: Option<AttrValue>,
    #[prop_or_default]
    pub(crate) disabled: bool,
}

/// A text field that must be filled in. The browser keeps its text, so no poll can change that.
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

/// The attributes of a field in which the user types bytes, with escapes.
pub(crate) struct Typed {
    pub(crate) value: String,
    pub(crate) oninput: Callback<InputEvent>,
}

/// The user's own spelling of `bytes` remains, unless a link has chosen other bytes.
#[hook]
pub(crate) fn use_typed(bytes: &Data, onchange: &Callback<Data>) -> Typed {
    let typed = use_mut_ref(String::new);
    if escapes::typed(&typed.borrow()) != *bytes {
        typed.replace(escapes::line(bytes));
    }
    let value = typed.borrow().clone();
    let oninput = onchange.reform(move |event: InputEvent| {
        typed.replace(dom::input_value(&event));
        escapes::typed(&typed.borrow())
    });
    Typed { value, oninput }
}

pub(crate) fn tick(label: &str, checked: bool, onchange: impl Fn(bool) + 'static) -> Html {
    let onchange = Callback::from(move |event: Event| onchange(dom::is_checked(&event)));
    html! { <label class="tick"><input type="checkbox" {checked} {onchange} />{ label }</label> }
}

#[derive(Properties, PartialEq)]
pub(crate) struct DetailsProps {
    pub(crate) summary: Html,
    pub(crate) children: Html,
}

/// A line that can be opened. Its children make no requests before that.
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
