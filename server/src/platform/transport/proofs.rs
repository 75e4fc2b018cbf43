//! The cryptography of [peer authentication](super::peer_auth).
//!
//! Every proof and encryption key is an HMAC-SHA256 of its purpose, the IDs and both nonces. It is
//! thus valid on one connection, in one direction, and between the members that the Hellos name.

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::{constant_time, hmac};
use bytes::Bytes;
use coracle_core::api::coraclepb::Hello;

/// A dialled process chooses the cost. This one takes some 20 s, more than any login may.
const MAX_BCRYPT_COST: u8 = 18;
/// The length of the digest at the end of a bcrypt hash, which alone is secret.
const BCRYPT_DIGEST_BYTES: usize = 31;

#[derive(Clone, Copy)]
pub(super) enum Purpose {
    AcceptorProof,
    DiallerProof,
    SealedPassword,
    SealedKey,
}

/// What identifies one connection.
pub(super) struct Transcript(Vec<u8>);

impl Transcript {
    pub(super) fn new(dialler: &Hello, acceptor: &Hello) -> Transcript {
        let nonce_bytes = dialler.nonce.len() as u64;
        let numbers = [dialler.cluster_id, dialler.from, dialler.to, acceptor.from, nonce_bytes];
        let numbers = numbers.map(u64::to_be_bytes);
        Transcript([numbers.as_flattened(), &dialler.nonce, &acceptor.nonce].concat())
    }

    pub(super) fn prove(&self, secret: &[u8], purpose: Purpose) -> Bytes {
        let message = [&[purpose as u8], &self.0[..]].concat();
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), &message);
        Bytes::copy_from_slice(tag.as_ref())
    }

    pub(super) fn verify(&self, secret: &[u8], purpose: Purpose, proof: &[u8]) -> bool {
        constant_time::verify_slices_are_equal(&self.prove(secret, purpose), proof).is_ok()
    }

    pub(super) fn seal(&self, hash: &PasswordHash, purpose: Purpose, plain: &[u8]) -> Bytes {
        let mut sealed = plain.to_vec();
        let cipher = self.cipher(hash, purpose);
        let sealing = cipher.seal_in_place_append_tag(only_nonce(), Aad::empty(), &mut sealed);
        sealing.expect("a password or key is far below the cipher's limit");
        sealed.into()
    }

    pub(super) fn open(&self, hash: &PasswordHash, purpose: Purpose, data: &[u8]) -> Option<Bytes> {
        let (mut data, cipher) = (data.to_vec(), self.cipher(hash, purpose));
        let plain = cipher.open_in_place(only_nonce(), Aad::empty(), &mut data).ok()?;
        Some(Bytes::copy_from_slice(plain))
    }

    fn cipher(&self, hash: &PasswordHash, purpose: Purpose) -> LessSafeKey {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &self.prove(hash.digest(), purpose));
        LessSafeKey::new(key.expect("an HMAC-SHA256 has the length of a key"))
    }
}

/// Each key encrypts a single message, so the nonce may be constant.
fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

/// A well-formed bcrypt hash of root's password.
pub(super) struct PasswordHash {
    pub(super) text: Bytes,
    parts: bcrypt::HashParts,
}

impl PasswordHash {
    pub(super) fn parse(text: Bytes) -> Option<PasswordHash> {
        Some(PasswordHash { parts: str::from_utf8(&text).ok()?.parse().ok()?, text })
    }

    /// Hashes `password` with the [salt](Self::salt) of another hash. This is slow on purpose.
    pub(super) fn derive(password: &str, salt: &[u8]) -> Option<PasswordHash> {
        let (&cost, salt) = salt.split_first().filter(|(cost, _)| **cost <= MAX_BCRYPT_COST)?;
        let parts = bcrypt::hash_with_salt(password, cost.into(), salt.try_into().ok()?).ok()?;
        Some(PasswordHash { text: parts.to_string().into(), parts })
    }

    /// The cost in one byte, and the salt.
    pub(super) fn salt(&self) -> Bytes {
        [&[self.parts.get_cost() as u8], &self.parts.get_salt_raw()[..]].concat().into()
    }

    fn digest(&self) -> &[u8] {
        &self.text[self.text.len() - BCRYPT_DIGEST_BYTES..]
    }
}
