//! The keys and values of objects; they are the same in each run and for both systems.

use bytes::Bytes;
use coracle_api::etcdserverpb::RangeRequest;
use rand::rngs::StdRng;
use rand::seq::index;
use rand::{RngExt, SeedableRng};

/// The prefix of all objects.
pub(super) const PODS: &str = "/registry/pods/";
/// The largest object is ten times as large.
const SMALLEST: f64 = 2_000.0;
/// Values are slices of this many random bytes, so that making one copies nothing.
const POOL: usize = 4 << 20;
const NAMESPACES: usize = 200;

/// The key of an object. Consecutive numbers give keys that are far apart.
pub(super) fn pod(number: usize) -> Bytes {
    // Multiplying by an odd number maps different 32-bit numbers to different ones.
    let name = (number as u32).wrapping_mul(0x9e37_79b1);
    format!("{PODS}team-{:03}/web-{name:08x}", number * 119 % NAMESPACES).into()
}

/// The range of all keys below a prefix that ends with a slash.
pub(super) fn below(prefix: &str) -> RangeRequest {
    // `0` is the byte after the slash.
    let end = format!("{}0", prefix.trim_end_matches('/'));
    RangeRequest { key: prefix.to_owned().into(), range_end: end.into(), ..Default::default() }
}

/// How many objects have values of about this many bytes together.
pub(super) fn count_for(bytes: f64) -> usize {
    let mean = SMALLEST * 9.0 / std::f64::consts::LN_10;
    (bytes / mean).ceil() as usize
}

/// Makes values and chooses objects, from a fixed seed.
pub(super) struct Generator {
    random: StdRng,
    pool: Bytes,
}

impl Generator {
    pub(super) fn new() -> Generator {
        let mut random = StdRng::seed_from_u64(1);
        let mut pool = vec![0; POOL];
        random.fill(pool.as_mut_slice());
        Generator { random, pool: pool.into() }
    }

    /// A value of this size, or else of 2 to 20 kB, spread evenly on a logarithmic scale.
    pub(super) fn value(&mut self, size: Option<usize>) -> Bytes {
        let size = size.unwrap_or_else(|| (SMALLEST * 10f64.powf(self.random.random())) as usize);
        let from = self.random.random_range(0..POOL - size);
        self.pool.slice(from..from + size)
    }

    /// The keys of `count` different objects among the first `objects`.
    pub(super) fn choose(&mut self, count: usize, objects: usize) -> Vec<Bytes> {
        index::sample(&mut self.random, objects, count).into_iter().map(pod).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn keys_differ_and_are_in_the_listed_range() {
        let keys: BTreeSet<Bytes> = (0..10_000).map(pod).collect();
        let all = below(PODS);
        assert_eq!(keys.range(all.key..all.range_end).count(), 10_000);
    }

    #[test]
    fn the_values_of_so_many_objects_have_the_wanted_size() {
        let mut generator = Generator::new();
        let sizes: Vec<usize> = (0..count_for(1e8)).map(|_| generator.value(None).len()).collect();
        assert!(sizes.iter().all(|size| (2_000..=20_000).contains(size)));
        assert!((98_000_000..102_000_000).contains(&sizes.iter().sum::<usize>()));
    }
}
