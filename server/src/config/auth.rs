//! Parses the authentication flags: `--auth-token`, `--bcrypt-cost` and `--auth-token-ttl`.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_api::go;

use super::Warning;
use super::protections::is_requested;
use super::sources::FlagValues;

/// The costs that bcrypt supports, and etcd's default.
const BCRYPT_COSTS: std::ops::RangeInclusive<u64> = 4..=31;
const DEFAULT_COST: u64 = 10;
/// How long a signed token is valid without the option `ttl` (etcd: `jwt.go`).
const DEFAULT_JWT_TTL: Duration = Duration::from_mins(5);

/// How this member authenticates its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    pub token: TokenConfig,
    /// The bcrypt cost factor: the base-2 logarithm of the number of rounds.
    pub bcrypt_cost: u32,
}

/// The type of token that is issued to a client when it authenticates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenConfig {
    /// A random string, which the members store.
    Simple,
    /// A signed token.
    Jwt(JwtConfig),
}

/// The options of `--auth-token=jwt,…`. The keys are paths of PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtConfig {
    pub sign_method: String,
    pub pub_key: Option<String>,
    pub priv_key: Option<String>,
    pub ttl: Duration,
}

pub(super) fn read(values: &mut FlagValues) -> Result<AuthConfig, String> {
    let token = parse_token(values.get("auth-token"))?;
    let given = values.number("bcrypt-cost");
    let cost = if BCRYPT_COSTS.contains(&given) { given } else { DEFAULT_COST };
    if cost != given {
        let text =
            format!("--bcrypt-cost={given} is outside the range 4 to 31; using {DEFAULT_COST}");
        values.warnings.push(Warning::Text(text));
    }
    Ok(AuthConfig { token, bcrypt_cost: cost as u32 })
}

/// The settings that ask for stronger password hashes or shorter-lived tokens than they provide.
pub(super) fn weakened_settings(values: &FlagValues) -> Vec<String> {
    let mut found = Vec::new();
    let cost = values.number("bcrypt-cost");
    if cost > *BCRYPT_COSTS.end() {
        found.push(format!("--bcrypt-cost={cost} is too high; specify 4 to 31"));
    }
    let (token, ttl) = (values.get("auth-token"), values.number("auth-token-ttl"));
    match parse_token(token) {
        Ok(TokenConfig::Simple) if token.contains(',') => found.push(
            "the options of --auth-token have no effect on simple tokens; use jwt, or remove them"
                .to_owned(),
        ),
        Ok(TokenConfig::Jwt(_))
            if is_requested(values, "auth-token-ttl") && !token.contains(",ttl=") =>
        {
            found.push(format!(
                "--auth-token-ttl has no effect on jwt tokens; add ttl={ttl}s to --auth-token"
            ));
        }
        _ => {}
    }
    found
}

/// Parses `simple`, or `jwt` followed by options `key=value`, separated by commas.
pub(super) fn parse_token(text: &str) -> Result<TokenConfig, String> {
    let mut parts = text.split(',');
    let kind = parts.next().unwrap_or_default();
    let invalid = |why: String| Err(format!("auth: invalid auth options: {why}"));
    let mut jwt = JwtConfig {
        sign_method: String::new(),
        pub_key: None,
        priv_key: None,
        ttl: DEFAULT_JWT_TTL,
    };
    let mut seen = BTreeSet::new();
    for option in parts {
        let Some((name, value)) = option.split_once('=') else {
            return invalid(format!("--auth-token has {option:?}, which is not option=value"));
        };
        if !seen.insert(name) {
            return invalid(format!("--auth-token has the option {name:?} twice"));
        }
        let value = value.to_owned();
        match name {
            "sign-method" => jwt.sign_method = value,
            "pub-key" => jwt.pub_key = Some(value),
            "priv-key" => jwt.priv_key = Some(value),
            "ttl"
                if let Ok(ttl) = go::parse_duration(&value)
                    && !ttl.is_zero() =>
            {
                jwt.ttl = ttl
            }
            "ttl" => {
                return invalid(format!("--auth-token has ttl={value:?}, which is not a duration"));
            }
            _ => return invalid(format!("--auth-token has the unknown option {name:?}")),
        }
    }
    match kind {
        "simple" => Ok(TokenConfig::Simple),
        "jwt" if jwt.sign_method.is_empty() => {
            invalid("--auth-token=jwt needs sign-method=...".to_owned())
        }
        "jwt" => Ok(TokenConfig::Jwt(jwt)),
        _ => invalid(format!("--auth-token={kind:?} is neither simple nor jwt")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auth_03_valid_auth_token_values_are_parsed() {
        let text = "jwt,pub-key=/p.pem,priv-key=/k.pem,sign-method=RS512,ttl=10m";
        let jwt = JwtConfig {
            sign_method: "RS512".to_owned(),
            pub_key: Some("/p.pem".to_owned()),
            priv_key: Some("/k.pem".to_owned()),
            ttl: Duration::from_secs(600),
        };
        assert_eq!(parse_token(text), Ok(TokenConfig::Jwt(jwt)));
        assert_eq!(parse_token("simple"), Ok(TokenConfig::Simple));
        for wrong in
            ["", "jwt", "other", "jwt,RS256", "jwt,sign-method=RS256,ttl=x", "jwt,colour=red"]
        {
            let error = parse_token(wrong).unwrap_err();
            assert!(error.starts_with("auth: invalid auth options"), "{error}");
        }
    }
}
