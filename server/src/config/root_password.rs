//! `--root-password-file`.

use std::fmt;
use std::path::{Path, PathBuf};

use coracle_core::limits::MAX_PASSWORD_BYTES;

use super::sources::FlagValues;

/// The file with root's password.
#[derive(Clone, PartialEq)]
pub struct RootPassword {
    pub path: PathBuf,
    /// The password that the file had when the settings were read.
    pub at_start: String,
}

impl RootPassword {
    pub(super) fn from_flags(values: &FlagValues) -> Result<Option<RootPassword>, String> {
        let Some(path) = values.non_empty("root-password-file") else { return Ok(None) };
        Ok(Some(RootPassword { at_start: read(path.as_ref())?, path: path.into() }))
    }

    /// The password that the file has now, or else had at the start: it may have been removed, or
    /// be a pipe, which can be read only once.
    pub(crate) fn current(&self) -> String {
        let again = self.path.is_file().then(|| read(&self.path).ok());
        again.flatten().unwrap_or_else(|| self.at_start.clone())
    }
}

impl fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RootPassword").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Reads the password, without the byte order mark and line ending that editors add.
fn read(file: &Path) -> Result<String, String> {
    let path = file.display();
    let bytes = std::fs::read(file)
        .map_err(|error| format!("cannot read --root-password-file={path}: {error}"))?;
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        return Err(format!(
            "--root-password-file={path} is not valid {}; it must be saved in UTF-8 or UTF-16",
            encoding.name()
        ));
    }
    let password = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    if password.trim().is_empty() || password.contains('\n') || password.len() > MAX_PASSWORD_BYTES
    {
        return Err(format!(
            "--root-password-file={path} must have one line of 1 to {MAX_PASSWORD_BYTES} bytes \
             that is not blank"
        ));
    }
    Ok(password.to_owned())
}
