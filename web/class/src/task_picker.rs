//! The task picker, where a teacher names the homework, chooses its tasks from the course's tracks,
//! and copies its link.

use std::collections::BTreeSet;

use coracle_lessons::homework::link::{Homework, TASKS_MAX};
use coracle_lessons::homework::{NAME_MAX, split_step_key};
use coracle_lessons::lesson::Entry;
use coracle_web::class;
use coracle_web::dom::{self, url};
use coracle_web::icon::{Icon, icon};
use coracle_web::strings::{course, homework as strings};
use yew::prelude::*;

use crate::inputs::TextForm;
use crate::teacher::student_link;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) homework: Homework,
    pub(crate) onchange: Callback<Homework>,
}

pub(crate) enum PickerMessage {
    LessonsLoaded(Result<Vec<Entry>, String>),
    Title(String),
    /// Selects these tasks, or deselects them if none can be added because all are selected or the
    /// limit is reached.
    Toggle(Vec<String>),
    ToggleExpanded(String),
    Copied(bool),
}

#[derive(Default)]
pub(crate) struct TaskPicker {
    lessons: Vec<Entry>,
    /// The URLs of the custom lessons in the homework link that have already been requested.
    requested_urls: BTreeSet<String>,
    /// The lessons that are expanded to list their tasks.
    expanded_lessons: BTreeSet<String>,
    /// The tracks that are initially expanded. The browser handles later toggling.
    open_tracks: BTreeSet<String>,
    error: Option<String>,
    is_copied: Option<bool>,
}

async fn load_custom_lesson(url: String) -> PickerMessage {
    let lesson = class::lesson(&url).await.map_err(|problems| problems.join(" "));
    let entry = |lesson| Entry { part: strings::CUSTOM_TRACK.into(), ..Entry::new(&url, &lesson) };
    PickerMessage::LessonsLoaded(lesson.map(|lesson| vec![entry(lesson)]))
}

fn step_keys(entry: &Entry) -> Vec<String> {
    entry.steps.iter().map(|(step, _)| format!("{}/{step}", entry.id)).collect()
}

fn count_chosen(entry: &Entry, homework: &Homework) -> usize {
    step_keys(entry).iter().filter(|step_key| homework.tasks.contains(step_key)).count()
}

/// Toggles tasks. They stay in the order in which they were chosen, because that order determines
/// the CSV columns and is part of a link's identity.
fn toggle_tasks(mut homework: Homework, step_keys: Vec<String>) -> Homework {
    let tasks = &mut homework.tasks;
    let missing = step_keys.iter().filter(|step_key| !tasks.contains(step_key));
    let added: Vec<String> = missing.take(TASKS_MAX.saturating_sub(tasks.len())).cloned().collect();
    match added.is_empty() {
        true => tasks.retain(|task| !step_keys.contains(task)),
        false => tasks.extend(added),
    }
    homework
}

impl Component for TaskPicker {
    type Message = PickerMessage;
    type Properties = Props;

    fn create(context: &Context<Self>) -> TaskPicker {
        context.link().send_future(async { PickerMessage::LessonsLoaded(class::course().await) });
        let mut set = TaskPicker::default();
        set.request_custom_lessons(context);
        set
    }

    fn changed(&mut self, context: &Context<Self>, before: &Props) -> bool {
        if context.props().homework != before.homework {
            self.is_copied = None;
            self.request_custom_lessons(context);
        }
        true
    }

    fn update(&mut self, context: &Context<Self>, message: PickerMessage) -> bool {
        let Props { homework, onchange } = context.props();
        match message {
            PickerMessage::LessonsLoaded(Ok(more)) => self.add_lessons(more, homework),
            PickerMessage::LessonsLoaded(Err(problem)) => self.error = Some(problem),
            PickerMessage::Title(title) => {
                onchange.emit(Homework { title, ..homework.clone() });
                // Re-rendering with the old title would move the caret.
                return false;
            }
            PickerMessage::Toggle(step_keys) => {
                onchange.emit(toggle_tasks(homework.clone(), step_keys))
            }
            PickerMessage::ToggleExpanded(lesson) if self.expanded_lessons.remove(&lesson) => {}
            PickerMessage::ToggleExpanded(lesson) => drop(self.expanded_lessons.insert(lesson)),
            PickerMessage::Copied(is_copied) => self.is_copied = Some(is_copied),
        }
        true
    }

    fn view(&self, context: &Context<Self>) -> Html {
        let (scope, homework) = (context.link(), &context.props().homework);
        let oninput =
            scope.callback(|event: InputEvent| PickerMessage::Title(dom::input_value(&event)));
        let lessons = class::lessons_in_course_order(&self.lessons);
        let tracks = lessons.chunk_by(|one, other| one.part == other.part);
        html! {
            <section class="picker" aria-label={strings::SET_HOMEWORK}>
                <header>
                    <h2 class="hidden">{ strings::SET_HOMEWORK }</h2>
                    <label class="homework-title">
                        <input value={homework.title.clone()} {oninput} aria-label={strings::TITLE}
                            placeholder={strings::UNTITLED} maxlength={NAME_MAX.to_string()} />
                        { icon(Icon::Write) }
                    </label>
                    <p>{ strings::SET_HOMEWORK_HINT }</p>
                </header>
                <div class="picker-list">
                    <>{ for tracks.map(|lessons| self.render_track(context, lessons)) }</>
                    <details class="picker-own">
                        <summary>{ icon(Icon::Plus) }{ strings::ADD_CUSTOM_LESSON }</summary>
                        <TextForm label={strings::CUSTOM_LESSON_URL} button={strings::ADD}
                            onsubmit={scope.callback_future(load_custom_lesson)} />
                    </details>
                    if let Some(problem) = &self.error { <p role="alert">{ problem }</p> }
                </div>
                { self.footer(context) }
            </section>
        }
    }
}

impl TaskPicker {
    fn request_custom_lessons(&mut self, context: &Context<Self>) {
        for step_key in &context.props().homework.tasks {
            let name = split_step_key(step_key).0;
            if class::is_external(name) && self.requested_urls.insert(name.to_owned()) {
                context.link().send_future(load_custom_lesson(name.to_owned()));
            }
        }
    }

    /// Adds lessons to the list, and expands the tracks that have chosen tasks, or else the first
    /// track.
    fn add_lessons(&mut self, mut more: Vec<Entry>, homework: &Homework) {
        more.retain(|entry| !entry.steps.is_empty());
        let mut shown = class::lessons_in_course_order(&more);
        match shown.iter().any(|entry| count_chosen(entry, homework) > 0) {
            true => shown.retain(|entry| count_chosen(entry, homework) > 0),
            false => shown.truncate(1),
        }
        self.open_tracks.extend(shown.iter().map(|entry| entry.part.clone()));
        let partly =
            shown.iter().find(|it| (1..it.steps.len()).contains(&count_chosen(it, homework)));
        self.expanded_lessons.extend(partly.map(|entry| entry.id.clone()));
        self.requested_urls.extend(more.iter().map(|entry| entry.id.clone()));
        self.lessons.retain(|known| more.iter().all(|new| new.id != known.id));
        self.lessons.extend(more);
        self.error = None;
    }

    fn render_track(&self, context: &Context<Self>, lessons: &[&Entry]) -> Html {
        let homework = &context.props().homework;
        let part = &lessons[0].part;
        let chosen: usize = lessons.iter().map(|entry| count_chosen(entry, homework)).sum();
        let minutes = lessons.iter().map(|entry| entry.minutes).sum();
        html! {
            <details key={&**part} open={self.open_tracks.contains(part)}>
                <summary>
                    { icon(Icon::Right) }
                    <b>{ if part.is_empty() { course::OTHER_LESSONS } else { part } }</b>
                    if chosen > 0 { <em>{ strings::track_selected_count(chosen) }</em> }
                    <small>{ course::minutes(minutes) }</small>
                </summary>
                <ul>{ for lessons.iter().map(|entry| self.render_lesson(context, entry)) }</ul>
            </details>
        }
    }

    fn render_lesson(&self, context: &Context<Self>, entry: &Entry) -> Html {
        let (scope, homework) = (context.link(), &context.props().homework);
        let toggle =
            |places: Vec<String>| scope.callback(move |()| PickerMessage::Toggle(places.clone()));
        let step = |(step_key, (_, title)): (String, &(String, String))| {
            let checked = homework.tasks.contains(&step_key);
            let disabled = !checked && homework.tasks.len() == TASKS_MAX;
            let onchange = toggle(vec![step_key.clone()]).reform(|_| ());
            html! {
                <label>
                    <input type="checkbox" value={step_key} {checked} {disabled} {onchange} />
                    <span class="tick-box">{ icon(Icon::Check) }</span>{ title }
                </label>
            }
        };
        let (state, sign) = match count_chosen(entry, homework) {
            0 => ("false", Icon::Check),
            count if count == entry.steps.len() => ("true", Icon::Check),
            _ => ("mixed", Icon::Minus),
        };
        let (id, is_expanded) = (entry.id.clone(), self.expanded_lessons.contains(&entry.id));
        html! {
            <li key={&*entry.id}>
                <button role="checkbox" aria-checked={state}
                    aria-label={strings::select_all_label(&entry.title)}
                    onclick={toggle(step_keys(entry)).reform(|_| ())}>
                    <span class="tick-box">{ icon(sign) }</span>
                </button>
                <button class="picker-lesson" aria-expanded={is_expanded.to_string()}
                    onclick={scope.callback(move |_| PickerMessage::ToggleExpanded(id.clone()))}>
                    { &entry.title }{ " " }<small>{ course::minutes(entry.minutes) }</small>
                </button>
                <div class="picker-steps" hidden={!is_expanded}>
                    { for step_keys(entry).into_iter().zip(&entry.steps).map(step) }
                </div>
            </li>
        }
    }

    fn footer(&self, context: &Context<Self>) -> Html {
        let homework = &context.props().homework;
        if homework.tasks.is_empty() {
            return html! { <footer><p>{ strings::NO_TASKS_SELECTED }</p></footer> };
        }
        let (link, copied) = (student_link(homework), student_link(homework));
        let onclick = context.link().callback_future(move |_| {
            let link = copied.clone();
            async move { PickerMessage::Copied(url::copy_to_clipboard(&link).await) }
        });
        let note =
            self.is_copied.map(|it| if it { strings::COPIED } else { strings::COPY_BLOCKED });
        html! {
            <footer>
                <p role="status">
                    if let Some(note) = note { { note }{ " " }{ strings::KEEP_LINK } }
                </p>
                if self.is_copied == Some(false) {
                    <input readonly=true value={link.clone()} aria-label={strings::COPY} />
                }
                <b>{ strings::tasks(homework.tasks.len()) }</b>
                <a class="button quiet" href={link}>{ strings::PREVIEW }</a>
                <button {onclick}>{ icon(Icon::Link) }{ strings::COPY }</button>
            </footer>
        }
    }
}
