//! The keys and values of objects; they are the same in each run and for both systems.

use bytes::Bytes;
use coracle_api::etcdserverpb::RangeRequest;
use rand::rngs::StdRng;
use rand::seq::index;
use rand::{RngExt, SeedableRng};

/// The prefix of all objects.
pub(crate) const PODS_PREFIX: &str = "/registry/pods/";
/// The size of the smallest object. The largest is ten times as large.
const MIN_OBJECT_BYTES: f64 = 2_000.0;
/// Values are slices of this many random bytes, so that generating one copies nothing.
const POOL_BYTES: usize = 4 << 20;
const NAMESPACES: usize = 200;

/// The key of an object. Consecutive numbers give keys that are far apart.
pub(crate) fn pod_key(number: usize) -> Bytes {
    // Multiplying by an odd number is a bijection on 32-bit integers, so the keys stay distinct.
    let name = (number as u32).wrapping_mul(0x9e37_79b1);
    format!("{PODS_PREFIX}team-{:03}/web-{name:08x}", number * 119 % NAMESPACES).into()
}

/// The range of all keys with a prefix that ends with a slash.
pub(crate) fn prefix_range(prefix: &str) -> RangeRequest {
    // `0` is the byte after the slash.
    let end = format!("{}0", prefix.trim_end_matches('/'));
    RangeRequest { key: prefix.to_owned().into(), range_end: end.into(), ..Default::default() }
}

/// The number of objects whose values total about `bytes`.
pub(crate) fn object_count_for(bytes: f64) -> usize {
    let mean = MIN_OBJECT_BYTES * 9.0 / std::f64::consts::LN_10;
    (bytes / mean).ceil() as usize
}

/// Generates values and chooses objects, from a fixed seed.
pub(crate) struct Generator {
    random: StdRng,
    pool: Bytes,
}

impl Generator {
    pub(crate) fn new() -> Generator {
        let mut random = StdRng::seed_from_u64(1);
        let mut pool = vec![0; POOL_BYTES];
        random.fill(pool.as_mut_slice());
        Generator { random, pool: pool.into() }
    }

    /// A value of this size, or else of 2 to 20 kB, log-uniformly distributed.
    pub(crate) fn value(&mut self, size: Option<usize>) -> Bytes {
        let size =
            size.unwrap_or_else(|| (MIN_OBJECT_BYTES * 10f64.powf(self.random.random())) as usize);
        let from = self.random.random_range(0..POOL_BYTES - size);
        self.pool.slice(from..from + size)
    }

    /// The keys of `count` different objects among the first `objects`.
    pub(crate) fn choose(&mut self, count: usize, objects: usize) -> Vec<Bytes> {
        index::sample(&mut self.random, objects, count).into_iter().map(pod_key).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn keys_are_distinct_and_within_the_prefix() {
        let keys: BTreeSet<Bytes> = (0..10_000).map(pod_key).collect();
        let all = prefix_range(PODS_PREFIX);
        assert_eq!(keys.range(all.key..all.range_end).count(), 10_000);
    }

    #[test]
    fn the_computed_object_count_gives_the_requested_total_size() {
        let mut generator = Generator::new();
        let sizes: Vec<usize> =
            (0..object_count_for(1e8)).map(|_| generator.value(None).len()).collect();
        assert!(sizes.iter().all(|size| (2_000..=20_000).contains(size)));
        assert!((98_000_000..102_000_000).contains(&sizes.iter().sum::<usize>()));
    }
}
