//! Former names of public items.

use std::io;

use cairn_txn::Encoded;

use crate::LargeRecords;

impl LargeRecords {
    /// The former name of [`Self::write_file`].
    #[deprecated(note = "renamed to `write_file`")]
    pub fn lay_by(&self, encoded: &mut Encoded, bytes_min: usize) -> io::Result<()> {
        self.write_file(encoded, bytes_min)
    }
}
