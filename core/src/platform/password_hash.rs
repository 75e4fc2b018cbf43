//! Password hashes in etcd's format (bcrypt), for hosts that hash passwords themselves.

use crate::error::{Code, Error};

/// Hashes a password. `cost` is the binary logarithm of the rounds, and `salt` must be random.
///
/// # Errors
/// Fails if `cost` is outside the range 4 to 31.
pub fn hash_password(password: &str, cost: u32, salt: [u8; 16]) -> Result<String, Error> {
    match bcrypt::hash_with_salt(password, cost, salt) {
        // Use bcrypt version 2a, as Go does, so that etcd can read the hash.
        Ok(parts) => Ok(parts.format_for_version(bcrypt::Version::TwoA)),
        Err(error) => Err(Error::Other(Code::Internal, format!("bcrypt: {error}"))),
    }
}

/// Whether a password matches a stored value. An imported user may have an invalid value, which
/// matches no password.
pub fn verify_password(password: &str, stored: &[u8]) -> bool {
    let stored = std::str::from_utf8(stored).unwrap_or_default();
    bcrypt::verify(password, stored).unwrap_or(false)
}
