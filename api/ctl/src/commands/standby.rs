//! The `standby` commands, which inspect and promote a standby cluster.

use std::time::Duration;

use coracle_api::humanize::humanize_duration;
use coracle_api::standby::{
    Fencing, Passwords, Promotion, StandbyAction, StandbyControlRequest, StandbyControlResponse,
    StandbyRole, StandbyStatus, StandbyStatusRequest,
};
use serde_json::{Value, json};

use super::console::print_json;
use super::{Command, Context, ExitStatus, Failure};
use crate::args::{Flag, FlagKind};
use crate::client::RpcError;
use crate::codes::UNIMPLEMENTED;
use crate::findings::display::plural;
use crate::format::Format;

pub(super) const COMMAND: Command =
    Command::new("standby", "Standby cluster commands (not in etcd)")
        .usage("<subcommand>")
        .subcommands(SUBCOMMANDS);

const DRY_RUN: Flag = Flag::switch("dry-run", "Only list what is in the way");
const FORCE: Flag = Flag::switch("force", "Fail over although the primary may be working");
const OBSERVE: Flag = Flag::new(
    "observe",
    FlagKind::Duration,
    "0s",
    "How long to look for clients of the primary, up to 10m; by default 5s to 30s, by the leases",
);

const SUBCOMMANDS: &[Command] = &[
    Command::new("status", "Shows the primary, the lag and the last verified revision")
        .long("Exits with 1 if a standby does not follow its primary. Use -w json for JSON.")
        .run(|context| Box::pin(status(context))),
    Command::new("switchover", "Fences the primary and promotes the standby, without any loss")
        .long(
            "Move all clients to the standby first: the command refuses while writes or lease\n\
             renewals reach the primary directly.",
        )
        .flags(&[DRY_RUN, OBSERVE])
        .run(|context| Box::pin(switchover(context))),
    Command::new("failover", "Promotes the standby after the primary is lost")
        .long(
            "Writes that the standby has not received are lost. The revision is raised and the\n\
             history is compacted, as after a restore. The former primary is fenced if it returns.",
        )
        .flags(&[DRY_RUN, FORCE])
        .run(|context| Box::pin(failover(context))),
    Command::new("stop-fencing", "Stops probing and fencing the former primary")
        .long("Run this once the former primary is gone for good. A fence that is raised stays.")
        .run(|context| Box::pin(stop_fencing(context))),
];

fn call_failure(error: RpcError) -> Failure {
    match error.code {
        UNIMPLEMENTED => {
            Failure::error("this server is no standby; pass the standby's members to --endpoints")
        }
        _ => error.into(),
    }
}

fn is_json(context: &Context<'_>) -> Result<bool, Failure> {
    context.no_arguments("standby commands take no arguments")?;
    match context.format()? {
        Format::Simple => Ok(false),
        Format::Json => Ok(true),
        _ => Err(Failure::new(
            ExitStatus::BadFeature,
            "standby supports only simple and json output",
        )),
    }
}

async fn status(context: &Context<'_>) -> Result<(), Failure> {
    let (is_json, client) = (is_json(context)?, context.client().await?);
    let status = context.with_command_timeout(client.standby_status(StandbyStatusRequest {})).await;
    let status = status.map_err(call_failure)?;
    match is_json {
        true => print_json(context, &to_json(&status)),
        false => describe(context, &status).iter().for_each(|line| context.print(line)),
    }
    if status.is_failing() { Err(Failure::silent()) } else { Ok(()) }
}

fn to_json(status: &StandbyStatus) -> Value {
    let (mut value, hex) = (json!(status), |id: u64| json!(format!("{id:x}")));
    value["role"] = json!(status.role().name());
    value["lag_revisions"] = json!(status.lag_revisions());
    value["passwords"] = json!(format!("{:?}", status.passwords()).to_lowercase());
    // JSON readers round numbers of 64 bits.
    value["cluster_id"] = hex(status.cluster_id);
    value["primary_cluster_id"] = hex(status.primary_cluster_id);
    value["fenced_by"] = if status.fenced_by == 0 { Value::Null } else { hex(status.fenced_by) };
    value["upstream"] = status.upstream.iter().copied().map(hex).collect();
    if let Some(promotion) = &status.promotion {
        value["promotion"]["fence"] = hex(promotion.fence);
        value["promotion"]["fencing"] = json!(format!("{:?}", promotion.fencing()).to_lowercase());
    }
    value
}

fn describe(context: &Context<'_>, status: &StandbyStatus) -> Vec<String> {
    let time = |unix_millis| context.environment.format_time(unix_millis);
    let mut lines = Vec::new();
    let mut add =
        |name: &str, value: String| lines.push(format!("{:<16}{value}", format!("{name}:")));
    let role = match status.role() {
        StandbyRole::None | StandbyRole::Promoted if status.fenced_by != 0 => "fenced by a standby",
        StandbyRole::None => "primary; this cluster has never been a standby",
        StandbyRole::Joining => "not a standby yet",
        StandbyRole::Seeding => "standby, waiting for its first copy",
        StandbyRole::Following if status.is_connected => "standby, following",
        StandbyRole::Following => "standby, not connected",
        StandbyRole::Switching => "standby, switching over",
        StandbyRole::Stopped => "standby, stopped",
        StandbyRole::Promoted => "primary",
    };
    add("Role", role.to_owned());
    add("Revision", status.revision.to_string());
    let mut primary = status.endpoints.join(",");
    if status.primary_cluster_id != 0 {
        let product = if status.primary_version.is_empty() { "" } else { ", " };
        primary += &format!(
            " (cluster {:x}{product}{})",
            status.primary_cluster_id, status.primary_version
        );
    }
    if let Some(promotion) = status.current_promotion() {
        let how = if promotion.is_failover { "failover" } else { "switchover" };
        add(
            "Promoted",
            format!(
                "by a {how} at revision {}, {}",
                promotion.revision,
                time(promotion.unix_millis)
            ),
        );
        add("Former primary", primary.trim_start().to_owned());
        add("Fence", describe_fence(promotion));
    } else if status.role().is_standby() {
        add("Primary", primary);
    }
    if status.role().is_seeded() {
        let lag = humanize_duration(Duration::from_millis(status.lag_millis));
        let revisions = plural(status.lag_revisions().unsigned_abs(), "revision");
        add(
            "Lag",
            if status.is_connected {
                format!("{revisions}, {lag}")
            } else {
                format!("unknown, up to {lag}")
            },
        );
        let verified = status.verified.as_ref();
        let verified =
            verified.map(|it| format!("revision {}, {}", it.revision, time(it.unix_millis)));
        add("Verified", verified.unwrap_or_else(|| "not yet".to_owned()));
        if status.passwords() != Passwords::Current {
            add("Passwords", "being copied; the primary checks logins meanwhile".to_owned());
        }
    }
    if let Some(copy) = &status.saved_copy {
        let content =
            if copy.has_lost_writes { ", with writes that the primary lacks" } else { "" };
        add(
            "Saved copy",
            format!("{} on {} (revision {}{content})", copy.path, copy.member, copy.revision),
        );
    }
    if !status.problem.is_empty() {
        add(
            if status.role().is_standby() { "Problem" } else { "Last probe" },
            status.problem.clone(),
        );
    }
    lines
}

fn describe_fence(promotion: &Promotion) -> String {
    let mut text = match promotion.fencing() {
        Fencing::Pending => "not raised; the former primary has not been reached",
        Fencing::Fenced if promotion.answers_reads => {
            "raised; stop the former primary, which still answers reads"
        }
        Fencing::Fenced => "raised",
        Fencing::Ended => "no longer checked",
    }
    .to_owned();
    if promotion.lifts > 0 {
        text += &format!("; lifted and renewed {}", plural(promotion.lifts.into(), "time"));
    }
    if promotion.former_revision > promotion.revision {
        let lost = plural(promotion.former_revision.abs_diff(promotion.revision), "revision");
        text += &format!("; this cluster lacks its last {lost}");
    }
    text
}

/// Runs `request`, without a timeout, because a switchover first observes the primary. Returns the
/// response unless all has been printed.
async fn control(
    context: &Context<'_>,
    request: StandbyControlRequest,
    name: &str,
) -> Result<Option<StandbyControlResponse>, Failure> {
    let (is_json, client) = (is_json(context)?, context.client().await?);
    let response = client.standby_control(request).await.map_err(call_failure)?;
    let StandbyControlResponse { status, obstacles, warnings, pause_micros, .. } = &response;
    if is_json {
        let all = json!({
            "status": to_json(status), "obstacles": obstacles, "warnings": warnings,
            "pause_micros": pause_micros,
        });
        print_json(context, &all);
    } else {
        warnings.iter().for_each(|warning| context.eprint(&format!("Warning: {warning}")));
    }
    match &obstacles[..] {
        [] if is_json => Ok(None),
        [] if response.was_done => {
            context.print("This has already been done.");
            describe(context, status).iter().for_each(|line| context.print(line));
            Ok(None)
        }
        [] => Ok(Some(response)),
        [only] => Err(Failure::error(format!("cannot {name}: {only}"))),
        _ => Err(Failure::error(format!("cannot {name}:\n- {}", obstacles.join("\n- ")))),
    }
}

async fn switchover(context: &Context<'_>) -> Result<(), Failure> {
    let request = StandbyControlRequest {
        dry_run: context.parsed.is_enabled("dry-run"),
        observe_millis: context.parsed.duration("observe").as_millis() as u64,
        ..StandbyControlRequest::new(StandbyAction::Switchover)
    };
    if !is_json(context)? {
        context.eprint("Looking for clients that still use the primary directly...");
    }
    let Some(response) = control(context, request, "switch over").await? else { return Ok(()) };
    let Some(promotion) = response.status.promotion else {
        context.print("Nothing is in the way of a switchover.");
        return Ok(());
    };
    context.print(&format!(
        "This cluster is the primary now, and continues from revision {}.",
        promotion.revision
    ));
    if response.pause_micros > 0 {
        let pause = humanize_duration(Duration::from_millis(response.pause_micros.div_ceil(1_000)));
        context.print(&format!("Writes were held for {pause}."));
    }
    context.print(match response.status.primary_version.starts_with("etcd") {
        true => {
            "The former primary is fenced, but still answers reads. Stop it, and then run \
                 `coracle ctl standby stop-fencing`."
        }
        false => {
            "The former primary is fenced. With --standby-of, it becomes this cluster's \
                  standby."
        }
    });
    Ok(())
}

async fn failover(context: &Context<'_>) -> Result<(), Failure> {
    let request = StandbyControlRequest {
        dry_run: context.parsed.is_enabled("dry-run"),
        force: context.parsed.is_enabled("force"),
        ..StandbyControlRequest::new(StandbyAction::Failover)
    };
    let Some(response) = control(context, request, "fail over").await? else { return Ok(()) };
    let Some(promotion) = response.status.promotion else {
        let revision = response.status.revision;
        context.print(&format!(
            "Nothing is in the way of a failover, which would continue from revision {revision}."
        ));
        return Ok(());
    };
    let Promotion { revision, raised_revision, former_revision, revision_unix_millis, .. } =
        promotion;
    context.print(&format!("This cluster is the primary now, at revision {raised_revision}."));
    context.print(&match revision_unix_millis {
        0 => format!("The last revision that it received was {revision}."),
        at => format!(
            "The last revision that it received was {revision}, at {}.",
            context.environment.format_time(at)
        ),
    });
    context.print(&match former_revision > revision {
        true => format!(
            "Later writes at the former primary are lost: at least up to revision \
             {former_revision}."
        ),
        false => "Any later writes at the former primary are lost.".to_owned(),
    });
    context.print("It is fenced if it returns, until you run `coracle ctl standby stop-fencing`.");
    Ok(())
}

async fn stop_fencing(context: &Context<'_>) -> Result<(), Failure> {
    let request = StandbyControlRequest::new(StandbyAction::StopFencing);
    if control(context, request, "stop fencing").await?.is_some() {
        context.print("This cluster no longer contacts its former primary.");
    }
    Ok(())
}
