//! A student's name, tasks and file. It replays the student's runs as the teacher's page will, so
//! that one which fails there can be repeated before it is handed in.

use coracle_lessons::homework::file::{BadFile, Evidence, HandIn, Work};
use coracle_lessons::homework::link::Homework;
use coracle_lessons::homework::table::{Cell, Column, File, Mark, Outcomes, Table};
use coracle_lessons::homework::{lesson_and_step, tidy};
use coracle_web::class;
use coracle_web::dom::{self, Listener};
use coracle_web::words::{grading, homework as words};
use yew::prelude::*;

use crate::app::GRADE;
use crate::checks::{Permit, Places, use_checks, use_columns};
use crate::inputs::{Ask, Chosen, file_button};

const HEADING: &str = "sheet-heading";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) homework: Homework,
}

#[component]
pub(crate) fn Sheet(Props { homework }: &Props) -> Html {
    let key = class::name_key(homework);
    let name = use_state(|| dom::stored(&key).unwrap_or_default());
    let problem = use_state(|| None);
    let rename = {
        let setter = name.setter();
        Callback::from(move |name: String| {
            dom::store(&key, &tidy(&name));
            setter.set(tidy(&name));
            dom::focus(HEADING);
        })
    };
    let on_problem = Callback::from({
        let problem = problem.setter();
        move |sentence| problem.set(sentence)
    });
    let on_files = on_problem.reform({
        let homework = homework.clone();
        let rename = rename.clone();
        move |mut chosen: Chosen| {
            let file = chosen.files.pop().ok_or(grading::unreadable(BadFile::Other));
            file.and_then(|file| resume(&homework, file)).map(|name| rename.emit(name)).err()
        }
    });
    html! {
        <>
            <h2 id={HEADING} tabindex="-1">{ words::title(homework) }</h2>
            if name.is_empty() {
                <p>{ words::NAME_ABOUT }</p>
                <Ask label={words::NAME} button={words::BEGIN} onsubmit={&rename} />
            } else {
                <Tasks homework={homework.clone()} name={(*name).clone()} {on_problem} />
            }
            <p class="actions">
                { file_button(words::RESUME.into(), false, on_files) }
                if !name.is_empty() {
                    <button onclick={rename.reform(|_| String::new())}>
                        { words::OTHER_NAME }
                    </button>
                }
            </p>
            if let Some(problem) = *problem { <p role="alert">{ problem }</p> }
            <p><a href={format!("{GRADE}&{}", homework.write())}>{ words::FOR_TEACHER }</a></p>
        </>
    }
}

/// Stores the work of a file, except where this browser has a solution. Returns its name.
fn resume(homework: &Homework, file: File) -> Result<String, &'static str> {
    let saved = file.content.map_err(grading::unreadable)?;
    let link = Homework::read(&saved.homework.unwrap_or_default());
    if !link.is_ok_and(|link| link.seed == homework.seed) {
        return Err(words::OTHER_FILE);
    }
    let student = homework.student(&saved.name);
    for (place, work) in saved.tasks.iter().filter(|(place, _)| homework.tasks.contains(place)) {
        let is_solved = class::stored_work(student, place).is_some_and(|own| own.solved);
        let draft = class::code_place(student, place);
        let code = work.code().filter(|code| match class::stored_code(&draft) {
            // Only the student knows which of two drafts is newer.
            Some(own) => !is_solved && own != *code && confirms(&words::replace_code(place)),
            None => true,
        });
        let is_stored = is_solved || class::store_work(student, place, work);
        if !is_stored || code.is_some_and(|code| !class::store_code(&draft, code)) {
            return Err(words::NOT_STORED);
        }
    }
    Ok(saved.name)
}

fn confirms(question: &str) -> bool {
    dom::window().confirm_with_message(question).unwrap_or(false)
}

/// The stored work. An exercise that has not passed is handed in with its latest code.
fn collect(homework: &Homework, name: &str) -> HandIn {
    let task = |place: &String| {
        let stored = class::stored_work(homework.student(name), place);
        let is_solved = stored.as_ref().is_some_and(|work| work.solved);
        let draft = class::code_place(homework.student(name), place);
        let work = match class::stored_code(&draft).filter(|_| !is_solved).map(Evidence::Code) {
            None => stored?,
            answer => Work { answer, release: dom::release(), ..Work::default() },
        };
        Some((place.clone(), work))
    };
    let tasks = homework.tasks.iter().filter_map(task).collect();
    HandIn { name: name.to_owned(), homework: Some(homework.write()), tasks }
}

#[derive(Properties, PartialEq)]
struct TasksProps {
    homework: Homework,
    name: String,
    on_problem: Callback<Option<&'static str>>,
}

#[component]
fn Tasks(TasksProps { homework, name, on_problem }: &TasksProps) -> Html {
    let student = homework.student(name);
    let can_store = *use_memo(student, |student| class::enrol(*student, homework));
    // The student solves tasks in other tabs, or returns with the browser's Back button.
    let update = use_force_update();
    use_effect_with((), move |()| {
        let listeners = ["storage", "pageshow"].map(|event| {
            let update = update.clone();
            Listener::new(dom::window().into(), event, move |_| update.force_update())
        });
        move || drop(listeners)
    });
    let columns = use_columns(Places::OfLink(homework.tasks.clone())).unwrap_or_default();
    let work = collect(homework, name);
    let own = [File { name: String::new(), content: Ok(work.clone()) }];
    let table = Table::new(Some(homework), columns.to_vec(), &own, &dom::release());
    let checks = use_checks(&table, &Permit::Replays);
    if columns.is_empty() {
        return html! { <p role="status">{ words::LOADING }</p> };
    }
    let outcomes = checks.outcomes.borrow();
    let cells = &table.rows[0].cells;
    let solved = cells.iter().filter(|cell| own_mark(cell, &outcomes) == Mark::Checked).count();
    let laboratory = class::laboratory(homework, student);
    let tasks =
        columns.iter().zip(cells).map(|(column, it)| task(&laboratory, column, it, &outcomes));
    let save = on_problem.reform(move |_| {
        let saved = dom::download(&file_name(&work.name), work.write().as_bytes());
        saved.is_err().then_some(words::NO_DOWNLOAD)
    });
    html! {
        <>
            if !can_store { <p role="alert">{ words::NOT_STORED }</p> }
            <p class="verdict-of" role="status">{ words::solved(name, solved, cells.len()) }</p>
            <p>{ words::SHEET_ABOUT }</p>
            <ol class="tasks" aria-busy={checks.is_running.to_string()}>{ for tasks }</ol>
            <p><button class="primary" onclick={save}>{ words::SAVE }</button></p>
            <p class="faint">{ words::SAVE_ABOUT }</p>
        </>
    }
}

/// Whether the code has passed only the runs of another release, which may have had fewer.
fn needs_test(cell: &Cell) -> bool {
    cell.work.solved && cell.work.code().is_some() && cell.is_other_release
}

/// Code is not run here: it has passed in its exercise.
fn own_mark(cell: &Cell, outcomes: &Outcomes) -> Mark {
    match cell.mark(outcomes) {
        Mark::Claimed if needs_test(cell) => Mark::Failed,
        Mark::Claimed if cell.work.code().is_some() => Mark::Checked,
        Mark::Claimed if cell.check.is_none() || cell.outcome(outcomes).is_some() => Mark::Failed,
        Mark::NotCheckable => Mark::Failed,
        mark => mark,
    }
}

fn task(laboratory: &str, column: &Column, cell: &Cell, outcomes: &Outcomes) -> Html {
    let Some(task) = &column.task else {
        return html! { <li>{ &column.title }<p role="alert">{ words::NO_TASK }</p></li> };
    };
    let (lesson, step) = lesson_and_step(&column.place);
    let mark = own_mark(cell, outcomes);
    let label = match mark {
        _ if needs_test(cell) => words::TEST_AGAIN,
        Mark::Checked => words::SOLVED,
        Mark::Claimed => words::CHECKING,
        Mark::NotDone => words::OPEN,
        Mark::Failed if cell.work.is_failed_attempt() => words::UNFINISHED,
        Mark::Failed | Mark::NotCheckable => words::AGAIN,
    };
    html! {
        <li>
            <a href={laboratory.to_owned() + &class::link(lesson, step)}>{ &column.title }</a>
            <span class="task-state" data-mark={grading::mark(mark)}>{ label }</span>
            <p class="faint">{ words::kind(task) }</p>
            if needs_test(cell) {
                <p>{ words::OTHER_RELEASE }</p>
            } else if mark == Mark::Failed {
                <p>{ grading::reason(cell, outcomes) }</p>
            }
        </li>
    }
}

/// The name of the file that a student hands in.
pub(crate) fn file_name(student: &str) -> String {
    format!("homework-{}.json", student.replace(|sign: char| !sign.is_alphanumeric(), "-"))
}
