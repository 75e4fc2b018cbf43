//! Which releases of Coracle this one interoperates with.

/// The previous release. Rolling upgrades and rollbacks work only between consecutive releases, so
/// members reject peers that are older than this.
pub const OLDEST_SUPPORTED: &str = "0.7.0";

/// Whether `release` is [`OLDEST_SUPPORTED`] or newer. A suffix, as in `0.7.0+23eddb99`, is
/// ignored. Anything that is not a version is unsupported.
pub fn is_supported(release: &str) -> bool {
    parse(release) >= parse(OLDEST_SUPPORTED)
}

fn parse(release: &str) -> Option<[u64; 3]> {
    let numbers = release.split(['+', '-']).next()?.split('.').map(|number| number.parse().ok());
    numbers.collect::<Option<Vec<u64>>>()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        let own = env!("CARGO_PKG_VERSION");
        for release in [own, "0.7.0", "0.7.0+23eddb99", "0.8.0-rc.1", "0.10.0", "1.0.0"] {
            assert!(is_supported(release), "{release}");
        }
        for release in ["", "0.1.0", "0.6.0+69dfca8d", "0.6.10", "0.7", "0.7.0.1", "latest"] {
            assert!(!is_supported(release), "{release}");
        }
    }
}
