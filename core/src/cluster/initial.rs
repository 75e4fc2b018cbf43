//! The members of a new cluster, as `--initial-cluster` lists them.

use crate::api::etcdserverpb::Member;

/// Finds the initial member called `name`, and checks that its peer URLs are exactly the advertised
/// ones.
pub fn local_member<'a>(
    initial: &'a [Member],
    name: &str,
    advertised: &[String],
) -> Result<&'a Member, String> {
    let local = initial.iter().find(|member| member.name == name).ok_or_else(|| {
        format!("couldn't find local name \"{name}\" in the initial cluster configuration")
    })?;
    check_local_urls(name, &local.peer_ur_ls, advertised)?;
    Ok(local)
}

fn check_local_urls(name: &str, local: &[String], advertised: &[String]) -> Result<(), String> {
    let mut advertised = advertised.to_vec();
    advertised.sort_unstable();
    let urls_not_in = |these: &[String], those: &[String]| {
        let urls_not_in: Vec<_> = these
            .iter()
            .filter(|url| !those.contains(url))
            .map(|url| format!("{name}={url}"))
            .collect();
        urls_not_in.join(",")
    };
    let given = advertised.join(",");
    let missing = urls_not_in(&advertised, local);
    let unknown = urls_not_in(local, &advertised);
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
