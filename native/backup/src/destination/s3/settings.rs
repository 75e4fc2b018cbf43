//! Resolves the endpoint, credentials and CA certificates for S3.
//!
//! `object_store` reads no AWS profiles, and `aws-config` would bring the SDK's runtime for these
//! few keys. SSO and `role_arn` are rejected.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::{Certificate, ClientOptions};

/// The profile settings other than credentials, each with its environment variable.
const GENERAL_SETTINGS: [(&str, &str); 4] = [
    ("region", "AWS_REGION"),
    ("endpoint_url", "AWS_ENDPOINT_URL"),
    ("ca_bundle", CA_BUNDLE_VAR),
    ("addressing_style", ADDRESSING_STYLE_VAR),
];
const CREDENTIAL_SETTINGS: [(&str, &str); 3] = [
    ("aws_access_key_id", ACCESS_KEY_ID_VAR),
    ("aws_secret_access_key", "AWS_SECRET_ACCESS_KEY"),
    ("aws_session_token", "AWS_SESSION_TOKEN"),
];
/// Profile settings that select an identity which `object_store` cannot assume.
const UNSUPPORTED_SETTINGS: [&str; 6] = [
    "role_arn",
    "sso_session",
    "sso_start_url",
    "credential_process",
    "credential_source",
    "login_session",
];
const ACCESS_KEY_ID_VAR: &str = "AWS_ACCESS_KEY_ID";
const ADDRESSING_STYLE_VAR: &str = "AWS_S3_ADDRESSING_STYLE";
const CA_BUNDLE_VAR: &str = "AWS_CA_BUNDLE";
const WEB_IDENTITY_VAR: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
/// Variables that must be set together. With only the first, `object_store` would use the instance
/// role.
const PAIRED_VARIABLES: [(&str, &str); 2] = [
    (WEB_IDENTITY_VAR, "AWS_ROLE_ARN"),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
];

/// A map of environment variables or profile settings to their values.
pub(super) type SettingMap = BTreeMap<String, String>;

/// The configuration of an S3 client. Other programs may rotate the files that it is read from.
#[derive(PartialEq, Eq)]
pub(super) struct Settings {
    /// The environment variables, plus the profile's settings under their variable names.
    values: SettingMap,
    /// The content of the file in `AWS_CA_BUNDLE`.
    ca_bundle: Option<Vec<u8>>,
}

/// The non-empty `AWS_*` environment variables, plus `HOME`.
pub(super) fn env_vars() -> SettingMap {
    let all = env::vars_os().filter_map(|(name, value)| {
        let (name, value) = (name.into_string().ok()?, value.into_string().ok()?);
        // Trim the value, because one copied from a file often ends with a line break. Secrets keep
        // their spaces, which may be significant.
        let is_secret = name.contains("SECRET");
        let value = if is_secret { value.trim_matches(['\r', '\n']) } else { value.trim() };
        Some((name, value.to_owned()))
    });
    let home = env::home_dir().map(|path| ("HOME".to_owned(), path.display().to_string()));
    all.filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty()).chain(home).collect()
}

impl Settings {
    /// Merges `values` with the AWS config and credentials files, which `object_store` does not
    /// read. `values` take precedence.
    pub(super) fn read(mut values: SettingMap) -> Result<Settings> {
        let has_identity =
            values.contains_key(ACCESS_KEY_ID_VAR) || values.contains_key(WEB_IDENTITY_VAR);
        let profile = profile(&values, has_identity)?;
        let keys = if has_identity { &[][..] } else { &CREDENTIAL_SETTINGS };
        for (name, variable) in GENERAL_SETTINGS.iter().chain(keys) {
            // `object_store` accepts several variables for some settings.
            let set = name.parse().ok().and_then(|key| builder(&values).get_config_value(&key));
            if let Some(value) = profile.get(*name).filter(|_| set.is_none()) {
                values.entry((*variable).to_owned()).or_insert_with(|| value.clone());
            }
        }
        let has = |name: &str| values.contains_key(name);
        if !has(ACCESS_KEY_ID_VAR) && !has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            let first = PAIRED_VARIABLES.iter().find(|(first, _)| has(first));
            if let Some((first, second)) = first.filter(|(_, second)| !has(second)) {
                bail!("{first} is set, but not {second}");
            }
        }
        let read =
            |path| fs::read(path).with_context(|| format!("cannot read {CA_BUNDLE_VAR} {path}"));
        let ca_bundle = values.get(CA_BUNDLE_VAR).map(read).transpose()?;
        Ok(Settings { values, ca_bundle })
    }

    pub(super) fn has_keys(&self) -> bool {
        self.values.contains_key(ACCESS_KEY_ID_VAR)
    }

    pub(super) fn secrets(&self) -> Vec<String> {
        let builder = builder(&self.values);
        let keys = [Key::AccessKeyId, Key::SecretAccessKey, Key::Token];
        keys.iter().filter_map(|key| builder.get_config_value(key)).collect()
    }

    /// The custom endpoint, or `None` for AWS itself.
    pub(super) fn endpoint(&self) -> Option<String> {
        let builder = builder(&self.values);
        [Key::S3Endpoint, Key::Endpoint].iter().find_map(|key| builder.get_config_value(key))
    }

    /// Whether `AWS_VIRTUAL_HOSTED_STYLE_REQUEST` says that the endpoint's host name already
    /// includes the bucket.
    pub(super) fn endpoint_has_bucket(&self) -> bool {
        let value = builder(&self.values).get_config_value(&Key::VirtualHostedStyleRequest);
        let is_on = |value: String| {
            ["1", "true", "on", "yes", "y"].iter().any(|word| value.eq_ignore_ascii_case(word))
        };
        value.is_some_and(is_on)
    }

    /// Whether the bucket is to be added to the endpoint's host name.
    pub(super) fn adds_bucket_to_host(&self) -> bool {
        let style = self.values.get(ADDRESSING_STYLE_VAR);
        style.is_some_and(|style| style.eq_ignore_ascii_case("virtual"))
            && !self.values.contains_key("AWS_VIRTUAL_HOSTED_STYLE_REQUEST")
    }

    pub(super) fn builder(&self) -> Result<AmazonS3Builder> {
        let mut builder = configure(
            AmazonS3Builder::new().with_client_options(self.tls_options()?),
            &self.values,
        );
        if let Some(endpoint) = self.endpoint() {
            let is_plain = endpoint.starts_with("http://");
            ensure!(
                (is_plain || endpoint.starts_with("https://")) && !endpoint.contains(['@', ' ']),
                "AWS_ENDPOINT_URL must be http://HOST:PORT or https://HOST:PORT"
            );
            builder = builder.with_allow_http(is_plain);
        }
        // `object_store` panics on values that are invalid in an HTTP header.
        let region = builder.get_config_value(&Key::Region);
        ensure!(
            !self.secrets().iter().chain(&region).any(|text| text.contains(char::is_control)),
            "the credentials or the region for S3 contain a line break"
        );
        Ok(builder)
    }

    /// Trusts the CAs in `AWS_CA_BUNDLE`, falling back to the system's and then to Mozilla's.
    fn tls_options(&self) -> Result<ClientOptions> {
        let ca_bundle = match &self.ca_bundle {
            Some(pem) => Certificate::from_pem_bundle(encoding_rs::UTF_8.decode(pem).0.as_bytes())
                .ok()
                .filter(|all| !all.is_empty())
                .with_context(|| format!("{CA_BUNDLE_VAR} must be a file of PEM certificates"))?,
            None if rustls_native_certs::load_native_certs().certs.is_empty() => {
                let known = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter();
                known.map(|der| Certificate::from_der(der)).collect::<Result<_, _>>()?
            }
            None => return Ok(ClientOptions::new()),
        };
        let options = ClientOptions::new().with_no_system_certificates(true);
        Ok(ca_bundle.into_iter().fold(options, ClientOptions::with_root_certificate))
    }
}

fn builder(values: &SettingMap) -> AmazonS3Builder {
    configure(AmazonS3Builder::new(), values)
}

fn configure(builder: AmazonS3Builder, values: &SettingMap) -> AmazonS3Builder {
    values.iter().fold(builder, |builder, (name, value)| match name.to_ascii_lowercase().parse() {
        Ok(key) => builder.with_config(key, value),
        Err(_) => builder,
    })
}

/// Reads the settings of the selected profile. Unless the environment supplies credentials, fails
/// if the profile's credentials are unusable, because `object_store` would then fall back to the
/// instance role.
fn profile(values: &SettingMap, has_identity: bool) -> Result<SettingMap> {
    let name = values.get("AWS_PROFILE").map_or("default", String::as_str);
    let mut profile = None;
    for (variable, usual) in
        [("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"), ("AWS_CONFIG_FILE", ".aws/config")]
    {
        let given = values.get(variable).map(PathBuf::from);
        let needs_keys = given.is_some() && variable.contains("CREDENTIALS");
        let Some(path) = given.or_else(|| Some(PathBuf::from(values.get("HOME")?).join(usual)))
        else {
            continue;
        };
        match fs::read(&path) {
            Ok(bytes) => read_section(&bytes, name, &mut profile),
            // Tolerate an unreadable file that is not needed: a service may have no access to its
            // home directory.
            Err(_) if has_identity || (!needs_keys && !path.exists()) => {}
            Err(error) => bail!("cannot read {}: {error}", path.display()),
        }
    }
    if has_identity {
        return Ok(profile.unwrap_or_default());
    }
    let missing = || format!("the files in ~/.aws have no profile {name:?}; check AWS_PROFILE");
    let profile = profile.or((name == "default").then(SettingMap::new)).with_context(missing)?;
    if let Some(setting) = UNSUPPORTED_SETTINGS.iter().find(|it| profile.contains_key(**it)) {
        bail!(
            "the profile {name:?} has {setting}, which Coracle does not support; use a profile \
             with keys, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        );
    }
    Ok(profile)
}

/// Adds the settings in section `wanted` of an INI file to `profile`, without overwriting existing
/// ones.
fn read_section(bytes: &[u8], wanted: &str, profile: &mut Option<SettingMap>) {
    let mut is_chosen = false;
    for line in encoding_rs::UTF_8.decode(bytes).0.lines() {
        if let Some((section, _)) = line.trim().strip_prefix('[').and_then(|it| it.split_once(']'))
        {
            is_chosen = section.trim_start_matches("profile ").trim() == wanted;
            if is_chosen {
                profile.get_or_insert_default();
            }
        } else if is_chosen && let Some((name, value)) = line.split_once('=') {
            let setting = profile.get_or_insert_default().entry(name.trim().to_ascii_lowercase());
            setting.or_insert_with(|| value.trim().to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(config: &str, variables: &[(&str, &str)]) -> Result<Settings> {
        let home = tempfile::tempdir()?;
        fs::create_dir(home.path().join(".aws"))?;
        fs::write(home.path().join(".aws/config"), config)?;
        let home = [("HOME", home.path().to_str().unwrap())];
        let all = variables.iter().chain(&home);
        Settings::read(all.map(|(name, value)| (name.to_string(), value.to_string())).collect())
    }

    #[test]
    fn unusable_credentials_fail_without_fallback() {
        let role = "[default]\naws_access_key_id=A\naws_secret_access_key=B\nrole_arn=R";
        for (config, variables, cause) in [
            (role, &[][..], "has role_arn"),
            ("[profile p]\nsso_session = s", &[("AWS_PROFILE", "p")], "has sso_session"),
            ("[default]\r\ncredential_process = x\r\n", &[], "has credential_process"),
            ("", &[("AWS_PROFILE", "p")], "no profile \"p\""),
            ("", &[("AWS_SHARED_CREDENTIALS_FILE", "missing")], "cannot read missing"),
            ("", &[(WEB_IDENTITY_VAR, "token")], "but not AWS_ROLE_ARN"),
            ("[default]\nca_bundle = missing", &[], "cannot read AWS_CA_BUNDLE"),
        ] {
            let error = read(config, variables).err().expect(cause).to_string();
            assert!(error.contains(cause), "{error}");
        }
        let own = read(role, &[(ACCESS_KEY_ID_VAR, "C"), ("AWS_SECRET_ACCESS_KEY", "D")]).unwrap();
        assert_eq!(own.secrets(), ["C", "D"]);
    }

    #[test]
    fn env_vars_and_their_aliases_override_the_profile() {
        let settings = read("[default]\nregion=a", &[("AWS_DEFAULT_REGION", "b")]).unwrap();
        assert_eq!(builder(&settings.values).get_config_value(&Key::Region).unwrap(), "b");
    }
}
