//! A teacher's view of a class: its files, and the buttons that start and end the checks.

use std::collections::BTreeSet;
use std::rc::Rc;

use coracle_lessons::homework::csv;
use coracle_lessons::homework::link::Homework;
use coracle_lessons::homework::table::{File, Remark, Table};
use coracle_web::dom::{self, address};
use coracle_web::icon::{Icon, icon};
use coracle_web::words::{grading as words, homework};
use yew::prelude::*;

use crate::app::GRADE;
use crate::archive::ENTRIES_MAX;
use crate::checks::{Checks, Permit, Places, use_checks, use_columns};
use crate::inputs::{Ask, Chosen, FILES_MAX, Skipped, file_button, on_drop};
use crate::marks::{self, Selected};
use crate::teacher;

const STATUS: &str = "grade-status";

#[derive(Clone)]
struct Class {
    files: Rc<Vec<File>>,
    skipped: Rc<Vec<Skipped>>,
    permit: Permit,
    selected: Option<Selected>,
    problems: Vec<String>,
}

#[derive(Clone)]
enum Change {
    Add(Chosen),
    Clear,
    Permit(Permit),
    Select(Option<Selected>),
    Problem(Option<&'static str>),
}

impl Class {
    fn new() -> Class {
        Class {
            files: Rc::default(),
            skipped: Rc::default(),
            permit: Permit::Replays,
            selected: None,
            problems: Vec::new(),
        }
    }

    fn add(&mut self, more: Chosen) {
        let files = Rc::make_mut(&mut self.files);
        for file in more.files {
            if !files.contains(&file) {
                files.push(file);
            }
        }
        self.problems = more.problems;
        self.problems.extend((files.len() > FILES_MAX).then(|| words::too_many(FILES_MAX)));
        files.truncate(FILES_MAX);
        let skipped = Rc::make_mut(&mut self.skipped);
        skipped.extend(more.skipped);
        skipped.sort_by(|one, other| one.path.cmp(&other.path));
        skipped.dedup();
        skipped.truncate(ENTRIES_MAX);
        self.selected = None;
    }

    /// The steps in the progress files.
    fn places(&self) -> Places {
        let read = self.files.iter().flat_map(|file| &file.content);
        let tasks = read.filter(|it| it.homework.is_none()).flat_map(|it| it.tasks.keys());
        Places::OfFiles(tasks.cloned().collect())
    }
}

impl Reducible for Class {
    type Action = Change;

    fn reduce(self: Rc<Self>, change: Change) -> Rc<Self> {
        let mut class = Rc::unwrap_or_clone(self);
        match change {
            Change::Add(files) => class.add(files),
            Change::Clear => class = Class::new(),
            Change::Permit(permit) => class.permit = permit,
            Change::Select(selected) => class.selected = selected,
            Change::Problem(problem) => class.problems = Vec::from_iter(problem.map(String::from)),
        }
        class.into()
    }
}

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) homework: Option<Homework>,
}

#[component]
pub(crate) fn Grade(props: &Props) -> Html {
    let class = use_reducer(Class::new);
    let dispatcher = class.dispatcher();
    let change = Callback::from(move |change| dispatcher.dispatch(change));
    let add = change.reform(Change::Add);
    use_effect_with((), move |()| {
        let listeners = on_drop(add);
        move || drop(listeners)
    });
    let set = props.homework.as_ref();
    let places = set.map_or_else(|| class.places(), |set| Places::OfLink(set.tasks.clone()));
    let columns = use_columns(places);
    let is_loading = columns.is_none();
    let table = use_memo((set.cloned(), columns, class.files.clone()), |(set, columns, files)| {
        let columns = columns.as_deref().cloned().unwrap_or_default();
        Table::new(set.as_ref(), columns, files, &dom::release())
    });
    let checks = use_checks(&table, &class.permit);
    let outcomes = checks.outcomes.borrow();
    let status = words::status(&table, table.open(&outcomes).count(), checks.is_running);
    let select = change.reform(Change::Select);
    let label = html! { <>{ icon(Icon::Plus) }{ words::CHOOSE }</> };
    let choose = file_button(label, true, change.reform(Change::Add));
    let clear = change.reform(|_: MouseEvent| {
        dom::focus(STATUS);
        Change::Clear
    });
    let has_files = !table.rows.is_empty();
    html! {
        <section class="results" aria-label={words::RESULTS}>
            <header>
                <div>
                    <h2>{ words::RESULTS }</h2>
                    <p id={STATUS} role="status" tabindex="-1">
                        { if is_loading && has_files { homework::LOADING } else { &status } }
                    </p>
                </div>
                if has_files { { buttons(&table, &checks, &change, choose.clone()) } }
            </header>
            { link_form(set, &table, &change) }
            <>{ for class.problems.iter().map(|it| html! { <p role="alert">{ it }</p> }) }</>
            if has_files {
                { permits(&table, &checks, &change) }
                { marks::table(&table, &outcomes, &select) }
                <p><button onclick={clear}>{ words::CLEAR }</button></p>
                { marks::dialog(&table, &outcomes, class.selected, &select) }
            } else {
                if let Some(set) = set { { chosen(set, &table) } }
                <div class="drop"><p>{ words::DROP }</p>{ choose }</div>
            }
            if !class.skipped.is_empty() { { skipped(&class.skipped) } }
            <div class="results-notes">
                { list(words::MARKS, &words::MEANINGS) }
                { list(words::LIMITS, &words::NOT_PREVENTED) }
            </div>
        </section>
    }
}

/// The homework's tasks and its link, until the first files arrive.
fn chosen(set: &Homework, table: &Table) -> Html {
    let task = |column| html! { <li>{ marks::task_link(column) }</li> };
    html! {
        <section class="card picked">
            <h3>{ homework::chosen(set.tasks.len()) }</h3>
            <ol>{ for table.columns.iter().map(task) }</ol>
            <label class="text-field">
                { homework::LINK }<input readonly=true value={teacher::link(set)} />
            </label>
            <p class="faint">{ homework::KEEP_LINK }</p>
        </section>
    }
}

/// Asks for the homework's link if there is none, or if files were made with another one.
fn link_form(set: Option<&Homework>, table: &Table, change: &Callback<Change>) -> Html {
    let has = |remark| table.rows.iter().any(|row| row.remarks.contains(&remark));
    let warning = match set {
        None => has(Remark::NeedsLink).then_some(words::NEEDS_LINK),
        Some(_) if has(Remark::OtherHomework) => Some(words::OTHER_LINK),
        Some(_) => return html! {},
    };
    html! {
        <section class={classes!("card", "link-form", warning.map(|_| "is-needed"))}>
            if let Some(warning) = warning { <b>{ warning }</b> }
            <Ask label={words::LINK} button={words::USE_LINK} onsubmit={change.reform(open_link)} />
            <p class="faint">{ words::LINK_ABOUT }</p>
        </section>
    }
}

fn open_link(link: String) -> Change {
    let read = Homework::read(&link).map(|set| address::go(&format!("{GRADE}&{}", set.write())));
    Change::Problem(read.err().map(homework::bad_link))
}

fn buttons(table: &Rc<Table>, checks: &Checks, change: &Callback<Change>, choose: Html) -> Html {
    let save = change.reform({
        let table = table.clone();
        let outcomes = checks.outcomes.clone();
        move |_| {
            let text = csv::write(&words::spreadsheet(&table, &outcomes.borrow()));
            let saved = dom::download("homework.csv", text.as_bytes());
            Change::Problem(saved.is_err().then_some(homework::NO_DOWNLOAD))
        }
    });
    let is_checked = table.open(&checks.outcomes.borrow()).next().is_none();
    html! {
        <p class="actions">
            { choose }
            <button class={classes!(is_checked.then_some("primary"))} onclick={save}
                disabled={!table.rows.iter().any(|row| row.is_graded())}>
                { icon(Icon::Save) }{ words::CSV }
            </button>
        </p>
    }
}

/// The buttons that start and cancel the checks.
fn permits(table: &Table, checks: &Checks, change: &Callback<Change>) -> Html {
    let outcomes = checks.outcomes.borrow();
    let open = || table.open(&outcomes).map(|(_, check)| check);
    let code: BTreeSet<_> = open().filter(|check| check.is_code()).cloned().collect();
    // Each of these buttons disappears, so the status takes its focus.
    let permit = |permit: Permit| {
        change.reform(move |_: MouseEvent| {
            dom::focus(STATUS);
            Change::Permit(permit.clone())
        })
    };
    html! {
        <p class="actions permits">
            if checks.is_running {
                <button onclick={permit(Permit::Nothing)}>{ words::CANCEL }</button>
            } else {
                if open().any(|check| !check.is_code()) {
                    <button onclick={permit(Permit::Replays)}>{ words::CONTINUE }</button>
                }
                if !code.is_empty() {
                    <button class="primary" onclick={permit(Permit::Code(code.into()))}>
                        { words::RUN_CODE }
                    </button>
                    <span class="faint">{ words::CODE_ABOUT }</span>
                }
            }
        </p>
    }
}

fn skipped(files: &[Skipped]) -> Html {
    /// A longer list begins folded.
    const OPEN_MAX: usize = 20;
    let item = |Skipped { path, reason }: &Skipped| {
        html! { <li><bdi>{ path }</bdi>{ ": " }{ words::skip(*reason) }</li> }
    };
    html! {
        <details open={files.len() <= OPEN_MAX} data-testid="skipped">
            <summary>{ words::skipped(files.len()) }</summary>
            <ul class="bullets faint">{ for files.iter().map(item) }</ul>
        </details>
    }
}

fn list(heading: &str, sentences: &[&str]) -> Html {
    html! {
        <section>
            <h3>{ heading }</h3>
            <ul class="bullets">{ for sentences.iter().map(|it| html! { <li>{ *it }</li> }) }</ul>
        </section>
    }
}
