//! Holds the site's state, and notifies the components that subscribe to it.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;

use futures_channel::oneshot;

use crate::cluster_view::subscribers::Subscribers;
use crate::cluster_view::{ClusterView, ViewControl, ViewMsg, ViewStore};
use crate::dom;
use crate::state::clusters::placeholder_lab;
use crate::state::{Msg, State};

#[derive(Default)]
struct StoreInner {
    state: RefCell<State>,
    subscribers: Subscribers,
    dispatch_count: Cell<u64>,
    /// Each running [`Store::hold_drawing`] holds a clone.
    drawing_holds: Rc<()>,
    /// Tasks waiting for the next state change, which wakes them by dropping these senders.
    change_waiters: RefCell<Vec<oneshot::Sender<()>>>,
    /// Tasks in [`Store::sleep`]. Dropping a sender wakes its task early.
    sleepers: RefCell<Vec<oneshot::Sender<()>>>,
}

#[derive(Clone)]
pub(crate) struct Store(Rc<StoreInner>);

impl Store {
    pub(super) fn new() -> Store {
        let inner = StoreInner::default();
        inner.state.borrow_mut().view.lab = placeholder_lab();
        Store(Rc::new(inner))
    }

    pub(crate) fn read(&self) -> Ref<'_, State> {
        self.0.state.borrow()
    }

    /// Reads a value and releases the borrow, so that the caller can then change the state.
    pub(crate) fn get<T>(&self, select: impl FnOnce(&State) -> T) -> T {
        select(&self.read())
    }

    pub(crate) fn view_control(&self) -> ViewControl {
        ViewControl(Rc::new(self.clone()))
    }

    pub(crate) fn show_notice(&self, sentence: &str) {
        self.view_control().show_notice(sentence);
    }

    /// Changes the state, and calls all subscribers.
    pub(crate) fn dispatch(&self, msg: impl Into<Msg>) {
        self.0.dispatch_count.update(|count| count + 1);
        self.dispatch_all([msg.into()]);
    }

    /// The number of calls to [`Store::dispatch`], excluding the engine's reports.
    pub(crate) fn dispatch_count(&self) -> u64 {
        self.0.dispatch_count.get()
    }

    /// Makes several changes, and then calls all subscribers once.
    pub(crate) fn dispatch_all(&self, msgs: impl IntoIterator<Item = Msg>) {
        self.reduce(msgs);
        self.0.subscribers.notify();
    }

    /// Like [`Store::dispatch_all`], for the engine's reports, which are not always drawn.
    pub(super) fn dispatch_reports(&self, msgs: impl IntoIterator<Item = Msg>) {
        self.reduce(msgs);
        if self.is_drawing() {
            self.0.subscribers.notify();
        }
    }

    fn reduce(&self, msgs: impl IntoIterator<Item = Msg>) {
        msgs.into_iter().for_each(|msg| self.0.state.borrow_mut().reduce(msg));
        self.0.change_waiters.take();
    }

    /// Keeps the engine's reports from being drawn until `work` has finished.
    pub(super) async fn hold_drawing<T>(&self, work: impl Future<Output = T>) -> T {
        let hold = self.0.drawing_holds.clone();
        let result = work.await;
        drop(hold);
        self.dispatch_all([]);
        result
    }

    pub(crate) fn is_drawing(&self) -> bool {
        Rc::strong_count(&self.0.drawing_holds) == 1
    }

    /// Resolves at the first state change after this call.
    pub(crate) fn next_change(&self) -> oneshot::Receiver<()> {
        let (sender, change) = oneshot::channel();
        let mut waiting = self.0.change_waiters.borrow_mut();
        waiting.retain(|sender| !sender.is_canceled());
        waiting.push(sender);
        change
    }

    /// Sleeps between two polls of the state. [`Store::wake_sleepers`] ends the sleep early.
    pub(crate) async fn sleep(&self, millis: u32) {
        let (end, ended) = oneshot::channel();
        self.0.sleepers.borrow_mut().retain(|end| !end.is_canceled());
        self.0.sleepers.borrow_mut().push(end);
        dom::completes_within(millis, ended).await;
    }

    pub(crate) fn wake_sleepers(&self) {
        self.0.sleepers.take();
    }
}

impl ViewStore for Store {
    fn view(&self) -> Ref<'_, ClusterView> {
        Ref::map(self.read(), |state| &state.view)
    }

    fn change_view(&self, msg: ViewMsg) {
        self.dispatch(msg);
    }

    fn subscribers(&self) -> Subscribers {
        self.0.subscribers.clone()
    }
}
