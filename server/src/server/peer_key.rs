//! Creates the cluster's peer key if authentication comes from `--root-password-file` and peers
//! have no certificates, and keeps the transport's copy of it up to date.
//!
//! Every member stores and requires a key that the cluster has, whatever its own flags: one open
//! peer port would give the key away.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::error::Error;
use coracle_core::node::Node;
use coracle_native::directory::Directory;
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::wait_status::{WaitReporter, WaitStatus};
use crate::config::Config;
use crate::platform::{
    HeldKey, KeySource, NativePlatform, PeerAuth, PeerAuthSettings, RootPasswordCheck,
};

/// A copy of the key in the `member` directory, with which a member repairs a corrupt database.
const KEY_FILE: &str = "peer-key";
const KEY_FILE_FORMAT: u32 = 1;
/// How long a new cluster holds back its clients for the key, which needs every member. It usually
/// takes a second.
const REQUIRED_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Serialize, Deserialize)]
struct KeyFile {
    format: u32,
    secret: Vec<u8>,
    is_required: bool,
}

/// Whether every peer must present a certificate. As in etcd, a CA file alone demands one.
fn has_certificates(config: &Config) -> bool {
    let tls = &config.tls.peer;
    (tls.client_cert_auth || !tls.trusted_ca_file.is_empty())
        && config.listen_peer_urls.iter().all(|url| url.secure)
}

/// Whether this member's settings ask for a peer key.
pub(super) fn is_wanted(config: &Config) -> bool {
    config.root_password.is_some() && !has_certificates(config)
}

/// Gives `auth` the credentials that a member has before its node runs.
pub(super) fn load(auth: &PeerAuth, config: &Config, directory: &Directory) {
    let (has_certificates, root_password) =
        (has_certificates(config), config.root_password.clone());
    auth.configure(PeerAuthSettings { has_certificates, root_password });
    // Without a readable copy, the key comes from the database or from a peer.
    let stored = directory.read(KEY_FILE).ok().and_then(|it| serde_json::from_slice(&it).ok());
    if let Some(KeyFile { format: KEY_FILE_FORMAT, secret, is_required }) = stored {
        let key = HeldKey { secret: secret.into(), is_required, source: KeySource::File };
        auth.update_key(|own| *own = Some(key));
    }
}

/// Makes the transport follow the replicated key from now on. Call this before serving peers.
pub(super) fn follow(member: &Arc<Node>, is_wanted: bool, directory: Arc<Directory>) {
    let auth = NativePlatform::from_node(member).peer_auth().clone();
    // Use a weak reference to avoid a cycle: the member owns the transport.
    let weak = Arc::downgrade(member);
    auth.set_password_check(RootPasswordCheck {
        stored_hash: Box::new(move || weak.upgrade()?.authenticator().root_password_hash()),
        hasher: member.platform().password_hasher().expect("the server hashes passwords"),
    });
    let keeper = KeyKeeper { member: member.clone(), auth, directory, is_wanted };
    keeper.adopt_replicated_key();
    tokio::spawn(keeper.run().boxed());
}

/// Waits, for a limited time, until the peer port requires the key.
pub(super) async fn wait_until_required(member: &Node) {
    let auth = NativePlatform::from_node(member).peer_auth();
    let required = async {
        while !auth.key().is_some_and(|key| key.is_required) {
            sleep(POLL_INTERVAL).await;
        }
    };
    // The keeper reports a longer wait.
    _ = timeout(REQUIRED_TIMEOUT, required).await;
}

struct KeyKeeper {
    member: Arc<Node>,
    auth: PeerAuth,
    directory: Arc<Directory>,
    is_wanted: bool,
}

impl KeyKeeper {
    async fn run(self) {
        let (registry, mut stored) = (self.member.peer_key(), None);
        let mut waiting = WaitReporter::new(WaitStatus::default());
        let mut warning = std::pin::pin!(sleep(REQUIRED_TIMEOUT).fuse());
        loop {
            let key = self.adopt_replicated_key();
            if let Some(changed) = key.as_ref().filter(|_| key != stored) {
                if self.store(changed).await.is_err() {
                    return;
                }
                stored = key;
                continue;
            }
            let is_pending = match registry.get() {
                Some(key) => !key.is_required,
                None => {
                    self.is_wanted && self.member.authenticator().root_password_hash().is_some()
                }
            };
            if !is_pending {
                registry.changed().await;
                waiting = WaitReporter::new(WaitStatus::default());
                warning.set(sleep(REQUIRED_TIMEOUT).fuse());
                continue;
            }
            let step = async {
                // A proposal that fails is repeated in the next round.
                _ = match &key {
                    Some(_) => registry.confirm().await,
                    None => registry.create(Bytes::from_owner(rand::random::<[u8; 32]>())).await,
                };
                waiting.back_off().await;
            };
            tokio::select! {
                () = step => {}
                () = registry.changed() => {}
                () = &mut warning => tracing::warn!(
                    remedy = "start and upgrade all members, or remove those that are gone",
                    "the peer port accepts any process until every member has the peer key"
                ),
            }
        }
    }

    /// Passes the key in the node's state to the transport, and returns it.
    fn adopt_replicated_key(&self) -> Option<HeldKey> {
        let replicated = self.member.peer_key().get();
        let is_final = replicated.as_ref().is_some_and(|key| key.is_required);
        let key = replicated.map(|key| HeldKey {
            secret: key.secret,
            // Without authentication there may be no root, and all data is open anyway.
            is_required: key.is_required && self.member.authenticator().auth_enabled(),
            source: KeySource::State,
        });
        self.auth.update_key(|own| {
            // A new member's state is behind the key that a peer has given it.
            if is_final || own.as_ref().is_none_or(|own| own.source != KeySource::Peer) {
                own.clone_from(&key);
            }
        });
        key
    }

    /// Makes `key` durable. Fails only if the member stops.
    async fn store(&self, key: &HeldKey) -> Result<(), Error> {
        self.member.peer_key().flush().await?;
        let (secret, is_required) = (key.secret.to_vec(), key.is_required);
        let content = KeyFile { format: KEY_FILE_FORMAT, secret, is_required };
        let (content, directory) = (serde_json::to_vec(&content), self.directory.clone());
        let write = move || {
            let content = content?;
            match directory.read(KEY_FILE) {
                Ok(former) if former == content => Ok(()),
                _ => directory.replace(KEY_FILE, &content),
            }
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::warn!(%error, "cannot write member/{KEY_FILE}");
        }
        if is_required {
            tracing::info!("peers without certificates must prove the peer key");
        }
        Ok(())
    }
}
