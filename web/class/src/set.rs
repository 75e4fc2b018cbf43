//! A teacher chooses tasks, and gets a link. The page's own address keeps the choice.

use std::collections::BTreeSet;

use coracle_lessons::homework::link::{Homework, TASKS_MAX};
use coracle_lessons::homework::{NAME_MAX, lesson_and_step};
use coracle_lessons::lesson::Entry;
use coracle_web::class;
use coracle_web::dom::{self, address};
use coracle_web::words::{grading, homework as words};
use yew::html::Scope;
use yew::prelude::*;

use crate::app::{GRADE, SET};
use crate::inputs::Ask;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) homework: Option<Homework>,
}

pub(crate) enum Message {
    Lessons(Result<Vec<Entry>, String>),
    Title(String),
    Toggle(String),
    Copied(bool),
}

pub(crate) struct Set {
    homework: Homework,
    lessons: Vec<Entry>,
    problem: Option<String>,
    is_copied: Option<bool>,
}

async fn own_lesson(address: String) -> Message {
    let lesson = class::lesson(&address).await.map_err(|problems| problems.join(" "));
    Message::Lessons(lesson.map(|lesson| vec![Entry::of(&address, &lesson)]))
}

impl Component for Set {
    type Message = Message;
    type Properties = Props;

    fn create(context: &Context<Self>) -> Set {
        let new = || Homework { seed: dom::random_seed(), ..Homework::default() };
        let homework = context.props().homework.clone().unwrap_or_else(new);
        context.link().send_future(async { Message::Lessons(class::course().await) });
        let names: BTreeSet<_> = homework.tasks.iter().map(|it| lesson_and_step(it).0).collect();
        for name in names.into_iter().filter(|name| class::is_foreign(name)) {
            context.link().send_future(own_lesson(name.to_owned()));
        }
        Set { homework, lessons: Vec::new(), problem: None, is_copied: None }
    }

    fn update(&mut self, _: &Context<Self>, message: Message) -> bool {
        let before = self.homework.clone();
        let tasks = &mut self.homework.tasks;
        match message {
            Message::Lessons(Ok(more)) => {
                self.problem = None;
                self.lessons.retain(|known| more.iter().all(|new| new.id != known.id));
                self.lessons.extend(more.into_iter().filter(|entry| !entry.steps.is_empty()));
            }
            Message::Lessons(Err(problem)) => self.problem = Some(problem),
            Message::Title(title) => self.homework.title = title,
            Message::Toggle(place) if tasks.contains(&place) => tasks.retain(|it| *it != place),
            Message::Toggle(place) => tasks.push(place),
            Message::Copied(is_copied) => self.is_copied = Some(is_copied),
        }
        if self.homework != before {
            self.is_copied = None;
            address::replace(&format!("{SET}&{}", self.homework.write()));
        }
        true
    }

    fn view(&self, context: &Context<Self>) -> Html {
        let scope = context.link();
        let oninput = scope.callback(|event: InputEvent| Message::Title(dom::value(&event)));
        let tasks = &self.homework.tasks;
        html! {
            <>
                <h2>{ words::SET }</h2>
                <p>{ words::SET_ABOUT }</p>
                <div class="picker">
                    <div>{ for self.lessons.iter().map(|entry| self.lesson(scope, entry)) }</div>
                    <div class="picked">
                        <label class="text-field">
                            { words::TITLE }
                            <input value={self.homework.title.clone()} {oninput}
                                maxlength={NAME_MAX.to_string()} />
                        </label>
                        <h3>{ words::chosen(tasks.len()) }</h3>
                        if tasks.is_empty() {
                            <p>{ words::NONE_CHOSEN }</p>
                        } else {
                            <ol>{ for tasks.iter().map(|place| self.chosen(place)) }</ol>
                            { self.link(scope) }
                        }
                    </div>
                </div>
                <Ask label={words::OWN_LESSON} button={words::ADD}
                    onsubmit={scope.callback_future(own_lesson)} />
                if let Some(problem) = &self.problem { <p role="alert">{ problem }</p> }
            </>
        }
    }
}

impl Set {
    fn lesson(&self, scope: &Scope<Self>, entry: &Entry) -> Html {
        let step = |(id, title): &(String, String)| {
            let place = format!("{}/{id}", entry.id);
            let checked = self.homework.tasks.contains(&place);
            let disabled = !checked && self.homework.tasks.len() == TASKS_MAX;
            let value = place.clone();
            let onchange = scope.callback(move |_| Message::Toggle(place.clone()));
            html! {
                <label class="tick">
                    <input type="checkbox" {value} {checked} {disabled} {onchange} />{ title }
                </label>
            }
        };
        html! {
            <details key={&*entry.id}>
                <summary>{ &entry.title }</summary>
                { for entry.steps.iter().map(step) }
            </details>
        }
    }

    fn chosen(&self, place: &str) -> Html {
        let (lesson, step) = lesson_and_step(place);
        let mut steps = self.lessons.iter().filter(|it| it.id == lesson).flat_map(|it| &it.steps);
        let title = steps.find(|(id, _)| id == step).map_or(place, |(_, title)| title);
        let href = format!("./{}", class::link(lesson, step));
        html! { <li><a {href} target="_blank">{ title }</a></li> }
    }

    fn link(&self, scope: &Scope<Self>) -> Html {
        let fields = self.homework.write();
        let link = address::with_fragment(&format!("#{fields}"));
        let copied = link.clone();
        let onclick = scope.callback_future(move |_| {
            let link = copied.clone();
            async move { Message::Copied(address::copy(&link).await) }
        });
        let note = self.is_copied.map(|it| if it { words::COPIED } else { words::NOT_COPIED });
        html! {
            <>
                <label class="text-field">
                    { words::LINK }<input readonly=true value={link.clone()} />
                </label>
                <p class="actions">
                    <button class="primary" {onclick}>{ words::COPY }</button>
                    <a class="button" href={link}>{ words::PREVIEW }</a>
                    <a class="button" href={format!("{GRADE}&{fields}")}>{ grading::GRADE }</a>
                </p>
                <p role="status">{ note }{ " " }{ words::KEEP_LINK }</p>
            </>
        }
    }
}
