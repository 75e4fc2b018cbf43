//! Re-exports the lesson and exercise code that the homework app (`web/class`) needs.

pub use crate::classroom::course::lessons_in_course_order;
pub use crate::classroom::homework::{
    code_key, enrol, laboratory_url, name_key, store_work, stored_work,
};
pub use crate::components::nav_links::nav_links;
pub use crate::exercise::{judge, store_code, stored_code};
pub use crate::library::load::{course, is_external, lesson, link};
pub use crate::library::record::parse_as_submission;
pub use crate::model::NavItem;
