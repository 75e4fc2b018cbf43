//! Computes the SPDX licence expression of a package from those of its parts.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;
use spdx::Expression;

use crate::package_docs::{c_library, dependency_tree};

/// The expressions of `products`, each of which is a crate with its target, of their dependencies,
/// and of the C library.
pub(crate) fn of_crates(products: &[(&str, &str)]) -> Result<Vec<String>> {
    let mut expressions = Vec::new();
    for (product, target) in products {
        for line in dependency_tree(product, target, "{l}|{p}")?.lines() {
            let license = line.split('|').next().filter(|license| !license.is_empty());
            expressions.push(license.with_context(|| format!("{line} has no licence"))?.to_owned());
        }
        expressions.extend(c_library(target).map(|library| library.license.to_owned()));
    }
    Ok(expressions)
}

/// The expression of the npm package in `directory`.
pub(crate) fn of_npm_package(directory: &Path) -> Result<String> {
    let manifest: Value = serde_json::from_slice(&fs::read(directory.join("package.json"))?)?;
    let license = manifest["license"].as_str().map(str::to_owned);
    license.with_context(|| format!("{} has no licence", directory.display()))
}

/// Joins `expressions` with `AND`. Omits each choice that the mandatory licences already satisfy.
pub(crate) fn conjunction(expressions: &[String]) -> Result<String> {
    let (mut terms, mut choices) = (BTreeSet::<String>::new(), Vec::new());
    for text in expressions {
        let invalid = || format!("{text:?} is not an SPDX expression");
        // Older crates write `MIT/Apache-2.0`, which PyPI rejects.
        let canonical = Expression::canonicalize(text).with_context(invalid)?;
        let canonical = canonical.as_deref().unwrap_or(text);
        let expression = Expression::parse(canonical).with_context(invalid)?;
        if canonical.contains(" OR ") {
            choices.push(expression);
        } else {
            terms.extend(expression.requirements().map(|it| it.req.to_string()));
        }
    }
    choices.retain(|choice| !choice.evaluate(|license| terms.contains(&license.to_string())));
    terms.extend(choices.iter().map(|choice| format!("({choice})")));
    Ok(Vec::from_iter(terms).join(" AND "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_conjunction_covers_every_part() -> Result<()> {
        let parts = ["MIT", "MIT/Apache-2.0", "ISC AND MIT", "Zlib/0BSD", "LGPL-2.1-or-later"];
        assert_eq!(
            conjunction(&parts.map(str::to_owned))?,
            "(Zlib OR 0BSD) AND ISC AND LGPL-2.1-or-later AND MIT"
        );
        let parts = ["MIT", "(MIT OR Apache-2.0) AND Unicode-3.0"];
        assert_eq!(
            conjunction(&parts.map(str::to_owned))?,
            "((MIT OR Apache-2.0) AND Unicode-3.0) AND MIT"
        );
        assert!(conjunction(&["see the file".to_owned()]).is_err());
        Ok(())
    }
}
