//! From the typed tree to a DataFusion plan.
//!
//! ```text
//!  query.rs      WITH, ORDER BY, set operations, VALUES
//!  limit.rs      LIMIT and OFFSET
//!  select.rs     WHERE with subqueries, targets, DISTINCT
//!  from.rs       FROM: leaves, outer joins, LATERAL
//!  order.rs      the order of inner joins
//!  one_of.rs     joins on elements of arrays
//!  group.rs      GROUP BY, grouping sets, aggregates
//!  late_sets.rs  sets of the select list that come after sorting
//!  subquery.rs   subqueries in expressions
//!  quantified.rs ANY and ALL over subqueries
//!  per_row.rs    subqueries with volatile functions
//!  taken.rs      subqueries in CASE and COALESCE
//!  outer.rs      outer joins that are inner ones, or can wait for others
//!  outer_on.rs   subqueries in the ON of outer joins
//!  cte.rs        WITH items where they are read
//!  condition.rs  AND and OR
//!  build.rs      small steps: project, filter, join, group
//! ```
//! **Names.** Every column of every plan has a name that is used nowhere else in the query (`c17`); a [`scope::Plan`] says
//! what it means. So DataFusion can never mix up two columns, whatever it moves.
//!
//! **Correlation** (after Neumann and Kemper, "Unnesting arbitrary queries"). A subquery that uses columns of the query
//! around it is planned once, for all rows of it: its *domain* is the set of distinct tuples of those columns. The domain
//! becomes one more relation of the subquery's FROM, and its columns go along through everything above: groups and
//! windows are partitioned by them, LIMIT counts per tuple. At the end the result is joined back on them, with NULL equal to
//! NULL. Tuples are the same where their bytes are: a subquery can tell `1.0` from `1.00`. EXISTS and IN in WHERE need no domain when the subquery is plain: they are semijoins on its conditions.

mod build;
mod condition;
mod cte;
mod from;
mod group;
mod join_keys;
mod late_sets;
mod limit;
mod one_of;
mod order;
mod outer;
mod outer_on;
mod per_row;
mod quantified;
mod query;
mod scope;
mod select;
mod setcall;
mod subquery;
mod taken;
mod window;

pub(crate) use scope::is_volatile;

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr as Tree, Query, RelId};
use cairn_sql_types::{SqlError, TypeId};
use datafusion::common::Column;
use datafusion::logical_expr::LogicalPlan;

use self::scope::Slot;
use crate::context::Run;
use crate::run::Tables;

/// The first relation number that the binder does not use.
const FIRST_OWN_REL: u32 = 1 << 30;

/// Distinct tuples of the outer columns that a subquery uses.
#[derive(Clone, Debug)]
struct Domain {
    plan: LogicalPlan,
    columns: Vec<((RelId, usize), Slot)>,
}

/// A query's plan.
#[derive(Clone, Debug)]
struct Lowered {
    plan: LogicalPlan,
    /// All targets, hidden ones included.
    columns: Vec<Slot>,
    /// The domain's columns, in its order.
    domain: Vec<Slot>,
    /// The order that was asked for and is not applied yet: (key, descending, nulls first).
    order: Vec<(Slot, bool, bool)>,
    /// Exactly one row (per tuple of the domain).
    single: bool,
    volatile: bool,
}

/// Plans one query.
pub(crate) struct Lowerer {
    run: Arc<Run>,
    next_column: u32,
    next_rel: u32,
    ctes: Vec<cte::Item>,
    working: Vec<cte::Working>,
    /// Relations whose one column is the number of a row, see [`per_row`].
    row_numbers: Vec<RelId>,
    /// What holds for the rows that will look at the subquery being planned, see [`taken`].
    taken: Vec<Tree>,
    tables: Tables,
}

/// A whole query's plan, sorted, and the types of its columns.
pub(crate) fn lower(query: &Query, run: &Arc<Run>, tables: Tables) -> Result<(LogicalPlan, Vec<TypeId>), SqlError> {
    let mut lowerer = Lowerer {
        run: run.clone(),
        next_column: 0,
        next_rel: FIRST_OWN_REL,
        ctes: Vec::new(),
        working: Vec::new(),
        row_numbers: Vec::new(),
        taken: Vec::new(),
        tables,
    };
    let lowered = lowerer.query(query, None)?;
    let visible = &lowered.columns[..query.columns.len().min(lowered.columns.len())].to_vec();
    let sorted = lowerer.sorted(lowered)?;
    let plan = build::select(sorted.plan, visible)?;
    Ok((plan, visible.iter().map(|slot| slot.ty.id).collect()))
}

impl Lowerer {
    /// A column name of its own.
    fn fresh(&mut self) -> String {
        self.next_column += 1;
        format!("c{}", self.next_column)
    }

    /// A relation of its own.
    fn fresh_rel(&mut self) -> RelId {
        self.next_rel += 1;
        RelId(self.next_rel)
    }

    fn fresh_column(&mut self) -> Column {
        Column::new_unqualified(self.fresh())
    }
}
