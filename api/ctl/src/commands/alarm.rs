//! `alarm list` and `alarm disarm`.

use coracle_api::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, alarm_request::AlarmAction,
};

use super::{Command, Context, Failure};
use crate::client::{Client, RpcError};
use crate::format::Output;

pub(super) const COMMAND: Command =
    Command::new("alarm", "Alarm related commands").usage("<subcommand>").subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new("disarm", "Disarms all alarms").run(|context| Box::pin(disarm(context))),
    Command::new("list", "Lists all alarms").run(|context| Box::pin(list(context))),
];

async fn list(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("alarm list command accepts no arguments")?;
    let client = context.client().await?;
    let response = alarms(context, client.as_ref()).await?;
    context.show(&Output::Alarm(response))
}

/// All alarms of the cluster.
pub(super) async fn alarms(
    context: &Context<'_>,
    client: &dyn Client,
) -> Result<AlarmResponse, RpcError> {
    let request = AlarmRequest { action: AlarmAction::Get.into(), ..AlarmRequest::default() };
    context.with_command_timeout(client.alarm(request)).await
}

/// Disarms all alarms, one by one, and shows them.
async fn disarm(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("alarm disarm command accepts no arguments")?;
    let client = context.client().await?;
    let raised = alarms(context, client.as_ref()).await?;
    let mut disarmed = AlarmResponse { header: None, alarms: Vec::new() };
    for AlarmMember { member_id, alarm } in raised.alarms {
        let action = AlarmAction::Deactivate.into();
        let request = AlarmRequest { action, member_id, alarm };
        let response = context.with_command_timeout(client.alarm(request)).await?;
        disarmed.alarms.extend(response.alarms);
    }
    context.show(&Output::Alarm(disarmed))
}
