//! Parses certificate timestamps, including pre-1970 ones, which the `der` crate cannot represent.

use std::ffi::c_long;
use std::ptr;

use aws_lc_sys as lc;

use super::OwnedPtr;

/// Converts an encoded `UTCTime` or `GeneralizedTime` to Unix seconds.
pub(in crate::tls) fn unix_time(der: &[u8]) -> Option<i64> {
    let (mut at, length) = (der.as_ptr(), c_long::try_from(der.len()).ok()?);
    // SAFETY: there are `length` bytes at `at`, and the result owns a copy.
    let time = unsafe { lc::d2i_ASN1_TIME(ptr::null_mut(), &mut at, length) };
    let time = OwnedPtr::new(time, lc::ASN1_TIME_free)?;
    let mut seconds = 0;
    // SAFETY: both pointers are valid.
    let status = unsafe { lc::ASN1_TIME_to_posix(time.pointer, &mut seconds) };
    (status == 1).then_some(seconds)
}
