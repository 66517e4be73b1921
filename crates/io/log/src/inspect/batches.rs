//! Iterates over the batches of a `.log` file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use strom_records::Batch;

use super::Fault;
use crate::batch_reader::{BatchReader, ReadFault};

const PIECE_BYTES: usize = 1 << 20;

/// A batch with a valid checksum, and its position.
#[derive(Clone, Debug)]
pub struct PlacedBatch {
    pub position: u64,
    pub batch: Batch,
}

/// An iterator that ends after the first fault.
#[derive(Debug)]
pub struct Batches {
    path: PathBuf,
    file: File,
    len: u64,
    batches: BatchReader,
    has_failed: bool,
}

impl Batches {
    pub(super) fn open(path: &Path) -> Result<Self, Fault> {
        let opened = File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let (len, file) = opened.map_err(|error| Fault::io(path, 0, &error))?;
        Ok(Batches {
            path: path.to_owned(),
            file,
            len,
            batches: BatchReader::new(0..len, PIECE_BYTES),
            has_failed: false,
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Length of the file when it was opened.
    pub fn file_bytes(&self) -> u64 {
        self.len
    }

    fn read_next(&mut self) -> Result<Option<PlacedBatch>, Fault> {
        let position = self.batches.position();
        let next = self.batches.next(|position, len| {
            let mut bytes = vec![0; len];
            self.file.read_exact_at(&mut bytes, position)?;
            Ok::<_, io::Error>(Bytes::from(bytes))
        });
        match next {
            Ok(batch) => Ok(batch.map(|batch| PlacedBatch { position, batch })),
            Err(ReadFault::Unreadable(error)) => Err(Fault::io(&self.path, position, &error)),
            Err(ReadFault::Damaged(what)) => Err(Fault::new(&self.path, position, what)),
        }
    }
}

impl Iterator for Batches {
    type Item = Result<PlacedBatch, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        let next = self.read_next();
        self.has_failed = next.is_err();
        next.transpose()
    }
}
