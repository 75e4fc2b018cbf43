//! Tests of the connection as a whole: the rules of RFC 9113, floods, another implementation as the
//! client and as the server to compare with, and random input.

// `cfg(test)` tells clippy that the helpers are tests too, which may unwrap.
#[cfg(test)]
mod client;
#[cfg(test)]
mod differential;
#[cfg(test)]
mod floods;
#[cfg(test)]
mod flow;
#[cfg(test)]
mod frames;
#[cfg(test)]
mod random;
#[cfg(test)]
mod rules;
#[cfg(test)]
mod sizes;
