//! `defrag`.

use coracle_api::etcdserverpb::DefragmentRequest;
use coracle_api::go::format_duration;

use super::{Command, Context, Failure, endpoint, format_rpc_error};
use crate::args::Flag;

pub(super) const COMMAND: Command =
    Command::new("defrag", "Defragments the storage of the etcd members with given endpoints")
        .flags(&FLAGS)
        .run(|context| Box::pin(defrag(context)));

static FLAGS: [Flag; 1] = [endpoint::CLUSTER_FLAG];

async fn defrag(context: &Context<'_>) -> Result<(), Failure> {
    let mut has_failed = false;
    let connection = context.connection().await?;
    for endpoint in endpoint::endpoints(context, &connection).await? {
        let client = context.client_if_reachable(connection.with_endpoint(&endpoint)).await?;
        let defragmented =
            async { context.with_command_timeout(client?.defragment(DefragmentRequest {})).await };
        let started = context.environment.now();
        let result = defragmented.await;
        let took = format_duration(context.environment.now().saturating_sub(started));
        let details = format!("etcd member[{endpoint}]. took {took}");
        match result {
            Ok(_) => context.print(&format!("Finished defragmenting {details}")),
            Err(error) => {
                has_failed = true;
                let error = format_rpc_error(error);
                context.eprint(&format!("Failed to defragment {details}. ({error})"));
            }
        }
    }
    if has_failed { Err(Failure::silent()) } else { Ok(()) }
}
