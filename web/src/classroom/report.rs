//! Keeps the visitor's progress in sync with storage, and exports and imports it as a file.

use coracle_lessons::homework::file::{BadFile, FILE_BYTES_MAX};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::actions::{ClassroomControl, use_classroom};
use super::homework::{self, CLASS_PAGE};
use crate::control::use_slice;
use crate::dom;
use crate::library::record::{self, SolvedStep};
use crate::state::classroom::{ClassroomMsg, ProgressFile};
use crate::strings::labels::experiment::DOWNLOAD_BLOCKED;
use crate::strings::teachers as strings;

const REPORT_HEADING_ID: &str = "report-heading";

impl ClassroomControl {
    /// Loads the stored progress, now and whenever another tab changes it.
    pub(super) fn follow_progress(&self) -> [dom::Listener; 2] {
        let control = self.clone();
        let load = move || {
            control.store.dispatch(ClassroomMsg::SolvedSteps(control.merged_progress()));
            control.store.dispatch(ClassroomMsg::HomeworkSteps(homework::solved_steps()));
        };
        load();
        dom::on_storage_change(load)
    }

    /// Adds steps to the visitor's own progress, and stores it.
    pub(super) fn save_solved(&self, solved: Vec<SolvedStep>) {
        let mut own = self.merged_progress();
        record::merge(&mut own, solved);
        if !record::store(&own) {
            self.store.show_notice(strings::NOT_STORED);
        }
        self.store.dispatch(ClassroomMsg::SolvedSteps(own));
    }

    /// The visitor's progress, including steps that another tab has stored.
    pub(super) fn merged_progress(&self) -> Vec<SolvedStep> {
        let mut own = self.store.read().classroom.solved_steps.to_vec();
        // Another tab may have moved these to their lesson.
        own.retain(|solved| !solved.is_unattributed());
        record::merge(&mut own, record::stored());
        own
    }

    fn show_report(&self, report: Option<ProgressFile>) {
        self.store.dispatch(ClassroomMsg::ProgressFile(report));
    }

    fn export(&self) {
        let file = record::to_file(&self.merged_progress(), &dom::url::with_fragment(""));
        if dom::download("coracle-progress.json", file.as_bytes()).is_err() {
            self.store.show_notice(DOWNLOAD_BLOCKED);
        }
    }

    async fn open_progress_file(self, event: Event) {
        let Some((file, size)) = dom::selected_file_name_and_size(&event) else { return };
        let steps = match size > FILE_BYTES_MAX {
            true => Err(BadFile::TooLarge),
            false => record::from_file(&dom::read_selected_file(event).await.unwrap_or_default()),
        };
        self.show_report(Some(ProgressFile { file, steps }));
    }
}

/// The buttons that export and import progress.
pub(super) fn buttons(control: &ClassroomControl, has_progress: bool) -> Html {
    let (exporter, importer) = (control.clone(), control.clone());
    let export = Callback::from(move |_| exporter.export());
    let import =
        Callback::from(move |event| spawn_local(importer.clone().open_progress_file(event)));
    html! {
        <>
            if has_progress {
                <button onclick={export} data-testid="export-progress">{ strings::EXPORT }</button>
            }
            <label class="button">
                { strings::IMPORT }
                <input class="hidden" type="file" accept=".json,application/json" onchange={import}
                    data-testid="progress-file" />
            </label>
        </>
    }
}

#[component]
pub(super) fn ProgressFilePanel() -> Html {
    let control = use_classroom();
    let report = use_slice((), |state, ()| state.classroom.progress_file.clone());
    use_effect_with(report.clone(), |_| dom::focus(REPORT_HEADING_ID));
    let Some(report) = report else { return html! {} };
    let adopt = {
        let (control, report) = (control.clone(), report.clone());
        Callback::from(move |_| {
            control.show_report(None);
            control.store.show_notice(strings::ADDED_TO_PROGRESS);
            control.save_solved(report.steps.clone().unwrap_or_default());
        })
    };
    let close = Callback::from(move |_| control.show_report(None));
    html! {
        <section class="report" data-testid="report" aria-labelledby={REPORT_HEADING_ID}>
            <h3 id={REPORT_HEADING_ID} tabindex="-1">{ &report.file }</h3>
            { match &report.steps {
                Ok(steps) => html! { <p>{ strings::solved_steps(steps.len()) }</p> },
                Err(reason) => html! { <p role="alert">{ strings::bad_file_reason(*reason) }</p> },
            } }
            <p class="actions">
                if report.steps.is_ok() {
                    <button onclick={adopt} data-testid="adopt">
                        { strings::ADD_TO_PROGRESS }
                    </button>
                }
                <a class="button" href={format!("{CLASS_PAGE}#grade")}>{ strings::GRADING_LINK }</a>
                <button onclick={close} data-testid="close-report">{ strings::CLOSE }</button>
            </p>
        </section>
    }
}
