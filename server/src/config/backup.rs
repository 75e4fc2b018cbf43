//! Reads the flags of the continuous backup.

use std::time::Duration;

use coracle_api::text;
use coracle_backup::destination::Address;
use coracle_backup::encoding::Encoding;
use coracle_backup::writer::Options;

use super::sources::FlagValues;

/// The flag with the backup's public keys. Unlike with other flags, all of its values are used, not
/// just the last.
pub(super) const ENCRYPT_TO_FLAG: &str = "backup-encrypt-to";

pub(super) fn destination_address(values: &FlagValues) -> Result<Option<Address>, String> {
    let given = values.non_empty("backup-to");
    given.map(Address::parse).transpose().map_err(|error| format!("invalid --backup-to: {error}"))
}

pub(super) fn writer_options(values: &FlagValues) -> Result<Options, String> {
    // In a configuration file, a number without a unit means nanoseconds.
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

/// Whether any source gives `--backup-encrypt-to` a value that is not empty.
pub(super) fn has_key_setting(values: &FlagValues) -> bool {
    values.backup_keys.iter().any(|value| !text::unquoted(value).is_empty())
}

pub(super) fn encoding(values: &FlagValues) -> Result<Encoding, String> {
    let encoding = Encoding::from_flags(values.boolean("backup-compress"), &values.backup_keys)
        .map_err(|error| {
            format!("cannot use --backup-encrypt-to or --backup-compress: {error:#}")
        })?;
    // An empty flag after other keys is a missing recipient. `protections` reports a setting that
    // is only empty, with its source.
    let ends_empty = values.is_given(ENCRYPT_TO_FLAG) && values.get(ENCRYPT_TO_FLAG).is_empty();
    if has_key_setting(values) && (encoding.public_keys.is_empty() || ends_empty) {
        let text = "--backup-encrypt-to names no key; set it to the output of `age-keygen -y`, or \
                    remove it";
        return Err(text.to_owned());
    }
    Ok(encoding)
}

pub(super) fn log_bytes(values: &FlagValues) -> u64 {
    if values.get("backup-to").is_empty() {
        0
    } else {
        values.number_or_default("backup-log-bytes")
    }
}
