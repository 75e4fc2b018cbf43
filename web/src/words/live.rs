//! The texts that the picture has only when it shows a real cluster.

use coracle_lab::protocol::LinkView;

/// What the demo does to the messages of a link.
pub(crate) fn about_relay(way: LinkView) -> String {
    match way.own {
        _ if way.cut => "No messages get through.".into(),
        Some(own) => format!("Each message is delayed by {} ms.", own.delay_us / 1_000),
        None => "Messages pass without delay.".into(),
    }
}
