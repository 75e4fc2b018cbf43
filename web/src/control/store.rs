//! The page's state, and its subscribers.
//!
//! Frames arrive sixty times a second. If all components were rendered each time, the page would be
//! slow. Each component therefore selects a slice of the state, and is rendered only when that has
//! changed.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;

use futures_channel::oneshot;
use yew::prelude::*;

use super::use_controller;
use crate::state::{Msg, State};

type Watcher = Rc<dyn Fn(&State)>;
/// The function that ends an effect.
type End = Box<dyn FnOnce()>;

#[derive(Default)]
struct Inner {
    state: RefCell<State>,
    watchers: RefCell<Vec<(u64, Watcher)>>,
    next: RefCell<u64>,
    dispatched: Cell<u64>,
    /// The next change drops them.
    waiting: RefCell<Vec<oneshot::Sender<()>>>,
}

#[derive(Clone, Default)]
pub struct Store(Rc<Inner>);

impl Store {
    pub fn read(&self) -> Ref<'_, State> {
        self.0.state.borrow()
    }

    /// Changes the state, and calls all subscribers.
    pub(crate) fn dispatch(&self, msg: Msg) {
        self.0.dispatched.update(|count| count + 1);
        self.dispatch_all([msg]);
    }

    /// The number of calls of [`Store::dispatch`]. The engine's reports are not among them.
    pub(crate) fn dispatched(&self) -> u64 {
        self.0.dispatched.get()
    }

    /// Makes several changes, and then calls all subscribers once.
    pub(crate) fn dispatch_all(&self, msgs: impl IntoIterator<Item = Msg>) {
        {
            let mut state = self.0.state.borrow_mut();
            msgs.into_iter().for_each(|msg| state.reduce(msg));
        }
        self.0.waiting.take();
        // Subscribers may be added or removed during the calls.
        let watchers: Vec<_> =
            self.0.watchers.borrow().iter().map(|(_, watcher)| watcher.clone()).collect();
        let state = self.read();
        for watcher in watchers {
            watcher(&state);
        }
    }

    /// Ends with the first change after this call.
    pub(crate) fn next_change(&self) -> oneshot::Receiver<()> {
        let (sender, change) = oneshot::channel();
        let mut waiting = self.0.waiting.borrow_mut();
        waiting.retain(|sender| !sender.is_canceled());
        waiting.push(sender);
        change
    }

    /// Calls `watcher` now and after each change, until the subscription is dropped.
    fn watch(&self, watcher: impl Fn(&State) + 'static) -> Subscription {
        // On a busy page, the state can change between a rendering and its effects.
        watcher(&self.read());
        let number = *self.0.next.borrow();
        *self.0.next.borrow_mut() += 1;
        self.0.watchers.borrow_mut().push((number, Rc::new(watcher)));
        Subscription { store: self.clone(), number }
    }

    pub(crate) fn is(&self, other: &Store) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

struct Subscription {
    store: Store,
    number: u64,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.store.0.watchers.borrow_mut().retain(|(number, _)| *number != self.number);
    }
}

/// Returns what `select` finds in the state for `key`. The component is rendered again when the
/// result changes.
#[hook]
pub fn use_slice<K, T>(key: K, select: fn(&State, &K) -> T) -> T
where
    K: PartialEq + Clone + 'static,
    T: PartialEq + Clone + 'static,
{
    let control = use_controller();
    let update = use_force_update();
    let shown = use_mut_ref(|| None::<T>);
    let current = select(&control.store.read(), &key);
    *shown.borrow_mut() = Some(current.clone());
    let watch = move |key: &K| {
        let key = key.clone();
        let subscription = control.store.watch(move |state| {
            let current = select(state, &key);
            let is_same = shown.borrow().as_ref() == Some(&current);
            if !is_same {
                *shown.borrow_mut() = Some(current);
                update.force_update();
            }
        });
        Box::new(move || drop(subscription)) as End
    };
    // Boxed, because Yew's code for an effect would otherwise be compiled for every `T`.
    let watch: Box<dyn FnOnce(&K) -> End> = Box::new(watch);
    use_effect_with(key, watch);
    current
}
