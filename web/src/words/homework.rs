//! The texts with which a teacher sets homework, and a student does it.

use coracle_lessons::homework::link::{BadLink, Homework, TASKS_MAX};
use coracle_lessons::lesson::Task;

pub const PAGES: &str = "Pages";
pub const LESSONS: &str = "Lessons";
pub const LOADING: &str = "Loading the tasks …";

pub const SET: &str = "Set homework";
pub const SET_ABOUT: &str = "Choose tasks, and give the link to your students. Each of them hands \
                             in one file. Nothing is sent to a server.";
pub const TITLE: &str = "Title";
pub const NONE_CHOSEN: &str = "Open a lesson in the list, and tick its tasks.";
pub const LINK: &str = "Link for students";
pub const KEEP_LINK: &str = "Keep this link. You need it to grade the files.";
pub const COPY: &str = "Copy the link";
pub const COPIED: &str = "The link is copied.";
pub const NOT_COPIED: &str = "The browser does not permit copying. Select the link, and copy it.";
pub const PREVIEW: &str = "Open as a student";
pub const CHANGE: &str = "Change this homework";
pub const OWN_LESSON: &str = "Address of your own lesson";
pub const ADD: &str = "Add";

pub const NAME: &str = "Your name";
pub const NAME_ABOUT: &str = "Enter your full name before you begin. It chooses your variants of \
                              the tasks. This browser keeps the work of each name separately.";
pub const BEGIN: &str = "Begin";
pub const OTHER_NAME: &str = "Use another name";
pub const SHEET_ABOUT: &str = "Open each task from this list. This browser keeps your solved tasks \
                               and your code, so you can return with the same link.";
pub const SAVE: &str = "Save the file to hand in";
pub const SAVE_ABOUT: &str = "The file has your name, predictions, commands, moves and code. Send \
                              it to your teacher yourself: this page sends nothing.";
pub const RESUME: &str = "Continue from a saved file";
pub const OTHER_FILE: &str = "This file belongs to other homework.";
pub const FOR_TEACHER: &str = "For the teacher: grade this homework";
pub const SOLVED: &str = "✓ solved";
pub const CHECKING: &str = "checking …";
pub const OPEN: &str = "to do";
pub const AGAIN: &str = "do it again";
pub const TEST_AGAIN: &str = "test it again";
pub const OTHER_RELEASE: &str = "Your code has passed in another version of this site, and your \
    teacher's tests may be stricter. Open the task, and choose “Test my code”.";
pub const NO_TASK: &str = "This task cannot be loaded. Reload the page, or tell your teacher.";
pub const NO_DOWNLOAD: &str = "The browser does not save the file.";
pub const NOT_STORED: &str = "This browser cannot store your homework. Free some of its storage or \
                              use another browser, and then solve the task.";
pub(crate) const BACK: &str = "To the homework";
pub(crate) const ENTER_NAME: &str = "Enter your name first.";
pub(crate) const FROM_LIST: &str = "Open the task from your list.";
pub(crate) const UNKNOWN_ADDRESS: &str = "Your work here is not recorded as homework, because \
    this address comes from another browser. Open your teacher's link, and choose the task there.";

pub fn title(homework: &Homework) -> &str {
    if homework.title.is_empty() { "Homework" } else { &homework.title }
}

pub(crate) fn recorded(homework: &Homework, name: &str) -> String {
    format!("“{}”: your work is recorded for {name}.", title(homework))
}

pub(crate) fn not_recorded(homework: &Homework) -> String {
    format!("Your work here is not recorded for “{}”.", title(homework))
}

pub(crate) fn no_task_of(homework: &Homework) -> String {
    format!("This step does not count: it is no task of “{}”.", title(homework))
}

pub fn chosen(count: usize) -> String {
    let limit = if count == TASKS_MAX { ", the most that a link can have" } else { "" };
    format!("{} chosen{limit}", super::plural(count as u64, "task"))
}

pub fn solved(name: &str, solved: usize, count: usize) -> String {
    format!("{name}: {solved} of {count} solved.")
}

pub fn replace_code(place: &str) -> String {
    format!("This browser has other code for {place}. Replace it with the code in the file?")
}

pub fn kind(task: &Task) -> &'static str {
    match () {
        () if task.exercise.is_some() => "A programming exercise.",
        () if task.challenge.is_some() => "A challenge. Your shortest solution is handed in.",
        () if task.incident.is_some() => "An incident, in your variant.",
        () if task.predict.is_some() => "A step of a lesson. Make your prediction first.",
        () => "A step of a lesson.",
    }
}

pub fn bad_link(link: BadLink) -> &'static str {
    match link {
        BadLink::Damaged => "This link is incomplete or damaged. A whole one ends with homework=1.",
        BadLink::Newer => "A newer version of this page has made this link. Open it there.",
    }
}
