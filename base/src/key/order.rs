//! The direction of one key column.

/// The sort order of one key column.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct KeyOrder {
    /// Whether values sort from largest to smallest.
    pub descending: bool,
    /// Whether NULL sorts before every value, regardless of the direction.
    pub nulls_first: bool,
}

impl KeyOrder {
    /// `ASC`: NULLs last, as in PostgreSQL.
    pub const ASC: Self = Self { descending: false, nulls_first: false };
    /// `DESC`: NULLs first, as in PostgreSQL.
    pub const DESC: Self = Self { descending: true, nulls_first: true };

    /// Returns the XOR mask for every byte of a value.
    pub(super) const fn mask(self) -> u8 {
        if self.descending { 0xFF } else { 0x00 }
    }

    /// Returns the tag of a NULL in this column.
    pub(super) const fn null_tag(self) -> u8 {
        if self.nulls_first { super::TAG_NULL_FIRST } else { super::TAG_NULL_LAST }
    }
}

impl Default for KeyOrder {
    fn default() -> Self {
        Self::ASC
    }
}
