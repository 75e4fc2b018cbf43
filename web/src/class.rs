//! What the program for homework (`web/class`) uses of the lessons and the exercises.

pub use crate::classroom::course::in_order;
pub use crate::classroom::homework::{
    code_place, enrol, laboratory, name_key, store_work, stored_work,
};
pub use crate::components::ways::ways;
pub use crate::exercise::{judge, store_code, stored_code};
pub use crate::library::load::{course, is_foreign, lesson, link};
pub use crate::library::record::as_homework;
pub use crate::model::Way;
