//! Exports the progress as a file, and shows the steps in such a file with links to their
//! solutions.

use coracle_lessons::lesson::Entry;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::record::{self, FILE_BYTES_MAX, Solved};
use super::state::Change;
use crate::dom;
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::words::labels::experiment::NO_DOWNLOAD;
use crate::words::teachers as words;

const HEADING: &str = "report-heading";

/// An opened file of progress. It is separate from the visitor's own progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    file: String,
    /// The steps, or why the file cannot be shown.
    steps: Result<Vec<Solved>, &'static str>,
}

impl Visitor {
    /// Adds steps to the visitor's own progress, and stores it.
    pub(super) fn keep(&self, solved: Vec<Solved>) {
        let mut own = self.own_record();
        record::merge(&mut own, solved);
        if !record::store(&own) {
            self.notice(words::NOT_STORED);
        }
        self.change(Change::Done(own));
    }

    /// Includes the steps that another tab has stored.
    fn own_record(&self) -> Vec<Solved> {
        let mut own = self.store.read().classroom.done.to_vec();
        record::merge(&mut own, record::stored());
        own
    }

    fn report(&self, report: Option<Report>) {
        self.change(Change::Report(report));
    }

    fn export(&self) {
        let file = record::to_file(&self.own_record(), &dom::address::with_fragment(""));
        if dom::download("coracle-progress.json", file.as_bytes()).is_err() {
            self.notice(NO_DOWNLOAD);
        }
    }

    async fn open_report(self, event: Event) {
        let Some((file, size)) = dom::chosen_name_and_size(&event) else { return };
        let steps = match size > FILE_BYTES_MAX {
            true => Err(words::TOO_LARGE),
            false => record::from_file(&dom::chosen_file(event).await.unwrap_or_default()),
        };
        self.report(Some(Report { file, steps }));
    }
}

/// The buttons that export and import progress.
pub(super) fn buttons(visitor: &Visitor, has_progress: bool) -> Html {
    let (exporter, importer) = (visitor.clone(), visitor.clone());
    let export = Callback::from(move |_| exporter.export());
    let import = Callback::from(move |event| spawn_local(importer.clone().open_report(event)));
    html! {
        <>
            if has_progress {
                <button onclick={export} data-testid="export-progress">{ words::EXPORT }</button>
            }
            <label class="button">
                { words::IMPORT }
                <input class="hidden" type="file" accept=".json,application/json" onchange={import}
                    data-testid="progress-file" />
            </label>
        </>
    }
}

#[component]
pub(super) fn OpenedReport() -> Html {
    let visitor = use_visitor();
    let (report, course) =
        use_slice((), |state, ()| (state.classroom.report.clone(), state.classroom.course.clone()));
    use_effect_with(report.clone(), |_| dom::focus(HEADING));
    let Some(report) = report else { return html! {} };
    let adopt = {
        let (visitor, report) = (visitor.clone(), report.clone());
        Callback::from(move |_| {
            visitor.report(None);
            visitor.notice(words::ADOPTED);
            visitor.keep(report.steps.clone().unwrap_or_default());
        })
    };
    let close = Callback::from(move |_| visitor.report(None));
    html! {
        <section class="report" data-testid="report" aria-labelledby={HEADING}>
            <h3 id={HEADING} tabindex="-1">{ &report.file }</h3>
            { match &report.steps {
                Ok(steps) => html! { <p>{ words::solved_steps(steps.len()) }</p> },
                Err(reason) => html! { <p role="alert">{ *reason }</p> },
            } }
            <p class="actions">
                if report.steps.is_ok() {
                    <button onclick={adopt} data-testid="adopt">{ words::ADOPT }</button>
                }
                <button onclick={close} data-testid="close-report">{ words::CLOSE }</button>
            </p>
            { lessons(report.steps.as_deref().unwrap_or_default(), &course) }
        </section>
    }
}

/// The solved steps of each lesson. The lessons of this site come first, in their order.
fn lessons(steps: &[Solved], course: &[Entry]) -> Html {
    let mut names: Vec<&str> = course.iter().map(|entry| entry.id.as_str()).collect();
    for (name, _) in steps.iter().map(Solved::lesson_and_step) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    let lesson = |name: &str| {
        let entry = course.iter().find(|entry| entry.id == name);
        let solved = steps.iter().filter(|solved| solved.lesson_and_step().0 == name);
        let rows: Vec<Html> = solved.map(|solved| step(solved, entry)).collect();
        let title = match entry {
            Some(entry) => words::solved_of(&entry.title, rows.len(), entry.steps.len()),
            None if name.is_empty() => words::FROM_FILE.into(),
            None => name.into(),
        };
        html! { if !rows.is_empty() { <h4>{ title }</h4><ul>{ for rows }</ul> } }
    };
    names.into_iter().map(lesson).collect()
}

fn step(solved: &Solved, entry: Option<&Entry>) -> Html {
    let name = solved.lesson_and_step().1;
    let known = entry.and_then(|entry| entry.steps.iter().find(|(id, _)| id == name));
    let title = known.map_or(name, |(_, title)| title);
    match solved.link() {
        Some(href) => html! { <li><a {href} data-testid="replay">{ title }</a></li> },
        None => html! { <li>{ title }<span class="faint">{ words::NO_RUN }</span></li> },
    }
}
