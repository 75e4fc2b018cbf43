//! The manual's client recipes, embedded so that a report is self-contained.

use serde::Serializer;

use crate::rules::Recipe;

/// `recipes.md` is a symlink to `docs/clients.md`, because `cargo package` copies only what is in a
/// crate's directory.
const CLIENTS_DOC: &str = include_str!("../../recipes.md");

pub(super) struct Example {
    pub(super) language: &'static str,
    pub(super) code: String,
}

impl Recipe {
    pub(super) fn title(self) -> &'static str {
        match self {
            Recipe::Connect => "Connect",
            Recipe::Configuration => "Configuration",
            Recipe::Locks => "Distributed locks",
            Recipe::Election => "Leader election",
            Recipe::ServiceDiscovery => "Service discovery",
        }
    }

    pub(super) fn link(self) -> String {
        format!("docs/clients.md#{}", self.title().to_lowercase().replace(' ', "-"))
    }

    /// The recipe in each language, after the imports and helpers that it needs.
    pub(super) fn examples(self) -> Vec<Example> {
        let mut examples = Recipe::Connect.own_examples();
        for own in self.own_examples().into_iter().filter(|_| self != Recipe::Connect) {
            let example = examples.iter_mut().find(|it| it.language == own.language);
            example.into_iter().for_each(|example| example.code += &format!("\n{}", own.code));
        }
        examples
    }

    fn own_examples(self) -> Vec<Example> {
        let section = CLIENTS_DOC.split("\n## ").find(|it| it.lines().next() == Some(self.title()));
        let blocks = section.unwrap_or_default().split("```").skip(1).step_by(2);
        let example = |block: &'static str| {
            let (tag, code) = block.split_once('\n')?;
            let names = [("go", "Go"), ("python", "Python"), ("js", "JavaScript")];
            Some(Example {
                language: names.iter().find(|name| name.0 == tag)?.1,
                code: code.to_owned(),
            })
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
        for recipe in [Connect, Configuration, Locks, Election, ServiceDiscovery] {
            let languages = Vec::from_iter(recipe.own_examples().iter().map(|it| it.language));
            assert_eq!(languages, ["Go", "Python", "JavaScript"], "{recipe:?}");
        }
    }

    #[test]
    fn an_example_defines_the_helpers_that_it_calls() {
        let python = &Recipe::Locks.examples()[1].code;
        assert!(python.contains("def acquire(") && python.contains("def run_locked("), "{python}");
    }
}
