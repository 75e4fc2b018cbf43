//! Authenticates peers that have no certificates, by the cluster's random peer key.
//!
//! ```text
//! dialler    Hello(nonce)                                 [sealed password]  proof
//! acceptor   Hello(nonce, proof, requires_key, salt)      [sealed key]
//! ```
//!
//! Both sides prove the key, because a leader sends its data to whatever it has dialled. A member
//! without the key obtains it from a listed peer, in exchange for root's password. Both travel
//! encrypted with the password's bcrypt hash, so an impostor at a peer's address reads neither. The
//! hash alone, as in a backup, is not accepted.
//!
//! Later frames are not authenticated: only TLS protects against an attacker on the network path.
//! Connections are checked only when they open. A process that connected before the key was
//! required could read the key itself.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_core::api::coraclepb::peer_credential::Kind;
use coracle_core::api::coraclepb::{Hello, PeerCredential};
use coracle_core::platform::PasswordHasher;
use coracle_core::sync::Mutex;

use super::frame::{self, FrameKind, FrameReader, MAX_HELLO_BYTES};
use super::proofs::{PasswordHash, Purpose, Transcript};
use crate::config::PasswordFile;
use crate::system::socket::Socket;

/// The delay before a rejected password is tried again. Each attempt costs both sides a bcrypt.
const PASSWORD_RETRY_DELAY: Duration = Duration::from_secs(3);

const NO_PASSWORD: &str = "the peer port needs a credential: start this member with root's \
    current password in --root-password-file";
const WRONG_PASSWORD: &str = "the peer port needs a credential, and rejects the password in \
    --root-password-file: put root's current password there";
const PEER_HAS_NO_KEY: &str = "the peer has not proved that it belongs to this cluster: start it \
    with root's current password in --root-password-file";
const OTHER_KEY: &str = "the peer has another peer key, so its data is from another cluster with \
    the same ID: check both members' --data-dir";

/// The key that this process holds.
#[derive(Clone, PartialEq)]
pub(crate) struct HeldKey {
    pub(crate) secret: Bytes,
    pub(crate) is_required: bool,
    pub(crate) source: KeySource,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum KeySource {
    /// The member's copy on disk, which outlives a corrupt database.
    File,
    /// A peer, in exchange for root's password.
    Peer,
    /// The running node's replicated state. Such a key is never exchanged for a peer's.
    State,
}

/// A member's own settings for peer authentication.
pub(crate) struct PeerAuthSettings {
    /// Whether every peer port demands a certificate, which is then the credential.
    pub(crate) has_certificates: bool,
    pub(crate) root_password: Option<PasswordFile>,
}

/// Checks the password of a peer that asks for the key.
pub(crate) struct RootPasswordCheck {
    pub(crate) stored_hash: Box<dyn Fn() -> Option<Bytes> + Send + Sync>,
    pub(crate) hasher: Arc<dyn PasswordHasher>,
}

/// The credentials of one member, shared by its dialling and its accepting side.
#[derive(Clone, Default)]
pub(crate) struct PeerAuth(Arc<AuthState>);

#[derive(Default)]
struct AuthState {
    key: Mutex<Option<HeldKey>>,
    settings: OnceLock<PeerAuthSettings>,
    password_check: OnceLock<RootPasswordCheck>,
    password_rejected_at: Mutex<Option<Instant>>,
}

/// One end of a connection after the Hellos.
pub(super) struct Handshake<'a> {
    pub(super) socket: &'a Socket,
    pub(super) reader: &'a mut FrameReader,
    pub(super) ours: &'a Hello,
    pub(super) theirs: &'a Hello,
}

impl PeerAuth {
    /// Only the first call has an effect.
    pub(crate) fn configure(&self, settings: PeerAuthSettings) {
        self.0.settings.get_or_init(|| settings);
    }

    /// Only the first call has an effect. Until then, this member does not hand out the key.
    pub(crate) fn set_password_check(&self, check: RootPasswordCheck) {
        self.0.password_check.get_or_init(|| check);
    }

    pub(crate) fn key(&self) -> Option<HeldKey> {
        self.0.key.lock().clone()
    }

    /// Changes the key atomically.
    pub(crate) fn update_key(&self, update: impl FnOnce(&mut Option<HeldKey>)) {
        update(&mut self.0.key.lock());
    }

    /// Completes the Hello for a new outgoing connection.
    pub(super) fn challenge(&self, hello: Hello) -> Hello {
        let has_certificates = self.0.settings.get().is_some_and(|it| it.has_certificates);
        let requires_key = !has_certificates && self.key().is_some_and(|key| key.is_required);
        Hello { nonce: Bytes::from_owner(rand::random::<[u8; 16]>()), requires_key, ..hello }
    }

    /// Completes the Hello that replies to `theirs`.
    pub(super) fn respond(&self, hello: Hello, theirs: &Hello) -> Hello {
        let mut ours = self.challenge(hello);
        if let Some(key) = self.key() {
            ours.proof = Transcript::new(theirs, &ours).prove(&key.secret, Purpose::AcceptorProof);
        }
        if ours.requires_key {
            ours.password_salt = self.root_hash().map(|hash| hash.salt()).unwrap_or_default();
        }
        ours
    }

    /// The dialling side. Fails with `PermissionDenied` if either side lacks a required key.
    pub(super) async fn authenticate(&self, mut handshake: Handshake<'_>) -> io::Result<()> {
        let Handshake { ours, theirs, .. } = handshake;
        if !is_between_members(ours) || !(ours.requires_key || theirs.requires_key) {
            return Ok(());
        }
        let transcript = Transcript::new(ours, theirs);
        let is_proved = |key: &[u8]| transcript.verify(key, Purpose::AcceptorProof, &theirs.proof);
        let secret = match self.key() {
            Some(key) if is_proved(&key.secret) => key.secret,
            _ if theirs.proof.is_empty() => return Err(denied(PEER_HAS_NO_KEY)),
            Some(HeldKey { source: KeySource::State, .. }) => return Err(denied(OTHER_KEY)),
            _ if !theirs.requires_key => return Err(denied(OTHER_KEY)),
            _ => {
                let secret = self.request_key(&mut handshake, &transcript).await?;
                let key = HeldKey { secret, is_required: true, source: KeySource::Peer };
                let is_from_state = |own: &HeldKey| own.source == KeySource::State;
                self.update_key(|own| {
                    *own = own.take().filter(is_from_state).or(Some(key.clone()))
                });
                key.secret
            }
        };
        if theirs.requires_key {
            handshake.send(Some(Kind::Proof(transcript.prove(&secret, Purpose::DiallerProof))));
        }
        Ok(())
    }

    async fn request_key(
        &self,
        handshake: &mut Handshake<'_>,
        transcript: &Transcript,
    ) -> io::Result<Bytes> {
        let file = self.0.settings.get().and_then(|settings| settings.root_password.clone());
        let file = file.ok_or_else(|| denied(NO_PASSWORD))?;
        if self.0.password_rejected_at.lock().is_some_and(|at| at.elapsed() < PASSWORD_RETRY_DELAY)
        {
            return Err(denied(WRONG_PASSWORD));
        }
        let salt = handshake.theirs.password_salt.clone();
        let derive = move || {
            let password = file.current();
            Some((PasswordHash::derive(&password, &salt)?, password))
        };
        let Some((hash, password)) = tokio::task::spawn_blocking(derive).await? else {
            return Err(denied("the peer needs a credential, but cannot check root's password"));
        };
        let sealed = transcript.seal(&hash, Purpose::SealedPassword, password.as_bytes());
        handshake.send(Some(Kind::SealedPassword(sealed)));
        let secret = match handshake.receive().await? {
            Some(Kind::SealedKey(sealed)) => transcript.open(&hash, Purpose::SealedKey, &sealed),
            _ => None,
        };
        secret.ok_or_else(|| {
            *self.0.password_rejected_at.lock() = Some(Instant::now());
            denied(WRONG_PASSWORD)
        })
    }

    /// The accepting side, if it requires the key. Fails with `PermissionDenied` unless the peer
    /// proves it.
    pub(super) async fn admit(&self, mut handshake: Handshake<'_>) -> io::Result<()> {
        let transcript = Transcript::new(handshake.theirs, handshake.ours);
        let key = self.key().ok_or(io::ErrorKind::ConnectionAborted)?.secret;
        let mut credential = handshake.receive().await?;
        if let Some(Kind::SealedPassword(sealed)) = &credential {
            let Some(hash) = self.check_password(&transcript, sealed).await? else {
                handshake.send(None);
                handshake.socket.drained().await?;
                return Err(denied("the peer has sent a wrong root password"));
            };
            handshake.send(Some(Kind::SealedKey(transcript.seal(&hash, Purpose::SealedKey, &key))));
            credential = handshake.receive().await?;
        }
        match credential {
            Some(Kind::Proof(it)) if transcript.verify(&key, Purpose::DiallerProof, &it) => Ok(()),
            _ => Err(denied(PEER_HAS_NO_KEY)),
        }
    }

    /// Returns the stored hash if `sealed` holds root's password.
    async fn check_password(
        &self,
        transcript: &Transcript,
        sealed: &[u8],
    ) -> io::Result<Option<PasswordHash>> {
        let (Some(check), Some(hash)) = (self.0.password_check.get(), self.root_hash()) else {
            return Ok(None);
        };
        // Run bcrypt even if the seal is wrong, so that guessing is as slow as at the client port.
        let opened = transcript.open(&hash, Purpose::SealedPassword, sealed);
        let stored = opened.is_some().then(|| hash.text.clone());
        let password = String::from_utf8_lossy(&opened.unwrap_or_default()).into_owned();
        let is_right = check.hasher.verify(password, stored).await.map_err(io::Error::other)?;
        Ok(is_right.then_some(hash))
    }

    fn root_hash(&self) -> Option<PasswordHash> {
        PasswordHash::parse((self.0.password_check.get()?.stored_hash)()?)
    }
}

impl Handshake<'_> {
    fn send(&self, kind: Option<Kind>) {
        let frame = frame::encode(0, FrameKind::Hello, &PeerCredential { kind });
        self.socket.push(&frame.unwrap_or_default());
    }

    async fn receive(&mut self) -> io::Result<Option<Kind>> {
        let frame = self.reader.next(&mut self.socket.io(Bytes::new()), MAX_HELLO_BYTES).await?;
        match frame.kind {
            FrameKind::Hello => Ok(frame::decode::<PeerCredential>(frame.payload)?.kind),
            _ => Err(denied(PEER_HAS_NO_KEY)),
        }
    }
}

/// Whether a dialler's Hello names both ends. Only then is the key proved: an impostor could relay
/// any other Hello to a member of its choice, and take over the connection.
pub(super) fn is_between_members(dialler: &Hello) -> bool {
    dialler.cluster_id != 0 && dialler.to != 0
}

fn denied(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}
