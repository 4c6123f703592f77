//! Relations that consist of constants, such as the results of a statement's earlier stages. They restrict the rows of
//! remote tables that can match.

use std::collections::BTreeMap;

use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::{Datum, Type};

use crate::stages::Visit;
use crate::tree::{Body, CteId, Expr, FromItem, Query, RelId, Statement};

/// Larger constant relations are ignored.
const ROWS_MAX: usize = 500;

type Rows = Vec<Vec<Datum>>;

impl Statement {
    /// Returns the small constant relations of the statement, and replaces subqueries that read one column of such a
    /// CTE with the values.
    pub fn inline_constant_relations(&mut self) -> BTreeMap<RelId, Rows> {
        let mut known = Constants::default();
        if let Statement::Query(query) = self {
            known.items = query.with.iter().filter_map(|item| Some((item.id, constants(&item.query)?))).collect();
        }
        self.visit(&mut known);
        known.relations
    }
}

fn constants(query: &Query) -> Option<Rows> {
    let Query { body: Body::Values(rows), limit: None, offset: None, .. } = query else { return None };
    let value = |value: &Expr| if let Expr::Const(value, _) = value { Some(value.clone()) } else { None };
    (rows.len() <= ROWS_MAX).then(|| rows.iter().map(|row| row.iter().map(value).collect()).collect())?
}

#[derive(Default)]
struct Constants {
    items: BTreeMap<CteId, Rows>,
    relations: BTreeMap<RelId, Rows>,
}

impl Constants {
    /// Returns the result of a query of the form `SELECT column FROM constant_cte`.
    fn column(&self, query: &Query) -> Option<(Vec<Datum>, Type)> {
        let Query { body: Body::Select(select), limit: None, offset: None, .. } = query else { return None };
        let ([FromItem::Cte { rel, cte, .. }], [target]) = (&select.from[..], &select.targets[..]) else { return None };
        let Expr::Column(of, column, ty) = target.expr else { return None };
        let is_plain = select.filter.is_none() && select.grouping.is_none() && of == *rel;
        let rows = self.items.get(cte).filter(|_| is_plain)?;
        Some((rows.iter().map(|row| row[column].clone()).collect(), ty))
    }

    fn as_values(&self, expr: &Expr) -> Option<Expr> {
        match expr {
            Expr::Scalar(subquery, ty) => match self.column(&subquery.query)?.0.as_slice() {
                [value] => Some(Expr::Const(value.clone(), *ty)),
                _ => None,
            },
            Expr::QuantifiedSubquery { subquery, test, all: false } => {
                let Expr::Call { function, args, .. } = &**test else { return None };
                let [arg @ Expr::Column(..), Expr::SubColumn(0, _)] = args.as_slice() else { return None };
                let (values, ty) = self.column(&subquery.query)?;
                let list = values.into_iter().map(|value| Expr::Const(value, ty)).collect();
                let list = Expr::InList { arg: Box::new(arg.clone()), list, equal: function, negated: false };
                (Comparison::of(function) == Some(Comparison::Equal)).then_some(list)
            }
            _ => None,
        }
    }
}

impl Visit for Constants {
    fn source(&mut self, item: &mut FromItem) {
        let rows = match item {
            FromItem::Cte { rel, cte, .. } => self.items.get(cte).map(|rows| (*rel, rows.clone())),
            FromItem::Subquery { rel, subquery, .. } => constants(&subquery.query).map(|rows| (*rel, rows)),
            _ => None,
        };
        self.relations.extend(rows);
        self.inside_source(item);
    }

    fn expr(&mut self, expr: &mut Expr) {
        match self.as_values(expr) {
            Some(values) => *expr = values,
            None => self.inside_expr(expr),
        }
    }
}
