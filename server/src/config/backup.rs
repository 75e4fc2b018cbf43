//! Reads the flags of the continuous backup.

use std::time::Duration;

use coracle_backup::destination::Address;
use coracle_backup::encoding::Encoding;
use coracle_backup::writer::Options;

use super::sources::Values;

pub(super) fn address(values: &Values) -> Result<Option<Address>, String> {
    let given = Some(values.get("backup-to")).filter(|text| !text.is_empty());
    given.map(Address::parse).transpose().map_err(|error| format!("invalid --backup-to: {error}"))
}

pub(super) fn options(values: &Values) -> Result<Options, String> {
    // In a configuration file, a plain number counts nanoseconds.
    let seconds = |name: &str, allows_zero: bool| match values.duration(name) {
        time if time >= Duration::from_secs(1) || (allows_zero && time.is_zero()) => Ok(time),
        time => Err(format!("--{name} must be 1s or more (set to {time:?})")),
    };
    Ok(Options {
        max_lag: seconds("backup-max-lag", false)?,
        snapshot_interval: seconds("backup-snapshot-interval", false)?,
        retention: seconds("backup-retention", true)?,
    })
}

pub(super) fn encoding(values: &Values) -> Result<Encoding, String> {
    if values.is_given("backup-encrypt-to") && values.get("backup-encrypt-to").trim().is_empty() {
        let text = "--backup-encrypt-to is empty; give a public key, or leave the flag out for a \
                    backup in plain text";
        return Err(text.to_owned());
    }
    let keys = coracle_api::text::addresses(values.get("backup-encrypt-to"));
    let encoding = Encoding::new(values.boolean("backup-compress"), keys);
    encoding
        .map_err(|error| format!("cannot use --backup-encrypt-to or --backup-compress: {error}"))
}

pub(super) fn log_bytes(values: &Values) -> u64 {
    if values.get("backup-to").is_empty() {
        0
    } else {
        values.number_or_default("backup-log-bytes")
    }
}
