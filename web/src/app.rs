//! The structure of the page, and the listeners of the whole window.

use yew::prelude::*;

use crate::classroom::Classroom;
use crate::classroom::homework::Recording;
use crate::classroom::state::View;
use crate::components::banners::Banners;
use crate::components::client_panel::ClientPanel;
use crate::components::consent::Consent;
use crate::components::dock::Dock;
use crate::components::experiment::Experiment;
use crate::components::explained::Explanation;
use crate::components::faults::Faults;
use crate::components::feed::FeedPanel;
use crate::components::header::Header;
use crate::components::help::Help;
use crate::components::inspector::Inspector;
use crate::components::popover::Popover;
use crate::components::replaying::Replaying;
use crate::components::stage::Stage;
use crate::components::stores::Stores;
use crate::components::tabs::tabs;
use crate::components::terminal::Terminal;
use crate::components::time_bar::TimeBar;
use crate::components::timeline::Timeline;
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::state::Tab;
use crate::words::labels;
use crate::{dom, paint, pictures};

const ROOT: &str = "app";

/// Shows the laboratory.
pub fn start() {
    render::<App>();
}

/// Replaces the placeholder of `index.html` with a component.
pub fn render<C: BaseComponent<Properties = ()>>() {
    match dom::element(ROOT) {
        Some(root) => yew::Renderer::<C>::with_root(root).render(),
        None => yew::Renderer::<C>::new().render(),
    };
}

#[component]
fn App() -> Html {
    let visitor = use_state(|| {
        let visitor = Visitor::new();
        visitor.choose_first_view();
        visitor
    });
    use_effect_with((), {
        let visitor = (*visitor).clone();
        move |()| {
            paint::start(visitor.clone());
            pictures::contents::follow(visitor.clone());
            visitor.open_link(true);
            let moments = {
                let visitor = visitor.clone();
                dom::address::on_change(move || visitor.open_link(false))
            };
            let keys = dom::on_key(move |key| visitor.key(key));
            move || drop((keys, moments))
        }
    });
    html! {
        <ContextProvider<Visitor> context={(*visitor).clone()}>
            <Page />
        </ContextProvider<Visitor>>
    }
}

#[component]
fn Page() -> Html {
    let visitor = use_visitor();
    let (tab, side, is_over) =
        use_slice((), |state, ()| (state.tab, state.side, state.fatal.is_some()));
    let (classroom, is_focused, has_terminal) = use_slice((), |state, ()| {
        (state.classroom.layout(), state.is_focused(), state.controls().terminal)
    });
    // With each step of a lesson, all panels forget their fields and choices.
    let attempt = use_slice((), |state, ()| state.classroom.attempt);
    // The actions in the picture can wait for the nodes of a story, but the other tools cannot.
    let is_behind = use_slice((), |state, ()| state.playback().is_some());
    let is_laboratory = use_slice((), |state, ()| state.classroom.view == View::Closed);
    let panel = |of: Tab, content: Html| {
        let mut class = classes!("panel", format!("panel-{}", of.id()));
        class.extend((tab == of).then_some("is-tab"));
        class.extend((side == of).then_some("is-side"));
        let id = format!("panel-{}", of.id());
        // After the engine has ended, events can still be read and filtered.
        let content = if matches!(of, Tab::Feed | Tab::Keys) {
            content
        } else {
            controls(is_over || is_behind && of != Tab::Inspect, content)
        };
        html! {
            <section key={format!("{id}-{attempt}")} {id} {class} tabindex="-1"
                aria-label={of.name()}>
                { content }
            </section>
        }
    };
    let mut panels =
        vec![panel(Tab::Inspect, html! { <><Popover /> if !is_focused { <Inspector /> }</> })];
    if !is_focused {
        panels.push(panel(Tab::Client, html! { <ClientPanel /> }));
        panels.push(panel(Tab::Faults, html! { <Faults /> }));
        panels.push(panel(Tab::Keys, html! { <Stores /> }));
    }
    panels.push(panel(Tab::Terminal, html! { <Terminal /> }));
    panels.extend((!is_focused).then(|| panel(Tab::Feed, html! { <FeedPanel /> })));
    let mut class =
        classes!("page", classroom, if is_focused { "is-focused" } else { "has-tools" });
    class.extend(has_terminal.then_some("has-terminal"));
    html! {
        <div {class}>
            if !is_focused { { skip_link(&visitor) } }
            <Header />
            <Banners />
            <Recording />
            <Replaying />
            <main class="bench">
                if !is_focused {
                    <div class="bench-time">
                        { controls(is_over || is_behind, html! { <><TimeBar /><Experiment /></> }) }
                        <Timeline />
                    </div>
                }
                <Classroom />
                <Stage />
                if !is_focused { { tabs(&visitor, tab, side) } }
                <>{ for panels }</>
                <Explanation />
            </main>
            if is_laboratory { { controls(is_over, html! { <Dock /> }) } }
            <Help />
            <Consent />
        </div>
    }
}

fn skip_link(visitor: &Visitor) -> Html {
    let visitor = visitor.clone();
    let onclick = Callback::from(move |event: MouseEvent| {
        event.prevent_default();
        visitor.key("t");
    });
    html! { <a class="skip" href="#terminal-input" {onclick}>{ labels::header::SKIP }</a> }
}

/// Controls that need the cluster.
fn controls(is_disabled: bool, content: Html) -> Html {
    html! { <fieldset class="controls" disabled={is_disabled}>{ content }</fieldset> }
}
