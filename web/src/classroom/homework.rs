//! Stores a student's answers for the homework page (`web/class`), which opens each task with
//! `?homework=STUDENT` in its address.

use coracle_lessons::homework::file::{Evidence, Work};
use coracle_lessons::homework::link::{Homework, Student};

use super::state::Open;
use crate::dom;
use crate::hooks::Visitor;
use crate::words::homework as words;

/// The page for homework and for "You are the node".
pub(super) const PAGE: &str = "class.html";
const QUERY: &str = "?homework=";

/// Without a `place`, the key has the link of the homework.
fn key(student: Student, place: &str) -> String {
    format!("coracle-homework {} {place}", student.0)
}

/// Makes the laboratory store this student's answers. Returns whether the browser permits that.
pub fn enrol(student: Student, homework: &Homework) -> bool {
    dom::store(&key(student, ""), &homework.write())
}

/// The address of the laboratory for this student, up to its `#`.
pub fn laboratory(student: Student) -> String {
    format!("./{QUERY}{}", student.0)
}

/// The place under which the editor stores this student's code.
pub fn code_place(student: Student, place: &str) -> String {
    format!("{} {place}", student.0)
}

pub fn stored_work(student: Student, place: &str) -> Option<Work> {
    serde_json::from_str(&dom::stored(&key(student, place))?).ok()
}

/// Returns whether it was stored.
pub fn store_work(student: Student, place: &str, work: &Work) -> bool {
    serde_json::to_string(work).is_ok_and(|text| dom::store(&key(student, place), &text))
}

/// The student whose homework has opened this page.
pub(super) fn student() -> Option<Student> {
    let query = dom::window().location().search().ok()?;
    let student = Student(query.strip_prefix(QUERY)?.parse().ok()?);
    // A link to a run carries the query into other browsers.
    dom::stored(&key(student, "")).map(|_| student)
}

/// The address of that homework.
pub(crate) fn address() -> Option<String> {
    Some(format!("{PAGE}#{}", dom::stored(&key(student()?, ""))?))
}

/// What is handed in for a solved step, whose run is in `link`.
pub(super) fn answer(open: &Open, link: &str) -> Option<Evidence> {
    if open.task().challenge.is_some() {
        return Some(Evidence::Moves(open.direction.moves[..open.direction.played].to_vec()));
    }
    Some(Evidence::Run(link[link.find('#')?..].split('&').next()?.to_owned()))
}

impl Visitor {
    /// Is called when a step ends, with the answer if the attempt counts. Only the first prediction
    /// is kept, because the page then shows the right one.
    pub(super) fn note_homework(&self, open: &Open, answer: Option<Evidence>) {
        let Some(student) = student() else { return };
        let place = open.place();
        let first = Work { prediction: open.choice, ..Work::default() };
        let mut work = stored_work(student, &place).unwrap_or(first);
        if let Some(answer) = answer {
            work.solve(answer, dom::release());
        }
        if !store_work(student, &place, &work) {
            self.notice(words::NOT_STORED);
        }
    }
}
