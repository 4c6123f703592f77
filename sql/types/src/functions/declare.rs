//! Macros that declare functions in a form that resembles `pg_proc`.
//!
//! ```text
//! functions! {
//!     177 int4pl(INT4, INT4) -> INT4 = f!(|a: i32, b: i32| int::add(a, b));
//!     1299 now() -> TIMESTAMPTZ [stable] = f!(context, || Timestamptz(context.settings.transaction_start));
//!     3058 concat(ANY) -> TEXT [stable, lax, variadic] = raw(concat);
//! }
//! ```
//!
//! A function is immutable and strict unless its flags override that. The flag `lax` means non-strict.

use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::args::Answer;
use crate::guard;
use crate::kernel::{Body, Function, ScalarFn, TypedFn, Volatility};
use crate::ty::TypeId;

/// Builder for one function declaration.
pub(crate) struct Row(pub(crate) Function);

impl Row {
    pub(crate) const fn new(oid: u32, name: &'static str, args: &'static [TypeId], result: TypeId, body: Body) -> Self {
        Self(Function {
            oid,
            name,
            args,
            optional: 0,
            variadic: false,
            result,
            strict: true,
            volatility: Volatility::Immutable,
            body,
        })
    }

    /// Marks the function STABLE.
    pub(crate) const fn stable(self) -> Self {
        Self(Function { volatility: Volatility::Stable, ..self.0 })
    }

    /// Marks the function VOLATILE.
    pub(crate) const fn volatile(self) -> Self {
        Self(Function { volatility: Volatility::Volatile, ..self.0 })
    }

    /// Marks the function non-strict, so that it is also called with NULL arguments.
    pub(crate) const fn lax(self) -> Self {
        Self(Function { strict: false, ..self.0 })
    }

    /// Marks the last argument VARIADIC.
    pub(crate) const fn variadic(self) -> Self {
        Self(Function { variadic: true, ..self.0 })
    }

    /// Makes the last `count` arguments optional.
    pub(crate) const fn optional(self, count: usize) -> Self {
        Self(Function { optional: count, ..self.0 })
    }
}

/// Wraps a kernel that decodes its own arguments.
pub(crate) const fn raw(kernel: ScalarFn) -> Body {
    Body::Scalar(kernel)
}

/// Wraps a kernel that also receives its argument types.
pub(crate) const fn typed(kernel: TypedFn) -> Body {
    Body::Typed(kernel)
}

/// Builds a kernel from a typed closure. An optional first argument names the [`crate::kernel::EvalContext`].
macro_rules! f {
    (|| $value:expr) => {
        $crate::kernel::Body::Scalar(|_context, _args| $crate::functions::args::Answer::answer($value))
    };
    ($context:ident, || $value:expr) => {
        $crate::kernel::Body::Scalar(|$context, _args| $crate::functions::args::Answer::answer($value))
    };
    (|$($name:ident: $ty:ty),+| $value:expr) => {
        $crate::functions::declare::f!(_context, |$($name: $ty),+| $value)
    };
    ($context:ident, |$($name:ident: $ty:ty),+| $value:expr) => {
        $crate::kernel::Body::Scalar(|$context, args| {
            let mut args = args.iter();
            $(let $name: $ty = $crate::functions::args::Arg::get(args.next())?;)+
            $crate::functions::args::Answer::answer($value)
        })
    };
}

/// Builds a one-column set-returning kernel from a typed closure that returns an iterable: `set!(INT4
/// "generate_series", |from: i32, to: i32| ...)`.
macro_rules! set {
    ($ty:ident $column:literal, |$($name:ident: $arg:ty),*| $rows:expr) => {
        $crate::functions::declare::set!($ty $column, _context, |$($name: $arg),*| $rows)
    };
    ($ty:ident $column:literal, $context:ident, |$($name:ident: $arg:ty),*| $rows:expr) => {
        $crate::kernel::Body::Set(
            |$context, args| {
                let mut args = args.iter();
                $(let $name: $arg = $crate::functions::args::Arg::get(args.next())?;)*
                $crate::functions::declare::single_column($rows)
            },
            &[($column, $crate::functions::types::$ty)],
        )
    };
}

/// Converts values to rows of one column.
pub(crate) fn single_column<T: Answer>(
    values: Result<impl IntoIterator<Item = T>, SqlError>,
) -> Result<Vec<Vec<Datum>>, SqlError> {
    values?.into_iter().inspect(|_| guard::work(40)).map(|value| Ok(vec![value.answer()?])).collect()
}

/// Declares a table of functions named `FUNCTIONS`.
macro_rules! functions {
    ($(
        $oid:literal $name:ident ( $($arg:ident),* ) -> $result:ident
        $([ $($flag:ident $(($count:literal))?),* ])? = $body:expr;
    )*) => {
        /// The functions declared in this module.
        pub(crate) static FUNCTIONS: &[$crate::kernel::Function] = {
            use $crate::functions::types;
            &[$(
                $crate::functions::declare::Row::new(
                    $oid,
                    stringify!($name),
                    &[$(types::$arg),*],
                    types::$result,
                    $body,
                )
                $($(.$flag($($count)?))*)?
                .0
            ),*]
        };
    };
}

pub(crate) use {f, functions, set};
