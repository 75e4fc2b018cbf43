//! The teacher's view: the homework's tasks next to its results. The homework is stored in the URL
//! fragment.

use coracle_lessons::homework::link::Homework;
use coracle_web::dom::{self, url};
use yew::prelude::*;

use crate::app::{ASSIGN_FRAGMENT, GRADE_FRAGMENT};
use crate::grade::Grade;
use crate::gradebook::Gradebook;
use crate::task_picker::TaskPicker;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) is_grading: bool,
    pub(crate) gradebook: UseReducerHandle<Gradebook>,
}

/// The homework in the URL fragment, or else a new one without tasks.
fn homework_from_url() -> Homework {
    let new = |_| Homework { seed: dom::random_seed(), ..Homework::default() };
    Homework::draft_from_link(&url::fragment()).unwrap_or_else(new)
}

/// The link that students get.
pub(crate) fn student_link(homework: &Homework) -> String {
    url::with_fragment(&format!("#{}", homework.to_fragment()))
}

#[component]
pub(crate) fn Teacher(&Props { is_grading, ref gradebook }: &Props) -> Html {
    let homework = use_state(homework_from_url);
    let setter = homework.setter();
    use_effect_with((), |()| {
        let listener = url::on_fragment_change(move || setter.set(homework_from_url()));
        move || drop(listener)
    });
    let setter = homework.setter();
    let onchange = Callback::from(move |changed: Homework| {
        url::replace(&format!(
            "{}&{}",
            if is_grading { GRADE_FRAGMENT } else { ASSIGN_FRAGMENT },
            changed.to_fragment()
        ));
        setter.set(changed);
    });
    let given = Some((*homework).clone()).filter(|it| !it.tasks.is_empty());
    html! {
        <main class={classes!("teacher", is_grading.then_some("is-grading"))}>
            <TaskPicker homework={(*homework).clone()} {onchange} />
            <Grade homework={given} gradebook={gradebook.clone()} />
        </main>
    }
}
