//! What the members' reports say about a cluster, for the console's page and for `diagnose`.

mod causes;
pub mod observation;
pub mod standing;
#[cfg(test)]
mod tests;
pub mod warnings;
pub mod words;
