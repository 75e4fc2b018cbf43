//! The grading table, and the dialog that shows the answer in a cell.

use coracle_lessons::homework::file::StudentAnswer;
use coracle_lessons::homework::split_step_key;
use coracle_lessons::homework::table::{Cell, Column, Grade, Outcomes, Row, Table};
use coracle_web::class;
use coracle_web::icon::{Icon, icon};
use coracle_web::strings::grading as strings;
use coracle_web::widgets::dialog::Dialog;
use yew::prelude::*;

use crate::sheet::file_name;

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct SelectedCell {
    row: usize,
    column: usize,
}

type OnSelect = Callback<Option<SelectedCell>>;

pub(crate) fn table(table: &Table, outcomes: &Outcomes, select: &OnSelect) -> Html {
    let graded = || table.rows.iter().filter(|row| row.is_graded());
    let head = |(index, column): (usize, &Column)| {
        let solved = graded().filter(|row| row.cells[index].grade(outcomes) == Grade::Checked);
        html! {
            <th scope="col">
                { task_link(column) }
                <small>{ strings::solved_count(solved.count(), graded().count()) }</small>
            </th>
        }
    };
    let cell = |cell: &Cell, selected: SelectedCell| {
        let mark = cell.grade(outcomes);
        let (summary, flaw) =
            strings::describe_submission(cell, &table.columns[selected.column], outcomes);
        html! {
            <td>
                <button data-mark={strings::csv_mark(mark)}
                    onclick={select.reform(move |_| Some(selected))}>
                    { mark_icon(mark) }
                    <b class="hidden">{ strings::cell_label(cell, outcomes) }</b>{ " " }
                    <span>
                        { summary }{ " " }
                        if let Some(flaw) = flaw {
                            <span class="flaw" title={flaw.clone()}>{ &flaw }{ " " }</span>
                        }
                        <small>{ strings::summary(cell, outcomes) }</small>
                    </span>
                </button>
            </td>
        }
    };
    let row = |(row, student): (usize, &Row)| {
        let cells = student.cells.iter().enumerate();
        html! {
            <tr>
                { name_cell(student, outcomes) }
                if student.is_graded() {
                    { for cells.map(|(column, it)| cell(it, SelectedCell { row, column })) }
                } else if !student.cells.is_empty() {
                    <td colspan={student.cells.len().to_string()} />
                }
            </tr>
        }
    };
    let legend = |mark| html! { <li>{ mark_icon(mark) }{ strings::mark_label(mark) }</li> };
    html! {
        <div class="card grades">
            <div class="grades-scroll" tabindex="0">
                <table style={format!("--columns:{}", table.columns.len())}>
                    <thead>
                        <tr>
                            <th scope="col">{ strings::NAME }</th>
                            { for table.columns.iter().enumerate().map(head) }
                        </tr>
                    </thead>
                    <tbody>{ for table.rows.iter().enumerate().map(row) }</tbody>
                </table>
            </div>
            <footer><ul>{ for strings::LEGEND.map(legend) }</ul>{ strings::TABLE_CAPTION }</footer>
        </div>
    }
}

fn name_cell(student: &Row, outcomes: &Outcomes) -> Html {
    html! {
        <th scope="row">
            <bdi>{ &student.name }</bdi>
            if student.is_graded() {
                <small>
                    { strings::solved_count(student.solved_count(outcomes), student.cells.len()) }
                </small>
            }
            if student.file != student.name && student.file != file_name(&student.name) {
                <small class="file-name" title={student.file.clone()}>{ &student.file }</small>
            }
            <small>{ strings::remarks(student) }</small>
        </th>
    }
}

fn mark_icon(mark: Grade) -> Html {
    let (class, content) = match mark {
        Grade::Checked => ("is-reached", icon(Icon::Check)),
        Grade::Failed => ("is-failed", icon(Icon::Close)),
        Grade::Claimed => ("is-claimed", "?".into()),
        Grade::NotCheckable => ("is-unknown", icon(Icon::Minus)),
        Grade::NotDone => ("is-absent", html! {}),
    };
    html! { <span class={classes!("mark", class)} aria-hidden="true">{ content }</span> }
}

/// Renders a column's title, as a link to the task if this site has it.
pub(crate) fn task_link(column: &Column) -> Html {
    if column.task.is_none() {
        return column.title.as_str().into();
    }
    let (lesson, step) = split_step_key(&column.step_key);
    let href = format!("./{}", class::link(lesson, step));
    html! { <a {href} target="_blank">{ &column.title }</a> }
}

pub(crate) fn dialog(
    table: &Table,
    outcomes: &Outcomes,
    selected: Option<SelectedCell>,
    select: &OnSelect,
) -> Html {
    let content = selected.and_then(|selected| answer_details(table, outcomes, selected));
    let is_open = content.is_some();
    html! {
        <Dialog id="answer" title={strings::ANSWER} {is_open} onclose={select.reform(|()| None)}>
            { content.unwrap_or_default() }
        </Dialog>
    }
}

fn answer_details(table: &Table, outcomes: &Outcomes, selected: SelectedCell) -> Option<Html> {
    let row = table.rows.get(selected.row)?;
    let column = table.columns.get(selected.column)?;
    let cell = &row.cells[selected.column];
    let is_equal = |row: &&Row| row.cells[selected.column].code_group == cell.code_group;
    let equal: Vec<&str> = table.rows.iter().filter(is_equal).map(|row| &*row.name).collect();
    Some(html! {
        <>
            <h3><bdi>{ &row.name }</bdi>{ ": " }{ &column.title }</h3>
            <p class="faint">{ &row.file }</p>
            <p>
                <b>{ strings::cell_label(cell, outcomes) }{ ": " }</b>
                { strings::reason(cell, outcomes) }
            </p>
            if let Some(prediction) = strings::describe_prediction(cell, column) {
                <p>{ prediction }</p>
            }
            if cell.code_group.is_some() { <p>{ strings::identical_code_note(&equal) }</p> }
            if let Some(text) = strings::answer(cell, column, outcomes) { <pre>{ text }</pre> }
            if let Some(href) = playback_url(cell, column, outcomes) {
                <p><a {href} target="_blank" data-testid="replay">{ strings::OPEN_RESULT }</a></p>
            }
        </>
    })
}

/// The URL that plays back an answer. If the URL also opens the lesson step, it uses the run that
/// the grader replayed rather than the one in the submitted file.
fn playback_url(cell: &Cell, column: &Column, outcomes: &Outcomes) -> Option<String> {
    let (lesson, step) = split_step_key(&column.step_key);
    let step = class::link(lesson, step);
    let encode = |text: &str| String::from(js_sys::encode_uri_component(text));
    let is_challenge = column.task.as_ref().is_some_and(|task| task.challenge.is_some());
    let replayed = cell.outcome(outcomes).and_then(|outcome| outcome.run.as_ref());
    match (cell.work.answer.as_ref()?, replayed) {
        (StudentAnswer::Moves(moves), _) => {
            Some(format!("./{step}&moves={}", encode(&moves.join(","))))
        }
        (StudentAnswer::Run(_), Some(run)) if !is_challenge => {
            Some(format!("./{run}&{}", &step[1..]))
        }
        (StudentAnswer::Run(run), _) => {
            Some(format!("./#run={}", encode(run.strip_prefix("#run=")?)))
        }
        (StudentAnswer::Code(_), _) => None,
    }
}
