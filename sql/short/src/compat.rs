//! Former names of public items.

use cairn_sql_catalog::Oid;

pub use crate::DueReason as Why;
use crate::{Deferrals, Due, Scratch};

/// Former name of [`crate::distributed`].
pub mod apart {
    pub use crate::distributed::*;
}

/// Former names in [`crate::ddl`].
pub(crate) mod in_ddl {
    pub use crate::ddl::ScanPosition as Place;
}

impl Scratch {
    /// Former name of [`Self::can_resume`].
    #[deprecated(note = "renamed to `can_resume`")]
    #[inline]
    pub fn goes_on(&self) -> bool {
        self.can_resume()
    }

    /// Former name of [`Self::discard_progress`].
    #[deprecated(note = "renamed to `discard_progress`")]
    #[inline]
    pub fn begin_again(&mut self) {
        self.discard_progress()
    }
}

impl Deferrals {
    /// Former name of [`Self::check_at_statement_end`].
    #[deprecated(note = "renamed to `check_at_statement_end`")]
    #[inline]
    pub fn ends_here(&mut self) {
        self.check_at_statement_end()
    }

    /// Former name of [`Self::mark_checked`].
    #[deprecated(note = "renamed to `mark_checked`")]
    pub fn settled(&mut self, due: &Due) {
        self.mark_checked(due)
    }

    /// Former name of [`Self::has_pending`].
    #[deprecated(note = "renamed to `has_pending`")]
    pub fn concern(&self, table: Oid) -> bool {
        self.has_pending(table)
    }
}
