//! The teacher's link, and the variants that follow from it and a student's name.

use coracle_core::platform::SplitMix64;
use crc32c::crc32c;

use super::tidy;
use crate::play::VARIANTS;

/// The last field of a link, so that a link that was cut off is noticed.
const FORMAT: &str = "homework";
const VERSION: u32 = 1;
pub const TASKS_MAX: usize = 50;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Homework {
    pub title: String,
    /// With another seed, the same names get other variants.
    pub seed: u64,
    /// Each is `LESSON/STEP`.
    pub tasks: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadLink {
    Damaged,
    Newer,
}

impl Homework {
    /// The part of the link after its `#`.
    pub fn write(&self) -> String {
        let mut fields = form_urlencoded::Serializer::new(String::new());
        fields.append_pair("title", &tidy(&self.title));
        fields.append_pair("seed", &self.seed.to_string());
        fields.extend_pairs(self.tasks.iter().map(|place| ("task", place)));
        fields.append_pair(FORMAT, &VERSION.to_string()).finish().replace("%2F", "/")
    }

    /// Reads a whole link, or its part after the `#`.
    ///
    /// # Errors
    /// If it is no complete link of this version.
    pub fn read(link: &str) -> Result<Homework, BadLink> {
        let fields = link.trim().rsplit('#').next().unwrap_or_default();
        let mut homework = Homework::default();
        let mut version = None;
        for (name, value) in form_urlencoded::parse(fields.as_bytes()) {
            match &*name {
                "title" => homework.title = tidy(&value),
                "seed" => homework.seed = value.parse().map_err(|_| BadLink::Damaged)?,
                "task" if homework.tasks.iter().any(|known| *known == value) => {}
                "task" if homework.tasks.len() == TASKS_MAX => return Err(BadLink::Damaged),
                "task" => homework.tasks.push(value.into_owned()),
                FORMAT => version = value.parse::<u32>().ok(),
                _ => {}
            }
        }
        match version {
            Some(VERSION) if !homework.tasks.is_empty() => Ok(homework),
            Some(version) if version > VERSION => Err(BadLink::Newer),
            _ => Err(BadLink::Damaged),
        }
    }

    /// Capitals and spacing of the name do not matter. Neither do the tasks, so that a teacher can
    /// add one to a link that students already use.
    pub fn student(&self, name: &str) -> Student {
        Student(crc32c(format!("{} {}", self.seed, tidy(name).to_lowercase()).as_bytes()))
    }
}

/// Identifies one student's work on one homework.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Student(pub u32);

impl Student {
    /// The student's variant of an incident.
    pub fn variant(self, place: &str) -> u64 {
        let seed = u64::from(self.0) << 32 | u64::from(crc32c(place.as_bytes()));
        1 + SplitMix64(seed).next_u64() % VARIANTS
    }
}
