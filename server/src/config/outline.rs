//! The flags as data, for manual pages and completions.

use coracle_ctl::{FlagOutline, Outline};

use super::row::{FlagEffect, HelpSection};
use super::table::FLAGS;

/// `coracle serve` with the flags that its help lists.
pub fn outline() -> Outline {
    let shown = FLAGS.iter().filter(|flag| {
        flag.section != HelpSection::Hidden
            && matches!(flag.effect, FlagEffect::Supported | FlagEffect::Gate(_))
    });
    Outline {
        name: "serve",
        short: "Runs a cluster member",
        long: "Runs a cluster member. Each flag --a-b can also be set as the environment variable \
               ETCD_A_B, or as the key a-b in the --config-file.",
        flags: shown
            .map(|flag| FlagOutline {
                name: flag.name,
                help: flag.help,
                default: flag.default,
                takes_value: !flag.is_bool(),
                ..FlagOutline::default()
            })
            .collect(),
        ..Outline::default()
    }
}
