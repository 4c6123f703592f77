//! Checks on the uses of `ctid`. It is derived from a row's key, so it says neither when the row was inserted nor on which
//! page it is.
//!
//! | Use | Result |
//! |---|---|
//! | Ordering rows, unless their keys are generated in insertion order | a warning |
//! | A range that ends at the table's reported size | 0A000 during execution, if a row lies beyond it |
//!
//! Values are recognized by their type, so the checks follow them through subqueries, CTEs and views.

use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::functions::{self, row_address::ADDRESS};
use cairn_sql_types::kernel::{self, EvalContext, Function, Volatility};
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use crate::Binder;
use crate::stages::Visit;
use crate::tree::{
    Body, Ddl, Expr, ExprSort, OutputColumn, Query, Statement, Subquery, Target, Utility, WindowFunction,
};
use crate::utility::{Copy, CopySource};

/// The OIDs of the functions of `>`, `<`, `>=` and `<=`.
const TIDGT: u32 = 2790;
const TIDLT: u32 = 2791;
const TIDGE: u32 = 2792;
const TIDLE: u32 = 2793;

const PAGE_BYTES: u64 = 8192;
/// The most rows of a page in PostgreSQL.
const PAGE_ROWS_MAX: u64 = 291;
/// The first block of the addresses that are assigned to other keys than small integers.
const FIRST_NUMBERED_BLOCK: u64 = 1 << 31;

/// `(ctid, end, whether the end is included, size of the table)`: replaces the test for the end of a range.
static IS_BEFORE_END: Function = Function {
    oid: 0,
    name: "ctid_before",
    args: &[TypeId::TID, TypeId::TID, TypeId::BOOL, TypeId::INT8],
    optional: 0,
    variadic: false,
    result: TypeId::BOOL,
    strict: false,
    volatility: Volatility::Stable,
    body: kernel::Body::Scalar(is_before_end),
};

fn is_before_end(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let [Datum::Packed(_, row), Datum::Packed(_, end), Datum::Bool(is_included), size] = args else {
        return Ok(Datum::Null);
    };
    if row < end || *is_included && row == end {
        return Ok(Datum::Bool(true));
    }
    let [(block, _), (end_block, end_offset)] = [row, end].map(|tid| {
        let bits = tid.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte));
        (bits >> 16, bits & 0xffff)
    });
    let pages = if let Datum::Int8(bytes) = size { bytes.unsigned_abs() / PAGE_BYTES } else { 0 };
    let end_page = end_block + u64::from(end_offset >= PAGE_ROWS_MAX);
    // `relpages` is always 0, so a tool that trusts it asks for the first page.
    let is_first_page = end_page <= 1 && !(1..PAGE_ROWS_MAX).contains(&end_offset);
    let reported = if is_first_page { 0 } else { pages };
    if end_page < reported || block < reported.max(1) || end_block >= FIRST_NUMBERED_BLOCK {
        return Ok(Datum::Bool(false));
    }
    Err(SqlError::unsupported("a range of ctid that ends at the size of the table")
        .detail("ctid is derived from a row's key, and some rows lie beyond the reported size.")
        .hint("Leave the last range open, or use ranges of the primary key."))
}

/// Checks a statement that reads `ctid`, and replaces the comparisons that only execution can check.
pub(crate) fn check_uses(binder: &mut Binder<'_>, statement: &mut Statement) {
    let mut check = Check { first_table: binder.ctid_tables[0].oid.0, orders_rows: false, reads_size: false };
    check.statement(statement);
    if check.reads_size {
        binder.flags.sizes = true;
        binder.record_volatility(Volatility::Volatile);
    }
    let unordered = binder.ctid_tables.iter().find(|table| check.orders_rows && !follows_insertion_order(table));
    if let Some(name) = unordered.map(|table| table.name.clone()) {
        binder.warning(format!("ctid does not follow the order in which the rows of \"{name}\" were inserted"));
    }
}

/// Returns whether a table's keys are numbers that one counter assigns.
fn follows_insertion_order(table: &Table) -> bool {
    let is_generated = |at: usize| {
        let column = &table.columns[at];
        matches!(column.ty.id, TypeId::INT2 | TypeId::INT4 | TypeId::INT8)
            && (column.identity.is_some() || column.default.as_deref().is_some_and(|own| own.starts_with("nextval(")))
    };
    match &table.key {
        // Each partition and each shard has its own row ids.
        TableKey::RowId => !table.is_append_relation() && table.clusters.len() <= 1,
        TableKey::Primary { columns, .. } => {
            !table.is_append_relation() && matches!(columns[..], [at] if is_generated(at))
        }
    }
}

/// Returns whether an expression is computed from the `ctid` of a row, as opposed to a page number.
fn is_address(expr: &Expr) -> bool {
    expr.any(|part| match part {
        Expr::Call { function, .. } => std::ptr::eq(*function, &raw const ADDRESS),
        Expr::Column(..) | Expr::SubColumn(..) | Expr::Group(..) | Expr::Aggregate(..) | Expr::Window(..) => {
            part.ty().id == TypeId::TID
        }
        Expr::Scalar(subquery, ty) if ty.id == TypeId::TID => subquery.query.any_expr(&mut is_address),
        _ => false,
    })
}

struct Check {
    /// The table of a `ctid` that a subquery has returned.
    first_table: u32,
    orders_rows: bool,
    reads_size: bool,
}

impl Check {
    fn statement(&mut self, statement: &mut Statement) {
        match statement {
            Statement::Ddl(ddl) => {
                if let Ddl::CreateTableAs { query: Some(query), .. } | Ddl::Refresh { query: Some(query), .. } =
                    &mut **ddl
                {
                    self.query(query);
                }
            }
            Statement::Utility(utility) => match &mut **utility {
                Utility::Explain { statement, .. } => self.statement(statement),
                Utility::Declare { query, .. } | Utility::Copy(Copy { source: CopySource::Query(query), .. }) => {
                    self.query(query);
                }
                _ => {}
            },
            _ => statement.visit(self),
        }
    }

    /// Returns the test for the end of a range.
    fn end_test(&mut self, address: &Expr, end: &Expr, is_included: bool) -> Option<Expr> {
        let table = match address {
            Expr::Call { function, args, .. } if std::ptr::eq(*function, &raw const ADDRESS) => match args[0] {
                Expr::Const(Datum::Oid(table), _) => table,
                _ => self.first_table,
            },
            _ => self.first_table,
        };
        let function = functions::by_name("pg_relation_size").iter().copied().find(|own| own.args.len() == 1)?;
        let (ty, args) = (Type::plain(TypeId::INT8), vec![Expr::Const(Datum::Oid(table), TypeId::REGCLASS.into())]);
        let targets = vec![Target { expr: Expr::Call { function, args, ty }, hidden: false }];
        let query =
            Query::select(Vec::new(), None, targets, vec![OutputColumn { name: "size".into(), ty, source: None }]);
        let size = Expr::Scalar(Box::new(Subquery { query, outer: Vec::new() }), ty);
        let is_included = Expr::Const(Datum::Bool(is_included), TypeId::BOOL.into());
        self.reads_size = true;
        let args = vec![address.clone(), end.clone(), is_included, size];
        Some(Expr::Call { function: &IS_BEFORE_END, args, ty: TypeId::BOOL.into() })
    }
}

impl Visit for Check {
    fn query(&mut self, query: &mut Query) {
        for item in &mut query.with {
            match &mut item.write {
                Some(write) => self.statement(write),
                None => self.query(&mut item.query),
            }
        }
        let is_key = |at: usize| match &query.body {
            Body::Select(select) => is_address(&select.targets[at].expr),
            _ => query.columns[at].ty.id == TypeId::TID,
        };
        self.orders_rows |= query.order_by.iter().any(|key| is_key(key.target));
        if let Body::Select(select) = &query.body {
            let orders = |name: &str, args: &[Expr], order: &[ExprSort]| {
                matches!(name, "min" | "max") && args.iter().any(is_address)
                    || order.iter().any(|key| is_address(&key.expr))
            };
            let mut aggregates = select.grouping.iter().flat_map(|grouping| &grouping.aggregates);
            self.orders_rows |= aggregates.any(|call| orders(call.aggregate.name, &call.args, &call.order_by));
            self.orders_rows |= select.windows.iter().any(|call| {
                let name = if let WindowFunction::Aggregate(aggregate) = call.function { aggregate.name } else { "" };
                orders(name, &call.args, &call.order_by)
            });
        }
        self.body(query);
    }

    fn expr(&mut self, expr: &mut Expr) {
        self.inside_expr(expr);
        match &*expr {
            Expr::Call { function, args, .. } if (TIDGT..=TIDLE).contains(&function.oid) => {
                let (low, high) =
                    if matches!(function.oid, TIDLT | TIDLE) { (&args[0], &args[1]) } else { (&args[1], &args[0]) };
                match (is_address(low), is_address(high)) {
                    (true, true) => self.orders_rows = true,
                    (true, false)
                        if let Some(test) = self.end_test(low, high, matches!(function.oid, TIDLE | TIDGE)) =>
                    {
                        *expr = test;
                    }
                    _ => {}
                }
            }
            Expr::Extreme { args, .. } => self.orders_rows |= args.iter().any(is_address),
            _ => {}
        }
    }
}
