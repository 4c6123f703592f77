//! Support for the binder's `Syntax::Plain(utility) => utility.clone()`, which expects the bound statement. Delete
//! this module when that line calls `Utility::from`.

use crate::utility::PlainUtility;

impl PlainUtility {
    /// Converts the statement to its bound form.
    #[doc(hidden)]
    #[allow(clippy::should_implement_trait, reason = "deliberately shadows `Clone::clone`")]
    pub fn clone<T: for<'a> From<&'a Self>>(&self) -> T {
        T::from(self)
    }
}
