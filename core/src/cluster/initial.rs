//! The members of a new cluster, as `--initial-cluster` lists them.

use crate::api::etcdserverpb::Member;

/// The initial member called `name`, which must have exactly the advertised URLs.
pub fn own_member<'a>(
    initial: &'a [Member],
    name: &str,
    advertised: &[String],
) -> Result<&'a Member, String> {
    let own = initial.iter().find(|member| member.name == name).ok_or_else(|| {
        format!("couldn't find local name \"{name}\" in the initial cluster configuration")
    })?;
    check_own_urls(name, &own.peer_ur_ls, advertised)?;
    Ok(own)
}

fn check_own_urls(name: &str, own: &[String], advertised: &[String]) -> Result<(), String> {
    let mut advertised = advertised.to_vec();
    advertised.sort_unstable();
    let apart = |these: &[String], those: &[String]| {
        let apart: Vec<_> = these
            .iter()
            .filter(|url| !those.contains(url))
            .map(|url| format!("{name}={url}"))
            .collect();
        apart.join(",")
    };
    let given = advertised.join(",");
    let missing = apart(&advertised, own);
    let unknown = apart(own, &advertised);
    if !missing.is_empty() {
        return Err(format!(
            "--initial-cluster must include {missing} given --initial-advertise-peer-urls={given}"
        ));
    }
    if !unknown.is_empty() {
        return Err(format!(
            "--initial-cluster has {unknown} but missing from \
             --initial-advertise-peer-urls={given}"
        ));
    }
    Ok(())
}
