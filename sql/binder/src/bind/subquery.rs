//! Subqueries in expressions, which PostgreSQL calls sublinks: EXISTS, scalar, ARRAY(...), IN, ANY and ALL.

use cairn_sql_types::functions::record;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::coerce::Placed;
use super::query::QueryMode;
use super::{Binder, at};
use crate::syntax::ast::{Expr as Syntax, ExprKind, OperatorName, Quantified, Query as QuerySyntax};
use crate::syntax::token::Pos;
use crate::tree::{Expr, OutputColumn, Query, Subquery};

impl Binder<'_> {
    fn nested(&mut self, query: &QuerySyntax) -> Result<Subquery, SqlError> {
        self.subquery(query, QueryMode::default())
    }

    pub(crate) fn exists(&mut self, query: &QuerySyntax) -> Result<Expr, SqlError> {
        let subquery = Box::new(self.nested(query)?);
        Ok(Expr::Exists { subquery, negated: false })
    }

    pub(crate) fn scalar_query(&mut self, query: &QuerySyntax, pos: Pos) -> Result<Expr, SqlError> {
        let subquery = self.nested(query)?;
        let ty = single_column(&subquery, pos)?;
        Ok(Expr::Scalar(Box::new(subquery), ty))
    }

    pub(crate) fn array_query(&mut self, query: &QuerySyntax, pos: Pos) -> Result<Expr, SqlError> {
        let subquery = self.nested(query)?;
        let element = single_column(&subquery, pos)?;
        let array = element.id.gathered().ok_or_else(|| {
            let shown = crate::bind::type_name(element.id);
            at(SqlState::UNDEFINED_OBJECT, format!("could not find array type for data type {shown}"), pos)
        })?;
        let domain = super::declared::of_array(element, element.id.nests());
        let ty = Type::plain(array).of_domain(domain).collated(element.said.collation);
        Ok(Expr::ArraySubquery(Box::new(subquery), ty))
    }

    /// Binds `arg [NOT] IN (query)`.
    pub(crate) fn in_query(
        &mut self,
        arg: &Syntax,
        query: &QuerySyntax,
        negated: bool,
        pos: Pos,
    ) -> Result<Expr, SqlError> {
        let symbol = if negated { "<>" } else { "=" };
        let op = OperatorName { schema: None, symbol: symbol.into(), pos };
        self.rows_against_query(&op, arg, query, negated)
    }

    /// Binds `left op ANY|ALL (query)`.
    pub(crate) fn quantified_query(&mut self, quantified: &Quantified, query: &QuerySyntax) -> Result<Expr, SqlError> {
        self.rows_against_query(&quantified.op, &quantified.left, query, quantified.all)
    }

    fn rows_against_query(
        &mut self,
        op: &OperatorName,
        arg: &Syntax,
        query: &QuerySyntax,
        all: bool,
    ) -> Result<Expr, SqlError> {
        let left = match &arg.kind {
            ExprKind::Row { items, .. } => items.iter().map(|item| self.expr(item)).collect::<Result<Vec<_>, _>>()?,
            _ => vec![self.expr(arg)?],
        };
        let subquery = self.nested(query)?;
        let columns = &subquery.query.columns;
        if columns.len() != left.len() {
            let message = match columns.len() < left.len() {
                true => "subquery has too few columns",
                false => "subquery has too many columns",
            };
            return Err(at(SqlState::SYNTAX_ERROR, message, op.pos));
        }
        let right: Vec<Placed> = columns
            .iter()
            .enumerate()
            .map(|(index, column)| Placed { expr: Expr::SubColumn(index, column.ty), pos: op.pos })
            .collect();
        let test = match (left.len(), left, right) {
            (1, mut left, mut right) => match (left.pop(), right.pop()) {
                (Some(left), Some(right)) => {
                    self.operator(&op.symbol, left, right, op.pos).map_err(|error| hashed(error, op, &subquery))?
                }
                _ => return Err(SqlError::internal("a one-column comparison has two sides")),
            },
            (_, left, right) => self.compare_rows(op, left, right).map_err(|error| hashed(error, op, &subquery))?,
        };
        if test.ty().id != TypeId::BOOL {
            let message = format!(
                "operator {} must return type boolean, not type {}",
                op.symbol,
                crate::bind::type_name(test.ty().id)
            );
            return Err(at(SqlState::DATATYPE_MISMATCH, message, op.pos));
        }
        Ok(Expr::QuantifiedSubquery { subquery: Box::new(subquery), test: Box::new(test), all })
    }

    /// Binds `(a, b) op (SELECT c, d ...)` as ANY over an array with one element: the subquery's row, or NULL if it has
    /// none.
    pub(crate) fn row_and_query(
        &mut self,
        op: &OperatorName,
        items: &[Syntax],
        query: &QuerySyntax,
    ) -> Result<Expr, SqlError> {
        let left = items.iter().map(|item| self.expr(item)).collect::<Result<Vec<_>, _>>()?;
        let subquery = self.nested(query)?;
        let columns = subquery.query.columns.clone();
        if columns.len() != left.len() {
            let message = match columns.len() < left.len() {
                true => "subquery has too few columns",
                false => "subquery has too many columns",
            };
            return Err(at(SqlState::SYNTAX_ERROR, message, op.pos));
        }
        let record = Type::plain(TypeId::RECORD);
        let field = |(index, column): (usize, &OutputColumn)| {
            let place = Expr::Const(Datum::Int4(index as i32), Type::plain(TypeId::INT4));
            let expr = Expr::Call { function: &record::FIELD, args: vec![Expr::Element(record), place], ty: column.ty };
            Placed { expr, pos: op.pos }
        };
        let right = columns.iter().enumerate().map(field).collect();
        let test = Box::new(self.compare_rows(op, left, right)?);
        let (rel, outer) = (self.new_rel(), subquery.outer.clone());
        let fields = columns.iter().enumerate().map(|(index, column)| Expr::Column(rel, index, column.ty)).collect();
        let query = Query::computed(subquery, rel, Expr::Row(fields, record), "row".into());
        let row = Expr::Scalar(Box::new(Subquery { query, outer }), record);
        let array = TypeId::RECORD.array().ok_or_else(|| SqlError::internal("there are arrays of records"))?;
        let array = Box::new(Expr::Array { elements: vec![row], ty: Type::plain(array), nested: false });
        Ok(Expr::Quantified { array, test, all: false })
    }
}

/// Changes a 42P22 error to mention string hashing, because PostgreSQL hashes an uncorrelated `IN (query)`.
fn hashed(mut error: SqlError, op: &OperatorName, subquery: &Subquery) -> SqlError {
    if error.state() == SqlState::of(b"42P22") && matches!(&*op.symbol, "=" | "<>") && subquery.outer.is_empty() {
        error.fields_mut().message = super::collation::undetermined("string hashing").fields().message.clone();
    }
    error
}

fn single_column(subquery: &Subquery, pos: Pos) -> Result<Type, SqlError> {
    match subquery.query.columns.as_slice() {
        [column] => Ok(column.ty),
        _ => Err(at(SqlState::SYNTAX_ERROR, "subquery must return only one column", pos)),
    }
}
