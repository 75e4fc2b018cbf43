//! Connection tests: RFC 9113, floods, comparison with another implementation, and random input.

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
