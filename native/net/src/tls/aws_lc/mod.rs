//! Calls AWS-LC, the C library that also does the cryptography for rustls.
//!
//! AWS-LC's safe Rust wrappers lack some features that Go supports, such as 1024-bit RSA keys.

mod signature;
mod time;

use aws_lc_sys as lc;

pub(super) use self::signature::{is_supported, private_key, verify_signature};
pub(super) use self::time::unix_time;

/// An owning pointer to an AWS-LC object, which is freed on drop.
struct OwnedPtr<T> {
    pointer: *mut T,
    free: unsafe extern "C" fn(*mut T),
}

impl<T> OwnedPtr<T> {
    /// Takes ownership of `pointer`; `None` if it is null because the library could not create the
    /// object. Nothing else may own `pointer`, and `free` must be the library's destructor for it.
    fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<OwnedPtr<T>> {
        (!pointer.is_null()).then_some(OwnedPtr { pointer, free })
    }
}

impl<T> Drop for OwnedPtr<T> {
    fn drop(&mut self) {
        // The object is valid, and this is its only owner.
        unsafe { (self.free)(self.pointer) }
    }
}

/// Whether Go supports the public key: RSA of 1024 to 8192 bits, the curves P-256, P-384 and P-521,
/// and Ed25519.
///
/// # Safety
/// `key` must be null or point to a valid key.
unsafe fn is_supported_key(key: *const lc::EVP_PKEY) -> bool {
    if key.is_null() {
        return false;
    }
    // SAFETY: the key is valid; the pointers obtained from it belong to it and are read
    // immediately.
    unsafe {
        match lc::EVP_PKEY_id(key) {
            lc::EVP_PKEY_RSA => (1024..=8192).contains(&lc::EVP_PKEY_bits(key)),
            lc::EVP_PKEY_EC => {
                let group = lc::EC_KEY_get0_group(lc::EVP_PKEY_get0_EC_KEY(key));
                let curves = [lc::NID_X9_62_prime256v1, lc::NID_secp384r1, lc::NID_secp521r1];
                !group.is_null() && curves.contains(&lc::EC_GROUP_get_curve_name(group))
            }
            kind => kind == lc::EVP_PKEY_ED25519,
        }
    }
}
