//! What the members' reports say about a cluster, for the console's page and for `diagnose`.

pub mod observation;
pub mod standing;
pub mod warnings;
pub mod words;
