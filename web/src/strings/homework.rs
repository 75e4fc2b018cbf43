//! The strings for setting homework and for doing it.

use coracle_lessons::homework::link::{BadLink, Homework, TASKS_MAX};
use coracle_lessons::lesson::Task;

pub const LECTURE_PLAN: &str = "Lecture plan";
pub const QUIZ: &str = "Raft quiz";
pub const LOADING: &str = "Loading the tasks…";

pub const SET_HOMEWORK: &str = "Set homework";
pub const SET_HOMEWORK_HINT: &str = "Choose the tasks, then send your class the link.";
pub const UNTITLED: &str = "Homework";
pub const CUSTOM_TRACK: &str = "Your own lessons";
pub const ADD_CUSTOM_LESSON: &str = "Add your own lesson";
pub const TITLE: &str = "Title";
pub const NO_TASKS_SELECTED: &str = "Tick a whole lesson, or open it to choose single tasks.";
pub const LINK: &str = "Link for students";
pub const KEEP_LINK: &str = "Keep this link: you need it for grading.";
pub const COPY: &str = "Copy link";
pub const COPIED: &str = "Link copied.";
pub const COPY_BLOCKED: &str =
    "Your browser blocked copying. Select the link and copy it yourself.";
pub const PREVIEW: &str = "Preview";
pub const CUSTOM_LESSON_URL: &str = "Address of your own lesson";
pub const ADD: &str = "Add";

pub const NAME: &str = "Your name";
pub const NAME_HINT: &str = "Enter your full name before you begin. It selects your variant \
                              of any incident. This browser stores each name's work separately.";
pub const BEGIN: &str = "Begin";
pub const CHANGE_NAME: &str = "Use another name";
pub const TASK_LIST_HINT: &str = "Open each task from this list. This browser keeps your \
                               attempts and your code, so you can come back later with the same \
                               link.";
pub const SAVE: &str = "Save the file to hand in";
pub const SAVE_HINT: &str = "The file contains your name, predictions, commands, moves and code. \
                              Send it to your teacher yourself: this page sends nothing.";
pub const RESUME: &str = "Continue from a saved file";
pub const ASSIGNMENT_MISMATCH: &str = "This file belongs to a different assignment.";
pub const FOR_TEACHER: &str = "For the teacher: grade this homework";
pub const SOLVED: &str = "✓ solved";
pub const CHECKING: &str = "checking…";
pub const STATUS_TO_DO: &str = "to do";
pub const UNFINISHED: &str = "unfinished";
pub const STATUS_REDO: &str = "do it again";
pub const TEST_AGAIN: &str = "test it again";
pub const VERSION_MISMATCH: &str = "Your code passed on another version of this site, and your \
                                 teacher's tests may be stricter. Open the task, and choose \
                                 “Test my code”.";
pub const TASK_LOAD_FAILED: &str =
    "This task cannot be loaded. Reload the page, or tell your teacher.";
pub const DOWNLOAD_BLOCKED: &str = "Your browser blocked the download.";
pub const NOT_STORED: &str = "This browser cannot store your homework. Free up some storage or \
                              use another browser, and then solve the task.";
pub(crate) const BACK: &str = "Back to homework";
pub(crate) const ENTER_NAME: &str = "Enter your name first.";
pub(crate) const OPEN_FROM_LIST: &str = "Open the task from your list.";
pub(crate) const UNKNOWN_ADDRESS: &str = "Your work here is not recorded as homework because this \
    address comes from another browser. Open your teacher's link, and choose the task there.";

pub fn title(homework: &Homework) -> &str {
    if homework.title.is_empty() { UNTITLED } else { &homework.title }
}

pub(crate) fn recorded_notice(homework: &Homework, name: &str) -> String {
    format!("“{}”: your work is recorded for {name}.", title(homework))
}

pub(crate) fn not_recorded_notice(homework: &Homework) -> String {
    format!("Your work here is not recorded for “{}”.", title(homework))
}

pub(crate) fn not_in_homework(homework: &Homework) -> String {
    format!("This step does not count: it is not part of “{}”.", title(homework))
}

pub fn selected_count(count: usize) -> String {
    let limit = if count == TASKS_MAX { ", the maximum for one link" } else { "" };
    format!("{} chosen{limit}", super::plural(count as u64, "task"))
}

pub fn tasks(count: usize) -> String {
    super::plural(count as u64, "task")
}

pub fn track_selected_count(count: usize) -> String {
    format!("{count} chosen")
}

pub fn select_all_label(lesson: &str) -> String {
    format!("All tasks of “{lesson}”")
}

pub fn solved_count(name: &str, solved: usize, count: usize) -> String {
    format!("{name}: {solved} of {count} solved.")
}

pub fn replace_code_prompt(place: &str) -> String {
    format!("This browser has different code for {place}. Replace it with the code in the file?")
}

pub fn kind(task: &Task) -> &'static str {
    match () {
        () if task.exercise.is_some() => "A programming exercise.",
        () if task.challenge.is_some() => "A challenge. Your shortest solution is handed in.",
        () if task.incident.is_some() => "An incident, in your own variant.",
        () if task.predict.is_some() => "A lesson step. Make your prediction first.",
        () => "A lesson step.",
    }
}

pub fn bad_link(link: BadLink) -> &'static str {
    match link {
        BadLink::Corrupt => {
            "This link is incomplete or corrupt. A complete link ends with homework=1."
        }
        BadLink::NewerFormat => "This link was made by a newer version of the site. Open it there.",
    }
}
