//! The manual's client recipes, embedded so that a report is self-contained.

use serde::Serializer;

use crate::rules::Recipe;

/// `recipes.md` is a symlink to `docs/clients.md`, because `cargo package` copies only what is in a
/// crate's directory.
const CLIENTS_DOC: &str = include_str!("../../recipes.md");

pub(super) struct Example {
    pub(super) language: &'static str,
    pub(super) code: &'static str,
}

impl Recipe {
    pub(super) fn title(self) -> &'static str {
        match self {
            Recipe::Connect => "Connect",
            Recipe::Configuration => "Configuration",
            Recipe::Locks => "Distributed locks",
            Recipe::ServiceDiscovery => "Service discovery",
        }
    }

    pub(super) fn link(self) -> String {
        format!("docs/clients.md#{}", self.title().to_lowercase().replace(' ', "-"))
    }

    pub(super) fn examples(self) -> Vec<Example> {
        let section = CLIENTS_DOC.split("\n## ").find(|it| it.lines().next() == Some(self.title()));
        let blocks = section.unwrap_or_default().split("```").skip(1).step_by(2);
        let example = |block: &'static str| {
            let (tag, code) = block.split_once('\n')?;
            let names = [("go", "Go"), ("python", "Python"), ("js", "JavaScript")];
            Some(Example { language: names.iter().find(|name| name.0 == tag)?.1, code })
        };
        blocks.filter_map(example).collect()
    }
}

pub(super) fn serialize_as_link<S: Serializer>(
    recipe: &Recipe,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&recipe.link())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_each_recipe_in_three_languages() {
        use Recipe::*;
        for recipe in [Connect, Configuration, Locks, ServiceDiscovery] {
            let languages = Vec::from_iter(recipe.examples().iter().map(|it| it.language));
            assert_eq!(languages, ["Go", "Python", "JavaScript"], "{recipe:?}");
        }
    }
}
