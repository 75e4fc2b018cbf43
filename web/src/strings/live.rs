//! The strings that are used only when the picture shows a real cluster.

use coracle_lab::protocol::LinkView;

/// Describes what the demo's relay does to the messages on a link.
pub(crate) fn describe_relay(link: LinkView) -> String {
    match link.own {
        _ if link.cut => "No messages get through.".into(),
        Some(own) => format!("Each message is delayed by {} ms.", own.delay_us / 1_000),
        None => "Messages pass without delay.".into(),
    }
}
