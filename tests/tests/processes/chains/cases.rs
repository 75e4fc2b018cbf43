//! Combines the properties in `tests/data/certificates/properties.txt` to descriptions of chains.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// The number of chains with a random property at each of root, intermediate and leaf.
const RANDOM: usize = 300;

/// The fields of a certificate, by name.
pub(super) type Fields = BTreeMap<String, String>;

pub(super) struct Case {
    /// The properties of the certificates, as in `chains.txt`.
    pub(super) text: String,
    /// Whether Coracle must accept the chain. If this is `None`, it must do what etcd does.
    pub(super) expected: Option<bool>,
}

struct Property {
    name: String,
    places: String,
    fields: Fields,
}

pub(super) struct Properties(Vec<Property>);

impl Properties {
    pub(super) fn read() -> Result<Properties> {
        let mut properties: Vec<Property> = Vec::new();
        for (name, mut rest) in rows("properties.txt")? {
            if !name.is_empty() {
                let places;
                (places, rest) = first_word(&rest);
                properties.push(Property { name, places, fields: Fields::new() });
            }
            let fields = &mut properties.last_mut().context("a property has a name")?.fields;
            fields.extend(rest.split_terminator("; ").map(first_word));
        }
        Ok(Properties(properties))
    }

    /// The fields of each certificate in the chain that `text` describes, the root's first.
    pub(super) fn fields(&self, text: &str) -> Result<Vec<Fields>> {
        let mut chain = Vec::new();
        let mut certificates = text.split(" > ").peekable();
        while let Some(names) = certificates.next() {
            let role = if certificates.peek().is_some() { "authority" } else { "address" };
            let mut fields = Fields::new();
            for name in ["plain", role].into_iter().chain(names.split(' ')) {
                let property = self.0.iter().find(|property| property.name == name);
                fields.extend(property.with_context(|| format!("no {name}"))?.fields.clone());
            }
            chain.push(fields);
        }
        Ok(chain)
    }

    /// Each property at each of its places, each name under each constraint, and random chains.
    pub(super) fn combinations(&self) -> Vec<Case> {
        let at = |place: char| -> Vec<&Property> {
            self.0.iter().filter(|one| one.places.to_lowercase().contains(place)).collect()
        };
        let plain = &self.0[0];
        let mut cases = Vec::new();
        for root in at('r') {
            cases.extend([case(&[root, plain]), case(&[root, plain, plain])]);
        }
        cases.extend(at('i').iter().map(|intermediate| case(&[plain, intermediate, plain])));
        cases.extend(at('l').iter().map(|leaf| case(&[plain, leaf])));
        for constraint in at('c') {
            for name in at('n') {
                cases.push(match cases.len() % 2 {
                    0 => case(&[constraint, plain, name]),
                    _ => case(&[plain, constraint, name]),
                });
            }
        }
        let mut random = StdRng::seed_from_u64(1);
        let choices = ['r', 'i', 'l'].map(at);
        for _ in 0..RANDOM {
            let chosen = choices.iter().filter_map(|all| all.choose(&mut random).copied());
            cases.push(case(&chosen.collect::<Vec<_>>()));
        }
        cases
    }
}

fn case(chain: &[&Property]) -> Case {
    let places = if chain.len() == 2 { "RL" } else { "RIL" };
    let is_marked = chain.iter().zip(places.chars()).any(|(one, place)| one.places.contains(place));
    let names: Vec<_> = chain.iter().map(|property| property.name.as_str()).collect();
    Case { text: names.join(" > "), expected: is_marked.then_some(false) }
}

/// The chains in `chains.txt`.
pub(super) fn listed() -> Result<Vec<Case>> {
    let case = |(result, text)| Case { text, expected: Some(result == "accept") };
    Ok(rows("chains.txt")?.into_iter().map(case).collect())
}

/// The first word and the rest of each line that is not a comment.
fn rows(file: &str) -> Result<Vec<(String, String)>> {
    let text = fs::read_to_string(format!("data/certificates/{file}"))?;
    Ok(text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(first_word)
        .collect())
}

fn first_word(text: &str) -> (String, String) {
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    (word.to_owned(), rest.trim().to_owned())
}
