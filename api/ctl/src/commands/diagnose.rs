//! `diagnose`: prints the console's health findings in the terminal.

use std::time::Duration;

use coracle_api::console::{CLUSTER_RPC, GetCluster};
use coracle_api::error::Error;
use coracle_api::release;
use serde_json::json;

use super::console::{call_console, print_json};
use super::{Command, Context, ExitStatus, Failure};
use crate::client::{Effect, RpcError};
use crate::findings::display::{member_names, plural};
use crate::findings::observation::{Observation, Observer};
use crate::findings::warnings::{Severity, Warning, warnings};
use crate::format::Format;

pub(super) const COMMAND: Command =
    Command::new("diagnose", "Reports cluster problems and how to fix them (not in etcd)")
        .long(
            "One endpoint is enough: that member queries the others. Use -w json for JSON.\n\
             Exits with 0 if there are no warnings, 1 if there are any, 2 if one is critical,\n\
             and 3 if the cluster cannot be queried.",
        )
        .run(|context| Box::pin(diagnose(context)));

/// The interval between the two reports that are compared to detect replication lag.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(1_100);

async fn diagnose(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("diagnose command accepts no arguments")?;
    let is_json = match context.format()? {
        Format::Simple => false,
        Format::Json => true,
        _ => {
            return Err(Failure::new(
                ExitStatus::BadFeature,
                "diagnose supports only simple and json output",
            ));
        }
    };
    let observation = match sample_cluster(context).await {
        Ok(observation) => observation,
        Err(Failure { mut message, rpc, .. }) => {
            if let (Some(text), Some(error)) = (&mut message, &rpc) {
                *text += advice(context, error);
            }
            if is_json {
                let unknown =
                    json!({"status": "unknown", "error": message, "findings": [], "unchecked": []});
                print_json(context, &unknown);
            }
            return Err(Failure { exit: ExitStatus::Program(3), message, rpc });
        }
    };
    let (mut findings, unchecked) = (warnings(&observation), describe_skipped_checks(&observation));
    for command in findings.iter_mut().flat_map(|finding| &mut finding.commands) {
        *command = context.environment.invocation().rewrite_command(command);
    }
    let (status, code) = match findings.first().map(|worst| worst.severity) {
        Some(Severity::Critical) => ("critical", 2),
        Some(Severity::Warning) => ("warning", 1),
        Some(Severity::Note) | None => ("ok", 0),
    };
    if is_json {
        let all = json!({"status": status, "findings": findings, "unchecked": unchecked});
        print_json(context, &all);
    } else {
        let members = plural(observation.cluster.members.len() as u64, "member");
        let count = |severity| findings.iter().filter(|it| it.severity == severity).count() as u64;
        let summary = match (count(Severity::Critical), count(Severity::Warning)) {
            (0, 0) => format!("No warnings for {members}."),
            (0, others) => format!("{} for {members}.", plural(others, "warning")),
            (critical, others) => {
                let all = plural(critical + others, "warning");
                format!("{all} for {members}, {critical} critical.")
            }
        };
        for line in findings.iter().flat_map(format_finding).chain([summary]).chain(unchecked) {
            context.print(&line);
        }
    }
    if code == 0 {
        Ok(())
    } else {
        Err(Failure { exit: ExitStatus::Program(code), ..Failure::silent() })
    }
}

/// Troubleshooting advice to append to the message of `error`.
fn advice(context: &Context<'_>, error: &RpcError) -> &'static str {
    if error.is(Error::UserEmpty) {
        "; the cluster has authentication enabled. Log in with --user"
    } else if !error.is_deadline_exceeded() {
        ""
    } else if context.parsed.text("user").is_empty() {
        "; the member is down or unreachable. Try another with --endpoints"
    } else {
        "; the member has no leader to confirm the login, or is down. Check its /health, which \
         needs no login, or try another member with --endpoints"
    }
}

async fn sample_cluster(context: &Context<'_>) -> Result<Observation, Failure> {
    let (client, mut observer) = (context.client().await?, Observer::default());
    let mut sample = async || -> Result<Observation, Failure> {
        let cluster =
            call_console(context, &*client, CLUSTER_RPC, Effect::Reads, &GetCluster::default())
                .await?;
        Ok(observer.observe(cluster, context.environment.now().as_secs_f64() * 1e3))
    };
    sample().await?;
    context.environment.sleep(SAMPLE_INTERVAL).await;
    sample().await
}

/// Describes what could not be checked.
fn describe_skipped_checks(observation: &Observation) -> Vec<String> {
    let mut all = Vec::new();
    if observation.cluster.is_restricted {
        all.push("Other users' requests were not checked: that requires the root role.".to_owned());
    }
    let without: Vec<_> =
        observation.reports().filter(|it| it.1.recent.is_none()).map(|it| it.0).collect();
    if !without.is_empty() {
        all.push(format!(
            "The clients and CPU usage of {} were not checked: --activity-history=false.",
            member_names(&without)
        ));
    }
    // Unlike peers, a client has no handshake that rejects an unsupported release.
    let outdated = observation.reports().filter(|(_, it)| !release::is_supported(&it.release));
    let outdated: Vec<_> = outdated.map(|(member, _)| member).collect();
    if !outdated.is_empty() {
        all.push(format!(
            "Upgrade {}: reports from releases before {} may be incomplete.",
            member_names(&outdated),
            release::OLDEST_SUPPORTED
        ));
    }
    all
}

fn format_finding(finding: &Warning) -> Vec<String> {
    let severity = format!("{:?}", finding.severity).to_uppercase();
    let mut lines = vec![format!("{severity}: {}", finding.title), format!("  {}", finding.advice)];
    lines.extend(finding.commands.iter().map(|command| format!("    {command}")));
    lines.push(String::new());
    lines
}
