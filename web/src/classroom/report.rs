//! Exports the progress as a file, and adds such a file to the visitor's own progress.

use coracle_lessons::homework::file::{BadFile, FILE_BYTES_MAX};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::actions::{ClassroomControl, use_classroom};
use super::homework::PAGE;
use crate::control::use_slice;
use crate::dom;
use crate::library::record::{self, Solved};
use crate::state::classroom::{Change, Report};
use crate::words::labels::experiment::NO_DOWNLOAD;
use crate::words::teachers as words;

const HEADING: &str = "report-heading";

impl ClassroomControl {
    /// Adds steps to the visitor's own progress, and stores it.
    pub(super) fn keep(&self, solved: Vec<Solved>) {
        let mut own = self.own_record();
        record::merge(&mut own, solved);
        if !record::store(&own) {
            self.store.notice(words::NOT_STORED);
        }
        self.store.dispatch(Change::Done(own));
    }

    /// Includes the steps that another tab has stored.
    fn own_record(&self) -> Vec<Solved> {
        let mut own = self.store.read().classroom.done.to_vec();
        record::merge(&mut own, record::stored());
        own
    }

    fn report(&self, report: Option<Report>) {
        self.store.dispatch(Change::Report(report));
    }

    fn export(&self) {
        let file = record::to_file(&self.own_record(), &dom::address::with_fragment(""));
        if dom::download("coracle-progress.json", file.as_bytes()).is_err() {
            self.store.notice(NO_DOWNLOAD);
        }
    }

    async fn open_report(self, event: Event) {
        let Some((file, size)) = dom::chosen_name_and_size(&event) else { return };
        let steps = match size > FILE_BYTES_MAX {
            true => Err(BadFile::TooLarge),
            false => record::from_file(&dom::chosen_file(event).await.unwrap_or_default()),
        };
        self.report(Some(Report { file, steps }));
    }
}

/// The buttons that export and import progress.
pub(super) fn buttons(control: &ClassroomControl, has_progress: bool) -> Html {
    let (exporter, importer) = (control.clone(), control.clone());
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
    let control = use_classroom();
    let report = use_slice((), |state, ()| state.classroom.report.clone());
    use_effect_with(report.clone(), |_| dom::focus(HEADING));
    let Some(report) = report else { return html! {} };
    let adopt = {
        let (control, report) = (control.clone(), report.clone());
        Callback::from(move |_| {
            control.report(None);
            control.store.notice(words::ADOPTED);
            control.keep(report.steps.clone().unwrap_or_default());
        })
    };
    let close = Callback::from(move |_| control.report(None));
    html! {
        <section class="report" data-testid="report" aria-labelledby={HEADING}>
            <h3 id={HEADING} tabindex="-1">{ &report.file }</h3>
            { match &report.steps {
                Ok(steps) => html! { <p>{ words::solved_steps(steps.len()) }</p> },
                Err(reason) => html! { <p role="alert">{ words::unreadable(*reason) }</p> },
            } }
            <p class="actions">
                if report.steps.is_ok() {
                    <button onclick={adopt} data-testid="adopt">{ words::ADOPT }</button>
                }
                <a class="button" href={format!("{PAGE}#grade")}>{ words::TO_TABLE }</a>
                <button onclick={close} data-testid="close-report">{ words::CLOSE }</button>
            </p>
        </section>
    }
}
