//! MERGE: rows of a source, joined to a table, and what is done for each.
//!
//! ```text
//! MERGE INTO t USING s ON t.k = s.k WHEN MATCHED AND s.gone THEN DELETE WHEN MATCHED THEN UPDATE SET v = s.v WHEN NOT MATCHED THEN INSERT VALUES (s.k, s.v)
//!
//! SELECT t.k, CASE WHEN t.k IS NOT NULL AND s.gone THEN ROW(0) WHEN t.k IS NOT NULL THEN ROW(1, s.v) WHEN t.k IS NULL THEN ROW(2, s.k, s.v) END
//! FROM s LEFT JOIN t ON t.k = s.k
//! ```
//!
//! Analytics runs that query. The short executor locks and writes what it names: the key, which clause it is, and its values.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{Datum, Type, TypeId};

use crate::key_query::key_of;
use crate::tree::{BoundCheck, Cte, Expr, FromItem, JoinKind, OutputColumn, Query, RelId, Target};

/// MERGE
#[derive(Clone, Debug)]
pub struct Merge {
    /// The table that is changed.
    pub table: Arc<Table>,
    /// Its identity: the old row.
    pub rel: RelId,
    /// Name or alias.
    pub alias: Arc<str>,
    /// WITH
    pub with: Vec<Cte>,
    /// USING
    pub source: FromItem,
    /// ON
    pub on: Expr,
    /// WHEN, in order: the first one that fits a row counts.
    pub clauses: Vec<MergeClause>,
    /// CHECK constraints over `rel`.
    pub checks: Vec<BoundCheck>,
}

/// `WHEN [NOT] MATCHED [AND condition] THEN ...`
#[derive(Clone, Debug)]
pub struct MergeClause {
    /// For source rows that have a partner in the table.
    pub matched: bool,
    /// AND
    pub condition: Option<Expr>,
    /// THEN
    pub action: MergeAction,
}

/// What one clause does.
#[derive(Clone, Debug)]
pub enum MergeAction {
    /// DO NOTHING
    Nothing,
    /// UPDATE SET
    Update(Values),
    /// DELETE
    Delete,
    /// INSERT
    Insert {
        /// Over the source's columns.
        values: Values,
        /// Values of the other columns.
        defaults: Vec<(usize, Expr)>,
    },
}

/// New values of some columns, computed in two places: analytics computes `inputs`, and the core what calls functions with an
/// effect, like `nextval`, over them.
#[derive(Clone, Debug)]
pub struct Values {
    /// Over the source's columns and the table's.
    pub inputs: Vec<Expr>,
    /// The relation whose columns the inputs are.
    pub rel: RelId,
    /// (column, value) over the inputs.
    pub columns: Vec<(usize, Expr)>,
}

impl Merge {
    /// The query that says what to do: the row's key (NULL where there is none), then a record of the clause's position and its
    /// values, or NULL.
    pub fn row_query(&self) -> Query {
        let mut targets = key_of(&self.table, self.rel);
        let found = |negated: bool| Expr::IsNull { arg: Box::new(targets[0].clone()), negated };
        let record = Type::plain(TypeId::RECORD);
        let clause = |(at, clause): (usize, &MergeClause)| {
            let condition = match &clause.condition {
                Some(condition) => Expr::And(vec![found(clause.matched), condition.clone()]),
                None => found(clause.matched),
            };
            let mut fields = vec![Expr::Const(Datum::Int4(at as i32), Type::plain(TypeId::INT4))];
            match &clause.action {
                MergeAction::Nothing => return (condition, Expr::Const(Datum::Null, record)),
                MergeAction::Delete => {}
                MergeAction::Update(values) | MergeAction::Insert { values, .. } => {
                    fields.extend(values.inputs.iter().cloned());
                }
            }
            (condition, Expr::Row(fields, record))
        };
        let branches = self.clauses.iter().enumerate().map(clause).collect();
        let otherwise = Box::new(Expr::Const(Datum::Null, record));
        targets.push(Expr::Case { branches, otherwise, ty: record });
        let columns = targets.iter().map(|expr| OutputColumn { name: "?column?".into(), ty: expr.ty(), source: None });
        let columns = columns.collect();
        let target = FromItem::Table { rel: self.rel, table: self.table.clone(), alias: self.alias.clone() };
        let inner = self.clauses.iter().all(|clause| clause.matched);
        let join = FromItem::Join {
            kind: if inner { JoinKind::Inner } else { JoinKind::Left },
            left: Box::new(self.source.clone()),
            right: Box::new(target),
            on: Some(self.on.clone()),
        };
        Query {
            with: self.with.clone(),
            ..Query::select(
                vec![join],
                None,
                targets.into_iter().map(|expr| Target { expr, hidden: false }).collect(),
                columns,
            )
        }
    }

    /// The new values of columns in all clauses, defaults included.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Expr> {
        let columns = self.clauses.iter().flat_map(|clause| match &clause.action {
            MergeAction::Update(values) => [&values.columns[..], &[]],
            MergeAction::Insert { values, defaults } => [&values.columns[..], defaults],
            MergeAction::Nothing | MergeAction::Delete => [&[][..]; 2],
        });
        columns.flatten().map(|(_, value)| value)
    }

    /// All expressions that are computed for its rows.
    pub(crate) fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let clauses = self.clauses.iter_mut().flat_map(|clause| {
            let inputs: &mut [Expr] = match &mut clause.action {
                MergeAction::Update(values) | MergeAction::Insert { values, .. } => &mut values.inputs,
                MergeAction::Nothing | MergeAction::Delete => &mut [],
            };
            clause.condition.iter_mut().chain(inputs)
        });
        std::iter::once(&mut self.on).chain(clauses)
    }
}
