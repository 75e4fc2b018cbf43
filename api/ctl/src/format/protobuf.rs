//! `-w protobuf`: the response in the protobuf wire format.
//!
//! For lease commands, etcdctl writes only the encoded response *header*, and nothing for `revoke`,
//! because its client wraps these responses in structs that embed the header. Programs that decode
//! the output expect that, so this module does the same.

use coracle_api::etcdserverpb::{AuthEnableResponse, ResponseHeader, WatchResponse};
use prost::Message;

use super::{Output, Unsupported};

pub(super) fn render(output: &Output) -> Result<Vec<u8>, Unsupported> {
    Ok(match output {
        Output::Put(response) => response.encode_to_vec(),
        Output::Get(response) => response.encode_to_vec(),
        Output::Delete(response) => response.encode_to_vec(),
        Output::Txn(response) => response.encode_to_vec(),
        Output::Watch(response) => {
            // The Go client's struct has neither the watch ID nor the cancel reason.
            let (watch_id, cancel_reason) = (0, String::new());
            let shown = WatchResponse { watch_id, cancel_reason, ..response.clone() };
            shown.encode_to_vec()
        }
        Output::LeaseGrant(response) => encode_header(&response.header),
        Output::LeaseKeepAlive(response) => encode_header(&response.header),
        Output::LeaseTimeToLive(response, _) => encode_header(&response.header),
        Output::LeaseList(response) => encode_header(&response.header),
        Output::MemberList(response) => response.encode_to_vec(),
        Output::MemberAdd(response) => response.encode_to_vec(),
        Output::MemberRemove(_, response) => response.encode_to_vec(),
        Output::MemberUpdate(_, response) => response.encode_to_vec(),
        Output::MemberPromote(_, response) => response.encode_to_vec(),
        Output::Alarm(response) => response.encode_to_vec(),
        Output::MoveLeader { response, .. } => response.encode_to_vec(),
        Output::Downgrade(_, response) => response.encode_to_vec(),
        // All responses that consist only of a header have the same encoding.
        Output::AuthChanged { header, .. } => {
            AuthEnableResponse { header: *header }.encode_to_vec()
        }
        Output::AuthStatus(response) => response.encode_to_vec(),
        Output::UserGet(_, response) => response.encode_to_vec(),
        Output::UserList(response) => response.encode_to_vec(),
        Output::RoleGet(_, response) => response.encode_to_vec(),
        Output::RoleList(response) => response.encode_to_vec(),
        Output::LeaseRevoke(..)
        | Output::EndpointHealth(_)
        | Output::EndpointStatus(_)
        | Output::EndpointHashKv(_) => return Err(Unsupported),
    })
}

fn encode_header(header: &Option<ResponseHeader>) -> Vec<u8> {
    header.unwrap_or_default().encode_to_vec()
}
