//! The place to which one backup is copied.

use std::io::Write;
use std::path::Path;

use crate::new_file::NewFile;
use crate::stream::Stream;
use crate::{StoreError, Summary};

/// A new file or a pipe. Dropping it removes an incomplete file.
#[derive(Debug)]
pub struct Destination(Kind);

#[derive(Debug)]
enum Kind {
    File(NewFile),
    Stream(Stream),
}

impl Destination {
    /// Starts a file with mode 0600, which gets its name when it is complete.
    ///
    /// # Errors
    /// If `path` exists or is being written, or its folder is not writable.
    pub async fn file(path: &Path) -> Result<Self, StoreError> {
        Ok(Self(Kind::File(NewFile::create(path).await?)))
    }

    /// Writes to `output`.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn stream(output: impl Write + Send + 'static) -> Result<Self, StoreError> {
        Ok(Self(Kind::Stream(Stream::start(Box::new(output))?)))
    }

    /// Returns false for a pipe, whose other end may not store anything.
    #[must_use]
    pub const fn is_file(&self) -> bool {
        matches!(self.0, Kind::File(_))
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// If the disk is full or the pipe is closed, for example.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        match &mut self.0 {
            Kind::File(file) => file.write(bytes).await,
            Kind::Stream(stream) => stream.write(bytes).await,
        }
    }

    /// Verifies the checksum, and completes the copy.
    ///
    /// # Errors
    /// If the backup is damaged or cannot be stored.
    pub async fn finish(self) -> Result<Summary, StoreError> {
        match self.0 {
            Kind::File(file) => file.finish().await,
            Kind::Stream(stream) => stream.finish().await,
        }
    }
}
