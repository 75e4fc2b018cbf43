//! Logs why a member did not start: what is wrong, where, and what to do about it.

use std::io::ErrorKind;
use std::path::Path;

use coracle_core::error::Fatal;
use coracle_core::node::StartError;
use coracle_native::logging::FATAL;
use coracle_tools::utl::recovery_advice;

use super::ServeError;

/// Logs why a member with the data directory `data_dir` did not start.
pub fn report(error: &anyhow::Error, data_dir: &Path) {
    let failure = error.downcast_ref::<ServeError>();
    let remedy = match failure {
        Some(ServeError::Node(StartError::Storage(Fatal::Corrupt { .. } | Fatal::Backend(_)))) => {
            Some(recovery_advice(data_dir))
        }
        failure => failure.and_then(remedy).map(str::to_owned),
    };
    let data_dir = data_dir.display();
    let error = format_with_causes(error);
    match failure {
        Some(ServeError::Discovery(_)) => {
            tracing::error!(target: FATAL, error, remedy, %data_dir, "discovery failed");
        }
        _ => tracing::error!(target: FATAL, error, remedy, %data_dir, "failed to start etcd"),
    }
}

/// The error with its causes. Causes that are already part of the text are not repeated.
fn format_with_causes(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// The suggested fix for `error`; `None` if there is none, or if the error's message includes it.
fn remedy(error: &ServeError) -> Option<&'static str> {
    let dir_remedy = |kind| match kind {
        ErrorKind::WouldBlock => Some(
            "stop the process that is using the directory, or choose another one with --data-dir",
        ),
        ErrorKind::PermissionDenied => Some(
            "give the user that runs this program ownership of the directory and its contents \
             (chown -R), or choose another one with --data-dir",
        ),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            Some("free up space on the data directory's disk")
        }
        ErrorKind::ReadOnlyFilesystem => {
            Some("mount the data directory's disk read-write, or choose another --data-dir")
        }
        ErrorKind::NotADirectory | ErrorKind::AlreadyExists => {
            Some("remove the file that is in the directory's place, or choose another --data-dir")
        }
        _ => None,
    };
    match error {
        ServeError::DataDir { cause, .. } => dir_remedy(cause.kind()),
        ServeError::Node(StartError::Storage(Fatal::Io { source, .. })) => {
            dir_remedy(source.kind())
        }
        ServeError::Listen { cause, .. } => match cause.kind() {
            ErrorKind::AddrInUse => {
                Some("stop the process that listens there, or choose another port")
            }
            ErrorKind::AddrNotAvailable => Some(
                "listen on an address that this machine has, or on 0.0.0.0; the addresses that \
                 others use are set by --advertise-client-urls and --initial-advertise-peer-urls",
            ),
            ErrorKind::PermissionDenied => {
                Some("choose a port above 1023, or allow the program to bind lower ones")
            }
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn fs_01_an_error_prints_each_cause_once() {
        let source = io::Error::from(ErrorKind::StorageFull);
        let fatal = Fatal::Io { action: "write", file: "wal-1".to_owned(), source };
        let failure = anyhow::Error::from(ServeError::from(StartError::from(fatal)));
        assert_eq!(format_with_causes(&failure), "write wal-1: no storage space");
        let remedy = failure.downcast_ref().and_then(remedy);
        assert_eq!(remedy, Some("free up space on the data directory's disk"));
        let signals = anyhow::Error::from(io::Error::other("none")).context("cannot watch signals");
        assert_eq!(format_with_causes(&signals), "cannot watch signals: none");
    }
}
