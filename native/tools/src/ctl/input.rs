//! Reads standard input with a custom buffer, because std's cannot tell if a read would block.

use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use coracle_api::sync::Mutex;

/// How long to wait for more input on an open pipe, such as from a script between two `echo`s.
const PIPE_GRACE_PERIOD: Duration = Duration::from_millis(100);
/// Maximum pending input to read, which bounds endless input such as that of `yes ''`.
const PENDING_BYTES_MAX: usize = 1 << 20;

static INPUT: LazyLock<Mutex<BufReader<Unbuffered<io::Stdin>>>> =
    LazyLock::new(|| Mutex::new(BufReader::new(Unbuffered(io::stdin()))));

struct Unbuffered<F>(F);

impl<F: AsFd> Read for Unbuffered<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(rustix::io::read(&self.0, buffer)?)
    }
}

/// The next line with its terminator; empty at the end of the input.
pub(super) fn read_line() -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    INPUT.lock().read_until(b'\n', &mut line)?;
    Ok(line)
}

/// Reads the input that has arrived, or arrives within [`PIPE_GRACE_PERIOD`]. Reads nothing from a
/// terminal, whose typeahead belongs to the shell.
pub(super) fn read_pending() -> io::Result<Vec<u8>> {
    if io::stdin().is_terminal() {
        Ok(Vec::new())
    } else {
        read_available(&mut INPUT.lock(), PIPE_GRACE_PERIOD)
    }
}

fn read_available<F: AsFd>(
    input: &mut BufReader<Unbuffered<F>>,
    grace: Duration,
) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + grace;
    let mut bytes = Vec::new();
    while bytes.len() < PENDING_BYTES_MAX
        && (!input.buffer().is_empty() || is_readable(input.get_ref().0.as_fd(), deadline))
    {
        let more = input.fill_buf()?;
        if more.is_empty() {
            break;
        }
        bytes.extend_from_slice(more);
        let length = more.len();
        input.consume(length);
    }
    Ok(bytes)
}

/// Waits until a read would not block, but not beyond `deadline`.
fn is_readable(descriptor: BorrowedFd<'_>, deadline: Instant) -> bool {
    let millis = deadline.saturating_duration_since(Instant::now()).as_millis();
    let mut watched = libc::pollfd { fd: descriptor.as_raw_fd(), events: libc::POLLIN, revents: 0 };
    // SAFETY: the pointer is to one `pollfd`, whose descriptor is open.
    unsafe { libc::poll(&mut watched, 1, millis.try_into().unwrap_or(libc::c_int::MAX)) > 0 }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn ctl_07_pending_input_is_read_without_waiting_for_eof() {
        let (reader, mut writer) = io::pipe().unwrap();
        let mut input = BufReader::new(Unbuffered(reader));
        writer.write_all(b"read\nbuffered\n").unwrap();
        input.read_line(&mut String::new()).unwrap();
        writer.write_all(b"in the pipe").unwrap();
        assert_eq!(read_available(&mut input, Duration::ZERO).unwrap(), b"buffered\nin the pipe");
        assert_eq!(read_available(&mut input, Duration::ZERO).unwrap(), b"");
        drop(writer);
        assert_eq!(read_available(&mut input, Duration::from_secs(3600)).unwrap(), b"");
    }

    #[test]
    fn ctl_07_endless_input_is_read_up_to_a_limit() {
        let mut input = BufReader::new(Unbuffered(std::fs::File::open("/dev/zero").unwrap()));
        assert_eq!(read_available(&mut input, PIPE_GRACE_PERIOD).unwrap().len(), PENDING_BYTES_MAX);
    }
}
