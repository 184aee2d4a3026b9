//! A backup that is written to a pipe. It cannot be read again, so it is verified on its way.

use std::io::{self, Cursor, Read, Write};

use tokio::sync::{mpsc, oneshot};

use crate::{Backup, ReadError, StoreError, Summary};

/// The input of the thread that verifies and writes the backup.
#[derive(Debug)]
pub(crate) struct Stream {
    parts: mpsc::Sender<Vec<u8>>,
    result: oneshot::Receiver<Result<Summary, ReadError>>,
}

impl Stream {
    /// The thread is not one of the runtime, which would wait for a blocked write at its end.
    pub(crate) fn start(output: Box<dyn Write + Send>) -> Result<Self, StoreError> {
        let (parts, received) = mpsc::channel(1);
        let (finished, result) = oneshot::channel();
        let input = Copying { parts: received, part: Cursor::default(), output };
        let verify = move || drop(finished.send(Backup::begin(input).and_then(Backup::check)));
        std::thread::Builder::new().spawn(verify).map_err(StoreError::Output)?;
        Ok(Self { parts, result })
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        if self.parts.send(bytes.to_vec()).await.is_ok() {
            return Ok(());
        }
        outcome(&mut self.result).await.and(Err(ReadError::Modified.into()))
    }

    pub(crate) async fn finish(mut self) -> Result<Summary, StoreError> {
        drop(self.parts);
        outcome(&mut self.result).await
    }
}

async fn outcome(
    result: &mut oneshot::Receiver<Result<Summary, ReadError>>,
) -> Result<Summary, StoreError> {
    match result.await {
        Ok(Ok(summary)) => Ok(summary),
        Ok(Err(ReadError::Io(error))) => Err(StoreError::Output(error)),
        Ok(Err(error)) => Err(error.into()),
        Err(ended) => Err(StoreError::Output(io::Error::other(ended))),
    }
}

/// Writes each part before it is read.
struct Copying {
    parts: mpsc::Receiver<Vec<u8>>,
    part: Cursor<Vec<u8>>,
    output: Box<dyn Write + Send>,
}

impl Read for Copying {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.position() == self.part.get_ref().len() as u64
            && let Some(part) = self.parts.blocking_recv()
        {
            self.output.write_all(&part)?;
            self.output.flush()?;
            self.part = Cursor::new(part);
        }
        self.part.read(buffer)
    }
}
