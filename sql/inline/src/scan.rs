//! Queries that only list rows, without evaluating an expression.

use std::sync::Arc;

use cairn_sql_binder::system_rows::listed_rows;
use cairn_sql_binder::tree::{Body, Distinct, Expr, FromItem, Query, Select};
use cairn_sql_catalog::functions::size::with_row_counts;
use cairn_sql_catalog::schema::{Sequence, SystemRelation};
use cairn_sql_parser::files::FileRelation;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use crate::{Input, Row};

#[derive(Debug)]
pub(crate) enum Scan {
    Values(Vec<Row>),
    System(&'static SystemRelation),
    Sequence(Arc<Sequence>),
    /// The buffered result of another query.
    Buffered(Arc<dyn FileRelation>),
    /// The first columns of a scan.
    Columns(Box<Scan>, usize),
}

impl Scan {
    /// Returns `None` if the query does more than list rows.
    pub(crate) fn of(query: &Query) -> Option<Self> {
        let Query { with, body, order_by, limit: None, offset: None, locking, .. } = query else { return None };
        let constant = |value: &Expr| if let Expr::Const(value, _) = value { Some(value.clone()) } else { None };
        match body {
            _ if !(with.is_empty() && order_by.is_empty() && locking.is_empty()) => None,
            Body::Values(rows) => {
                rows.iter().map(|row| row.iter().map(constant).collect()).collect::<Option<_>>().map(Self::Values)
            }
            Body::Select(select) => Self::of_select(select),
            _ => None,
        }
    }

    fn of_select(select: &Select) -> Option<Self> {
        let Select { from, filter, grouping: None, having: None, targets, distinct: Distinct::No, .. } = select else {
            return None;
        };
        let (rel, source) = match (&from[..], filter) {
            ([], Some(Expr::Const(Datum::Bool(false), _))) => return Some(Self::Values(Vec::new())),
            ([FromItem::System { rel, relation }], None) => (rel, Self::System(relation)),
            ([FromItem::Sequence { rel, sequence }], None) => (rel, Self::Sequence(sequence.clone())),
            ([FromItem::File { rel, file }], None) => (rel, Self::Buffered(file.clone())),
            ([FromItem::Subquery { rel, subquery, .. }], None) => (rel, Self::of(&subquery.query)?),
            _ => return None,
        };
        let is_prefix = targets.iter().enumerate().all(|(position, target)| {
            !target.hidden && matches!(&target.expr, Expr::Column(of, at, _) if of == rel && *at == position)
        });
        is_prefix.then(|| Self::Columns(Box::new(source), targets.len()))
    }

    pub(crate) fn rows(&self, input: &Input) -> Result<Vec<Row>, SqlError> {
        let Input { catalog, facts, host, settings, .. } = input;
        Ok(match self {
            Self::Values(rows) => rows.clone(),
            Self::System(relation) => {
                let rows = listed_rows(relation, catalog, facts).unwrap_or_else(|| host.session_rows(relation.name));
                with_row_counts((relation, &rows), &|_| true, catalog, facts).unwrap_or(rows)
            }
            Self::Sequence(sequence) => host.session_rows(&sequence.rows_name()),
            Self::Buffered(result) => {
                let context = EvalContext { settings, host: &**host };
                let mut reader = result.clone().open(&Vec::from_iter(0..result.columns().len()), &context)?;
                let mut rows = Vec::new();
                while let Some(batch) = reader.next(&context, &|| Ok(()))? {
                    rows.extend(batch);
                }
                rows
            }
            Self::Columns(source, count) => {
                let mut rows = source.rows(input)?;
                rows.iter_mut().for_each(|row| row.truncate(*count));
                rows
            }
        })
    }
}
