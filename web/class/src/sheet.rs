//! The student's view: name, task list and submission file. It replays the student's runs just as
//! grading will, so that the student can redo a failing one before submitting.

use coracle_lessons::homework::file::{BadFile, StudentAnswer, Submission, TaskWork};
use coracle_lessons::homework::link::Homework;
use coracle_lessons::homework::table::{Cell, Column, Grade, Outcomes, SubmittedFile, Table};
use coracle_lessons::homework::{sanitize_name, split_step_key};
use coracle_web::class;
use coracle_web::dom;
use coracle_web::strings::{grading, homework as strings};
use yew::prelude::*;

use crate::app::GRADE_FRAGMENT;
use crate::checks::{CheckScope, TaskList, use_checks, use_columns};
use crate::inputs::{ChosenFiles, TextForm, file_button};

const HEADING_ID: &str = "sheet-heading";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) homework: Homework,
}

#[component]
pub(crate) fn TaskSheet(Props { homework }: &Props) -> Html {
    let key = class::name_key(homework);
    let name = use_state(|| dom::stored(&key).unwrap_or_default());
    let problem = use_state(|| None);
    let rename = {
        let setter = name.setter();
        Callback::from(move |name: String| {
            dom::store(&key, &sanitize_name(&name));
            setter.set(sanitize_name(&name));
            dom::focus(HEADING_ID);
        })
    };
    let on_problem = Callback::from({
        let problem = problem.setter();
        move |message| problem.set(message)
    });
    let on_files = on_problem.reform({
        let homework = homework.clone();
        let rename = rename.clone();
        move |mut chosen: ChosenFiles| {
            let file = chosen.files.pop().ok_or(grading::bad_file_reason(BadFile::NotHomework));
            file.and_then(|file| restore_work(&homework, file)).map(|name| rename.emit(name)).err()
        }
    });
    html! {
        <>
            <h2 id={HEADING_ID} tabindex="-1">{ strings::title(homework) }</h2>
            if name.is_empty() {
                <p>{ strings::NAME_HINT }</p>
                <TextForm label={strings::NAME} button={strings::BEGIN} onsubmit={&rename} />
            } else {
                <Tasks homework={homework.clone()} name={(*name).clone()} {on_problem} />
            }
            <p class="actions">
                { file_button(strings::RESUME.into(), false, on_files) }
                if !name.is_empty() {
                    <button onclick={rename.reform(|_| String::new())}>
                        { strings::CHANGE_NAME }
                    </button>
                }
            </p>
            if let Some(problem) = *problem { <p role="alert">{ problem }</p> }
            <p>
                <a href={format!("{GRADE_FRAGMENT}&{}", homework.to_fragment())}>
                    { strings::FOR_TEACHER }
                </a>
            </p>
        </>
    }
}

/// Restores the student's work from a saved file, except for tasks already solved in this browser.
/// Returns the student's name.
fn restore_work(homework: &Homework, file: SubmittedFile) -> Result<String, &'static str> {
    let saved = file.content.map_err(grading::bad_file_reason)?;
    let link = Homework::from_link(&saved.homework.unwrap_or_default());
    if !link.is_ok_and(|link| link.seed == homework.seed) {
        return Err(strings::ASSIGNMENT_MISMATCH);
    }
    let student = homework.student_id(&saved.name);
    for (step_key, work) in
        saved.tasks.iter().filter(|(step_key, _)| homework.tasks.contains(step_key))
    {
        let own = class::stored_work(student, step_key).unwrap_or_else(TaskWork::unstarted);
        let draft = class::code_key(student, step_key);
        let code = work.code().filter(|code| match class::stored_code(&draft) {
            // Ask for confirmation, because only the student knows which of the two drafts is
            // newer.
            Some(own_code) => {
                !own.solved
                    && own_code != *code
                    && dom::confirm(&strings::replace_code_prompt(step_key))
            }
            None => true,
        });
        let is_kept = own.solved || own.is_attempted() && !work.is_attempted();
        let is_stored = is_kept || class::store_work(student, step_key, work);
        if !is_stored || code.is_some_and(|code| !class::store_code(&draft, code)) {
            return Err(strings::NOT_STORED);
        }
    }
    Ok(saved.name)
}

/// Builds a submission from the stored work. An exercise that has not passed is submitted with its
/// latest code.
fn build_submission(homework: &Homework, name: &str) -> Submission {
    let task = |step_key: &String| {
        let stored = class::stored_work(homework.student_id(name), step_key);
        let is_solved = stored.as_ref().is_some_and(|work| work.solved);
        let draft = class::code_key(homework.student_id(name), step_key);
        let work = match class::stored_code(&draft).filter(|_| !is_solved).map(StudentAnswer::Code)
        {
            None => stored?,
            answer => TaskWork { answer, release: dom::release_hash(), ..TaskWork::default() },
        };
        Some((step_key.clone(), work))
    };
    let tasks = homework.tasks.iter().filter_map(task).collect();
    Submission { name: name.to_owned(), homework: Some(homework.to_fragment()), tasks }
}

#[derive(Properties, PartialEq)]
struct TasksProps {
    homework: Homework,
    name: String,
    on_problem: Callback<Option<&'static str>>,
}

#[component]
fn Tasks(TasksProps { homework, name, on_problem }: &TasksProps) -> Html {
    let student = homework.student_id(name);
    let can_store = *use_memo(student, |student| class::enrol(*student, homework));
    // Re-render when the student solves a task in another tab, or returns with the browser's Back
    // button.
    let update = use_force_update();
    use_effect_with((), move |()| {
        let listeners = dom::on_storage_change(move || update.force_update());
        move || drop(listeners)
    });
    let columns = use_columns(TaskList::FromLink(homework.tasks.clone())).unwrap_or_default();
    let work = build_submission(homework, name);
    let own = [SubmittedFile { name: String::new(), content: Ok(work.clone()) }];
    let table = Table::new(Some(homework), columns.to_vec(), &own, &dom::release_hash());
    let outcomes = use_mut_ref(Outcomes::new);
    let checks = use_checks(&table, &CheckScope::Replays, outcomes);
    if columns.is_empty() {
        return html! { <p role="status">{ strings::LOADING }</p> };
    }
    let outcomes = checks.outcomes.borrow();
    let cells = &table.rows[0].cells;
    let solved =
        cells.iter().filter(|cell| student_mark(cell, &outcomes) == Grade::Checked).count();
    let laboratory = class::laboratory_url(homework, student);
    let tasks =
        columns.iter().zip(cells).map(|(column, it)| task_item(&laboratory, column, it, &outcomes));
    let save = on_problem.reform(move |_| {
        let saved = dom::download(&file_name(&work.name), work.to_json().as_bytes());
        saved.is_err().then_some(strings::DOWNLOAD_BLOCKED)
    });
    html! {
        <>
            if !can_store { <p role="alert">{ strings::NOT_STORED }</p> }
            <p class="verdict-of" role="status">
                { strings::solved_count(name, solved, cells.len()) }
            </p>
            <p>{ strings::TASK_LIST_HINT }</p>
            <ol class="tasks" aria-busy={checks.is_running.to_string()}>{ for tasks }</ol>
            <p><button class="primary" onclick={save}>{ strings::SAVE }</button></p>
            <p class="faint">{ strings::SAVE_HINT }</p>
        </>
    }
}

/// Whether the code must be tested again because it passed under a different release, which may
/// have had fewer test runs.
fn needs_retest(cell: &Cell) -> bool {
    cell.work.solved && cell.work.code().is_some() && cell.is_other_release
}

/// The mark shown to the student. Code is not run again here, because it already passed in its
/// exercise.
fn student_mark(cell: &Cell, outcomes: &Outcomes) -> Grade {
    match cell.grade(outcomes) {
        Grade::Claimed if needs_retest(cell) => Grade::Failed,
        Grade::Claimed if cell.work.code().is_some() => Grade::Checked,
        Grade::Claimed if cell.check.is_none() || cell.outcome(outcomes).is_some() => Grade::Failed,
        Grade::NotCheckable => Grade::Failed,
        mark => mark,
    }
}

fn task_item(laboratory: &str, column: &Column, cell: &Cell, outcomes: &Outcomes) -> Html {
    let Some(task) = &column.task else {
        return html! {
            <li>{ &column.title }<p role="alert">{ strings::TASK_LOAD_FAILED }</p></li>
        };
    };
    let (lesson, step) = split_step_key(&column.step_key);
    let mark = student_mark(cell, outcomes);
    let label = match mark {
        _ if needs_retest(cell) => strings::TEST_AGAIN,
        Grade::Checked => strings::SOLVED,
        Grade::Claimed => strings::CHECKING,
        Grade::NotDone => strings::STATUS_TO_DO,
        Grade::Failed if !cell.work.solved => strings::UNFINISHED,
        Grade::Failed | Grade::NotCheckable => strings::STATUS_REDO,
    };
    html! {
        <li>
            <a href={laboratory.to_owned() + &class::link(lesson, step)}>{ &column.title }</a>
            <span class="task-state" data-mark={grading::csv_mark(mark)}>{ label }</span>
            <p class="faint">{ strings::kind(task) }</p>
            if needs_retest(cell) {
                <p>{ strings::VERSION_MISMATCH }</p>
            } else if mark == Grade::Failed {
                <p>{ grading::reason(cell, outcomes) }</p>
            }
        </li>
    }
}

/// The file name of a student's submission.
pub(crate) fn file_name(student: &str) -> String {
    format!(
        "homework-{}.json",
        student.replace(|character: char| !character.is_alphanumeric(), "-")
    )
}
