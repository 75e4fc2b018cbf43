//! The structure of the page, and the listeners of the whole window.

mod header;
mod links;
mod stage;

use yew::prelude::*;

use self::header::Header;
use self::links::open_link;
use self::stage::{SelectionPopover, Stage};
use crate::classroom::Classroom;
use crate::classroom::actions::ClassroomControl;
use crate::classroom::goals::GoalBar;
use crate::classroom::homework::Recording;
use crate::cluster_view::{Actions, ViewControl};
use crate::components::banners::Banners;
use crate::components::consent::Consent;
use crate::components::explained::Explanation;
use crate::components::help::Help;
use crate::components::replaying::Replaying;
use crate::components::terminal::Terminal;
use crate::control::{Controller, use_controller, use_slice};
use crate::dom::{self, layout};
use crate::laboratory::NeedsCluster;
use crate::laboratory::client::{ActionBar, ClientBar};
use crate::laboratory::figure::FigureCalls;
use crate::laboratory::guide::GuidePanel;
use crate::laboratory::side_panel::SidePanel;
use crate::laboratory::time_bar::TimeBar;
use crate::laboratory::views::Views;
use crate::state::{Msg, State, workspace};
use crate::widgets::render;
use crate::words::labels;
use crate::{api, paint, pictures};

const PAGE: &str = "page";
/// On this event of the window, the site discards all its state except the cluster and the stored
/// preferences, and shows its address anew. Browser tests share one loaded page that way.
const RESET: &str = "coracle-reset";
/// Shows the laboratory.
pub fn start() {
    render::<App>();
}

#[component]
fn App() -> Html {
    let control = use_state(|| {
        let control = Controller::new();
        api::install(&control);
        ClassroomControl::new(control.clone()).choose_first_view();
        control
    });
    let resets = use_state(|| 0);
    use_effect_with(*resets, {
        let (control, resets) = ((*control).clone(), resets.clone());
        move |&count| {
            let listener = dom::Listener::new(dom::window().into(), RESET, move |_| {
                control.reset();
                ClassroomControl::new(control.clone()).choose_first_view();
                resets.set(count + 1);
            });
            move || drop(listener)
        }
    });
    use_effect_with((), {
        let control = (*control).clone();
        move |()| {
            let classroom = ClassroomControl::new(control.clone());
            paint::start(control.clone(), move || classroom.react());
            pictures::contents::follow(control.clone());
            open_link(&control, true);
            let addressed = control.clone();
            let moments = dom::address::on_change(move || open_link(&addressed, false));
            let keys = dom::on_key(move |key| control.key(key));
            move || drop((keys, moments))
        }
    });
    let cluster = control.cluster.clone();
    let actions = Actions(use_callback((), move |action, ()| cluster.act(action)));
    html! {
        <ContextProvider<Controller> context={(*control).clone()}>
            <ContextProvider<ViewControl> context={control.view.clone()}>
                <ContextProvider<Actions> context={actions}>
                    <Page key={*resets} />
                </ContextProvider<Actions>>
            </ContextProvider<ViewControl>>
        </ContextProvider<Controller>>
    }
}

/// A lesson and the laboratory share this structure, so that the terminal keeps its history and its
/// queue when the learner switches between them.
#[component]
fn Page() -> Html {
    let control = use_controller();
    let class = use_slice((), |state, ()| layout_classes(state));
    let is_laboratory = use_slice((), |state, ()| state.is_laboratory());
    // With each step of a lesson, the terminal forgets its input.
    let attempt = use_slice((), |state, ()| state.classroom.attempt);
    let rows = use_slice((), |state, ()| state.view.ring().len());
    use_window_size();
    html! {
        <div id={PAGE} {class} style={format!("--rows:{rows}")}>
            if is_laboratory { { skip_link(&control) } }
            <Header />
            <Banners />
            <Recording />
            <Replaying />
            if is_laboratory { <GoalBar /> }
            <main class="bench">
                <Classroom />
                <Stage />
                <section id="panel-inspect" class="panel panel-inspect" tabindex="-1"
                    aria-label={labels::stage::ACTIONS}>
                    <SelectionPopover />
                </section>
                if is_laboratory { <Views /><GuidePanel /><FigureCalls /> }
                <section key={attempt} class="panel panel-terminal"
                    aria-label={labels::terminal::TITLE}>
                    <NeedsCluster>
                        if is_laboratory { <ClientBar /> }
                        <Terminal />
                    </NeedsCluster>
                </section>
                if is_laboratory { <SidePanel /> }
                <Explanation />
            </main>
            if is_laboratory { <TimeBar /><ActionBar /> }
            <Help />
            <Consent />
        </div>
    }
}

fn layout_classes(state: &State) -> Vec<&'static str> {
    if state.is_laboratory() {
        return workspace::layout_classes(state);
    }
    let terminal = state.controls().terminal.then_some("has-terminal");
    let view = state.classroom.layout().iter().copied();
    ["page", "is-focused"].into_iter().chain(view).chain(terminal).collect()
}

/// Keeps [`State::window`] up to date.
#[hook]
fn use_window_size() {
    let control = use_controller();
    // A projector changes the size of the text.
    let is_projected = use_slice((), |state, ()| state.is_projected);
    use_effect_with(is_projected, move |is_projected| {
        dom::project(*is_projected);
        let watch = dom::SizeWatch::new(PAGE, move |_, _| {
            let (before, now) = (control.store.read().window, layout::window_room());
            // An on-screen keyboard must not hide the field that has opened it.
            let is_keyboard = now.width == before.width && now.height < before.height;
            if now != before && !(is_keyboard && dom::is_at("textarea, input")) {
                control.dispatch(Msg::WindowResized(now));
            }
        });
        move || drop(watch)
    });
}

fn skip_link(control: &Controller) -> Html {
    let control = control.clone();
    let onclick = Callback::from(move |event: MouseEvent| {
        event.prevent_default();
        control.focus_terminal();
    });
    html! { <a class="skip" href="#terminal-input" {onclick}>{ labels::header::SKIP }</a> }
}
