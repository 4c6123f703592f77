//! The writer. It builds each tree from the leaves up, so every block precedes the blocks that refer to it.

use std::collections::HashMap;
use std::io::{self, Write};

use cairn_base::SpaceId;
use cairn_base::limits::{COLUMNS_MAX, KEY_BYTES_MAX, ROW_BYTES_MAX};
use cairn_engine_api::{Cursor, EngineError, Entry};

use crate::block::{BlockWriter, sha256};
use crate::bytes::put_varint;
use crate::directory::{Directory, FOOTER_BYTES, PIECE_BYTES, Tree, encode_footer, encode_header};
use crate::group::{GroupBuilder, IN_HEAP, INLINE, Layout, NULL};
use crate::row;

/// A column value of this size is stored in the heap, once.
const LARGE_BYTES: usize = 1 << 10;

/// Writes a baked file to a stream. After an error the output is not a valid file.
pub struct Writer<W> {
    blocks: BlockWriter<W>,
    directory: Directory,
    heap: TreeBuilder,
    /// The first piece of each value in the heap, by the value's hash.
    large_values: HashMap<[u8; 32], u64>,
}

impl<W: Write> Writer<W> {
    /// Starts a file.
    pub fn new(output: W) -> Result<Self, EngineError> {
        let mut blocks = BlockWriter::new(output).map_err(write_error)?;
        blocks.write(&encode_header()).map_err(write_error)?;
        Ok(Self { blocks, directory: Directory::default(), heap: TreeBuilder::new(), large_values: HashMap::new() })
    }

    /// Adds a space with the entries of a forward cursor. `progress` is called after each entry.
    ///
    /// For a table, `widths` has the width of each column, or 0 if it is variable. Its rows are then stored by column.
    pub fn add_space(
        &mut self,
        space: SpaceId,
        widths: Option<&[u8]>,
        entries: &mut dyn Cursor,
        progress: &mut dyn FnMut(),
    ) -> Result<(), EngineError> {
        let invalid = |what: &str| write_error(io::Error::other(format!("space {:#x} {what}", space.0)));
        if self.directory.space(space).is_some() {
            return Err(invalid("was already added"));
        }
        let columns = widths.filter(|widths| widths.len() <= COLUMNS_MAX).map(|it| Layout::Columns(it.to_vec()));
        let (mut builder, start, mut previous) = (TreeBuilder::new(), self.blocks.offset, Vec::new());
        while let Some(entry) = entries.next()? {
            if entry.key.len() > KEY_BYTES_MAX || entry.value.len() > ROW_BYTES_MAX {
                return Err(invalid("has an entry that is too large"));
            } else if builder.rows > 0 && entry.key <= previous.as_slice() {
                return Err(invalid("has keys that are not in order"));
            }
            entry.key.clone_into(&mut previous);
            self.add_entry(&mut builder, columns.as_ref(), entry).map_err(write_error)?;
            progress();
        }
        let tree = builder.finish(&mut self.blocks).map_err(write_error)?;
        self.directory.spaces.insert(space.0, Tree { bytes: self.blocks.offset - start, ..tree });
        Ok(())
    }

    fn add_entry(&mut self, tree: &mut TreeBuilder, columns: Option<&Layout>, entry: Entry<'_>) -> io::Result<()> {
        let split = match columns {
            Some(layout @ Layout::Columns(widths)) => row::split(entry.value, widths).map(|cells| (layout, cells)),
            _ => None,
        };
        // Catalog entries stay inline if possible, so that opening the database does not read the heap.
        let large_bytes = if split.is_some() { LARGE_BYTES } else { PIECE_BYTES };
        let (layout, cells) = split.unwrap_or_else(|| (&Layout::Opaque, vec![Some(entry.value)]));
        let leaf = tree.start_row(entry.key, layout, &mut self.blocks)?;
        for (column, cell) in cells.into_iter().enumerate() {
            match cell {
                None => leaf.push_cell(column, NULL, &[]),
                Some(value) if value.len() < large_bytes => leaf.push_cell(column, INLINE, value),
                Some(value) => leaf.push_cell(column, IN_HEAP, &self.add_large_value(value)?),
            }
        }
        Ok(())
    }

    /// Stores a value in the heap unless it is already there, and returns the reference to it.
    fn add_large_value(&mut self, value: &[u8]) -> io::Result<Vec<u8>> {
        let first = *self.large_values.entry(sha256(value)).or_insert(self.heap.rows);
        if first == self.heap.rows {
            for piece in value.chunks(PIECE_BYTES) {
                let key = self.heap.rows.to_be_bytes();
                self.heap.start_row(&key, &Layout::Opaque, &mut self.blocks)?.push_cell(0, INLINE, piece);
            }
        }
        let mut reference = Vec::new();
        put_varint(&mut reference, first);
        put_varint(&mut reference, value.len() as u64);
        Ok(reference)
    }

    /// Completes the file, and flushes and returns the stream.
    pub fn finish(self) -> Result<W, EngineError> {
        let Self { mut blocks, mut directory, heap, .. } = self;
        let finish = || -> io::Result<W> {
            let start = blocks.offset;
            let heap = heap.finish(&mut blocks)?;
            directory.heap = Tree { bytes: blocks.offset - start, ..heap };
            let directory = blocks.add(&directory.encode())?;
            blocks.write(&encode_footer(&directory, blocks.offset + FOOTER_BYTES as u64))?;
            blocks.output.flush()?;
            Ok(blocks.output)
        };
        finish().map_err(write_error)
    }
}

fn write_error(cause: io::Error) -> EngineError {
    EngineError::io("cannot write the baked file", cause)
}

/// A tree that is being written.
struct TreeBuilder {
    /// The open group of each level, starting with the leaves. None is empty, unless the tree is.
    levels: Vec<GroupBuilder>,
    rows: u64,
}

impl TreeBuilder {
    fn new() -> Self {
        Self { levels: Vec::new(), rows: 0 }
    }

    /// Adds a key, and returns the leaf that awaits its cells.
    fn start_row(
        &mut self,
        key: &[u8],
        layout: &Layout,
        blocks: &mut BlockWriter<impl Write>,
    ) -> io::Result<&mut GroupBuilder> {
        self.rows += 1;
        self.start_entry(0, key, layout, blocks)
    }

    fn start_entry(
        &mut self,
        level: usize,
        key: &[u8],
        layout: &Layout,
        blocks: &mut BlockWriter<impl Write>,
    ) -> io::Result<&mut GroupBuilder> {
        if level == self.levels.len() {
            self.levels.push(GroupBuilder::new(layout.clone()));
        } else if self.levels[level].is_full() || self.levels[level].layout != *layout {
            self.end_group(level, layout, blocks)?;
        }
        self.levels[level].push_key(key);
        Ok(&mut self.levels[level])
    }

    /// Writes the open group of a level, adds it to its parent, and opens one with the layout `next`.
    fn end_group(&mut self, level: usize, next: &Layout, blocks: &mut BlockWriter<impl Write>) -> io::Result<()> {
        let group = std::mem::replace(&mut self.levels[level], GroupBuilder::new(next.clone()));
        let mut reference = Vec::new();
        group.write(blocks)?.encode(&mut reference);
        self.start_entry(level + 1, group.keys.get(0), &Layout::Opaque, blocks)?.push_cell(0, INLINE, &reference);
        Ok(())
    }

    fn finish(mut self, blocks: &mut BlockWriter<impl Write>) -> io::Result<Tree> {
        let mut level = 0;
        while level + 1 < self.levels.len() {
            self.end_group(level, &Layout::Opaque, blocks)?;
            level += 1;
        }
        let root = self.levels.last().map(|root| root.write(blocks)).transpose()?;
        Ok(Tree { rows: self.rows, bytes: 0, root: root.map(|root| (root, self.levels.len())) })
    }
}
