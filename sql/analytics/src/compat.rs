//! Former names of public items.

use crate::Analytics;
pub use crate::ColumnCacheLimits as CopyLimits;

impl Analytics {
    /// Former name of [`Self::uses_idle_cpu`].
    #[deprecated(note = "renamed to `uses_idle_cpu`")]
    #[inline]
    pub fn wants_time(&self) -> bool {
        self.uses_idle_cpu()
    }
}
