//! The output formats of the commands (`-w`): each kind of result can be printed in five formats.
//!
//! | format | description |
//! |---|---|
//! | `simple` | lines for users and shell scripts (default) |
//! | `fields` | one `"Name" : value` line per field |
//! | `json` | one line, as Go's `encoding/json` writes the Go client's structs |
//! | `protobuf` | the encoded response message |
//! | `table` | a table, only for members and endpoints |
//!
//! If a format does not support a result, the command fails with exit code 4. As in etcdctl, this
//! happens *after* the request was sent: `put -w table` writes the key.
//!
//! The formats are those of etcdctl 3.7. Scripts find cells by position, so tables keep the borders
//! of 3.5, and `table` and `simple` keep the columns of 3.5 unless `--all-columns` is set.

mod auth;
mod fields;
mod json;
mod protobuf;
mod simple;
mod table;
#[cfg(test)]
mod tests;

pub use table::draw as draw_table;

use coracle_api::etcdserverpb::downgrade_request::DowngradeAction;
use coracle_api::etcdserverpb::{
    AlarmResponse, AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse,
    AuthUserGetResponse, AuthUserListResponse, DeleteRangeResponse, DowngradeResponse,
    HashKvResponse, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseRevokeResponse, LeaseTimeToLiveResponse, MemberAddResponse, MemberListResponse,
    MemberPromoteResponse, MemberRemoveResponse, MemberUpdateResponse, MoveLeaderResponse,
    PutResponse, RangeResponse, ResponseHeader, StatusResponse, TxnResponse, WatchResponse,
};

/// The value of `--write-out`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Simple,
    Fields,
    Json,
    Protobuf,
    Table,
}

impl Format {
    pub(crate) fn parse(name: &str) -> Option<Format> {
        Some(match name {
            "simple" => Format::Simple,
            "fields" => Format::Fields,
            "json" => Format::Json,
            "protobuf" => Format::Protobuf,
            "table" => Format::Table,
            _ => return None,
        })
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Format::Simple => "simple",
            Format::Fields => "fields",
            Format::Json => "json",
            Format::Protobuf => "protobuf",
            Format::Table => "table",
        }
    }
}

/// Options for showing a result, apart from the format.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Style {
    /// `--hex`: keys and values as `\x66\x6f`, and hexadecimal IDs in `fields` and members' JSON.
    pub(crate) hex: bool,
    /// `get --print-value-only`: omit the keys.
    pub(crate) value_only: bool,
    /// `--all-columns`: also print the columns that etcdctl 3.5 does not have.
    pub(crate) all_columns: bool,
}

/// The result of `endpoint health` for one endpoint.
#[derive(Clone, Debug)]
pub(crate) struct EndpointHealth {
    pub(crate) endpoint: String,
    pub(crate) is_healthy: bool,
    /// The duration of the check, formatted as in Go.
    pub(crate) duration: String,
    /// Why the endpoint is unhealthy, or empty.
    pub(crate) error: String,
}

/// A result to print.
#[derive(Clone, Debug)]
pub(crate) enum Output {
    Put(PutResponse),
    Get(RangeResponse),
    Delete(DeleteRangeResponse),
    Txn(TxnResponse),
    Watch(WatchResponse),
    LeaseGrant(LeaseGrantResponse),
    LeaseRevoke(i64, LeaseRevokeResponse),
    LeaseKeepAlive(LeaseKeepAliveResponse),
    /// The response, and whether the lease's keys were requested.
    LeaseTimeToLive(LeaseTimeToLiveResponse, bool),
    LeaseList(LeaseLeasesResponse),
    MemberList(MemberListResponse),
    MemberAdd(MemberAddResponse),
    MemberRemove(u64, MemberRemoveResponse),
    MemberUpdate(u64, MemberUpdateResponse),
    MemberPromote(u64, MemberPromoteResponse),
    EndpointHealth(Vec<EndpointHealth>),
    EndpointStatus(Vec<(String, StatusResponse)>),
    EndpointHashKv(Vec<(String, HashKvResponse)>),
    Alarm(AlarmResponse),
    Downgrade(DowngradeAction, DowngradeResponse),
    /// The result of a change to users or roles: a human-readable message, and the response header
    /// (the response has no other fields).
    AuthChanged {
        text: String,
        header: Option<ResponseHeader>,
    },
    AuthStatus(AuthStatusResponse),
    UserGet(String, AuthUserGetResponse),
    UserList(AuthUserListResponse),
    RoleGet(String, AuthRoleGetResponse),
    RoleList(AuthRoleListResponse),
    MoveLeader {
        from: u64,
        to: u64,
        response: MoveLeaderResponse,
    },
}

/// The rendered bytes for standard output and standard error.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Rendered {
    pub(crate) stdout: Vec<u8>,
    pub(crate) stderr: Vec<u8>,
}

/// The format cannot show this kind of result.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unsupported;

/// Renders `output` in `format`.
pub(crate) fn render(
    output: &Output,
    format: Format,
    style: Style,
) -> Result<Rendered, Unsupported> {
    let stdout = match format {
        Format::Simple => return Ok(simple::render(output, style)),
        Format::Fields => fields::render(output, style)?,
        Format::Json => json::render(output, style),
        Format::Protobuf => protobuf::render(output)?,
        Format::Table => table::render(output, style)?,
    };
    Ok(Rendered { stdout, stderr: Vec::new() })
}
