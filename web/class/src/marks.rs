//! The table of a class, and the dialog with the answer in one cell.

use coracle_lessons::homework::file::Evidence;
use coracle_lessons::homework::lesson_and_step;
use coracle_lessons::homework::table::{Cell, Column, Outcomes, Row, Table};
use coracle_web::class;
use coracle_web::components::dialog::Dialog;
use coracle_web::words::grading as words;
use yew::prelude::*;

#[derive(Clone, Copy)]
pub(crate) struct Selected {
    row: usize,
    column: usize,
}

type Select = Callback<Option<Selected>>;

pub(crate) fn table(table: &Table, outcomes: &Outcomes, select: &Select) -> Html {
    let head = |text: &str| html! { <th scope="col">{ text }</th> };
    let cell = |cell: &Cell, selected: Selected| {
        let mark = words::mark(cell.mark(outcomes));
        html! {
            <td>
                <button data-mark={mark} onclick={select.reform(move |_| Some(selected))}>
                    <b>{ mark }</b>{ " " }<small>{ words::summary(cell, outcomes) }</small>
                </button>
            </td>
        }
    };
    let row = |(row, student): (usize, &Row)| {
        let cells = student.cells.iter().enumerate();
        html! {
            <tr>
                <th scope="row">
                    <bdi>{ &student.name }</bdi>
                    if student.file != student.name { <small>{ &student.file }</small> }
                    <small>{ words::remarks(student) }</small>
                </th>
                <td>{ student.checked(outcomes) }</td>
                { for cells.map(|(column, it)| cell(it, Selected { row, column })) }
            </tr>
        }
    };
    html! {
        <div class="grades">
            <table>
                <caption class="faint">{ words::TABLE }</caption>
                <thead>
                    <tr>
                        { head(words::NAME) }{ head(words::CHECKED) }
                        { for table.columns.iter().map(|column| head(&column.title)) }
                    </tr>
                </thead>
                <tbody>{ for table.rows.iter().enumerate().map(row) }</tbody>
            </table>
        </div>
    }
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
                <b>{ words::mark(cell.mark(outcomes)) }{ ": " }</b>{ words::reason(cell, outcomes) }
            </p>
            if let Some(prediction) = words::predicted(cell, column) { <p>{ prediction }</p> }
            if cell.code_group.is_some() { <p>{ words::equal_code(&equal) }</p> }
            if let Some(text) = words::answer(cell, outcomes) { <pre>{ text }</pre> }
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
