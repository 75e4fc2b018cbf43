//! The teacher's view: the homework's tasks next to its results. The address keeps the homework.

use coracle_lessons::homework::link::Homework;
use coracle_web::dom::{self, address};
use yew::prelude::*;

use crate::app::{GRADE, SET};
use crate::grade::Grade;
use crate::set::Set;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) is_grading: bool,
}

/// The homework in the address, or else a new one without tasks.
fn from_address() -> Homework {
    let new = |_| Homework { seed: dom::random_seed(), ..Homework::default() };
    Homework::read(&address::fragment()).unwrap_or_else(new)
}

/// The link that students get.
pub(crate) fn link(homework: &Homework) -> String {
    address::with_fragment(&format!("#{}", homework.write()))
}

#[component]
pub(crate) fn Teacher(&Props { is_grading }: &Props) -> Html {
    let homework = use_state(from_address);
    let setter = homework.setter();
    use_effect_with((), |()| {
        let listener = address::on_fragment(move || setter.set(from_address()));
        move || drop(listener)
    });
    let setter = homework.setter();
    let onchange = Callback::from(move |changed: Homework| {
        address::replace(&format!("{}&{}", if is_grading { GRADE } else { SET }, changed.write()));
        setter.set(changed);
    });
    let given = Some((*homework).clone()).filter(|it| !it.tasks.is_empty());
    html! {
        <main class={classes!("teacher", is_grading.then_some("is-grading"))}>
            <Set homework={(*homework).clone()} {onchange} />
            <Grade homework={given} />
        </main>
    }
}
