//! Guesses which flag an unknown variable or key was meant to set.
//!
//! Case and punctuation are ignored. Variables must match more closely than keys, because they are
//! shared with other programs: Kubernetes injects `ETCD_BACKUP_PORT`, and Bitnami's scripts read
//! `ETCD_ROOT_PASSWORD`.

use super::flags;
use super::protection_table::SYNONYMS;
use super::row::Flag;
use super::table::FLAGS;

pub(super) fn flag_of_key(key: &str) -> Option<&'static Flag> {
    nearest("", key).or_else(|| nearest("etcd", key)).or_else(|| with_same_stem(&letters(key)))
}

pub(super) fn flag_of_variable(variable: &str) -> Option<&'static Flag> {
    let name = letters(variable);
    let has_prefix = |prefix: &&str| {
        name.get(..prefix.len()).is_some_and(|start| strsim::osa_distance(prefix, start) <= 2)
    };
    ["etcd", "coracle"].into_iter().filter(has_prefix).find_map(|prefix| {
        nearest(prefix, variable).or_else(|| {
            let name = name.strip_prefix(prefix).filter(|name| stem(name) != *name)?;
            with_same_stem(name).filter(|flag| flag.is_coracle_only)
        })
    })
}

/// The number of typos that turn `prefix` and `name` into `written`, if `written` is still
/// recognisable.
pub(super) fn typos(prefix: &str, name: &str, written: &str) -> Option<usize> {
    let (name, written) = (letters(name), letters(written));
    let max = match name.len() {
        ..=3 => 0,
        4..=9 => 1,
        _ => 2,
    };
    // Comparing the lengths is cheap, and bounds the work for a long key.
    ((prefix.len() + name.len()).abs_diff(written.len()) <= max)
        .then(|| strsim::osa_distance(&format!("{prefix}{name}"), &written))
        .filter(|distance| *distance <= max)
}

fn nearest(prefix: &str, written: &str) -> Option<&'static Flag> {
    let own = FLAGS.iter().map(|flag| (flag.name, flag.name));
    let names = own.chain(SYNONYMS.iter().map(|synonym| (synonym.name, synonym.flag)));
    let near = names.filter_map(|(name, flag)| Some((typos(prefix, name, written)?, flag)));
    flags::find(near.min_by_key(|(distance, _)| *distance)?.1)
}

/// The flag whose name differs from `written` only in a final "file" or "path".
fn with_same_stem(written: &str) -> Option<&'static Flag> {
    FLAGS.iter().find(|flag| stem(&letters(flag.name)) == stem(written))
}

fn stem(name: &str) -> &str {
    name.strip_suffix("file").or(name.strip_suffix("path")).unwrap_or(name)
}

fn letters(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|it| it.to_ascii_lowercase()).collect()
}
