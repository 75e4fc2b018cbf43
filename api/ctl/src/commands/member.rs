//! `member list`, `add`, `remove`, `update` and `promote`.

use coracle_api::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest,
};
use coracle_api::go::quote;

use super::get::{CONSISTENCY_FLAG, is_serializable};
use super::{Command, Context, Failure, hints};
use crate::args::Flag;
use crate::format::{Format, Output};

pub(super) const COMMAND: Command = Command::new("member", "Membership related commands")
    .usage("<subcommand>")
    .subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new("add", "Adds a member into the cluster")
        .usage("<memberName> [options]")
        .flags(&ADD_FLAGS)
        .run(|context| Box::pin(add(context))),
    Command::new("list", "Lists all members in the cluster")
        .long(
            "When --write-out is set to simple, this command prints out comma-separated \
             member lists for each endpoint.\n\
             The items in the lists are ID, Status, Name, Peer Addrs, Client Addrs, Is \
             Learner.",
        )
        .flags(&LIST_FLAGS)
        .run(|context| Box::pin(list(context))),
    Command::new("promote", "Promotes a non-voting member in the cluster")
        .usage("<memberID>")
        .long("Promotes a non-voting learner member to a voting one in the cluster.")
        .run(|context| Box::pin(promote(context))),
    Command::new("remove", "Removes a member from the cluster")
        .usage("<memberID>")
        .run(|context| Box::pin(remove(context))),
    Command::new("update", "Updates a member in the cluster")
        .usage("<memberID> [options]")
        .flags(&UPDATE_FLAGS)
        .run(|context| Box::pin(update(context))),
];

static ADD_FLAGS: [Flag; 2] = [
    Flag::switch("learner", "indicates if the new member is raft learner"),
    Flag::text("peer-urls", "comma separated peer URLs for the new member."),
];
static UPDATE_FLAGS: [Flag; 1] =
    [Flag::text("peer-urls", "comma separated peer URLs for the updated member.")];

static LIST_FLAGS: [Flag; 1] = [CONSISTENCY_FLAG];

async fn member_id(context: &Context<'_>) -> Result<u64, Failure> {
    let argument = context.only_argument("member ID is not provided")?;
    let wrap_error = |error| format!("bad member ID arg ({error}), expecting ID in Hex");
    hints::parse_member(context, &argument, wrap_error).await
}

async fn list(context: &Context<'_>) -> Result<(), Failure> {
    let linearizable = !is_serializable(&context.parsed)?;
    let client = context.client().await?;
    let request = MemberListRequest { linearizable };
    let response = context.with_command_timeout(client.member_list(request)).await?;
    context.show(&Output::MemberList(response))
}

async fn add(context: &Context<'_>) -> Result<(), Failure> {
    let name = context.only_argument("member name not provided")?;
    let peer_ur_ls = peer_urls(context)?;
    let client = context.client().await?;
    check_urls(&peer_ur_ls)?;
    let request = MemberAddRequest { peer_ur_ls, is_learner: context.parsed.is_enabled("learner") };
    let response = context.with_command_timeout(client.member_add(request)).await?;
    let settings = new_member_env_vars(&name, context.parsed.text("peer-urls"), &response);
    context.show(&Output::MemberAdd(response))?;
    if context.format()? == Format::Simple {
        context.print(&settings);
    }
    Ok(())
}

/// The environment variables with which to start the new member. The response does not contain its
/// name yet.
fn new_member_env_vars(name: &str, peer_urls: &str, response: &MemberAddResponse) -> String {
    let id = response.member.as_ref().map_or(0, |member| member.id);
    let mut cluster = Vec::new();
    for member in &response.members {
        let name = if member.id == id { name } else { &member.name };
        cluster.extend(member.peer_ur_ls.iter().map(|url| format!("{name}={url}")));
    }
    let quote = |text: &str| quote(text.as_bytes());
    format!(
        "\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\"",
        quote(name),
        quote(&cluster.join(",")),
        quote(peer_urls)
    )
}

async fn remove(context: &Context<'_>) -> Result<(), Failure> {
    let id = member_id(context).await?;
    let client = context.client().await?;
    let request = MemberRemoveRequest { id };
    let response = hints::await_member_call(context, client.member_remove(request)).await?;
    context.show(&Output::MemberRemove(id, response))
}

async fn update(context: &Context<'_>) -> Result<(), Failure> {
    let id = member_id(context).await?;
    let peer_ur_ls = peer_urls(context)?;
    let client = context.client().await?;
    check_urls(&peer_ur_ls)?;
    let request = MemberUpdateRequest { id, peer_ur_ls };
    let response = hints::await_member_call(context, client.member_update(request)).await?;
    context.show(&Output::MemberUpdate(id, response))
}

async fn promote(context: &Context<'_>) -> Result<(), Failure> {
    let id = member_id(context).await?;
    let client = context.client().await?;
    let request = MemberPromoteRequest { id };
    let response = hints::await_member_call(context, client.member_promote(request)).await?;
    context.show(&Output::MemberPromote(id, response))
}

fn peer_urls(context: &Context<'_>) -> Result<Vec<String>, Failure> {
    match context.parsed.text("peer-urls") {
        "" => Err(Failure::arguments("member peer urls not provided")),
        urls => Ok(urls.split(',').map(str::to_string).collect()),
    }
}

/// Go's error for a URL that starts with a colon, or whose first colon does not follow a scheme.
fn url_parse_error(url: &str) -> Option<&'static str> {
    if url.starts_with(':') {
        return Some("missing protocol scheme");
    }
    let segment = url.split('/').next().unwrap_or_default();
    let has_scheme = url.starts_with(|first: char| first.is_ascii_alphabetic());
    (!has_scheme && segment.contains(':'))
        .then_some("first path segment in URL cannot contain colon")
}

/// The rules that etcd's own client applies before it sends URLs (Go's `types.NewURLs`).
fn check_urls(urls: &[String]) -> Result<(), Failure> {
    for url in urls {
        if let Some(problem) = url_parse_error(url.trim()) {
            return Err(Failure::error(format!("parse \"{url}\": {problem}")));
        }
        let problem = match url.trim().split_once("://") {
            Some(("unix" | "unixs", _)) => None,
            Some(("http" | "https", rest)) => {
                let (address, path) = match rest.find('/') {
                    Some(slash) => rest.split_at(slash),
                    None => (rest, ""),
                };
                if address.rsplit_once(':').is_none() || address.ends_with(']') {
                    Some("URL address does not have the form \"host:port\"")
                } else if !path.is_empty() {
                    Some("URL must not contain a path")
                } else {
                    None
                }
            }
            _ => Some("URL scheme must be http, https, unix, or unixs"),
        };
        if let Some(problem) = problem {
            return Err(Failure::error(format!("{problem}: {url}")));
        }
    }
    Ok(())
}
