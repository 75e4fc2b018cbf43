//! Keeps the demo's users logged in while its members crash.
//!
//! As in etcd, a member forgets its tokens when it restarts. So the demo does what etcd's clients
//! do: it keeps the credentials in memory, and authenticates again when a member rejects a token.
//! The members' tokens never leave this process. The browser gets one that only the demo accepts.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_api::console::{LogIn, Route, Token};
use coracle_core::error::{Code, Error};
use coracle_core::sync::Mutex;
use coracle_server::console::site::{RouteError, json};

use super::member_console::{CALL_TIMEOUT, MemberConsole};
use super::{MEMBER_COUNT, random_token};

/// A login expires after this long without a request, which is the default of `--auth-token-ttl`.
const IDLE_TIMEOUT: Duration = Duration::from_mins(5);

/// The current logins, by the browser's token.
#[derive(Default)]
pub(super) struct Logins(Mutex<HashMap<String, Entry>>);

struct Entry {
    login: Arc<Login>,
    used_at: Instant,
}

pub(super) struct Login {
    credentials: LogIn,
    /// The token for each member. An isolated member would not know one that was issued later.
    tokens: [tokio::sync::Mutex<String>; MEMBER_COUNT],
    /// Whether the user lacked the `root` role when a member last responded.
    pub(super) is_restricted: AtomicBool,
}

impl Logins {
    pub(super) async fn log_in(
        &self,
        member: MemberConsole,
        credentials: LogIn,
    ) -> Result<Token, RouteError> {
        let issued = authenticate(member, &credentials).await?;
        let tokens = std::array::repeat(issued).map(tokio::sync::Mutex::new);
        let login = Arc::new(Login { credentials, tokens, is_restricted: true.into() });
        let token = random_token();
        self.0.lock().insert(token.clone(), Entry { login, used_at: Instant::now() });
        Ok(Token { token })
    }

    /// Finds the login of a token, and postpones its expiry.
    pub(super) fn get(&self, token: &str) -> Option<Arc<Login>> {
        let mut entries = self.0.lock();
        entries.retain(|_, entry| entry.used_at.elapsed() < IDLE_TIMEOUT);
        let entry = entries.get_mut(token)?;
        entry.used_at = Instant::now();
        Some(entry.login.clone())
    }

    /// Invalidates a token. Returns whether it was valid.
    pub(super) fn revoke(&self, token: &str) -> bool {
        self.0.lock().remove(token).is_some()
    }
}

impl Login {
    pub(super) fn user(&self) -> &str {
        &self.credentials.name
    }

    /// Sends a request as this user. The error needs a login only if the password is now wrong.
    pub(super) async fn post(
        self: &Arc<Self>,
        member: MemberConsole,
        route: &str,
        body: &[u8],
    ) -> Result<Bytes, RouteError> {
        let token = self.tokens[member.index].lock().await.clone();
        match member.post(route, Some(&token), body).await {
            Err(RouteError(rejection)) if rejection.needs_login => {
                // Hashing the password and waiting for a leader can outlast the request.
                let renewed = tokio::spawn(self.clone().renew(member, token)).await;
                let stopping = |_| RouteError::new(Code::Unavailable, "the demo is stopping");
                member.post(route, Some(&renewed.map_err(stopping)??), body).await
            }
            result => result,
        }
    }

    /// Replaces the token that `member` has rejected, unless another request already has.
    async fn renew(
        self: Arc<Self>,
        member: MemberConsole,
        rejected: String,
    ) -> Result<String, RouteError> {
        let mut token = self.tokens[member.index].lock().await;
        if *token == rejected {
            *token = authenticate(member, &self.credentials).await.map_err(|error| {
                let is_final = error.0.code == Error::AuthFailed.code() as u32;
                if is_final { Error::InvalidAuthToken.into() } else { error }
            })?;
        }
        Ok(token.clone())
    }
}

async fn authenticate(member: MemberConsole, credentials: &LogIn) -> Result<String, RouteError> {
    let body = json(credentials);
    let response = member.within(CALL_TIMEOUT, member.post(LogIn::NAME, None, &body)).await?;
    Ok(member.decode::<LogIn>(&response)?.token)
}
