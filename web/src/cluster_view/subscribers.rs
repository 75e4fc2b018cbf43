//! Subscriptions of components to state changes.
//!
//! Frames arrive sixty times a second, and re-rendering every component each time would be slow.
//! Each component therefore selects a slice of the state, and re-renders only when that slice has
//! changed.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use yew::prelude::*;

type Subscriber = dyn Fn();
/// The cleanup function of an effect.
type Cleanup = Box<dyn FnOnce()>;

#[derive(Clone, Default)]
pub(crate) struct Subscribers(Rc<RefCell<Vec<Weak<Subscriber>>>>);

impl Subscribers {
    pub(crate) fn notify(&self) {
        self.0.borrow_mut().retain(|it| it.strong_count() > 0);
        // Subscribers may be added or removed during the calls.
        let all: Vec<_> = self.0.borrow().iter().filter_map(Weak::upgrade).collect();
        all.iter().for_each(|subscriber| subscriber());
    }

    fn add(&self, subscriber: Rc<Subscriber>) -> Cleanup {
        // Notify once now: under load, the state can change between a render and its effects.
        subscriber();
        self.0.borrow_mut().push(Rc::downgrade(&subscriber));
        Box::new(move || drop(subscriber))
    }
}

impl PartialEq for Subscribers {
    fn eq(&self, other: &Subscribers) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

/// Returns the result of `select` for `key`, and re-renders the component when that changes.
#[hook]
pub(crate) fn use_subscription<K, T, F>(subscribers: Subscribers, key: K, select: F) -> T
where
    K: PartialEq + Clone + 'static,
    T: PartialEq + Clone + 'static,
    F: Fn(&K) -> T + 'static,
{
    let update = use_force_update();
    let shown = use_mut_ref(|| None::<T>);
    let current = select(&key);
    *shown.borrow_mut() = Some(current.clone());
    // Boxed, because Yew's code for an effect would otherwise be compiled for every `T`.
    let subscribe: Box<dyn FnOnce(&K) -> Cleanup> = Box::new(move |key| {
        let key = key.clone();
        subscribers.add(Rc::new(move || {
            let current = select(&key);
            if shown.borrow().as_ref() != Some(&current) {
                *shown.borrow_mut() = Some(current);
                update.force_update();
            }
        }))
    });
    use_effect_with(key, subscribe);
    current
}
