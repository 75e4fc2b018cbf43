//! The site's root component, and the window's event listeners.

mod address;
mod header;
mod stage;

use yew::prelude::*;

use self::header::Header;
use self::stage::{SelectionPopover, Stage};
use crate::classroom::Classroom;
use crate::classroom::actions::ClassroomControl;
use crate::classroom::goals::GoalBar;
use crate::classroom::homework::RecordingBanner;
use crate::cluster_view::{ActionSink, ViewControl};
use crate::components::banners::Banners;
use crate::components::confirm_loss::ConfirmLossDialog;
use crate::components::help::Help;
use crate::components::replaying::ReplayBanner;
use crate::components::terminal::Terminal;
use crate::components::tooltips::GlossaryTooltip;
use crate::control::{Controller, transcript, use_controller, use_slice};
use crate::dom::{self, layout};
use crate::laboratory::NeedsCluster;
use crate::laboratory::client::{ActionBar, ClientBar};
use crate::laboratory::figure::FigureOutput;
use crate::laboratory::guide::GuidePanel;
use crate::laboratory::side_panel::SidePanel;
use crate::laboratory::time_bar::TimeBar;
use crate::laboratory::views::Views;
use crate::state::{Msg, State, workspace};
use crate::strings::labels;
use crate::widgets::render;
use crate::{api, paint, pictures};

const PAGE_ID: &str = "page";
/// A window event that makes the site discard all its state except the cluster and the stored
/// preferences, and reopen the current URL. It lets browser tests share one loaded page.
const RESET_EVENT: &str = "coracle-reset";
/// Renders the site.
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
            let address = address::follow(&control);
            let listener = dom::Listener::new(dom::window().into(), RESET_EVENT, move |_| {
                control.reset();
                ClassroomControl::new(control.clone()).choose_first_view();
                resets.set(count + 1);
            });
            move || drop((address, listener))
        }
    });
    use_effect_with((), {
        let control = (*control).clone();
        move |()| {
            let classroom = ClassroomControl::new(control.clone());
            paint::start(control.clone(), move || classroom.poll());
            pictures::contents::start_polling(control.clone());
            let transcript = transcript::keep(&control);
            let keys = dom::on_key(move |key| control.handle_key(key));
            move || drop((keys, transcript))
        }
    });
    let cluster = control.cluster.clone();
    let actions = ActionSink(use_callback((), move |action, ()| cluster.act(action)));
    html! {
        <ContextProvider<Controller> context={(*control).clone()}>
            <ContextProvider<ViewControl> context={control.view.clone()}>
                <ContextProvider<ActionSink> context={actions}>
                    <Page key={*resets} />
                </ContextProvider<ActionSink>>
            </ContextProvider<ViewControl>>
        </ContextProvider<Controller>>
    }
}

/// The layout that lessons and the laboratory share, so that the terminal keeps its history and its
/// queue when the learner switches between them.
#[component]
fn Page() -> Html {
    let control = use_controller();
    let class = use_slice((), |state, ()| layout_classes(state));
    let is_laboratory = use_slice((), |state, ()| state.is_laboratory());
    // Used as the terminal's key, so that its input is reset for each step of a lesson.
    let attempt = use_slice((), |state, ()| state.classroom.attempt);
    let rows = use_slice((), |state, ()| state.view.ring().len());
    use_window_size();
    html! {
        <div id={PAGE_ID} {class} style={format!("--rows:{rows}")}>
            if is_laboratory { { skip_link(&control) } }
            <Header />
            <Banners />
            <RecordingBanner />
            <ReplayBanner />
            if is_laboratory { <GoalBar /> }
            <main class="bench">
                <Classroom />
                <Stage />
                <section id="panel-inspect" class="panel panel-inspect" tabindex="-1"
                    aria-label={labels::stage::ACTIONS}>
                    <SelectionPopover />
                </section>
                if is_laboratory { <Views /><GuidePanel /><FigureOutput /> }
                <section key={attempt} class="panel panel-terminal"
                    aria-label={labels::terminal::TITLE}>
                    <NeedsCluster>
                        if is_laboratory { <ClientBar /> }
                        <Terminal />
                    </NeedsCluster>
                </section>
                if is_laboratory { <SidePanel /> }
                <GlossaryTooltip />
            </main>
            if is_laboratory { <TimeBar /><ActionBar /> }
            <Help />
            <ConfirmLossDialog />
        </div>
    }
}

fn layout_classes(state: &State) -> Vec<&'static str> {
    if state.is_laboratory() {
        return workspace::layout_classes(state);
    }
    let terminal = state.controls().has_terminal.then_some("has-terminal");
    let view = state.classroom.layout_classes().iter().copied();
    ["page", "is-focused"].into_iter().chain(view).chain(terminal).collect()
}

/// Keeps [`State::window`] up to date.
#[hook]
fn use_window_size() {
    let control = use_controller();
    // Projector mode changes the font size.
    let is_projected = use_slice((), |state, ()| state.is_projector_mode);
    use_effect_with(is_projected, move |is_projected| {
        dom::set_projector_mode(*is_projected);
        let watch = dom::SizeObserver::new(PAGE_ID, move |_, _| {
            let (before, now) = (control.store.read().window, layout::window_viewport());
            // Ignore a resize caused by the on-screen keyboard, because a new layout could hide the
            // focused field.
            let is_keyboard = now.width == before.width && now.height < before.height;
            if now != before && !(is_keyboard && dom::focus_matches("textarea, input")) {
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
