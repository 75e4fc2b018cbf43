//! Reads the flags of a standby.

use coracle_ctl::environment::Tls;

use super::PasswordFile;
use super::sources::FlagValues;

/// How a standby reaches its primary.
#[derive(Clone, Debug, PartialEq)]
pub struct StandbyConfig {
    pub endpoints: Vec<String>,
    pub user: String,
    pub password: Option<PasswordFile>,
    pub tls: Tls,
}

/// `None` without `--standby-of`.
pub(super) fn read(values: &FlagValues) -> Result<Option<StandbyConfig>, String> {
    let endpoints = values.advertisable_urls("standby-of").map_err(|(_, error)| {
        format!("--standby-of takes client URLs, such as https://10.0.0.1:2379 ({error})")
    })?;
    if endpoints.is_empty() {
        return Ok(None);
    }
    if let Some(url) =
        values.get("join").split(',').find(|url| endpoints.iter().any(|it| it == url))
    {
        return Err(format!(
            "--join and --standby-of both have {url}; give --join only the standby's own members"
        ));
    }
    let given = |name| values.non_empty(name).map(str::to_owned);
    let tls = Tls {
        certificate: given("standby-cert-file"),
        key: given("standby-key-file"),
        trusted_ca: given("standby-trusted-ca-file"),
        insecure_transport: true,
        ..Tls::default()
    };
    if tls.certificate.is_some() != tls.key.is_some() {
        return Err(
            "--standby-cert-file and --standby-key-file need each other; set both".to_owned()
        );
    }
    if let Some(plain) =
        endpoints.iter().find(|url| !url.starts_with("https:") && !url.starts_with("unixs:"))
        && (tls.certificate.is_some() || tls.trusted_ca.is_some())
    {
        return Err(format!(
            "--standby-of has {plain}, which would ignore the standby's TLS flags; use https"
        ));
    }
    let password = PasswordFile::from_flag(values, "standby-password-file")?;
    if password.is_none() && !["", "root"].contains(&values.get("standby-user")) {
        return Err("--standby-user has no password; set --standby-password-file".to_owned());
    }
    let user = given("standby-user").unwrap_or_else(|| "root".to_owned());
    Ok(Some(StandbyConfig { endpoints, user, password, tls }))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{config, error, warning_texts};

    const PASSWORD: &str = "--standby-password-file=../tests/data/root-password.txt";

    #[test]
    fn a_standby_logs_in_as_root_by_default() {
        assert_eq!(config(&[], &[]).standby, None);
        let standby = config(&["--standby-of=https://a:1,https://b:1", PASSWORD], &[]).standby;
        let standby = standby.unwrap();
        assert_eq!(standby.endpoints, ["https://a:1", "https://b:1"]);
        assert_eq!(standby.user, "root");
        let password = standby.password.as_ref().unwrap().current();
        assert!(!format!("{standby:?}").contains(&format!("{password:?}")));
    }

    #[test]
    fn incomplete_or_contradictory_flags_are_rejected_with_the_fix() {
        for (flags, expected) in [
            ("--standby-of=10.0.0.1:2379", "takes client URLs"),
            ("--standby-of=", "would accept writes as a separate cluster"),
            ("--standby-of=https://a:1 --standby-cert-file=c", "set both"),
            ("--standby-of=http://a:1 --join=http://a:1", "only the standby's own members"),
            ("--standby-of=https://a:1 --standby-key-file=k", "set both"),
            ("--standby-of=https://a:1,http://b:1 --standby-trusted-ca-file=c", "has http://b:1"),
            ("--standby-of=https://a:1 --standby-user=copy", "set --standby-password-file"),
            ("--standby-of=https://a:1 --standby-password-file=missing", "cannot read"),
        ] {
            let (_, text) = error(&Vec::from_iter(flags.split(' ')), &[]);
            assert!(text.contains(expected), "{flags}: {text}");
        }
    }

    #[test]
    fn credentials_without_a_primary_cause_a_warning() {
        let expected = "--standby-password-file has no effect without --standby-of";
        assert!(warning_texts(&config(&[PASSWORD], &[])).contains(&expected));
    }
}
