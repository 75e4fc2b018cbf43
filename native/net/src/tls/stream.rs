//! A TLS connection that fails once a certificate of its remote end is revoked.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;

use super::revocation::{CrlFile, RevocationGuard};
use crate::socket::{PlainStream, Stream};

#[derive(Debug)]
pub struct SecureStream {
    stream: TlsStream<PlainStream>,
    /// `None` without a CRL, or if the remote end has no certificate.
    revocation: Option<RevocationGuard>,
}

impl SecureStream {
    /// Wraps `stream` after its handshake. Fails if `crl` rejects the remote end.
    pub(super) fn wrap(
        stream: TlsStream<PlainStream>,
        crl: Option<&Arc<CrlFile>>,
    ) -> io::Result<Stream> {
        let checked = crl.zip(stream.get_ref().1.peer_certificates());
        let revocation = checked.map(|(crl, certificates)| crl.guard(certificates)).transpose()?;
        Ok(Stream::Secure(Box::new(SecureStream { stream, revocation })))
    }

    /// The stream, once it is certain that data may pass.
    fn poll_stream(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut TlsStream<PlainStream>>>> {
        if let Some(revocation) = &mut self.revocation {
            ready!(revocation.poll_fresh_check(cx))?;
        }
        Poll::Ready(Ok(Pin::new(&mut self.stream)))
    }
}

impl AsyncRead for SecureStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_stream(cx))?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for SecureStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_stream(cx))?.poll_write(cx, data)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_stream(cx))?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The buffered data passed the check when it was written.
        if let Some(revocation) = &mut self.revocation {
            revocation.check(cx)?;
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
