//! The compiled form of an expression.

use std::sync::Arc;

use cairn_sql_types::functions::array;
use cairn_sql_types::kernel::{Function, ScalarFn, TypedFn};
use cairn_sql_types::{Datum, Type, TypeId};

use crate::hashed::HashedIn;

/// A compiled expression. It mirrors [`cairn_sql_binder::tree::Expr`], with columns and functions resolved.
#[derive(Debug)]
pub enum Code {
    /// A constant.
    Const(Datum),
    /// A statement parameter, numbered from 0.
    Param(usize),
    /// A column of one of the frame's rows.
    Column {
        /// Position in [`crate::Frame::sources`].
        source: u16,
        /// Position in that row.
        column: u16,
    },
    /// A column of a string type. It evaluates like [`Code::Column`], but an executor may output it without a copy.
    TextColumn {
        /// Position in [`crate::Frame::sources`].
        source: u16,
        /// Position in that row.
        column: u16,
    },
    /// The hidden row id of the given source, for a table without a primary key.
    RowId(u16),
    /// The OID of the partition that stores the row of the given source.
    PartitionOid(u16),
    /// The key of the given source's row within its partition, as `bytea`.
    PartitionRowKey(u16),
    /// A group key or an aggregate result: a position in [`crate::Frame::group`].
    GroupValue(usize),
    /// A non-volatile scalar kernel with two arguments. Most operators take this fast path.
    Binary {
        /// The kernel.
        kernel: ScalarFn,
        /// Whether a NULL argument yields NULL without a call.
        strict: bool,
        /// The arguments.
        args: Box<[Code; 2]>,
    },
    /// Any other function call.
    Call {
        /// The function.
        callee: Callee,
        /// Whether a NULL argument yields NULL without a call.
        strict: bool,
        /// The arguments.
        args: Box<[Code]>,
    },
    /// An I/O conversion cast: the output function of `from`, then the input function of `to`.
    ViaText {
        /// The value to cast.
        arg: Box<Code>,
        /// The source type.
        from: Type,
        /// The target type.
        to: Type,
    },
    /// A length coercion to a type modifier.
    Length {
        /// The value to coerce.
        arg: Box<Code>,
        /// The type with the modifier to enforce.
        ty: Type,
        /// Whether the cast is explicit, in which case strings are truncated without an error.
        explicit: bool,
    },
    /// An element-wise cast of an array.
    ArrayCast {
        /// The array.
        arg: Box<Code>,
        /// The cast of one [`Code::Element`].
        element: Box<Code>,
        /// The target array type.
        to: TypeId,
    },
    /// The current element of the innermost [`Code::ArrayCast`] or [`Code::Quantified`].
    Element,
    /// Evaluates `value` once, however often `body` refers to it. Fails with 54001 if little stack remains.
    Once {
        /// The shared operand.
        value: Box<Code>,
        /// Reads the operand as [`Code::SubColumn`] 0.
        body: Box<Code>,
    },
    /// AND of two or more conditions.
    And(Box<[Code]>),
    /// OR of two or more conditions.
    Or(Box<[Code]>),
    /// NOT.
    Not(Box<Code>),
    /// `IS [NOT] NULL`.
    IsNull {
        /// The tested value.
        arg: Box<Code>,
        /// Whether the test is IS NOT NULL.
        negated: bool,
    },
    /// `IS [NOT] TRUE`, `FALSE` or `UNKNOWN`.
    IsBool {
        /// The tested condition.
        arg: Box<Code>,
        /// The expected truth value; `None` is UNKNOWN.
        value: Option<bool>,
        /// Whether the test is IS NOT.
        negated: bool,
    },
    /// `IS [NOT] DISTINCT FROM`.
    Distinct {
        /// The `=` operator.
        equal: Callee,
        /// The operands.
        args: Box<[Code; 2]>,
        /// Whether the test is IS NOT DISTINCT FROM.
        negated: bool,
    },
    /// `arg [NOT] IN (list)`, by linear search.
    InList {
        /// The value to search for.
        arg: Box<Code>,
        /// The candidates.
        list: Box<[Code]>,
        /// The `=` operator.
        equal: Callee,
        /// Whether the test is NOT IN.
        negated: bool,
    },
    /// `ANY (array)` or `ALL (array)`, by linear search.
    Quantified {
        /// The array.
        array: Box<Code>,
        /// The comparison with one [`Code::Element`].
        test: Box<Code>,
        /// Whether the quantifier is ALL.
        all: bool,
    },
    /// A searched CASE.
    Case {
        /// Pairs of condition and result.
        branches: Box<[(Code, Code)]>,
        /// The ELSE result.
        otherwise: Box<Code>,
    },
    /// COALESCE.
    Coalesce(Box<[Code]>),
    /// NULLIF.
    NullIf {
        /// The result unless `test` is true.
        value: Box<Code>,
        /// The comparison of the two arguments.
        test: Box<Code>,
    },
    /// GREATEST or LEAST.
    MinMax {
        /// Whether the function is GREATEST.
        greatest: bool,
        /// The arguments. NULLs are ignored.
        args: Box<[Code]>,
        /// The type whose ordering applies.
        ty: TypeId,
    },
    /// An `ARRAY[...]` constructor.
    Array {
        /// The elements or sub-arrays.
        elements: Box<[Code]>,
        /// The element type.
        element: TypeId,
        /// Whether `elements` are sub-arrays.
        nested: bool,
    },
    /// An array element or slice.
    Subscript {
        /// The array.
        array: Box<Code>,
        /// One subscript per dimension.
        subscripts: Box<[Subscript]>,
    },
    /// A `ROW(...)` constructor, with the types of its fields.
    Row(Box<[Code]>, Arc<[TypeId]>),
    /// The result of the scalar or `ARRAY` subquery with this number.
    SubValue(usize),
    /// `[NOT] EXISTS (subquery)`.
    SubExists {
        /// The number of the subquery.
        sub: usize,
        /// Whether the test is NOT EXISTS.
        negated: bool,
    },
    /// `ANY (subquery)` or `ALL (subquery)`, by linear search.
    SubTest {
        /// The number of the subquery.
        sub: usize,
        /// The number of columns of the subquery.
        width: usize,
        /// Volatile operands. They are evaluated once, and `test` reads them as extra columns from `width` on.
        operands: Box<[Code]>,
        /// The comparison with one row.
        test: Box<Code>,
        /// Whether the quantifier is ALL.
        all: bool,
    },
    /// A column of the current row of [`Code::SubTest`], or the operand of [`Code::Once`].
    SubColumn(usize),
    /// A membership test that can use a hash set.
    HashedIn(Box<HashedIn>),
}

/// A function, resolved to its calling convention.
#[derive(Debug)]
pub enum Callee {
    /// A kernel that needs only the argument values.
    Scalar(ScalarFn),
    /// A kernel that also needs the argument types.
    Typed(TypedFn, Box<[TypeId]>),
    /// A volatile kernel and its name. It is called through [`cairn_sql_types::kernel::Host::draw`], and its result
    /// is logged.
    Volatile(&'static str, ScalarFn),
    /// A function that the session or the catalog implements.
    Host(&'static Function),
    /// A pure routine, whose handle is the first argument.
    Routine,
}

/// The subscript of one array dimension.
#[derive(Debug)]
pub enum Subscript {
    /// `[index]`
    Index(Code),
    /// `[low:high]`, where either bound may be omitted.
    Slice(Option<Code>, Option<Code>),
}

impl Subscript {
    /// Converts the subscript to the form that the array kernels take.
    pub(crate) fn part(&self) -> array::Subscript<'_, Code> {
        match self {
            Self::Index(index) => array::Subscript::Index(index),
            Self::Slice(low, high) => array::Subscript::Slice(low.as_ref(), high.as_ref()),
        }
    }
}

impl Code {
    /// Returns whether `test` holds for this node or any of its descendants.
    pub fn any(&self, test: &mut dyn FnMut(&Code) -> bool) -> bool {
        if test(self) {
            return true;
        }
        let mut found = false;
        self.children(&mut |child| found = found || child.any(test));
        found
    }

    fn children(&self, f: &mut dyn FnMut(&Code)) {
        match self {
            Code::Const(_)
            | Code::Param(_)
            | Code::Column { .. }
            | Code::TextColumn { .. }
            | Code::RowId(_)
            | Code::PartitionOid(_)
            | Code::PartitionRowKey(_)
            | Code::GroupValue(_)
            | Code::Element
            | Code::SubValue(_)
            | Code::SubExists { .. }
            | Code::SubColumn(_) => {}
            Code::Binary { args, .. } | Code::Distinct { args, .. } => args.iter().for_each(f),
            Code::Call { args, .. }
            | Code::And(args)
            | Code::Or(args)
            | Code::Coalesce(args)
            | Code::MinMax { args, .. }
            | Code::Array { elements: args, .. }
            | Code::Row(args, _) => args.iter().for_each(f),
            Code::ViaText { arg, .. }
            | Code::Length { arg, .. }
            | Code::Not(arg)
            | Code::IsNull { arg, .. }
            | Code::IsBool { arg, .. } => f(arg),
            Code::HashedIn(hashed) => f(&hashed.linear),
            Code::SubTest { operands, test, .. } => operands.iter().chain([&**test]).for_each(f),
            Code::ArrayCast { arg: a, element: b, .. }
            | Code::Once { value: a, body: b }
            | Code::Quantified { array: a, test: b, .. }
            | Code::NullIf { value: a, test: b } => {
                f(a);
                f(b);
            }
            Code::InList { arg, list, .. } => {
                f(arg);
                list.iter().for_each(f);
            }
            Code::Case { branches, otherwise } => {
                for (condition, result) in branches {
                    f(condition);
                    f(result);
                }
                f(otherwise);
            }
            Code::Subscript { array, subscripts } => {
                f(array);
                for subscript in subscripts {
                    match subscript {
                        Subscript::Index(index) => f(index),
                        Subscript::Slice(low, high) => low.iter().chain(high).for_each(&mut *f),
                    }
                }
            }
        }
    }
}
