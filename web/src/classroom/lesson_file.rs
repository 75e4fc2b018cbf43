//! Opens a lesson from a file, and migrates the progress that older releases stored for it.

use coracle_lessons::Lesson;
use coracle_lessons::homework::file_step_key;
use coracle_lessons::lesson::Step;
use yew::prelude::*;

use super::actions::ClassroomControl;
use super::predictions;
use crate::dom;
use crate::library::load;
use crate::library::record::{self, SolvedStep};
use crate::state::classroom::ClassroomMsg;
use crate::strings::{classroom, teachers};

/// Opens the selected file at its own URL, so that links and the browser's Back button can navigate
/// away from it. An invalid file changes nothing, and its problems are returned.
pub(super) async fn open(control: &ClassroomControl, event: Event) -> Result<(), Vec<String>> {
    let markdown = dom::read_selected_file(event).await;
    let markdown = markdown.ok_or_else(|| vec![classroom::FILE_UNREADABLE.to_owned()])?;
    claim_unattributed_progress(control, &load::open_file(markdown).await?);
    dom::url::set_fragment(&load::link("", ""));
    Ok(())
}

/// Moves the steps and predictions that are stored as `/STEP` to this lesson, if the visitor
/// confirms that they belong to it. Nothing else can tell: any file may have these step IDs.
fn claim_unattributed_progress(control: &ClassroomControl, lesson: &Lesson) {
    let old_key = |step: &Step| format!("/{}", step.id);
    let mut stored = control.merged_progress();
    let is_stored = |step: &&Step| stored.iter().any(|it| it.step_key == old_key(step));
    let titles: Vec<&str> = lesson.steps.iter().filter(is_stored).map(|it| &*it.title).collect();
    if titles.is_empty() || !dom::confirm(&teachers::claim_progress_prompt(&lesson.title, &titles))
    {
        return;
    }
    for step in &lesson.steps {
        let (old, new) = (old_key(step), file_step_key(lesson, step));
        predictions::rename(&old, &new);
        let solved = stored.iter_mut().filter(|it| it.step_key == old);
        solved.for_each(|it| it.step_key.clone_from(&new));
    }
    let mut own: Vec<SolvedStep> = Vec::new();
    record::merge(&mut own, stored);
    if !record::store(&own) {
        control.store.show_notice(teachers::NOT_STORED);
    }
    control.store.dispatch(ClassroomMsg::SolvedSteps(own));
}
