//! The paths of the RPCs (GW-01), from their table in `coracle-api`.

/// A path of the gateway.
pub(crate) struct Route {
    pub(crate) path: &'static str,
    /// With its package.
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
