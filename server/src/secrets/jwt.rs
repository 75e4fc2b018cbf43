//! JSON web tokens (`--auth-token jwt,…`), which members need not store.
//!
//! The claims are etcd's: `username`, `revision` (the auth revision when it was signed) and `exp`.
//! Key-value requests reject a token of an earlier revision, and the client logs in again. Other
//! programs that have the key may also sign tokens. As in etcd, a token without `exp` does not
//! expire.
//!
//! The crate `jsonwebtoken` is not used, because it lacks ES512, which etcd accepts.

mod keys;

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use coracle_core::error::{Code, Error};
use coracle_core::platform::{Claims, TokenSigner};
use serde::{Deserialize, Deserializer, Serialize};

use self::keys::{SignMethod, SigningKey, VerifyingKey};
use crate::config::JwtConfig;

/// Signs with a private key or a secret, and verifies with the matching public key.
pub(super) struct JwtSigner {
    method: &'static SignMethod,
    /// The signing key. Without one, the member can only verify tokens that were issued elsewhere.
    signing_key: Option<SigningKey>,
    verifying_key: VerifyingKey,
    ttl: Duration,
}

#[derive(Serialize, Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    typ: String,
    /// Extensions that the receiver must understand. None are supported.
    #[serde(skip_serializing)]
    crit: Option<serde_json::Value>,
}

/// The claims of a token, which another program may have issued. They are validated as etcd does
/// with Go's library: numbers may have fractions; a time that is 0 or missing is ignored, and so
/// are `aud`, `iat` and all other claims.
#[derive(Deserialize)]
struct TokenClaims {
    username: String,
    revision: f64,
    #[serde(default, deserialize_with = "number")]
    exp: Option<f64>,
    #[serde(default, deserialize_with = "number")]
    nbf: Option<f64>,
}

/// Reads a number. `null` is an error.
fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    f64::deserialize(deserializer).map(Some)
}

impl TokenClaims {
    /// Whether the token is valid at `now`, in seconds since the Unix epoch.
    fn is_valid_at(&self, now: f64) -> bool {
        let time = |claim: Option<f64>| claim.filter(|time| *time != 0.0).map(f64::trunc);
        time(self.exp).is_none_or(|end| now < end)
            && time(self.nbf).is_none_or(|begin| now >= begin)
    }
}

impl JwtSigner {
    /// Reads the key files. The error is a message for the operator.
    pub(super) fn from_config(config: &JwtConfig) -> Result<JwtSigner, String> {
        let method = SignMethod::find(&config.sign_method).ok_or_else(|| {
            format!(
                "--auth-token: sign-method {:?} is not known; choose {}",
                config.sign_method,
                SignMethod::names()
            )
        })?;
        let read = |path: &Option<String>| {
            path.as_ref().map(|path| {
                let bytes = fs::read(path);
                bytes.map_err(|error| format!("--auth-token: cannot read {path}: {error}"))
            })
        };
        let private = read(&config.priv_key).transpose()?;
        let public = read(&config.pub_key).transpose()?;
        let invalid_key = |what: &str| {
            let what = format!("the {what} is not a PEM-encoded key for {}", config.sign_method);
            format!("--auth-token: {what}")
        };
        if method.is_symmetric() {
            // The HMAC secret must come from `priv-key`; `pub-key` is not accepted.
            let secret = private.as_ref().filter(|secret| !secret.is_empty());
            let keys = secret.and_then(|secret| method.symmetric_keys(secret));
            let (sign, verifying_key) = keys.ok_or_else(|| {
                "--auth-token: missing key data: priv-key must name the file with the secret"
                    .to_owned()
            })?;
            return Ok(JwtSigner {
                method,
                signing_key: Some(sign),
                verifying_key,
                ttl: config.ttl,
            });
        }
        let sign =
            private.map(|pem| method.signing_key(&pem).ok_or_else(|| invalid_key("priv-key")));
        let signing_key = sign.transpose()?;
        let verifying_key = match (public, &signing_key) {
            (Some(pem), _) => method.verifying_key(&pem).ok_or_else(|| invalid_key("pub-key"))?,
            // The private key contains the public one.
            (None, Some(sign)) => sign.public_key().ok_or_else(|| invalid_key("priv-key"))?,
            (None, None) => {
                let text = "--auth-token: missing key data: specify pub-key, priv-key or both";
                return Err(text.to_owned());
            }
        };
        let signer = JwtSigner { method, signing_key, verifying_key, ttl: config.ttl };
        signer.check_key_pair()?;
        Ok(signer)
    }

    /// Checks that the two keys match, so that a mistake is reported at startup rather than at the
    /// first login.
    fn check_key_pair(&self) -> Result<(), String> {
        if self.signing_key.is_none() {
            return Ok(());
        }
        let token = self.sign("nobody", 0).map_err(|error| format!("--auth-token: {error}"))?;
        let (message, signature) = token.rsplit_once('.').unwrap_or_default();
        self.has_valid_signature(message, signature)
            .ok_or_else(|| "--auth-token: priv-key and pub-key do not match".to_owned())
    }

    fn has_valid_signature(&self, message: &str, signature: &str) -> bool {
        let signature = URL_SAFE_NO_PAD.decode(signature);
        signature.is_ok_and(|signature| self.verifying_key.verify(message.as_bytes(), &signature))
    }
}

impl TokenSigner for JwtSigner {
    fn sign(&self, user: &str, revision: u64) -> Result<String, Error> {
        let Some(key) = &self.signing_key else {
            let text = "auth: token signing attempted with verify-only key";
            return Err(Error::Other(Code::Unknown, text.to_owned()));
        };
        let header = Header { alg: self.method.name.to_owned(), typ: "JWT".to_owned(), crit: None };
        let body = serde_json::json!({
            "username": user,
            "revision": revision,
            "exp": (since_epoch() + self.ttl).as_secs(),
        });
        let failed = |why: &str| {
            Error::Other(Code::Internal, format!("auth: signing a token failed: {why}"))
        };
        let header = serde_json::to_vec(&header).map_err(|error| failed(&error.to_string()))?;
        let message =
            [header, body.to_string().into_bytes()].map(|part| URL_SAFE_NO_PAD.encode(part));
        let message = message.join(".");
        let signature =
            key.sign(message.as_bytes()).ok_or_else(|| failed("the key could not sign"))?;
        Ok(format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }

    fn verify(&self, token: &str) -> Option<Claims> {
        let (message, signature) = token.rsplit_once('.')?;
        let (header, body) = message.split_once('.')?;
        let header: Header = from_base64(header)?;
        // Only the configured method is accepted: a token that names another one may be forged.
        if header.alg != self.method.name || header.crit.is_some() {
            return None;
        }
        if !self.has_valid_signature(message, signature) {
            return None;
        }
        let body: TokenClaims = from_base64(body)?;
        let valid = body.is_valid_at(since_epoch().as_secs_f64()) && body.revision >= 0.0;
        valid.then_some(Claims { user: body.username, revision: body.revision as u64 })
    }
}

fn from_base64<T: for<'a> Deserialize<'a>>(text: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests;
