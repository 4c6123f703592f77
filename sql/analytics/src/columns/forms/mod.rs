//! Columnar forms of scalar kernels.
//!
//! A form computes the rows that are live and have no NULL argument. It returns `None` as soon as a row is unusual: it
//! would raise an error, or has a value that the form does not handle. The kernel then computes the whole batch.

mod arrays;
mod dates;
mod decimals;
mod floats;
mod intervals;
mod json;
mod regexes;
mod texts;
mod vectors;

use std::sync::Arc;

use cairn_sql_types::kernel::{EvalContext, Function};
use cairn_sql_types::{Datum, TypeId, operators};
use datafusion::arrow::array::{AsArray, BinaryArray, BooleanArray, BooleanBufferBuilder};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer};

use super::Batch;
use super::column::Column;
use super::numbers::{Numbers, Test, Values};
use super::operation::is_integer;
use crate::context::Run;
use crate::value::Writer;

type Compute = fn(&Args<'_>) -> Option<Column>;

/// The columnar form of a kernel.
#[derive(Clone, Copy, Debug)]
pub(super) struct Form {
    compute: Compute,
    /// Whether a row costs more than [looking for its repetitions](super::Repeats).
    pub(super) is_costly: bool,
}

impl Form {
    /// Returns the form of a strict scalar kernel, if it has one.
    pub(super) fn of(function: &'static Function) -> Option<Self> {
        let named = |name: &str| {
            let args = function.args;
            let cheap = integers(name, args).or_else(|| floats::of(name, args)).or_else(|| decimals::of(name, args));
            let cheap = cheap.or_else(|| arrays::of(name, args)).or_else(|| plain_comparison(name, args));
            let cheap = cheap.or_else(|| vectors::of(name, args));
            let costly = || json::of(name, args).or_else(|| regexes::of(name, args)).map(Self::costly);
            let families = [dates::of, intervals::of, texts::of];
            cheap.map(Self::cheap).or_else(|| families.iter().find_map(|of| of(name, args))).or_else(costly)
        };
        named(function.name).or_else(|| named(symbol(function)?))
    }

    fn cheap(compute: Compute) -> Self {
        Self { compute, is_costly: false }
    }

    fn costly(compute: Compute) -> Self {
        Self { compute, is_costly: true }
    }

    /// Computes a batch, or returns `None` if the kernel must.
    pub(super) fn apply(
        self,
        columns: &[Column],
        (types, ty): (&[TypeId], TypeId),
        batch: &Batch<'_>,
        live: Option<&BooleanBuffer>,
    ) -> Option<Column> {
        let live = live.cloned().map(NullBuffer::new);
        let nulls = columns.iter().map(|column| column.nulls(batch.rows));
        let wanted = nulls.fold(live, |wanted, nulls| NullBuffer::union(wanted.as_ref(), nulls.as_ref()));
        let wanted = wanted.filter(|wanted| wanted.null_count() > 0);
        (self.compute)(&Args {
            columns,
            types,
            ty,
            rows: batch.rows,
            wanted,
            context: batch.run.eval(),
            run: batch.run,
        })
    }
}

/// Returns the name of the operator that a function implements.
pub(super) fn symbol(function: &Function) -> Option<&'static str> {
    static SYMBOLS: std::sync::OnceLock<rustc_hash::FxHashMap<u32, &'static str>> = std::sync::OnceLock::new();
    let all = || operators::all().map(|operator| (operator.function.oid, operator.name)).collect();
    SYMBOLS.get_or_init(all).get(&function.oid).copied()
}

/// The arguments of a call for one batch.
struct Args<'a> {
    columns: &'a [Column],
    types: &'a [TypeId],
    /// The result type.
    ty: TypeId,
    rows: usize,
    /// The rows to compute; `None` means all. The result is NULL in the others.
    wanted: Option<NullBuffer>,
    context: EvalContext<'a>,
    run: &'a Run,
}

impl Args<'_> {
    /// Computes each wanted row, and gives the others the default value.
    #[inline]
    fn each<T: Clone + Default>(&self, mut compute: impl FnMut(usize) -> Option<T>) -> Option<Vec<T>> {
        let mut results = vec![T::default(); self.rows];
        for (row, result) in results.iter_mut().enumerate() {
            if self.is_wanted(row) {
                *result = compute(row)?;
            }
        }
        Some(results)
    }

    #[inline]
    fn is_wanted(&self, row: usize) -> bool {
        self.wanted.as_ref().is_none_or(|wanted| wanted.is_valid(row))
    }

    /// Returns an argument that is the same for all rows.
    fn constant(&self, at: usize) -> Option<&Datum> {
        match self.columns.get(at)? {
            Column::Same(value) => Some(value),
            _ => None,
        }
    }

    fn constant_text(&self, at: usize) -> Option<&str> {
        match self.constant(at)? {
            Datum::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns an argument of an integer, date or timestamp type.
    fn integers(&self, at: usize) -> Option<Values> {
        Some(self.columns.get(at)?.numbers(self.types[at])?.values)
    }

    /// Builds a result of an integer, date or timestamp type, and checks the range of narrow integers.
    #[inline]
    fn to_integers(&self, mut compute: impl FnMut(usize) -> Option<i64>) -> Option<Column> {
        let range = match self.ty {
            TypeId::INT2 => i16::MIN.into()..=i16::MAX.into(),
            TypeId::INT4 => i32::MIN.into()..=i32::MAX.into(),
            _ => i64::MIN..=i64::MAX,
        };
        Some(self.numbers(self.each(|row| compute(row).filter(|value| range.contains(value)))?, 0))
    }

    /// Builds a result from datums, which may be NULL. It suits the types whose datums need no allocation.
    #[inline]
    fn to_datums(&self, mut compute: impl FnMut(usize) -> Option<Datum>) -> Option<Column> {
        let mut out = Writer::new(self.ty, self.rows);
        for row in 0..self.rows {
            out.push(&if self.is_wanted(row) { compute(row)? } else { Datum::Null }).ok()?;
        }
        Some(Column::Array(out.finish()))
    }

    /// Returns an argument of a type that is stored as Arrow's `Binary`.
    fn binaries(&self, at: usize) -> Option<Binaries> {
        let column = self.columns.get(at)?.share();
        let is_constant = matches!(column, Column::Same(_));
        let values = column.into_array(self.types[at], if is_constant { 1 } else { self.rows }).ok()?;
        Some(Binaries { values: values.as_binary_opt()?.clone(), is_constant })
    }

    fn numbers(&self, values: Vec<i64>, scale: u8) -> Column {
        Column::Numbers(Numbers { values: Values::Many(values.into()), nulls: self.wanted.clone(), scale })
    }

    #[inline]
    fn to_booleans(&self, mut test: impl FnMut(usize) -> Option<bool>) -> Option<Column> {
        let mut passed = BooleanBufferBuilder::new(self.rows);
        for row in 0..self.rows {
            passed.append(self.is_wanted(row) && test(row)?);
        }
        Some(Column::Array(Arc::new(BooleanArray::new(passed.finish(), self.wanted.clone()))))
    }

    #[inline]
    fn of_integer(&self, mut compute: impl FnMut(i64) -> Option<i64>) -> Option<Column> {
        let a = self.integers(0)?;
        self.to_integers(|row| compute(a.get(row)))
    }

    #[inline]
    fn of_integers(&self, compute: impl Fn(i64, i64) -> Option<i64>) -> Option<Column> {
        let (a, b) = (self.integers(0)?, self.integers(1)?);
        self.to_integers(|row| compute(a.get(row), b.get(row)))
    }
}

/// An argument in the encoding of [`crate::opaque`].
struct Binaries {
    values: BinaryArray,
    is_constant: bool,
}

impl Binaries {
    #[inline]
    fn get(&self, row: usize) -> &[u8] {
        self.values.value(if self.is_constant { 0 } else { row })
    }
}

impl Comparer for Binaries {
    fn test(args: &Args<'_>, holds: impl Fn(std::cmp::Ordering) -> bool) -> Option<Column> {
        let (a, b) = (args.binaries(0)?, args.binaries(1)?);
        args.to_booleans(|row| Some(holds(a.get(row).cmp(b.get(row)))))
    }
}

impl Comparer for bool {
    fn test(args: &Args<'_>, holds: impl Fn(std::cmp::Ordering) -> bool) -> Option<Column> {
        let values = |at: usize| super::column::truth(args.columns[at].share(), args.rows).ok();
        let (a, b) = (values(0)?, values(1)?);
        args.to_booleans(|row| Some(holds(a.value(row).cmp(&b.value(row)))))
    }
}

/// Returns the form of a comparison of UUIDs, byte strings or booleans.
fn plain_comparison(name: &str, args: &[TypeId]) -> Option<Compute> {
    match args {
        [TypeId::UUID, TypeId::UUID] | [TypeId::BYTEA, TypeId::BYTEA] => comparison::<Binaries>(name),
        [TypeId::BOOL, TypeId::BOOL] => comparison::<bool>(name),
        _ => None,
    }
}

/// Returns the form of a comparison operator. `C` orders the two arguments of a row.
fn comparison<C: Comparer>(name: &str) -> Option<Compute> {
    let compute: Compute = match Test::named(name)? {
        Test::Equal => |args| C::test(args, |order| order.is_eq()),
        Test::NotEqual => |args| C::test(args, |order| order.is_ne()),
        Test::Less => |args| C::test(args, |order| order.is_lt()),
        Test::LessEqual => |args| C::test(args, |order| order.is_le()),
        Test::Greater => |args| C::test(args, |order| order.is_gt()),
        Test::GreaterEqual => |args| C::test(args, |order| order.is_ge()),
    };
    Some(compute)
}

/// Compares the two arguments of each row.
trait Comparer {
    fn test(args: &Args<'_>, holds: impl Fn(std::cmp::Ordering) -> bool) -> Option<Column>;
}

/// Returns the form of a function of integers.
fn integers(name: &str, args: &[TypeId]) -> Option<Compute> {
    if !args.iter().all(|ty| is_integer(*ty)) {
        return None;
    }
    let compute: Compute = match (name, args.len()) {
        ("+", 2) => |args| args.of_integers(i64::checked_add),
        ("-", 2) => |args| args.of_integers(i64::checked_sub),
        ("*", 2) => |args| args.of_integers(i64::checked_mul),
        ("/", 2) => |args| args.of_integers(i64::checked_div),
        ("%" | "mod", 2) => |args| args.of_integers(i64::checked_rem),
        ("&", 2) => |args| args.of_integers(|a, b| Some(a & b)),
        ("|", 2) => |args| args.of_integers(|a, b| Some(a | b)),
        ("-", 1) => |args| args.of_integer(i64::checked_neg),
        ("abs" | "@", 1) => |args| args.of_integer(i64::checked_abs),
        ("int2" | "int4" | "int8", 1) => |args| args.of_integer(Some),
        ("float8", 1) => |args| {
            let a = args.integers(0)?;
            args.to_floats(|row| Some(a.get(row) as f64))
        },
        _ => return None,
    };
    Some(compute)
}
