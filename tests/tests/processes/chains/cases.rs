//! Generates certificate chain test cases from `tests/data/certificates/properties.txt`.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// The number of chains whose root, intermediate and leaf each have a random property.
const RANDOM_CHAINS: usize = 300;

/// The fields of a certificate, by name.
pub(super) type Fields = BTreeMap<String, String>;

pub(super) struct ChainCase {
    /// The properties of the certificates, as in `chains.txt`.
    pub(super) text: String,
    /// Whether Coracle must accept the chain. If `None`, Coracle must agree with etcd.
    pub(super) expected: Option<bool>,
}

struct CertProperty {
    name: String,
    chain_positions: String,
    fields: Fields,
}

pub(super) struct CertProperties(Vec<CertProperty>);

impl CertProperties {
    pub(super) fn read() -> Result<CertProperties> {
        let mut properties: Vec<CertProperty> = Vec::new();
        for (name, mut rest) in rows("properties.txt")? {
            if !name.is_empty() {
                let chain_positions;
                (chain_positions, rest) = first_word(&rest);
                properties.push(CertProperty { name, chain_positions, fields: Fields::new() });
            }
            let fields = &mut properties.last_mut().context("a property has a name")?.fields;
            fields.extend(rest.split_terminator("; ").map(first_word));
        }
        Ok(CertProperties(properties))
    }

    /// Returns the fields of each certificate in the chain that `text` describes, starting with the
    /// root.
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

    /// Generates test cases: each property at each chain position that it allows, each name under
    /// each name constraint, and random chains.
    pub(super) fn combinations(&self) -> Vec<ChainCase> {
        let at = |position: char| -> Vec<&CertProperty> {
            self.0
                .iter()
                .filter(|one| one.chain_positions.to_lowercase().contains(position))
                .collect()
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
        for _ in 0..RANDOM_CHAINS {
            let chosen = choices.iter().filter_map(|all| all.choose(&mut random).copied());
            cases.push(case(&chosen.collect::<Vec<_>>()));
        }
        cases
    }
}

fn case(chain: &[&CertProperty]) -> ChainCase {
    let positions = if chain.len() == 2 { "RL" } else { "RIL" };
    let is_marked = chain
        .iter()
        .zip(positions.chars())
        .any(|(one, position)| one.chain_positions.contains(position));
    let names: Vec<_> = chain.iter().map(|property| property.name.as_str()).collect();
    ChainCase { text: names.join(" > "), expected: is_marked.then_some(false) }
}

/// Reads the test cases in `chains.txt`.
pub(super) fn listed_cases() -> Result<Vec<ChainCase>> {
    let case = |(result, text)| ChainCase { text, expected: Some(result == "accept") };
    Ok(rows("chains.txt")?.into_iter().map(case).collect())
}

/// Splits each non-comment line of `file` into its first word and the rest.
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
