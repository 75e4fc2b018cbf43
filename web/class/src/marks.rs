//! The table of a class, and the dialog with the answer in one cell.

use coracle_lessons::homework::file::Evidence;
use coracle_lessons::homework::lesson_and_step;
use coracle_lessons::homework::table::{Cell, Column, Mark, Outcomes, Row, Table};
use coracle_web::class;
use coracle_web::icon::{Icon, icon};
use coracle_web::widgets::dialog::Dialog;
use coracle_web::words::grading as words;
use yew::prelude::*;

use crate::sheet::file_name;

#[derive(Clone, Copy)]
pub(crate) struct Selected {
    row: usize,
    column: usize,
}

type Select = Callback<Option<Selected>>;

pub(crate) fn table(table: &Table, outcomes: &Outcomes, select: &Select) -> Html {
    let graded = || table.rows.iter().filter(|row| row.is_graded());
    let head = |(index, column): (usize, &Column)| {
        let solved = graded().filter(|row| row.cells[index].mark(outcomes) == Mark::Checked);
        html! {
            <th scope="col">
                { task_link(column) }
                <small>{ words::solved(solved.count(), graded().count()) }</small>
            </th>
        }
    };
    let cell = |cell: &Cell, selected: Selected| {
        let mark = cell.mark(outcomes);
        let (did, flaw) = words::account(cell, &table.columns[selected.column], outcomes);
        html! {
            <td>
                <button data-mark={words::mark(mark)}
                    onclick={select.reform(move |_| Some(selected))}>
                    { sign(mark) }<b class="hidden">{ words::verdict_of(cell, outcomes) }</b>{ " " }
                    <span>
                        { did }{ " " }
                        if let Some(flaw) = flaw {
                            <span class="flaw" title={flaw.clone()}>{ &flaw }{ " " }</span>
                        }
                        <small>{ words::summary(cell, outcomes) }</small>
                    </span>
                </button>
            </td>
        }
    };
    let row = |(row, student): (usize, &Row)| {
        let cells = student.cells.iter().enumerate();
        html! {
            <tr>
                { name(student, outcomes) }
                if student.is_graded() {
                    { for cells.map(|(column, it)| cell(it, Selected { row, column })) }
                } else if !student.cells.is_empty() {
                    <td colspan={student.cells.len().to_string()} />
                }
            </tr>
        }
    };
    let legend = |mark| html! { <li>{ sign(mark) }{ words::verdict(mark) }</li> };
    html! {
        <div class="card grades">
            <div class="grades-scroll" tabindex="0">
                <table style={format!("--columns:{}", table.columns.len())}>
                    <thead>
                        <tr>
                            <th scope="col">{ words::NAME }</th>
                            { for table.columns.iter().enumerate().map(head) }
                        </tr>
                    </thead>
                    <tbody>{ for table.rows.iter().enumerate().map(row) }</tbody>
                </table>
            </div>
            <footer><ul>{ for words::LEGEND.map(legend) }</ul>{ words::TABLE }</footer>
        </div>
    }
}

fn name(student: &Row, outcomes: &Outcomes) -> Html {
    html! {
        <th scope="row">
            <bdi>{ &student.name }</bdi>
            if student.is_graded() {
                <small>{ words::solved(student.checked(outcomes), student.cells.len()) }</small>
            }
            if student.file != student.name && student.file != file_name(&student.name) {
                <small class="file-name" title={student.file.clone()}>{ &student.file }</small>
            }
            <small>{ words::remarks(student) }</small>
        </th>
    }
}

fn sign(mark: Mark) -> Html {
    let (class, content) = match mark {
        Mark::Checked => ("is-reached", icon(Icon::Check)),
        Mark::Failed => ("is-failed", icon(Icon::Close)),
        Mark::Claimed => ("is-claimed", "?".into()),
        Mark::NotCheckable => ("is-unknown", icon(Icon::Minus)),
        Mark::NotDone => ("is-absent", html! {}),
    };
    html! { <span class={classes!("mark", class)} aria-hidden="true">{ content }</span> }
}

/// A column's title, which opens its task if this site has it.
pub(crate) fn task_link(column: &Column) -> Html {
    if column.task.is_none() {
        return column.title.as_str().into();
    }
    let (lesson, step) = lesson_and_step(&column.place);
    let href = format!("./{}", class::link(lesson, step));
    html! { <a {href} target="_blank">{ &column.title }</a> }
}

pub(crate) fn dialog(
    table: &Table,
    outcomes: &Outcomes,
    selected: Option<Selected>,
    select: &Select,
) -> Html {
    let content = selected.and_then(|selected| answer(table, outcomes, selected));
    let is_open = content.is_some();
    html! {
        <Dialog id="answer" title={words::ANSWER} {is_open} onclose={select.reform(|()| None)}>
            { content.unwrap_or_default() }
        </Dialog>
    }
}

fn answer(table: &Table, outcomes: &Outcomes, selected: Selected) -> Option<Html> {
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
                <b>{ words::verdict_of(cell, outcomes) }{ ": " }</b>
                { words::reason(cell, outcomes) }
            </p>
            if let Some(prediction) = words::predicted(cell, column) { <p>{ prediction }</p> }
            if cell.code_group.is_some() { <p>{ words::equal_code(&equal) }</p> }
            if let Some(text) = words::answer(cell, column, outcomes) { <pre>{ text }</pre> }
            if let Some(href) = link(cell, column, outcomes) {
                <p><a {href} target="_blank" data-testid="replay">{ words::WATCH }</a></p>
            }
        </>
    })
}

/// The address that shows an answer. With a step, it has the replayed run and not the file's own.
fn link(cell: &Cell, column: &Column, outcomes: &Outcomes) -> Option<String> {
    let (lesson, step) = lesson_and_step(&column.place);
    let step = class::link(lesson, step);
    let encode = |text: &str| String::from(js_sys::encode_uri_component(text));
    let is_challenge = column.task.as_ref().is_some_and(|task| task.challenge.is_some());
    let replayed = cell.outcome(outcomes).and_then(|outcome| outcome.run.as_ref());
    match (cell.work.answer.as_ref()?, replayed) {
        (Evidence::Moves(moves), _) => Some(format!("./{step}&moves={}", encode(&moves.join(",")))),
        (Evidence::Run(_), Some(run)) if !is_challenge => Some(format!("./{run}&{}", &step[1..])),
        (Evidence::Run(run), _) => Some(format!("./#run={}", encode(run.strip_prefix("#run=")?))),
        (Evidence::Code(_), _) => None,
    }
}
