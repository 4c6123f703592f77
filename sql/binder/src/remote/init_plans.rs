//! Volatile init plans: the parts of a statement that run once, however many rows it reads, and whose result differs
//! between runs. Several shards must not each run them, nor may a coordinator that repeats a query.

use cairn_sql_types::Datum;
use cairn_sql_types::kernel::Volatility;

use crate::stages::Visit;
use crate::tree::{Body, Cte, Expr, FromItem, OutputColumn, Query, Statement, Subquery, Target};

impl Statement {
    /// Returns whether a volatile function is called in LIMIT, or in an uncorrelated subquery, CTE or FROM function.
    #[doc(hidden)]
    pub fn has_volatile_init_plan(&mut self) -> bool {
        let mut search = Search::default();
        match self {
            Statement::Query(query) if query.limit.iter().any(|limit| limit.any(is_volatile)) => return true,
            Statement::Query(query) => search.inside_query(query),
            statement => statement.visit(&mut search),
        }
        search.found.is_some()
    }
}

impl Query {
    /// Returns a query for the rows of the first volatile init plan.
    #[doc(hidden)]
    pub fn first_volatile_init_plan(&mut self) -> Option<Query> {
        let mut search = Search::default();
        search.inside_query(self);
        search.found
    }

    /// Replaces the first volatile init plan with its rows.
    #[doc(hidden)]
    pub fn replace_volatile_init_plan(&mut self, rows: Vec<Vec<Datum>>) {
        Search { rows: Some(rows), ..Search::default() }.inside_query(self);
    }
}

fn is_volatile(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function, .. } | Expr::SetCall { function, .. }
        if function.volatility == Volatility::Volatile)
}

/// Finds the first volatile init plan, and replaces it if it has `rows`.
#[derive(Default)]
struct Search {
    /// The uncorrelated CTEs that are in scope.
    ctes: Vec<Cte>,
    rows: Option<Vec<Vec<Datum>>>,
    found: Option<Query>,
}

impl Search {
    /// Searches a query that is not an init plan itself.
    fn inside_query(&mut self, query: &mut Query) {
        let outer = self.ctes.len();
        for item in &mut query.with {
            if !item.outer.is_empty() {
                self.inside_query(&mut item.query);
                continue;
            }
            self.ctes.push(item.clone());
            if self.found.is_none()
                && item.references > 0
                && item.query.any_expr(&mut is_volatile)
                && let Some(rows) = self.record(Query::of_item(item.id, item.query.columns.clone()))
            {
                (*item.query, item.recursive) = (rows, false);
            }
        }
        match &mut query.body {
            Body::SetOperation { left, right, .. } => {
                self.inside_query(left);
                self.inside_query(right);
            }
            _ => self.body(query),
        }
        self.ctes.truncate(outer);
    }

    /// Records an init plan, and returns its replacement if there is one.
    fn record(&mut self, mut plan: Query) -> Option<Query> {
        plan.with.splice(0..0, self.ctes.iter().cloned());
        let columns = plan.columns.clone();
        self.found = Some(plan);
        let mut rows = self.rows.take()?;
        if columns.is_empty() && !rows.is_empty() {
            // VALUES needs a column to preserve the number of rows.
            rows.fill(vec![Datum::Bool(true)]);
            return Some(Query::of_rows(vec![unnamed(cairn_sql_types::TypeId::BOOL.into())], rows));
        }
        Some(Query::of_rows(columns, rows))
    }
}

fn unnamed(ty: cairn_sql_types::Type) -> OutputColumn {
    OutputColumn { name: "?column?".into(), ty, source: None }
}

impl Visit for Search {
    /// Visits a query that runs once.
    fn query(&mut self, query: &mut Query) {
        if self.found.is_none()
            && query.any_expr(&mut is_volatile)
            && let Some(rows) = self.record(query.clone())
        {
            *query = rows;
        }
    }

    fn subquery(&mut self, subquery: &mut Subquery) {
        match subquery.outer.is_empty() {
            true => self.query(&mut subquery.query),
            false => self.inside_query(&mut subquery.query),
        }
    }

    fn source(&mut self, item: &mut FromItem) {
        match item {
            FromItem::Subquery { subquery, .. } => self.subquery(subquery),
            FromItem::Function { rel, calls, columns, .. }
                if self.found.is_none()
                    && calls.iter().any(|call| call.any(is_volatile))
                    && calls.iter().all(|call| call.columns().is_empty()) =>
            {
                let rel = *rel;
                let targets = columns.iter().enumerate().map(|(at, ty)| Expr::Column(rel, at, *ty));
                let targets = targets.map(|expr| Target { expr, hidden: false }).collect();
                let columns = columns.iter().copied().map(unnamed).collect();
                if let Some(query) = self.record(Query::select(vec![item.clone()], None, targets, columns)) {
                    let subquery = Box::new(Subquery { query, outer: Vec::new() });
                    *item = FromItem::Subquery { rel, subquery, lateral: false, alias: "function".into() };
                }
            }
            _ => self.inside_source(item),
        }
    }
}
