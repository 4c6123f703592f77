//! Lowering: translates the bound query tree to a DataFusion logical plan.
//!
//! ```text
//!  query.rs          WITH, ORDER BY, set operations, VALUES
//!  limit.rs          LIMIT and OFFSET
//!  select.rs         WHERE with subqueries, targets, DISTINCT
//!  from.rs           scans, outer joins, LATERAL
//!  order.rs          the order of inner joins
//!  input_order.rs    the row order that a SELECT inherits from FROM
//!  one_of.rs         hash joins on array elements
//!  group.rs          GROUP BY, grouping sets, aggregates
//!  late_sets.rs      set-returning functions that are expanded after sorting
//!  subquery.rs       subqueries in expressions
//!  quantified.rs     ANY and ALL over subqueries
//!  per_row.rs        subqueries with volatile functions
//!  lazy_branches.rs  subqueries in CASE, COALESCE, AND and OR; FILTER
//!  outer.rs          reduction and reordering of outer joins
//!  outer_on.rs       subqueries in the ON clause of outer joins
//!  cte.rs            common table expressions
//!  condition.rs      conjuncts, and factoring of ORs
//!  build.rs          single operators: project, filter, join, aggregate
//! ```
//! **Column names.** Every column has a name that is unique in the query, such as `c17`, and a [`scope::Plan`] maps the
//! binder's references to these names. DataFusion therefore cannot confuse two columns when it moves operators.
//!
//! **Decorrelation** follows Neumann and Kemper, "Unnesting arbitrary queries". A correlated subquery is planned once
//! for all outer rows. Its *domain* is the set of distinct tuples of the outer columns that it uses. The domain is
//! added to the subquery's FROM, and its columns are carried through all operators: groups and windows are partitioned
//! by them, and LIMIT counts per tuple. The result is joined back on these columns, with NULL equal to NULL. Tuples are
//! compared bytewise, because a subquery can distinguish `1.0` from `1.00`.
//!
//! EXISTS and IN in WHERE need no domain if the subquery is simple. They become semi-joins on its conditions.

mod build;
mod condition;
mod cte;
mod from;
mod group;
mod input_order;
mod join_keys;
mod late_sets;
mod lazy_branches;
mod limit;
mod one_of;
mod order;
mod outer;
mod outer_on;
mod partitions;
mod per_row;
mod quantified;
mod query;
mod scope;
mod select;
mod setcall;
mod subquery;
mod unique_keys;
mod window;

pub(crate) use join_keys::DATETIME_KEY;
pub(crate) use scope::is_volatile;

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr as Tree, Query, RelId};
use cairn_sql_types::row::UPDATES_COLUMN;
use cairn_sql_types::{SqlError, TypeId, guard};
use datafusion::common::Column;
use datafusion::logical_expr::LogicalPlan;

use self::scope::Slot;
use crate::context::Run;
use crate::run::MemoryMode;

/// The first relation number that the binder does not use.
const FIRST_OWN_REL: u32 = 1 << 30;

/// The distinct tuples of the outer columns that a subquery uses.
#[derive(Clone, Debug)]
struct Domain {
    plan: LogicalPlan,
    columns: Vec<((RelId, usize), Slot)>,
}

/// The plan of a query.
#[derive(Clone, Debug)]
struct Lowered {
    plan: LogicalPlan,
    /// All targets, hidden ones included.
    columns: Vec<Slot>,
    /// The domain's columns, in its order.
    domain: Vec<Slot>,
    /// The requested order, not yet applied: (key, descending, nulls first).
    order: Vec<(Slot, bool, bool)>,
    /// Whether the rows of each domain tuple have a defined order: `order` if there is one, or else that of the plan.
    is_ordered: bool,
    /// Whether there is exactly one row per domain tuple.
    single: bool,
    volatile: bool,
}

/// The state of lowering one query.
pub(crate) struct Lowerer {
    run: Arc<Run>,
    /// The bytes of stack that a nested query must leave, because cloning and walking its tree recurse without checks.
    reserved_stack: Option<usize>,
    next_column: u32,
    next_rel: u32,
    ctes: Vec<cte::Item>,
    working: Vec<cte::Working>,
    /// The relations whose only column is a row number; see [`per_row`].
    row_numbers: Vec<RelId>,
    /// The conditions under which the current subquery's value is needed; see [`lazy_branches`].
    taken: Vec<Tree>,
    shared: Vec<subquery::SharedValue>,
    tables: MemoryMode,
    /// Whether the query reads `xmin`, so that its scans need the update counts.
    reads_updates: bool,
}

/// Returns the sorted plan of a top-level query and the types of its columns.
pub(crate) fn lower(query: &Query, run: &Arc<Run>, tables: MemoryMode) -> Result<(LogicalPlan, Vec<TypeId>), SqlError> {
    let mut lowerer = Lowerer {
        run: run.clone(),
        reserved_stack: guard::remaining_stack().map(|free| free / 3),
        next_column: 0,
        next_rel: FIRST_OWN_REL,
        ctes: Vec::new(),
        working: Vec::new(),
        row_numbers: Vec::new(),
        taken: Vec::new(),
        shared: Vec::new(),
        tables,
        reads_updates: query.any_expr(&mut |expr| expr.any(|part| matches!(part, Tree::Column(_, UPDATES_COLUMN, _)))),
    };
    let lowered = lowerer.query(query, None)?;
    let visible = &lowered.columns[..query.columns.len().min(lowered.columns.len())].to_vec();
    let sorted = lowerer.sorted(lowered)?;
    let plan = build::select(sorted.plan, visible)?;
    Ok((plan, visible.iter().map(|slot| slot.ty.id).collect()))
}

impl Lowerer {
    /// Returns an unused column name.
    fn fresh(&mut self) -> String {
        self.next_column += 1;
        format!("c{}", self.next_column)
    }

    /// Returns an unused relation id.
    fn fresh_rel(&mut self) -> RelId {
        self.next_rel += 1;
        RelId(self.next_rel)
    }

    fn fresh_column(&mut self) -> Column {
        Column::new_unqualified(self.fresh())
    }
}
