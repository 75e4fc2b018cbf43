//! What a host provides to the core: files, transport, clock, runtime, randomness.
//!
//! The core contains no platform-specific code. Each host (native server, browser worker, Durable
//! Object, simulator) implements these small traits, and the code above them is the same
//! everywhere.

mod blocking;
mod clock;
mod disk;
mod faulty_disk;
pub mod journal;
mod memory_disk;
mod password_hash;
mod primary;
mod runtime;
mod split_mix;

pub use blocking::{run_in_steps, run_on_worker, yield_now};
pub use clock::Clock;
pub use disk::{CORRUPT_FILE_PREFIX, Disk, File, FileIdentity};
pub use faulty_disk::{Fault, FaultyDisk, surviving_ranges};
pub use memory_disk::MemoryDisk;
pub use password_hash::{hash_password, verify_password};
pub use primary::{CallError, Primary, PrimaryCall, PrimaryResponses};
pub use runtime::{Runtime, Sleep};
pub use split_mix::SplitMix64;

mod host;
pub use host::{
    Claims, PasswordHasher, PeerMismatch, PeerTarget, Platform, TokenSigner, Transport,
    TransportError, Worker,
};

pub mod step;

mod url;
pub use url::{PeerUrl, parse_peer_url};
