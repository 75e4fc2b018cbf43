//! How components read and change the view, and send actions to its cluster.

use std::cell::Ref;
use std::rc::Rc;

use coracle_lab::protocol::Action;
use yew::prelude::*;

use super::components::popover::{self, POPOVER_ID};
use super::shortcuts::Shortcut;
use super::subscribers::{Subscribers, use_subscription};
use super::{ClusterView, PopoverMode, Selection, ViewMsg};
use crate::dom::{self, layout};

/// How long a notice stays on screen.
const NOTICE_MS: u32 = 7_000;
/// The ID of the element that is focused when the keyboard opens the details of a selection that
/// has no popover.
pub(crate) const DETAILS_ID: &str = "details";

/// A store that holds the [`ClusterView`]. The console's store holds nothing else; the site's also
/// holds the rest of its state.
pub(crate) trait ViewStore {
    fn view(&self) -> Ref<'_, ClusterView>;
    /// Applies the message, and notifies the subscribers.
    fn change_view(&self, msg: ViewMsg);
    fn subscribers(&self) -> Subscribers;
}

#[derive(Clone)]
pub struct ViewControl(pub(crate) Rc<dyn ViewStore>);

impl PartialEq for ViewControl {
    fn eq(&self, other: &ViewControl) -> bool {
        self.0.subscribers() == other.0.subscribers()
    }
}

impl ViewControl {
    pub fn read(&self) -> Ref<'_, ClusterView> {
        self.0.view()
    }

    pub(crate) fn dispatch(&self, msg: ViewMsg) {
        self.0.change_view(msg);
    }

    /// A callback that dispatches a message.
    pub(crate) fn on<E>(&self, msg: ViewMsg) -> Callback<E> {
        let control = self.clone();
        Callback::from(move |_| control.dispatch(msg.clone()))
    }

    pub fn show_notice(&self, sentence: &str) {
        self.dispatch(ViewMsg::Notice(sentence.into()));
        self.expire_notice();
    }

    /// Schedules the removal of the latest notice, unless it is a warning.
    pub(crate) fn expire_notice(&self) {
        if let Some(notice) = self.read().notices.last().filter(|it| it.expires) {
            let remove = self.on(ViewMsg::DismissNotice(notice.number));
            dom::set_timeout(NOTICE_MS, move || remove.emit(()));
        }
    }

    /// Closes the popover. If it has the focus, the focus returns to the selected element.
    pub fn close_popover(&self) {
        self.return_focus(&format!("#{POPOVER_ID} *, #panel-inspect"));
        self.dispatch(ViewMsg::Popover(PopoverMode::Closed));
    }

    /// If the focused element matches the selector `from`, moves the focus to the selected element.
    /// Returns whether it did.
    pub(crate) fn return_focus(&self, from: &str) -> bool {
        let selector = self.read().selection.as_ref().and_then(popover::selector);
        let element =
            selector.filter(|_| dom::focus_matches(from)).and_then(|it| layout::find(&it));
        element.inspect(dom::focus_element).is_some()
    }

    pub fn select(&self, selection: Option<Selection>) {
        self.dispatch(ViewMsg::Select(selection));
    }

    /// Selects an element and focuses its actions, so that a keyboard user reaches them with the
    /// next Tab.
    pub(crate) fn open_actions(&self, selection: Selection) {
        self.dispatch(ViewMsg::SelectByKey(selection));
        self.focus_actions();
    }

    fn focus_actions(&self) {
        let has_popover = self.read().popover != PopoverMode::Closed;
        dom::after_rendering(move || {
            dom::focus(if has_popover { "panel-inspect" } else { DETAILS_ID })
        });
    }

    /// Takes the focus out of the popover and the details, and closes the menus.
    pub(crate) fn blur_actions(&self) {
        if !self.return_focus(&format!(
            "#{POPOVER_ID} *, #panel-inspect, #{DETAILS_ID}, #{DETAILS_ID} *"
        )) {
            dom::blur();
        }
        dom::close_details();
    }

    /// Executes a keyboard shortcut if it only changes the selection. Returns whether it was
    /// handled.
    pub(crate) fn select_by_key(&self, command: &Shortcut) -> bool {
        let selection = self.read().selection.clone();
        match *command {
            Shortcut::Escape => {
                self.blur_actions();
                self.select(None);
            }
            Shortcut::OpenActions => selection.into_iter().for_each(|it| self.open_actions(it)),
            Shortcut::SelectNode(node) if self.read().node(node).is_none() => {}
            Shortcut::SelectNode(node) => {
                self.dispatch(ViewMsg::SelectByKey(Selection::Node(node)))
            }
            _ => return false,
        }
        true
    }
}

/// Receives the actions that the visitor chooses in the view.
#[derive(Clone, PartialEq)]
pub struct ActionSink(pub Callback<Action>);

impl ActionSink {
    pub fn act(&self, action: Action) {
        self.0.emit(action);
    }

    pub fn on<E>(&self, action: Action) -> Callback<E> {
        let actions = self.clone();
        Callback::from(move |_| actions.act(action.clone()))
    }
}

#[hook]
pub fn use_view_control() -> ViewControl {
    use_context().expect("the app provides the view")
}

#[hook]
pub fn use_actions() -> ActionSink {
    use_context().expect("the app provides the actions")
}

/// Returns the part of the view that `select` picks for `key`, and re-renders the component when it
/// changes.
#[hook]
pub fn use_view<K, T>(key: K, select: fn(&ClusterView, &K) -> T) -> T
where
    K: PartialEq + Clone + 'static,
    T: PartialEq + Clone + 'static,
{
    let control = use_view_control();
    use_subscription(control.0.subscribers(), key, move |key: &K| select(&control.read(), key))
}
