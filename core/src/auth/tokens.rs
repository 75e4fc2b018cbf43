//! Simple tokens: random letters, and the index of the log entry that issued the token (AUTH-03).
//!
//! Every member stores the token when it applies the entry, and expires it one TTL after its last
//! use on that member. Applying an entry must not read a clock, so a token's TTL starts at the next
//! [`SimpleTokens::tick`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use subtle::ConstantTimeEq;

use crate::limits::MAX_SIMPLE_TOKENS;
use crate::sync::Mutex;

/// The number of random letters in a token.
pub const TOKEN_LETTERS: usize = 16;
const ALPHABET: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// This member's simple tokens, keyed by log index, which is not secret.
#[derive(Default)]
pub struct SimpleTokens {
    tokens: Mutex<BTreeMap<u64, Token>>,
    /// Counters: `changes` for tokens created or dropped, and `uses` for token uses.
    changes: AtomicU64,
    uses: AtomicU64,
}

/// A token in the form in which a host persists it.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct SavedToken {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(string, tag = "2")]
    letters: String,
    #[prost(string, tag = "3")]
    user: String,
    /// The expiry time, in Unix milliseconds.
    #[prost(uint64, tag = "4")]
    expires: u64,
}

struct Token {
    letters: String,
    user: String,
    /// The expiry time on the monotonic clock; `None` until the first tick or use.
    expires: Option<Duration>,
}

/// The result of looking a token up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenLookup {
    /// The token belongs to this user.
    User(String),
    /// This member does not know the token, or it has expired.
    Unknown,
    /// The token refers to a log entry that this member has not applied yet.
    NotYetApplied,
}

impl SimpleTokens {
    /// Generates the letters of a new token. Each call to `random` returns 64 random bits.
    pub fn random_letters(mut random: impl FnMut() -> u64) -> String {
        // The modulo bias of 64 random bits is less than one part in 2^58.
        (0..TOKEN_LETTERS).map(|_| char::from(ALPHABET[(random() % 52) as usize])).collect()
    }

    /// Stores a new token. If there are too many, the oldest one is evicted.
    pub(super) fn create(&self, index: u64, letters: &str, user: &str) -> String {
        let mut tokens = self.tokens.lock();
        if tokens.len() >= MAX_SIMPLE_TOKENS {
            tokens.pop_first();
        }
        let token = Token { letters: letters.to_owned(), user: user.to_owned(), expires: None };
        tokens.insert(index, token);
        self.changes.fetch_add(1, Ordering::Relaxed);
        format!("{letters}.{index}")
    }

    /// Looks up a token's user. Each use extends the token's expiry to `now + ttl`.
    pub fn look_up(&self, token: &str, applied: u64, now: Duration, ttl: Duration) -> TokenLookup {
        let Some((letters, index)) = token.split_once('.') else { return TokenLookup::Unknown };
        let Ok(index) = index.parse() else { return TokenLookup::Unknown };
        let mut tokens = self.tokens.lock();
        let Some(entry) = tokens.get_mut(&index) else {
            return if index > applied { TokenLookup::NotYetApplied } else { TokenLookup::Unknown };
        };
        let expired = entry.expires.is_some_and(|expires| expires <= now);
        let same: bool = entry.letters.as_bytes().ct_eq(letters.as_bytes()).into();
        if expired || !same {
            return TokenLookup::Unknown;
        }
        entry.expires = Some(now.saturating_add(ttl));
        self.uses.fetch_add(1, Ordering::Relaxed);
        TokenLookup::User(entry.user.clone())
    }

    /// Removes expired tokens, and starts the TTL of new ones.
    pub fn tick(&self, now: Duration, ttl: Duration) {
        self.tokens
            .lock()
            .retain(|_, token| *token.expires.get_or_insert(now.saturating_add(ttl)) > now);
    }

    pub(super) fn revoke_user_tokens(&self, user: &str) {
        self.tokens.lock().retain(|_, token| token.user != user);
        self.changes.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn revoke(&self, index: u64) {
        self.tokens.lock().remove(&index);
        self.changes.fetch_add(1, Ordering::Relaxed);
    }

    /// The index of the entry that issued `token`; `None` if it is not a simple token.
    pub(crate) fn index_of(token: &str) -> Option<u64> {
        token.split_once('.')?.1.parse().ok()
    }

    /// Makes all tokens invalid, as their expiry would.
    pub fn clear(&self) {
        self.tokens.lock().clear();
        self.changes.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns two monotonic counters: of tokens created or dropped, and of token uses.
    pub fn change_counters(&self) -> (u64, u64) {
        (self.changes.load(Ordering::Relaxed), self.uses.load(Ordering::Relaxed))
    }

    /// Exports all tokens. `epoch` is the Unix time at which the monotonic clock started, and
    /// `default_expiry` is used for tokens whose TTL has not started.
    pub fn save(&self, epoch: Duration, default_expiry: Duration) -> Vec<SavedToken> {
        let saved = |(index, token): (&u64, &Token)| SavedToken {
            index: *index,
            letters: token.letters.clone(),
            user: token.user.clone(),
            expires: (epoch + token.expires.unwrap_or(default_expiry)).as_millis() as u64,
        };
        self.tokens.lock().iter().map(saved).collect()
    }

    /// Replaces all tokens with those returned by [`SimpleTokens::save`].
    pub fn restore(&self, epoch: Duration, saved: Vec<SavedToken>) {
        let token = |SavedToken { index, letters, user, expires }| {
            let expires = Some(Duration::from_millis(expires).saturating_sub(epoch));
            (index, Token { letters, user, expires })
        };
        *self.tokens.lock() = saved.into_iter().map(token).collect();
    }
}

impl fmt::Debug for SimpleTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} simple tokens", self.tokens.lock().len())
    }
}
