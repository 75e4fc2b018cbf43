//! The `move-leader` command, which transfers leadership to another member.

use coracle_api::etcdserverpb::{MoveLeaderRequest, StatusRequest};

use super::{Command, Context, Failure, hints};
use crate::format::Output;

pub(super) const COMMAND: Command =
    Command::new("move-leader", "Transfers leadership to another etcd cluster member.")
        .usage("<transferee-member-id>")
        .run(|context| Box::pin(move_leader(context)));

/// Queries the endpoints in turn to find the leader, because only the leader accepts the request.
async fn move_leader(context: &Context<'_>) -> Result<(), Failure> {
    let argument = context.only_argument("move-leader command needs 1 argument")?;
    let target_id = hints::parse_member(context, &argument, |error| error).await?;
    let connection = context.connection().await?;
    for endpoint in &connection.endpoints {
        let client = context.client_for(connection.with_endpoint(endpoint)).await?;
        let status = context.with_command_timeout(client.status(StatusRequest {})).await?;
        if status.header.is_none_or(|header| header.member_id != status.leader) {
            continue;
        }
        let request = MoveLeaderRequest { target_id };
        let response = hints::await_member_call(context, client.move_leader(request)).await?;
        return context.show(&Output::MoveLeader { from: status.leader, to: target_id, response });
    }
    let endpoints = connection.endpoints.join(" ");
    Err(Failure::arguments(format!("no leader endpoint given at [{endpoints}]")))
}
