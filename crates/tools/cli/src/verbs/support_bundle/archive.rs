//! Writes a `.tar.gz` file with a size limit, which only its owner may read.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;

/// The block size of tar.
const BLOCK: usize = 512;
/// Maximum size of one file, before compression.
pub(super) const FILE_BYTES_MAX: usize = 32 << 20;
/// Maximum size of all files, before compression.
const ALL_BYTES_MAX: usize = 256 << 20;

pub(super) struct Archive {
    out: GzEncoder<BufWriter<File>>,
    /// The folder of all files.
    folder: String,
    seconds: u64,
    left: usize,
}

impl Archive {
    /// Creates the archive. Fails if the file exists. `seconds` is the modification time of the files since the Unix
    /// epoch.
    pub(super) fn create(path: &Path, folder: &str, seconds: u64) -> io::Result<Self> {
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        Ok(Archive {
            out: GzEncoder::new(BufWriter::new(file), Compression::default()),
            folder: folder.to_owned(),
            seconds,
            left: ALL_BYTES_MAX,
        })
    }

    /// Adds a file. If the text is too long, it adds the complete lines that fit. Returns the number of bytes.
    pub(super) fn add(&mut self, name: &str, text: &str) -> io::Result<usize> {
        let room = self.left.min(FILE_BYTES_MAX);
        let text = if text.len() > room {
            whole_lines(text, room)
        } else {
            text
        };
        self.left -= text.len();
        let name = format!("{}/{name}", self.folder);
        self.out.write_all(&header(&name, text.len(), self.seconds)?)?;
        self.out.write_all(text.as_bytes())?;
        let rest = text.len().next_multiple_of(BLOCK) - text.len();
        self.out.write_all(&[0; BLOCK][..rest])?;
        Ok(text.len())
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        // Two empty blocks mark the end of the archive.
        self.out.write_all(&[0; 2 * BLOCK])?;
        self.out
            .finish()?
            .into_inner()
            .map_err(io::IntoInnerError::into_error)?
            .sync_all()
    }
}

/// The lines of `text` that end within `room` bytes.
fn whole_lines(text: &str, room: usize) -> &str {
    let end = text.as_bytes().iter().take(room).rposition(|byte| *byte == b'\n');
    end.and_then(|end| text.get(..=end)).unwrap_or_default()
}

/// A header in the ustar format of POSIX.1-1988.
fn header(name: &str, size: usize, seconds: u64) -> io::Result<[u8; BLOCK]> {
    let mut header = [0; BLOCK];
    let size = format!("{size:011o}");
    let time = format!("{seconds:011o}");
    let fields: [(usize, usize, &str); 8] = [
        (0, 100, name),
        (100, 8, "0000600"),
        (108, 8, "0000000"),
        (116, 8, "0000000"),
        (124, 12, &size),
        (136, 12, &time),
        // For the checksum, its own field counts as spaces.
        (148, 8, "        "),
        (156, 101, "0"),
    ];
    let magic = (257, 8, "ustar\x0000");
    for (at, room, text) in fields.into_iter().chain([magic]) {
        let field = header.get_mut(at..at + text.len()).filter(|_| text.len() <= room);
        let field = field.ok_or_else(|| io::Error::other(format!("{name}: too long for a tar header")))?;
        field.copy_from_slice(text.as_bytes());
    }
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    let sum = format!("{sum:06o}\0 ");
    header[148..156].copy_from_slice(sum.as_bytes());
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_cut_at_the_end_of_a_line() {
        assert_eq!(whole_lines("one\ntwo\nthree\n", 10), "one\ntwo\n");
        assert_eq!(whole_lines("one\ntwo\n", 8), "one\ntwo\n");
        assert_eq!(whole_lines("endless", 3), "");
    }
}
