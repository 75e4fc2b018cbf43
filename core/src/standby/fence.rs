//! A *fence* is a `CORRUPT` alarm at the primary, which makes every member reject writes. etcd
//! accepts any member ID for it, so the ID names the standby and its attempt. A delayed disarm
//! therefore cannot lift a later fence.
//!
//! From its highest bits, the ID has a fixed tag (20 bits), the standby (20), and the attempt (24).

pub use coracle_api::standby::is_fence;
use coracle_api::standby::{FENCE_TAG as TAG, FENCE_TAG_MASK as TAG_MASK};

const ATTEMPT_MASK: u64 = (1 << 24) - 1;

/// A fence of the standby with the ID `standby`.
pub(crate) fn new(standby: u64, random: u64) -> u64 {
    TAG | (standby & !TAG_MASK & !ATTEMPT_MASK) | (random & ATTEMPT_MASK)
}

pub(crate) fn belongs_to(id: u64, standby: u64) -> bool {
    id & !ATTEMPT_MASK == new(standby, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_names_its_standby_and_its_attempt() {
        let (one, other) = (0x1234_5678_9abc_def0, 0x1234_5111_9abc_def0);
        assert_eq!(new(one, 0xffff_0000_0007), 0xfe7c_e678_9a00_0007);
        assert!(is_fence(new(one, 7)) && !is_fence(0x8e9e_05c5_2164_694d));
        assert!(belongs_to(new(one, 7), one) && !belongs_to(new(one, 7), other));
    }
}
