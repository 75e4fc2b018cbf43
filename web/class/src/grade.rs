//! The teacher's grading view: the submitted files, and the buttons that start and cancel the
//! checks.

use std::collections::BTreeSet;
use std::rc::Rc;

use coracle_lessons::homework::csv;
use coracle_lessons::homework::link::Homework;
use coracle_lessons::homework::table::{Remark, Table};
use coracle_web::dom::{self, url};
use coracle_web::icon::{Icon, icon};
use coracle_web::strings::{grading as strings, homework};
use yew::prelude::*;

use crate::app::GRADE_FRAGMENT;
use crate::checks::{CheckProgress, CheckScope, TaskList, use_checks, use_columns};
use crate::gradebook::{Gradebook, GradingAction, files_for, use_saving};
use crate::inputs::{SkippedFile, TextForm, file_button, on_drop};
use crate::{marks, teacher};

const STATUS_ID: &str = "grade-status";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) homework: Option<Homework>,
    pub(crate) gradebook: UseReducerHandle<Gradebook>,
}

#[component]
pub(crate) fn Grade(props: &Props) -> Html {
    let class = &props.gradebook;
    let dispatcher = class.dispatcher();
    let change = Callback::from(move |change| dispatcher.dispatch(change));
    let seed = props.homework.as_ref().map(|homework| homework.seed);
    let add = change.reform(move |files| GradingAction::AddFiles { files, seed });
    let add_dropped = add.clone();
    use_effect_with(seed, move |_| {
        let listeners = on_drop(add_dropped);
        move || drop(listeners)
    });
    let assignment = props.homework.as_ref();
    let step_keys = assignment.map_or_else(
        || class.task_list(),
        |assignment| TaskList::FromLink(assignment.tasks.clone()),
    );
    let columns = use_columns(step_keys);
    let is_loading = columns.is_none();
    let table = use_memo(
        (assignment.cloned(), columns, class.files.clone()),
        |(assignment, columns, files)| {
            let columns = columns.as_deref().cloned().unwrap_or_default();
            let files = files_for(files, assignment.as_ref());
            Table::new(assignment.as_ref(), columns, &files, &dom::release_hash())
        },
    );
    let checks = use_checks(&table, &class.scope, class.outcomes.clone());
    let is_kept = use_saving(class, checks.is_running);
    let outcomes = checks.outcomes.borrow();
    let status =
        strings::status(&table, table.pending_checks(&outcomes).count(), checks.is_running);
    let select = change.reform(GradingAction::Select);
    let label = html! { <>{ icon(Icon::Plus) }{ strings::ADD_FILES }</> };
    let choose = file_button(label, true, add);
    let clear = change.reform(|_: MouseEvent| {
        dom::focus(STATUS_ID);
        GradingAction::Clear
    });
    let has_files = !table.rows.is_empty();
    html! {
        <section class="results" aria-label={strings::RESULTS}>
            <header>
                <div>
                    <h2>{ strings::RESULTS }</h2>
                    <p id={STATUS_ID} role="status" tabindex="-1">
                        { if is_loading && has_files { homework::LOADING } else { &status } }
                    </p>
                </div>
                if has_files { { buttons(&table, &checks, &change, choose.clone()) } }
            </header>
            { link_form(assignment, &table, &change) }
            <>{ for class.errors.iter().map(|it| html! { <p role="alert">{ it }</p> }) }</>
            if has_files {
                if !is_kept { <p role="alert">{ strings::NOT_KEPT }</p> }
                { check_buttons(&table, &checks, &change) }
                { marks::table(&table, &outcomes, &select) }
                <p><button onclick={clear}>{ strings::CLEAR }</button></p>
                { marks::dialog(&table, &outcomes, class.selected, &select) }
            } else {
                if let Some(assignment) = assignment { { homework_summary(assignment, &table) } }
                <div class="drop"><p>{ strings::DROP_ZONE_HINT }</p>{ choose }</div>
            }
            if !class.skipped_files.is_empty() { { skipped_list(&class.skipped_files) } }
            <div class="results-notes">
                { bullet_list(strings::MARKS_HEADING, &strings::MARK_DESCRIPTIONS) }
                { bullet_list(strings::LIMITATIONS_HEADING, &strings::LIMITATIONS) }
            </div>
        </section>
    }
}

/// Shows the homework's tasks and link until the first files are added.
fn homework_summary(assignment: &Homework, table: &Table) -> Html {
    let task = |column| html! { <li>{ marks::task_link(column) }</li> };
    html! {
        <section class="card picked">
            <h3>{ homework::selected_count(assignment.tasks.len()) }</h3>
            <ol>{ for table.columns.iter().map(task) }</ol>
            <label class="text-field">
                { homework::LINK }<input readonly=true value={teacher::student_link(assignment)} />
            </label>
            <p class="faint">{ homework::KEEP_LINK }</p>
        </section>
    }
}

/// Prompts for the homework link if there is none, or if some files were made with a different
/// link.
fn link_form(
    assignment: Option<&Homework>,
    table: &Table,
    change: &Callback<GradingAction>,
) -> Html {
    let has = |remark| table.rows.iter().any(|row| row.remarks.contains(&remark));
    let warning = match assignment {
        None => has(Remark::NeedsLink).then_some(strings::NEEDS_LINK),
        Some(_) if has(Remark::OtherHomework) => Some(strings::LINK_MISMATCH),
        Some(_) => return html! {},
    };
    html! {
        <section class={classes!("card", "link-form", warning.map(|_| "is-needed"))}>
            if let Some(warning) = warning { <b>{ warning }</b> }
            <TextForm label={strings::LINK} button={strings::USE_LINK}
                onsubmit={change.reform(open_link)} />
            <p class="faint">{ strings::LINK_HINT }</p>
        </section>
    }
}

fn open_link(link: String) -> GradingAction {
    let read = Homework::from_link(&link).map(|assignment| {
        url::set_fragment(&format!("{GRADE_FRAGMENT}&{}", assignment.to_fragment()))
    });
    GradingAction::SetError(read.err().map(homework::bad_link))
}

fn buttons(
    table: &Rc<Table>,
    checks: &CheckProgress,
    change: &Callback<GradingAction>,
    choose: Html,
) -> Html {
    let save = change.reform({
        let table = table.clone();
        let outcomes = checks.outcomes.clone();
        move |_| {
            let text = csv::write(&strings::spreadsheet(&table, &outcomes.borrow()));
            let saved = dom::download("homework.csv", text.as_bytes());
            GradingAction::SetError(saved.is_err().then_some(homework::DOWNLOAD_BLOCKED))
        }
    });
    let is_checked = table.pending_checks(&checks.outcomes.borrow()).next().is_none();
    html! {
        <p class="actions">
            { choose }
            <button class={classes!(is_checked.then_some("primary"))} onclick={save}
                disabled={!table.rows.iter().any(|row| row.is_graded())}>
                { icon(Icon::Save) }{ strings::CSV }
            </button>
        </p>
    }
}

/// The buttons that start and cancel the checks.
fn check_buttons(table: &Table, checks: &CheckProgress, change: &Callback<GradingAction>) -> Html {
    let outcomes = checks.outcomes.borrow();
    let open = || table.pending_checks(&outcomes).map(|(_, check)| check);
    let code: BTreeSet<_> = open().filter(|check| check.is_code()).cloned().collect();
    // Each of these buttons disappears when clicked, so move the focus to the status line.
    let scope = |scope: CheckScope| {
        change.reform(move |_: MouseEvent| {
            dom::focus(STATUS_ID);
            GradingAction::SetScope(scope.clone())
        })
    };
    html! {
        <p class="actions permits">
            if checks.is_running {
                <button onclick={scope(CheckScope::Nothing)}>{ strings::CANCEL }</button>
            } else {
                if open().any(|check| !check.is_code()) {
                    <button onclick={scope(CheckScope::Replays)}>{ strings::CONTINUE }</button>
                }
                if !code.is_empty() {
                    <button class="primary" onclick={scope(CheckScope::Code(code.into()))}>
                        { strings::RUN_CODE }
                    </button>
                    <span class="faint">{ strings::RUN_CODE_HINT }</span>
                }
            }
        </p>
    }
}

fn skipped_list(files: &[SkippedFile]) -> Html {
    /// Longer lists start collapsed.
    const EXPANDED_ITEMS_MAX: usize = 20;
    let item = |SkippedFile { path, reason }: &SkippedFile| {
        html! { <li><bdi>{ path }</bdi>{ ": " }{ strings::skip_reason(*reason) }</li> }
    };
    html! {
        <details open={files.len() <= EXPANDED_ITEMS_MAX} data-testid="skipped">
            <summary>{ strings::skipped_count(files.len()) }</summary>
            <ul class="bullets faint">{ for files.iter().map(item) }</ul>
        </details>
    }
}

fn bullet_list(heading: &str, items: &[&str]) -> Html {
    html! {
        <section>
            <h3>{ heading }</h3>
            <ul class="bullets">{ for items.iter().map(|it| html! { <li>{ *it }</li> }) }</ul>
        </section>
    }
}
