//! The HTTP paths of the RPCs (GW-01), generated from the RPC table in `coracle-api`.

/// Maps an HTTP path to an RPC.
pub(crate) struct Route {
    pub(crate) path: &'static str,
    /// The service name, with its package.
    pub(crate) service: &'static str,
    pub(crate) rpc: &'static str,
}

macro_rules! routes {
    ($($service:literal $field:ident $package:ident {$(
        $rpc:literal $kind:ident $function:ident $(($request:ident) -> $response:ident)?
        $($path:literal)* { $($columns:tt)* }
    )*})*) => {
        &[$($($(Route { path: $path, service: $service, rpc: $rpc },)*)*)*]
    };
}

/// Every RPC except `RangeStream`, for which etcd has no path. Some have two paths.
pub(crate) const ROUTES: &[Route] = coracle_core::rpcs!(routes);
