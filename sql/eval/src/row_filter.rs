//! Row filters: the conditions of a scan, in a form that validation can test on other transactions' rows.
//!
//! Validation runs after the statement has ended, without its session and perhaps on another core. A [`RowFilter`]
//! therefore reads nothing but the row. Its *operands* are the largest subexpressions that do not read the row, such as
//! parameters, outer columns and `now()`. The scan evaluates them when it starts, into [`FilterValues`].
//!
//! A filter may pass more rows than its scan returns, but a row that it rejects has no effect on the statement.

use std::cell::Cell;
use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::kernel::{Body, EvalContext, EvalSettings, Function, Host, Volatility};
use cairn_sql_types::row::RowLayout;
use cairn_sql_types::text_search::definition::TextSearch;
use cairn_sql_types::user::UserType;
use cairn_sql_types::{Datum, SqlError, TypeId, footprint, guard, large, operators};
use smallvec::SmallVec;

use crate::{Code, Frame, RowSource, Scope, Unsupported, compile};

/// The most nodes of a filter, and the most bytes of its operands.
const NODES_MAX: usize = 1_024;
const OPERAND_BYTES_MAX: usize = 64 << 10;

/// The operators and functions, besides comparisons, whose time depends on little more than the size of their arguments.
const CHEAP_OPERATORS: [&str; 23] = [
    "<>", "+", "-", "*", "/", "%", "&", "|", "||", "~~", "!~~", "~~*", "!~~*", "^@", "@>", "<@", "&&", "?", "->",
    "->>", "#>", "#>>", "@@",
];
#[rustfmt::skip]
const CHEAP_FUNCTIONS: [&str; 27] = [
    "abs", "array_length", "bool", "btrim", "cardinality", "char_length", "date", "date_part", "date_trunc", "extract",
    "float4", "float8", "int2", "int4", "int8", "jsonb_typeof", "left", "length", "lower", "mod", "numeric",
    "starts_with", "text", "timestamp", "timestamptz", "timezone", "upper",
];

/// The session's functions that an operand may call. They neither wait nor have an effect.
const SESSION_FUNCTIONS: [&str; 5] =
    ["current_setting", "current_user", "session_user", "current_database", "current_schema"];

/// The compiled conditions of a scan. Parameter `n` is operand `n`.
#[derive(Debug, Default)]
pub struct RowFilter {
    /// The conjuncts in the order of their tests, each with whether it can raise an error.
    conjuncts: Vec<(Code, bool)>,
    bytes: usize,
    /// Whether it has all of the scan's conjuncts.
    pub is_complete: bool,
    /// Whether its result depends on the session's settings.
    pub reads_settings: bool,
}

/// The operands of a filter and the settings, as they were when its scan started.
#[derive(Debug)]
pub struct FilterValues {
    operands: SmallVec<[Datum; 4]>,
    settings: EvalSettings,
}

impl RowFilter {
    /// Compiles those conjuncts of a scan that validation can test, and returns them with their operands. The scan tests
    /// `conjuncts` in this order on the rows of `rel`, which have `width` stored columns.
    pub fn new(conjuncts: &[&Expr], rel: RelId, width: usize) -> Option<(Self, Vec<Expr>)> {
        let (mut filter, mut row, mut nodes) = (Self::default(), ScannedRow { rel, width, operands: Vec::new() }, 0);
        for conjunct in conjuncts {
            let (known, mut own_nodes) = (row.operands.len(), 0);
            conjunct.walk(&mut |_| own_nodes += 1);
            if let Some(compiled) = (nodes + own_nodes <= NODES_MAX).then(|| row.compile(conjunct)).flatten() {
                nodes += own_nodes;
                filter.conjuncts.push(compiled);
                filter.reads_settings |= conjunct.any(reads_settings);
                conjunct.walk(&mut |node| {
                    let constant = if let Expr::Const(value, _) = node { footprint::of(value) } else { 0 };
                    filter.bytes += size_of::<Code>().max(constant);
                });
                continue;
            }
            row.operands.truncate(known);
            // A row that a later conjunct rejects still reaches this one, whose error or effect the client can see.
            let has_volatile_query =
                |node: &Expr| node.subquery().is_some_and(|own| own.query.any_expr(&mut is_volatile));
            if conjunct.can_fail() || conjunct.any(has_volatile_query) || conjunct.any(is_volatile) {
                break;
            }
        }
        filter.is_complete = filter.conjuncts.len() == conjuncts.len();
        (!filter.conjuncts.is_empty() && filter.bytes <= 2 * OPERAND_BYTES_MAX).then_some((filter, row.operands))
    }

    /// Returns whether a stored row passes, or `None` if that is unknown. No error leaves this function.
    pub fn passes(&self, values: &FilterValues, layout: &RowLayout, row: &[u8]) -> Option<bool> {
        let (sources, mut result) = ([StoredRow { layout, row }], Some(true));
        for (code, can_fail) in &self.conjuncts {
            let test = |context: &EvalContext<'_>| {
                code.test(&Frame { sources: &sources, ..Frame::new(context, &values.operands, None) })
            };
            match FilterHost::evaluate(None, &values.settings, test) {
                Some(true) => {}
                Some(false) => return Some(false),
                None if *can_fail => return None,
                // Only a limit has stopped the test. A policy that follows must still be able to reject the row.
                None => result = None,
            }
        }
        result
    }

    /// Estimates the memory of the filter with these values.
    pub fn memory_bytes(&self, values: &FilterValues) -> usize {
        self.bytes + size_of::<FilterValues>() + footprint::of_all(&values.operands)
    }
}

impl FilterValues {
    /// Evaluates the compiled operands of a filter. Returns `None` if one fails, or if they are large.
    pub fn capture<R: RowSource>(operands: &[Code], frame: &Frame<'_, R>) -> Option<Self> {
        let EvalContext { settings, host } = *frame.context;
        let evaluate = |context: &EvalContext<'_>| {
            let frame = Frame { sources: frame.sources, ..Frame::new(context, frame.params, None) };
            operands.iter().map(|operand| operand.eval(&frame)).collect::<Result<SmallVec<_>, _>>()
        };
        let operands = FilterHost::evaluate(Some(host), settings, evaluate)?;
        (footprint::of_all(&operands) <= OPERAND_BYTES_MAX).then(|| Self { operands, settings: settings.clone() })
    }

    /// Returns whether a filter gives the same results with either. Callers must tolerate a false negative.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.operands.iter().zip(&other.operands).all(|(own, other)| own.is_same_as(other))
            && self.settings == other.settings
    }
}

/// The scope of a filter, which collects its operands.
struct ScannedRow {
    rel: RelId,
    width: usize,
    operands: Vec<Expr>,
}

impl ScannedRow {
    /// Returns the code of a conjunct and whether it can fail, or `None` if validation cannot test it.
    fn compile(&mut self, conjunct: &Expr) -> Option<(Code, bool)> {
        if conjunct.any(|node| !is_repeatable(node)) {
            return None;
        }
        let expr = self.extract_operands(conjunct.clone()).ok()?;
        if expr.any(|node| !is_cheap(node)) {
            return None;
        }
        Some((compile(&expr, self).ok()?, expr.can_fail()))
    }

    fn extract_operands(&mut self, expr: Expr) -> Result<Expr, SqlError> {
        let rel = self.rel;
        let varies = |node: &Expr| match node {
            Expr::Column(own, ..) | Expr::RowId(own) => *own == rel,
            node => matches!(node, Expr::Element(_) | Expr::Operand(_)),
        };
        if matches!(expr, Expr::Const(..)) || expr.any(varies) {
            return expr.map_children(&mut |child| self.extract_operands(child));
        }
        let operand = Expr::Param(self.operands.len(), expr.ty());
        self.operands.push(expr);
        Ok(operand)
    }
}

impl Scope for ScannedRow {
    fn column(&self, _: RelId, column: usize, _: TypeId) -> Result<Code, Unsupported> {
        let stored = u16::try_from(column).ok().filter(|_| column < self.width);
        stored.map(|column| Code::Column { source: 0, column }).ok_or(Unsupported("a system column"))
    }
}

fn is_volatile(node: &Expr) -> bool {
    matches!(node, Expr::Call { function, .. } | Expr::SetCall { function, .. }
        if function.volatility == Volatility::Volatile)
}

/// Returns whether a node may be evaluated once more than its statement would.
fn is_repeatable(node: &Expr) -> bool {
    match node {
        _ if is_volatile(node) || node.needs_query() => false,
        Expr::Call { function, .. } => {
            matches!(function.body, Body::Scalar(_) | Body::Typed(_)) || SESSION_FUNCTIONS.contains(&function.name)
        }
        Expr::Group(..) | Expr::Aggregate(..) | Expr::GroupingId(_) | Expr::Window(..) => false,
        node => !matches!(node, Expr::SetCall { .. } | Expr::SubColumn(..)),
    }
}

/// Returns whether a node is fast enough to be evaluated for many rows while a commit holds the core.
fn is_cheap(node: &Expr) -> bool {
    let function = match (node, node.as_written_call()) {
        (_, Some((function, _))) => function,
        // Padding and the elements' input functions can build values that are much larger than the row.
        (Expr::ArrayCast { element, .. }, _) => return !element.any(|own| matches!(own, Expr::ViaText(..))),
        _ => return !matches!(node, Expr::Call { .. } | Expr::Length { .. }),
    };
    let is_operator = |name: &str| operators::by_name(name).iter().any(|own| std::ptr::eq(own.function, function));
    Comparison::of(function).is_some()
        || node.as_sort_key().is_some()
        || CHEAP_FUNCTIONS.contains(&function.name)
        || CHEAP_OPERATORS.into_iter().any(is_operator)
}

fn reads_settings(node: &Expr) -> bool {
    match node {
        Expr::Call { function, .. } | Expr::InList { equal: function, .. } | Expr::Distinct { equal: function, .. } => {
            function.volatility != Volatility::Immutable
        }
        node => matches!(node, Expr::ViaText(..)),
    }
}

struct StoredRow<'a> {
    layout: &'a RowLayout,
    row: &'a [u8],
}

impl RowSource for StoredRow<'_> {
    const OFFLOADS_LARGE_CALLS: bool = true;

    fn column(&self, column: usize) -> Result<Datum, SqlError> {
        Ok(self.layout.decode_column(self.row, column)?)
    }
}

/// A host that refuses slow calls, and notices every question that it cannot answer as the session would.
struct FilterHost<'a> {
    /// The session, while the operands are evaluated.
    session: Option<&'a dyn Host>,
    has_refused: Cell<bool>,
}

impl<'a> FilterHost<'a> {
    /// Returns `None` if the evaluation fails, takes long, or needs more of the session than it has.
    fn evaluate<T>(
        session: Option<&'a dyn Host>,
        settings: &EvalSettings,
        evaluate: impl FnOnce(&EvalContext<'_>) -> Result<T, SqlError>,
    ) -> Option<T> {
        let host = Self { session, has_refused: Cell::new(false) };
        let result = guard::attempt(|| evaluate(&EvalContext { settings, host: &host }));
        result.ok().filter(|_| !host.has_refused.get())
    }

    fn refuse<T>(&self, answer: T) -> T {
        self.has_refused.set(true);
        answer
    }

    fn session(&self) -> Option<&'a dyn Host> {
        self.session.or_else(|| self.refuse(None))
    }
}

impl Host for FilterHost<'_> {
    fn call(&self, function: &'static Function, context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        match self.session.filter(|_| SESSION_FUNCTIONS.contains(&function.name)) {
            Some(session) => session.call(function, context, args),
            None => self.refuse(Err(large::offloaded())),
        }
    }

    fn compute(&self, _: &EvalContext<'_>, _: large::Call) -> Result<Datum, SqlError> {
        self.refuse(Err(large::offloaded()))
    }

    fn grow(&self, bytes: usize) -> Result<(), SqlError> {
        if bytes > large::LARGE_BYTES { self.refuse(Err(large::offloaded())) } else { Ok(()) }
    }

    fn limits(&self) -> guard::Limits {
        self.session.map(Host::limits).unwrap_or_default()
    }

    fn reg_out(&self, ty: TypeId, oid: u32) -> Option<String> {
        self.session()?.reg_out(ty, oid)
    }

    fn reg_in(&self, ty: TypeId, name: &str) -> Result<u32, SqlError> {
        self.session().ok_or_else(large::offloaded)?.reg_in(ty, name)
    }

    fn user_type(&self, ty: TypeId) -> Option<Arc<UserType>> {
        self.session()?.user_type(ty)
    }

    fn has_setting(&self, name: &str, value: &str) -> bool {
        self.session().is_some_and(|session| session.has_setting(name, value))
    }

    fn text_search_object(&self, oid: u32) -> Option<&TextSearch> {
        self.session()?.text_search_object(oid)
    }

    fn clock(&self) -> i64 {
        self.refuse(0)
    }

    fn random(&self) -> u64 {
        self.refuse(0)
    }
}
