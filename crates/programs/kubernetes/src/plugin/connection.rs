//! A connection of the API server, read through the filter of `authority`.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio_util::codec::FramedRead;
use tokio_util::io::StreamReader;
use tonic::transport::server::Connected;

use super::authority::{AuthorityFilter, FrameError};

pub(super) struct Connection {
    reader: StreamReader<BoxStream<'static, io::Result<Bytes>>, Bytes>,
    writer: OwnedWriteHalf,
}

impl Connection {
    pub(super) fn new(socket: UnixStream) -> Self {
        let (reader, writer) = socket.into_split();
        let frames = FramedRead::new(reader, AuthorityFilter::new()).map_err(log_refusal);
        Self { reader: StreamReader::new(frames.boxed()), writer }
    }
}

fn log_refusal(error: FrameError) -> io::Error {
    match error {
        FrameError::Read(error) => error,
        FrameError::NoPreface | FrameError::TooLong | FrameError::InvalidHeaders => {
            tracing::warn!(reason = %error, "closing a connection");
            io::Error::other(error)
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reader).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.writer).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(context)
    }
}
