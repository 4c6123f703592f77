//! The macro that declares aggregates.

/// Declares a table of aggregates named `AGGREGATES`. An aggregate is strict (skips rows with a NULL argument) unless
/// it is marked `[lax]`. `[within_group(n)]` marks an ordered-set aggregate with n direct arguments.
macro_rules! aggregates {
    ($(
        $oid:literal $name:ident ( $($arg:ident),* ) -> $result:ident
        $([ $($flag:ident $(($count:literal))?),* ])? = $state:expr;
    )*) => {
        /// The aggregates declared in this module.
        pub(super) static AGGREGATES: &[$crate::kernel::Aggregate] = {
            use $crate::functions::types;
            &[$(
                $crate::aggregates::declare::Row($crate::kernel::Aggregate {
                    oid: $oid,
                    name: stringify!($name),
                    args: &[$(types::$arg),*],
                    result: types::$result,
                    strict: true,
                    ordered_set: None,
                    state: $state,
                })
                $($(.$flag($($count)?))*)?
                .0
            ),*]
        };
    };
}

/// Builder for one aggregate declaration.
pub(super) struct Row(pub(super) crate::kernel::Aggregate);

impl Row {
    /// Makes the aggregate non-strict, so that it also receives NULL arguments.
    pub(super) const fn lax(self) -> Self {
        Self(crate::kernel::Aggregate { strict: false, ..self.0 })
    }

    /// Makes this an ordered-set aggregate with `direct` direct arguments.
    pub(super) const fn within_group(self, direct: usize) -> Self {
        Self(crate::kernel::Aggregate { ordered_set: Some(direct), ..self.0 })
    }
}

pub(super) use aggregates;
