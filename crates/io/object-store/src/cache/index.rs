//! Which pieces are on the disk, and which ones to delete next.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A part of an object, counted from its start.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct PieceId {
    pub(super) object: Arc<str>,
    pub(super) index: u64,
}

/// The number of a piece's file.
pub(super) type FileNumber = u64;
pub(super) type ReaderId = u64;

/// Owns the pieces of readers that no longer exist.
const NO_READER: ReaderId = 0;

#[derive(Debug)]
struct StoredPiece {
    file: FileNumber,
    bytes: u64,
    /// The reader that used it last.
    reader: ReaderId,
    /// When it was used last.
    used: u64,
}

/// Deletes the least recently used piece of the reader that has the most. So a reader that reads everything displaces
/// its own pieces. Those of readers that no longer exist go first.
#[derive(Debug)]
pub(super) struct PieceIndex {
    bytes_max: u64,
    bytes: u64,
    /// Source of increasing numbers.
    counter: u64,
    pieces: HashMap<PieceId, StoredPiece>,
    /// The pieces of each reader, by last use.
    readers: BTreeMap<ReaderId, BTreeMap<u64, PieceId>>,
}

impl PieceIndex {
    pub(super) fn new(bytes_max: u64) -> Self {
        PieceIndex {
            bytes_max,
            bytes: 0,
            counter: 0,
            pieces: HashMap::new(),
            readers: BTreeMap::from([(NO_READER, BTreeMap::new())]),
        }
    }

    fn next(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn add_reader(&mut self) -> ReaderId {
        let reader = self.next();
        self.readers.insert(reader, BTreeMap::new());
        reader
    }

    pub(super) fn remove_reader(&mut self, reader: ReaderId) {
        for (used, id) in self.readers.remove(&reader).unwrap_or_default() {
            if let Some(piece) = self.pieces.get_mut(&id) {
                piece.reader = NO_READER;
            }
            self.readers.entry(NO_READER).or_default().insert(used, id);
        }
    }

    pub(super) fn contains(&self, id: &PieceId) -> bool {
        self.pieces.contains_key(id)
    }

    /// The file of the piece, which now counts as the reader's and as used.
    pub(super) fn find(&mut self, id: &PieceId, reader: ReaderId) -> Option<FileNumber> {
        let piece = self.remove(id)?;
        let file = piece.file;
        self.add(id.clone(), file, piece.bytes, reader);
        Some(file)
    }

    /// Makes room for a new piece. Returns its file and those to delete, or `None` if the piece is larger than the cache.
    pub(super) fn insert(
        &mut self,
        id: PieceId,
        bytes: u64,
        reader: ReaderId,
    ) -> Option<(FileNumber, Vec<FileNumber>)> {
        if bytes > self.bytes_max {
            return None;
        }
        // An old file of the same piece has vanished from the disk.
        let mut deleted: Vec<FileNumber> = self.remove(&id).map(|piece| piece.file).into_iter().collect();
        while self.bytes + bytes > self.bytes_max {
            let oldest = self.oldest()?.clone();
            deleted.extend(self.remove(&oldest).map(|piece| piece.file));
        }
        let file = self.next();
        self.add(id, file, bytes, reader);
        Some((file, deleted))
    }

    /// Forgets the pieces of these objects, and returns their files.
    pub(super) fn remove_objects(&mut self, is_removed: impl Fn(&str) -> bool) -> Vec<FileNumber> {
        let ids: Vec<PieceId> = self
            .pieces
            .keys()
            .filter(|id| is_removed(&id.object))
            .cloned()
            .collect();
        ids.iter().filter_map(|id| Some(self.remove(id)?.file)).collect()
    }

    /// Forgets all pieces.
    pub(super) fn clear(&mut self) {
        self.pieces.clear();
        self.readers.values_mut().for_each(BTreeMap::clear);
        self.bytes = 0;
    }

    fn add(&mut self, id: PieceId, file: FileNumber, bytes: u64, reader: ReaderId) {
        let used = self.next();
        let reader = if self.readers.contains_key(&reader) {
            reader
        } else {
            NO_READER
        };
        self.readers.entry(reader).or_default().insert(used, id.clone());
        self.bytes += bytes;
        let piece = StoredPiece {
            file,
            bytes,
            reader,
            used,
        };
        self.pieces.insert(id, piece);
    }

    fn remove(&mut self, id: &PieceId) -> Option<StoredPiece> {
        let piece = self.pieces.remove(id)?;
        if let Some(pieces) = self.readers.get_mut(&piece.reader) {
            pieces.remove(&piece.used);
        }
        self.bytes -= piece.bytes;
        Some(piece)
    }

    fn oldest(&self) -> Option<&PieceId> {
        let unused = self.readers.get(&NO_READER).filter(|pieces| !pieces.is_empty());
        let pieces = unused.or_else(|| self.readers.values().max_by_key(|pieces| pieces.len()))?;
        pieces.values().next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(object: &str, index: u64) -> PieceId {
        PieceId {
            object: object.into(),
            index,
        }
    }

    #[test]
    fn the_least_recently_used_piece_is_deleted() {
        let mut index = PieceIndex::new(20);
        let reader = index.add_reader();
        let (first, _) = index.insert(piece("a", 0), 10, reader).unwrap();
        let (second, _) = index.insert(piece("a", 1), 10, reader).unwrap();
        assert_eq!(index.find(&piece("a", 0), reader), Some(first));
        let (_, deleted) = index.insert(piece("a", 2), 5, reader).unwrap();
        assert_eq!(deleted, [second]);
        assert_eq!(index.bytes(), 15);
        assert_eq!(index.find(&piece("a", 1), reader), None);
        assert_eq!(index.insert(piece("a", 3), 21, reader), None);
    }

    #[test]
    fn a_reader_of_everything_displaces_its_own_pieces() {
        let mut index = PieceIndex::new(10);
        let (slow, fast) = (index.add_reader(), index.add_reader());
        for number in 0..3 {
            index.insert(piece("slow", number), 1, slow);
        }
        for number in 0..1_000 {
            index.insert(piece("fast", number), 1, fast);
        }
        assert!((0..3).all(|number| index.contains(&piece("slow", number))));
        assert!((993..1_000).all(|number| index.contains(&piece("fast", number))));
    }

    #[test]
    fn a_purge_removes_only_the_pieces_of_its_objects() {
        let mut index = PieceIndex::new(20);
        let (file, _) = index.insert(piece("a", 0), 3, NO_READER).unwrap();
        index.insert(piece("b", 0), 5, NO_READER);
        assert_eq!(index.remove_objects(|name| name == "a"), [file]);
        assert_eq!(index.bytes(), 5);
    }

    #[test]
    fn pieces_of_closed_readers_go_first() {
        let mut index = PieceIndex::new(10);
        let (closed, open) = (index.add_reader(), index.add_reader());
        for number in 0..7 {
            index.insert(piece("open", number), 1, open);
        }
        index.insert(piece("closed", 0), 1, closed);
        index.remove_reader(closed);
        // Its last fetch ends after it was closed.
        index.insert(piece("closed", 1), 1, closed);
        for number in 7..10 {
            index.insert(piece("open", number), 1, open);
        }
        assert!((0..10).all(|number| index.contains(&piece("open", number))));
        assert_eq!(index.bytes(), 10);
    }
}
