//! The teacher's homework link, and the incident variants derived from it and a student's name.

use coracle_core::platform::SplitMix64;
use crc32c::crc32c;

use super::sanitize_name;
use crate::play::VARIANT_COUNT;

/// The field that holds the format version. It comes last, so that a truncated link is detected.
const FORMAT_FIELD: &str = "homework";
const VERSION: u32 = 1;
pub const TASKS_MAX: usize = 50;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Homework {
    pub title: String,
    /// Together with a student's name, selects that student's incident variants.
    pub seed: u64,
    /// The assigned steps, each as `LESSON/STEP`.
    pub tasks: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadLink {
    Corrupt,
    NewerFormat,
}

impl Homework {
    /// Encodes the homework as a URL fragment, without the `#`.
    pub fn to_fragment(&self) -> String {
        let mut fields = form_urlencoded::Serializer::new(String::new());
        fields.append_pair("title", &sanitize_name(&self.title));
        fields.append_pair("seed", &self.seed.to_string());
        fields.extend_pairs(self.tasks.iter().map(|step_key| ("task", step_key)));
        fields.append_pair(FORMAT_FIELD, &VERSION.to_string()).finish().replace("%2F", "/")
    }

    /// Parses a whole link, or only its URL fragment.
    ///
    /// # Errors
    /// Fails unless the link is complete and in this format version.
    pub fn from_link(link: &str) -> Result<Homework, BadLink> {
        let homework = Homework::draft_from_link(link)?;
        if homework.tasks.is_empty() { Err(BadLink::Corrupt) } else { Ok(homework) }
    }

    /// Like [`Homework::from_link`], but accepts homework that has no tasks yet.
    ///
    /// # Errors
    /// Fails unless the link is complete and in this format version.
    pub fn draft_from_link(link: &str) -> Result<Homework, BadLink> {
        let fields = link.trim().rsplit('#').next().unwrap_or_default();
        let mut homework = Homework::default();
        let mut version = None;
        for (name, value) in form_urlencoded::parse(fields.as_bytes()) {
            match &*name {
                "title" => homework.title = sanitize_name(&value),
                "seed" => homework.seed = value.parse().map_err(|_| BadLink::Corrupt)?,
                "task" if homework.tasks.iter().any(|known| *known == value) => {}
                "task" if homework.tasks.len() == TASKS_MAX => return Err(BadLink::Corrupt),
                "task" => homework.tasks.push(value.into_owned()),
                FORMAT_FIELD => version = value.parse::<u32>().ok(),
                _ => {}
            }
        }
        match version {
            Some(VERSION) => Ok(homework),
            Some(version) if version > VERSION => Err(BadLink::NewerFormat),
            _ => Err(BadLink::Corrupt),
        }
    }

    /// Derives a student's ID from the seed and the name, ignoring case and spacing. The tasks are
    /// not included, so that a teacher can add one to a link that students already use.
    pub fn student_id(&self, name: &str) -> StudentId {
        StudentId(crc32c(
            format!("{} {}", self.seed, sanitize_name(name).to_lowercase()).as_bytes(),
        ))
    }
}

/// Identifies one student's work on one homework.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StudentId(pub u32);

impl StudentId {
    /// The student's variant of an incident.
    pub fn variant(self, step_key: &str) -> u64 {
        let seed = u64::from(self.0) << 32 | u64::from(crc32c(step_key.as_bytes()));
        1 + SplitMix64(seed).next_u64() % VARIANT_COUNT
    }
}
