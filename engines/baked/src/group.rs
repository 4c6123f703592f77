//! Row groups: the nodes of a tree. A group's header refers to one block of keys and one block per column.

use std::io::{self, Write};

use cairn_base::limits::COLUMNS_MAX;

use crate::block::{BLOCK_BYTES_MAX, BlockRef, BlockWriter};
use crate::bytes::{Decoded, Input, Strings, put_varint};
use crate::integers::{self, Integers};
use crate::keys;
use crate::values::{self, Values};

const ROWS_MAX: usize = 4096;
/// The limit of rows times columns, which bounds the memory of a decoded group.
const CELLS_MAX: usize = 1 << 18;
/// The size at which the writer ends a group. A lookup decodes one leaf, so this bounds its cost.
const BYTES_TARGET: usize = 256 << 10;

/// The state of a cell whose value is in its column.
pub(crate) const INLINE: i64 = 0;
/// The state of a NULL.
pub(crate) const NULL: i64 = 1;
/// The state of a cell whose column holds a reference to the heap.
pub(crate) const IN_HEAP: i64 = 2;

/// How a group stores its values.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Whole, as one column of variable width.
    Opaque,
    /// As the columns of a table, which have these widths.
    Columns(Vec<u8>),
}

impl Layout {
    fn widths(&self) -> &[u8] {
        match self {
            Self::Opaque => &[0],
            Self::Columns(widths) => widths,
        }
    }

    fn rows_max(&self) -> usize {
        ROWS_MAX.min(CELLS_MAX / self.widths().len().max(1))
    }
}

/// A group that is being written.
pub(crate) struct GroupBuilder {
    pub(crate) layout: Layout,
    pub(crate) keys: Strings,
    /// The states and values of each column.
    columns: Vec<(Vec<i64>, Strings)>,
    bytes: usize,
}

impl GroupBuilder {
    pub(crate) fn new(layout: Layout) -> Self {
        let columns = layout.widths().iter().map(|_| Default::default()).collect();
        Self { layout, keys: Strings::default(), columns, bytes: 0 }
    }

    /// Starts a row. Each column then needs one call of [`Self::push_cell`].
    pub(crate) fn push_key(&mut self, key: &[u8]) {
        self.keys.push(key);
        self.bytes += key.len();
    }

    pub(crate) fn push_cell(&mut self, column: usize, state: i64, value: &[u8]) {
        let (states, values) = &mut self.columns[column];
        states.push(state);
        values.push(value);
        self.bytes += value.len();
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= BYTES_TARGET || self.keys.len() == self.layout.rows_max()
    }

    /// Writes the group's blocks, and returns that of its header.
    pub(crate) fn write(&self, blocks: &mut BlockWriter<impl Write>) -> io::Result<BlockRef> {
        let mut header = Vec::new();
        match &self.layout {
            Layout::Opaque => header.push(0),
            Layout::Columns(widths) => {
                header.push(1);
                put_varint(&mut header, widths.len() as u64);
                header.extend_from_slice(widths);
            }
        }
        put_varint(&mut header, self.keys.len() as u64);
        blocks.add(&keys::encode(&self.keys))?.encode(&mut header);
        for ((states, values), width) in self.columns.iter().zip(self.layout.widths()) {
            let cells = states.iter().zip(values.iter()).map(|(state, value)| (*state != NULL).then_some(value));
            let mut block = Vec::new();
            integers::encode(states, &mut block);
            values::encode(&cells.collect::<Vec<_>>(), *width, &mut block);
            blocks.add(&block)?.encode(&mut header);
        }
        blocks.add(&header)
    }
}

/// A decoded column.
pub(crate) struct Column {
    pub(crate) states: Integers,
    pub(crate) values: Values,
}

/// A decoded group. It has at least one row.
pub(crate) struct Group {
    /// The offset of its header, for error messages.
    pub(crate) offset: u64,
    pub(crate) layout: Layout,
    pub(crate) keys: Strings,
    pub(crate) columns: Vec<Column>,
}

impl Group {
    /// Decodes the group whose header is `block`. `read` returns the bytes of a block.
    pub(crate) fn decode(block: &BlockRef, read: impl Fn(&BlockRef) -> Decoded<Vec<u8>>) -> Decoded<Self> {
        let mut budget = BLOCK_BYTES_MAX;
        let mut next_block = |header: &mut Input<'_>| {
            let block = BlockRef::decode(header)?;
            budget = budget.checked_sub(block.length as usize).ok_or("the row group is too large")?;
            read(&block)
        };
        Input::parse(&read(block)?, |header| {
            let layout = match header.byte()? {
                0 => Layout::Opaque,
                1 => Layout::Columns(header.count(COLUMNS_MAX).and_then(|count| header.take(count))?.to_vec()),
                _ => return Err("unknown row group layout"),
            };
            let rows = header.count(layout.rows_max())?;
            if rows == 0 {
                return Err("the row group is empty");
            }
            let keys = Input::parse(&next_block(header)?, |input| keys::decode(input, rows))?;
            let mut columns = Vec::with_capacity(layout.widths().len());
            for width in layout.widths() {
                columns.push(Input::parse(&next_block(header)?, |input| {
                    Ok(Column { states: Integers::decode(input, rows)?, values: Values::decode(input, rows, *width)? })
                })?);
            }
            Ok(Self { offset: block.offset, layout, keys, columns })
        })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let column =
            |column: &Column| size_of::<Column>() + column.states.memory_bytes() + column.values.memory_bytes();
        size_of::<Self>() + self.keys.memory_bytes() + self.columns.iter().map(column).sum::<usize>()
    }
}
