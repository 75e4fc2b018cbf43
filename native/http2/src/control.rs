//! Control frames: WINDOW_UPDATE, SETTINGS, PING, GOAWAY and PRIORITY.

use crate::connection::Connection;
use crate::error::Reason;
use crate::frame::{self, FrameHead, put};

/// The largest window (RFC 9113, 6.9.1).
const MAX_WINDOW: i64 = 0x7fff_ffff;

impl Connection {
    pub(crate) fn on_window_update(
        &mut self,
        head: FrameHead,
        payload: &[u8],
    ) -> Result<(), Reason> {
        let Ok(increment) = <[u8; 4]>::try_from(payload) else {
            return Err(Reason::FrameSizeError);
        };
        self.flood_limiter.charge(1)?;
        let increment = i64::from(u32::from_be_bytes(increment) & 0x7fff_ffff);
        if head.stream == 0 {
            self.outgoing.window += increment;
            return match increment {
                0 => Err(Reason::ProtocolError),
                _ if self.outgoing.window > MAX_WINDOW => Err(Reason::FlowControlError),
                _ => Ok(()),
            };
        }
        self.check_not_idle(head.stream)?;
        // The stream may have ended while this frame was in flight.
        let Some(key) = self.streams.find(head.stream) else { return Ok(()) };
        let Some(stream) = self.streams.get(key) else { return Ok(()) };
        stream.send_window += increment;
        if increment == 0 {
            return self.stream_error(head.stream, Reason::ProtocolError);
        }
        if stream.send_window > MAX_WINDOW {
            return self.stream_error(head.stream, Reason::FlowControlError);
        }
        self.schedule(key);
        Ok(())
    }

    pub(crate) fn on_settings(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        if head.stream != 0 {
            return Err(Reason::ProtocolError);
        }
        if head.has_flag(frame::ACK) {
            return if payload.is_empty() { Ok(()) } else { Err(Reason::FrameSizeError) };
        }
        let (settings, []) = payload.as_chunks::<6>() else { return Err(Reason::FrameSizeError) };
        let former = self.outgoing.stream_window;
        for [name @ .., a, b, c, d] in settings {
            let value = u32::from_be_bytes([*a, *b, *c, *d]);
            match u16::from_be_bytes(*name) {
                frame::HEADER_TABLE_SIZE => self.outgoing.needs_table_size_update |= value < 4096,
                frame::ENABLE_PUSH if value > 1 => return Err(Reason::ProtocolError),
                frame::INITIAL_WINDOW_SIZE if i64::from(value) > MAX_WINDOW => {
                    return Err(Reason::FlowControlError);
                }
                frame::INITIAL_WINDOW_SIZE => self.outgoing.stream_window = i64::from(value),
                frame::MAX_FRAME_SIZE if !(1 << 14..1 << 24).contains(&value) => {
                    return Err(Reason::ProtocolError);
                }
                frame::MAX_FRAME_SIZE => self.outgoing.max_frame = value as usize,
                _ => {}
            }
        }
        put(&mut self.outgoing.bytes, frame::SETTINGS, frame::ACK, 0, &[]);
        if self.outgoing.stream_window == former {
            return self.flood_limiter.charge(1);
        }
        self.resize_windows(self.outgoing.stream_window - former)
    }

    /// Adjusts the windows of all streams after the initial window size has changed (RFC 9113,
    /// 6.9.2).
    fn resize_windows(&mut self, change: i64) -> Result<(), Reason> {
        let keys = self.streams.keys();
        // Charge the flood limiter in proportion to the number of streams, because each stream's
        // window must be updated.
        self.flood_limiter.charge(1 + keys.len() as u32 / 16)?;
        for key in keys {
            if let Some(stream) = self.streams.get(key) {
                stream.send_window += change;
                if stream.send_window > MAX_WINDOW {
                    return Err(Reason::FlowControlError);
                }
            }
            self.schedule(key);
        }
        Ok(())
    }

    pub(crate) fn on_ping(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        if head.stream != 0 {
            return Err(Reason::ProtocolError);
        }
        if payload.len() != 8 {
            return Err(Reason::FrameSizeError);
        }
        if head.has_flag(frame::ACK) {
            self.on_ping_ack(payload);
        } else {
            self.pings_received += 1;
            put(&mut self.outgoing.bytes, frame::PING, frame::ACK, 0, payload);
        }
        self.flood_limiter.charge(1)
    }

    pub(crate) fn on_goaway(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        if head.stream != 0 {
            return Err(Reason::ProtocolError);
        }
        if payload.len() < 8 {
            return Err(Reason::FrameSizeError);
        }
        self.has_client_goaway = true;
        self.flood_limiter.charge(1)
    }

    /// Priorities are deprecated and have no effect (RFC 9113, 5.3.2).
    pub(crate) fn on_priority(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        if head.stream == 0 {
            return Err(Reason::ProtocolError);
        }
        if payload.len() != 5 {
            return Err(Reason::FrameSizeError);
        }
        self.flood_limiter.charge(1)
    }
}
