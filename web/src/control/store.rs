//! Holds the site's state, and notifies the components that follow it.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;

use coracle_lab::protocol::{Lab, NodeView, Settings};
use futures_channel::oneshot;

use crate::cluster_view::subscribers::Subscribers;
use crate::cluster_view::{ClusterView, ViewControl, ViewMsg, ViewStore};
use crate::dom;
use crate::state::{Msg, State};

#[derive(Default)]
struct Inner {
    state: RefCell<State>,
    subscribers: Subscribers,
    dispatched: Cell<u64>,
    /// The next change drops them.
    waiting: RefCell<Vec<oneshot::Sender<()>>>,
    /// Dropping a sender ends its [`Store::rest`].
    rests: RefCell<Vec<oneshot::Sender<()>>>,
}

#[derive(Clone)]
pub(crate) struct Store(Rc<Inner>);

impl Store {
    pub(super) fn new() -> Store {
        let inner = Inner::default();
        inner.state.borrow_mut().view.lab = expected();
        Store(Rc::new(inner))
    }

    pub(crate) fn read(&self) -> Ref<'_, State> {
        self.0.state.borrow()
    }

    /// Reads a value, and releases the state before the caller changes it.
    pub(crate) fn get<T>(&self, select: impl FnOnce(&State) -> T) -> T {
        select(&self.read())
    }

    pub(crate) fn view_control(&self) -> ViewControl {
        ViewControl(Rc::new(self.clone()))
    }

    pub(crate) fn notice(&self, sentence: &str) {
        self.view_control().notice(sentence);
    }

    /// Changes the state, and calls all subscribers.
    pub(crate) fn dispatch(&self, msg: impl Into<Msg>) {
        self.0.dispatched.update(|count| count + 1);
        self.dispatch_all([msg.into()]);
    }

    /// The number of calls of [`Store::dispatch`]. The engine's reports are not among them.
    pub(crate) fn dispatched(&self) -> u64 {
        self.0.dispatched.get()
    }

    /// Makes several changes, and then calls all subscribers once.
    pub(crate) fn dispatch_all(&self, msgs: impl IntoIterator<Item = Msg>) {
        msgs.into_iter().for_each(|msg| self.0.state.borrow_mut().reduce(msg));
        self.0.waiting.take();
        self.0.subscribers.notify();
    }

    /// Ends with the first change after this call.
    pub(crate) fn next_change(&self) -> oneshot::Receiver<()> {
        let (sender, change) = oneshot::channel();
        let mut waiting = self.0.waiting.borrow_mut();
        waiting.retain(|sender| !sender.is_canceled());
        waiting.push(sender);
        change
    }

    /// The pause of a task that looks at the state regularly. [`Store::end_rests`] ends it early.
    pub(crate) async fn rest(&self, millis: u32) {
        let (end, ended) = oneshot::channel();
        self.0.rests.borrow_mut().retain(|end| !end.is_canceled());
        self.0.rests.borrow_mut().push(end);
        dom::ends_within(millis, ended).await;
    }

    pub(crate) fn end_rests(&self) {
        self.0.rests.take();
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

/// The cluster that the page shows until the first frame arrives.
fn expected() -> Lab {
    let nodes = 1..=Settings::default().nodes;
    let nodes = nodes.map(|id| NodeView { id, ..NodeView::default() }).collect();
    Lab { nodes, ..Lab::default() }
}
