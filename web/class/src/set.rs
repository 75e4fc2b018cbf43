//! A teacher names the homework, chooses its tasks from the course's tracks, and copies its link.

use std::collections::BTreeSet;

use coracle_lessons::homework::link::{Homework, TASKS_MAX};
use coracle_lessons::homework::{NAME_MAX, lesson_and_step};
use coracle_lessons::lesson::Entry;
use coracle_web::class;
use coracle_web::dom::{self, address};
use coracle_web::icon::{Icon, icon};
use coracle_web::words::{course, homework as words};
use yew::prelude::*;

use crate::inputs::Ask;
use crate::teacher::link;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) homework: Homework,
    pub(crate) onchange: Callback<Homework>,
}

pub(crate) enum Message {
    Lessons(Result<Vec<Entry>, String>),
    Title(String),
    /// Chooses all these tasks, or drops them if all that can be chosen already are.
    Toggle(Vec<String>),
    Unfold(String),
    Copied(bool),
}

#[derive(Default)]
pub(crate) struct Set {
    lessons: Vec<Entry>,
    /// The addresses of the teacher's own lessons that were requested for the homework's link.
    requested: BTreeSet<String>,
    /// The lessons whose tasks are listed.
    unfolded: BTreeSet<String>,
    /// The tracks that start open. The browser keeps track of later changes.
    open_tracks: BTreeSet<String>,
    problem: Option<String>,
    is_copied: Option<bool>,
}

async fn own_lesson(address: String) -> Message {
    let lesson = class::lesson(&address).await.map_err(|problems| problems.join(" "));
    let entry = |lesson| Entry { part: words::OWN_TRACK.into(), ..Entry::of(&address, &lesson) };
    Message::Lessons(lesson.map(|lesson| vec![entry(lesson)]))
}

fn places(entry: &Entry) -> Vec<String> {
    entry.steps.iter().map(|(step, _)| format!("{}/{step}", entry.id)).collect()
}

fn count_chosen(entry: &Entry, homework: &Homework) -> usize {
    places(entry).iter().filter(|place| homework.tasks.contains(place)).count()
}

/// Tasks stay in the order in which they were chosen, because that is the order of the CSV's
/// columns, and part of what identifies a link.
fn toggled(mut homework: Homework, places: Vec<String>) -> Homework {
    let tasks = &mut homework.tasks;
    let missing = places.iter().filter(|place| !tasks.contains(place));
    let added: Vec<String> = missing.take(TASKS_MAX.saturating_sub(tasks.len())).cloned().collect();
    match added.is_empty() {
        true => tasks.retain(|task| !places.contains(task)),
        false => tasks.extend(added),
    }
    homework
}

impl Component for Set {
    type Message = Message;
    type Properties = Props;

    fn create(context: &Context<Self>) -> Set {
        context.link().send_future(async { Message::Lessons(class::course().await) });
        let mut set = Set::default();
        set.request_own_lessons(context);
        set
    }

    fn changed(&mut self, context: &Context<Self>, before: &Props) -> bool {
        if context.props().homework != before.homework {
            self.is_copied = None;
            self.request_own_lessons(context);
        }
        true
    }

    fn update(&mut self, context: &Context<Self>, message: Message) -> bool {
        let Props { homework, onchange } = context.props();
        match message {
            Message::Lessons(Ok(more)) => self.add(more, homework),
            Message::Lessons(Err(problem)) => self.problem = Some(problem),
            Message::Title(title) => {
                onchange.emit(Homework { title, ..homework.clone() });
                // Drawing the old title again would move the caret.
                return false;
            }
            Message::Toggle(places) => onchange.emit(toggled(homework.clone(), places)),
            Message::Unfold(lesson) if self.unfolded.remove(&lesson) => {}
            Message::Unfold(lesson) => drop(self.unfolded.insert(lesson)),
            Message::Copied(is_copied) => self.is_copied = Some(is_copied),
        }
        true
    }

    fn view(&self, context: &Context<Self>) -> Html {
        let (scope, homework) = (context.link(), &context.props().homework);
        let oninput = scope.callback(|event: InputEvent| Message::Title(dom::value(&event)));
        let lessons = class::in_order(&self.lessons);
        let tracks = lessons.chunk_by(|one, other| one.part == other.part);
        html! {
            <section class="picker" aria-label={words::SET}>
                <header>
                    <h2 class="hidden">{ words::SET }</h2>
                    <label class="homework-title">
                        <input value={homework.title.clone()} {oninput} aria-label={words::TITLE}
                            placeholder={words::UNTITLED} maxlength={NAME_MAX.to_string()} />
                        { icon(Icon::Write) }
                    </label>
                    <p>{ words::SET_ABOUT }</p>
                </header>
                <div class="picker-list">
                    <>{ for tracks.map(|lessons| self.track(context, lessons)) }</>
                    <details class="picker-own">
                        <summary>{ icon(Icon::Plus) }{ words::ADD_OWN }</summary>
                        <Ask label={words::OWN_LESSON} button={words::ADD}
                            onsubmit={scope.callback_future(own_lesson)} />
                    </details>
                    if let Some(problem) = &self.problem { <p role="alert">{ problem }</p> }
                </div>
                { self.footer(context) }
            </section>
        }
    }
}

impl Set {
    fn request_own_lessons(&mut self, context: &Context<Self>) {
        for place in &context.props().homework.tasks {
            let name = lesson_and_step(place).0;
            if class::is_foreign(name) && self.requested.insert(name.to_owned()) {
                context.link().send_future(own_lesson(name.to_owned()));
            }
        }
    }

    /// Opens the tracks with chosen tasks, or else the first one.
    fn add(&mut self, mut more: Vec<Entry>, homework: &Homework) {
        more.retain(|entry| !entry.steps.is_empty());
        let mut shown = class::in_order(&more);
        match shown.iter().any(|entry| count_chosen(entry, homework) > 0) {
            true => shown.retain(|entry| count_chosen(entry, homework) > 0),
            false => shown.truncate(1),
        }
        self.open_tracks.extend(shown.iter().map(|entry| entry.part.clone()));
        let partly =
            shown.iter().find(|it| (1..it.steps.len()).contains(&count_chosen(it, homework)));
        self.unfolded.extend(partly.map(|entry| entry.id.clone()));
        self.requested.extend(more.iter().map(|entry| entry.id.clone()));
        self.lessons.retain(|known| more.iter().all(|new| new.id != known.id));
        self.lessons.extend(more);
        self.problem = None;
    }

    fn track(&self, context: &Context<Self>, lessons: &[&Entry]) -> Html {
        let homework = &context.props().homework;
        let part = &lessons[0].part;
        let chosen: usize = lessons.iter().map(|entry| count_chosen(entry, homework)).sum();
        let minutes = lessons.iter().map(|entry| entry.minutes).sum();
        html! {
            <details key={&**part} open={self.open_tracks.contains(part)}>
                <summary>
                    { icon(Icon::Right) }
                    <b>{ if part.is_empty() { course::OTHERS } else { part } }</b>
                    if chosen > 0 { <em>{ words::chosen_in_track(chosen) }</em> }
                    <small>{ course::minutes(minutes) }</small>
                </summary>
                <ul>{ for lessons.iter().map(|entry| self.lesson(context, entry)) }</ul>
            </details>
        }
    }

    fn lesson(&self, context: &Context<Self>, entry: &Entry) -> Html {
        let (scope, homework) = (context.link(), &context.props().homework);
        let toggle =
            |places: Vec<String>| scope.callback(move |()| Message::Toggle(places.clone()));
        let step = |(place, (_, title)): (String, &(String, String))| {
            let checked = homework.tasks.contains(&place);
            let disabled = !checked && homework.tasks.len() == TASKS_MAX;
            let onchange = toggle(vec![place.clone()]).reform(|_| ());
            html! {
                <label>
                    <input type="checkbox" value={place} {checked} {disabled} {onchange} />
                    <span class="tick-box">{ icon(Icon::Check) }</span>{ title }
                </label>
            }
        };
        let (state, sign) = match count_chosen(entry, homework) {
            0 => ("false", Icon::Check),
            count if count == entry.steps.len() => ("true", Icon::Check),
            _ => ("mixed", Icon::Minus),
        };
        let (id, is_unfolded) = (entry.id.clone(), self.unfolded.contains(&entry.id));
        html! {
            <li key={&*entry.id}>
                <button role="checkbox" aria-checked={state}
                    aria-label={words::all_tasks_of(&entry.title)}
                    onclick={toggle(places(entry)).reform(|_| ())}>
                    <span class="tick-box">{ icon(sign) }</span>
                </button>
                <button class="picker-lesson" aria-expanded={is_unfolded.to_string()}
                    onclick={scope.callback(move |_| Message::Unfold(id.clone()))}>
                    { &entry.title }{ " " }<small>{ course::minutes(entry.minutes) }</small>
                </button>
                <div class="picker-steps" hidden={!is_unfolded}>
                    { for places(entry).into_iter().zip(&entry.steps).map(step) }
                </div>
            </li>
        }
    }

    fn footer(&self, context: &Context<Self>) -> Html {
        let homework = &context.props().homework;
        if homework.tasks.is_empty() {
            return html! { <footer><p>{ words::NONE_CHOSEN }</p></footer> };
        }
        let (link, copied) = (link(homework), link(homework));
        let onclick = context.link().callback_future(move |_| {
            let link = copied.clone();
            async move { Message::Copied(address::copy(&link).await) }
        });
        let note = self.is_copied.map(|it| if it { words::COPIED } else { words::NOT_COPIED });
        html! {
            <footer>
                <p role="status">
                    if let Some(note) = note { { note }{ " " }{ words::KEEP_LINK } }
                </p>
                if self.is_copied == Some(false) {
                    <input readonly=true value={link.clone()} aria-label={words::COPY} />
                }
                <b>{ words::tasks(homework.tasks.len()) }</b>
                <a class="button quiet" href={link}>{ words::PREVIEW }</a>
                <button {onclick}>{ icon(Icon::Link) }{ words::COPY }</button>
            </footer>
        }
    }
}
