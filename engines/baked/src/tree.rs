//! Navigation in a tree, and assembly of its values.

use std::sync::Arc;

use cairn_base::limits::ROW_BYTES_MAX;
use cairn_engine_api::{Direction, EngineError};
use smallvec::SmallVec;

use crate::block::BlockRef;
use crate::bytes::Input;
use crate::directory::{PIECE_BYTES, Tree};
use crate::file::BakedFile;
use crate::group::{Group, IN_HEAP, INLINE, Layout, NULL};
use crate::row;

/// A position between two entries of a tree.
pub(crate) struct Position<'a> {
    file: &'a BakedFile,
    /// The groups from the root to a leaf. An inner group has the index of its child, and the leaf that of the entry
    /// after the position. Empty once the position has left the tree.
    path: SmallVec<[(Arc<Group>, usize); 4]>,
    height: usize,
}

impl<'a> Position<'a> {
    /// Returns the position after all keys that satisfy `is_before`.
    pub(crate) fn seek(
        file: &'a BakedFile,
        tree: &Tree,
        is_before: impl Fn(&[u8]) -> bool,
    ) -> Result<Self, EngineError> {
        let mut position = Self { file, path: SmallVec::new(), height: 0 };
        if let Some((root, height)) = &tree.root {
            position.height = *height;
            position.descend(file.group(root)?, is_before)?;
        }
        Ok(position)
    }

    /// Extends the path from `group` to a leaf.
    fn descend(&mut self, mut group: Arc<Group>, is_before: impl Fn(&[u8]) -> bool) -> Result<(), EngineError> {
        loop {
            let index = group.keys.partition_point(&is_before);
            if self.path.len() + 1 == self.height {
                self.path.push((group, index));
                return Ok(());
            }
            self.path.push((group, index.saturating_sub(1)));
            group = self.child()?;
        }
    }

    /// Loads the child at the end of the path, and checks that its keys are in the range that its ancestors assign.
    fn child(&self) -> Result<Arc<Group>, EngineError> {
        let (parent, index) = &self.path[self.path.len() - 1];
        let mut reference = Vec::new();
        append_inline(self.file, parent, *index, &mut reference)?;
        let block = Input::parse(&reference, BlockRef::decode);
        let child = self.file.group(&block.map_err(|reason| self.file.corrupt(parent.offset, reason))?)?;
        let next = self.path.iter().rfind(|(group, index)| index + 1 < group.keys.len());
        let last = child.keys.get(child.keys.len() - 1);
        let overlaps = next.is_some_and(|(group, index)| last >= group.keys.get(index + 1));
        if overlaps || child.keys.get(0) != parent.keys.get(*index) {
            return Err(self.file.corrupt(child.offset, "its keys are outside the range of its parent"));
        }
        Ok(child)
    }

    /// Moves past one entry, and returns its leaf and index.
    pub(crate) fn step(&mut self, direction: Direction) -> Result<Option<(&Group, usize)>, EngineError> {
        loop {
            let is_leaf = self.path.len() == self.height;
            let Some((group, index)) = self.path.last_mut() else { return Ok(None) };
            let moved = match direction {
                Direction::Forward => Some(*index + 1).filter(|next| *next < group.keys.len() + usize::from(is_leaf)),
                Direction::Backward => index.checked_sub(1),
            };
            let Some(moved) = moved else {
                self.path.pop();
                continue;
            };
            let entry = std::mem::replace(index, moved).min(moved);
            if is_leaf {
                return Ok(Some((&self.path[self.height - 1].0, entry)));
            }
            let child = self.child()?;
            self.descend(child, |_| direction == Direction::Backward)?;
        }
    }
}

/// Returns the leaf and the index of a key.
pub(crate) fn find(file: &BakedFile, tree: &Tree, key: &[u8]) -> Result<Option<(Arc<Group>, usize)>, EngineError> {
    let leaf = Position::seek(file, tree, |other| other <= key)?.path.pop();
    let entry = leaf.and_then(|(leaf, after)| Some((leaf, after.checked_sub(1)?)));
    Ok(entry.filter(|(leaf, index)| leaf.keys.get(*index) == key))
}

/// Appends the value of a space's entry to `out`. After an error, `out` may end with a part of it.
pub(crate) fn append_value(file: &BakedFile, leaf: &Group, index: usize, out: &mut Vec<u8>) -> Result<(), EngineError> {
    let (corrupt, limit) = (|reason: &str| file.corrupt(leaf.offset, reason), out.len() + ROW_BYTES_MAX);
    let append = |column: usize, width: u8, out: &mut Vec<u8>| -> Result<(), EngineError> {
        let (column, start) = (&leaf.columns[column], out.len());
        column.values.append(index, out).map_err(corrupt)?;
        match column.states.get(index) {
            INLINE if width == 0 || out.len() - start == usize::from(width) => Ok(()),
            IN_HEAP if width == 0 => {
                let room = limit.saturating_sub(start);
                let reference = Input::parse(&out[start..], |input| Ok((input.varint()?, input.count(room)?)));
                let (first, length) = reference.map_err(corrupt)?;
                out.truncate(start);
                match append_from_heap(file, first, length, out)? {
                    true => Ok(()),
                    false => Err(corrupt("a large value is missing from the heap")),
                }
            }
            _ => Err(corrupt("a value has an invalid state or width")),
        }
    };
    match &leaf.layout {
        Layout::Opaque => append(0, 0, out),
        Layout::Columns(widths) => {
            let is_null = |column: usize| leaf.columns[column].states.get(index) == NULL;
            row::join(widths, is_null, |column, out| append(column, widths[column], out), out)
        }
    }
}

/// Appends the pieces of a large value. Returns whether all were found.
fn append_from_heap(file: &BakedFile, first: u64, length: usize, out: &mut Vec<u8>) -> Result<bool, EngineError> {
    let end = out.len() + length;
    for piece in 0..length.div_ceil(PIECE_BYTES) as u64 {
        let key = first.wrapping_add(piece).to_be_bytes();
        let Some((leaf, index)) = find(file, &file.directory().heap, &key)? else { return Ok(false) };
        let expected = end.min(out.len() + PIECE_BYTES);
        append_inline(file, &leaf, index, out)?;
        if out.len() != expected {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Appends a value of an inner group or of the heap. Those cannot refer to the heap, so reads do not recurse.
fn append_inline(file: &BakedFile, group: &Group, index: usize, out: &mut Vec<u8>) -> Result<(), EngineError> {
    let appended = match (&group.layout, group.columns.first()) {
        (Layout::Opaque, Some(column)) if column.states.get(index) == INLINE => column.values.append(index, out),
        _ => Err("an internal value is not inline"),
    };
    appended.map_err(|reason| file.corrupt(group.offset, reason))
}
