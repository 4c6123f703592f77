//! Plan-time evaluation of constant expressions. PostgreSQL evaluates immutable functions of constants while planning,
//! so an error in one fails the statement before any side effect and even if there are no rows. This module raises the
//! same errors before execution.

use cairn_sql_types::kernel::{Body, EvalContext, Volatility};
use cairn_sql_types::{Datum, SqlError, TypeId, casts, guard, large};

use crate::stages::Visit;
use crate::tree::{Expr, Query, Statement};
use crate::writes::{ConflictAction, InsertSource};

/// Evaluates the statement's constant expressions with these parameters. Returns whether any of them needed a function
/// call or length coercion.
pub fn plan_constants(statement: &Statement, params: &[Datum], context: &EvalContext<'_>) -> Result<bool, SqlError> {
    let mut constants = Constants { params, context, computed: false, failed: None };
    match statement {
        Statement::Insert(insert) => {
            match &insert.source {
                InsertSource::Values(rows) => rows.iter().flatten().for_each(|value| constants.fold(value)),
                InsertSource::Query(query) => constants.query(&mut query.clone()),
            }
            insert.defaults.iter().for_each(|(_, value)| constants.fold(value));
            insert.returning.iter().for_each(|target| constants.fold(&target.expr));
            if let Some(ConflictAction::Update { assignments, filter, .. }) =
                insert.on_conflict.as_ref().map(|conflict| &conflict.action)
            {
                assignments.iter().map(|(_, value)| value).chain(filter).for_each(|expr| constants.fold(expr));
            }
        }
        other => other.clone().visit(&mut constants),
    }
    constants.failed.map_or(Ok(constants.computed), Err)
}

struct Constants<'a> {
    params: &'a [Datum],
    context: &'a EvalContext<'a>,
    computed: bool,
    failed: Option<SqlError>,
}

impl Visit for Constants<'_> {
    fn expr(&mut self, expr: &mut Expr) {
        self.fold(expr);
    }
}

impl Constants<'_> {
    /// Evaluates the constant parts of an expression and of its subqueries, and records the first error.
    fn fold(&mut self, expr: &Expr) {
        if self.failed.is_none() {
            self.failed = self.value(expr).err().filter(|error| !large::is_offloaded(error));
        }
        let mut queries: Vec<Query> = Vec::new();
        expr.walk(&mut |part| match part {
            Expr::Scalar(subquery, _)
            | Expr::ArraySubquery(subquery, _)
            | Expr::Exists { subquery, .. }
            | Expr::QuantifiedSubquery { subquery, .. } => queries.push(subquery.query.clone()),
            _ => {}
        });
        queries.iter_mut().for_each(|query| self.query(query));
    }

    /// Returns the expression's value, or `None` if it is not constant.
    fn value(&mut self, expr: &Expr) -> Result<Option<Datum>, SqlError> {
        match expr {
            Expr::Const(value, _) => Ok(Some(value.clone())),
            Expr::Param(number, _) => Ok(self.params.get(*number).cloned()),
            Expr::Relabel(arg, _) => self.value(arg),
            Expr::Length { arg, ty, explicit } => match self.value(arg)? {
                Some(value) => {
                    self.computed = true;
                    guard::attempt(|| casts::coerce_length(value, *ty, *explicit)).map(Some)
                }
                None => Ok(None),
            },
            Expr::Call { function, args, .. } => {
                let types: Vec<TypeId> = args.iter().map(|arg| arg.ty().id).collect();
                let Some(values) = self.values(args)? else { return Ok(None) };
                if function.volatility != Volatility::Immutable {
                    return Ok(None);
                }
                if function.strict && values.iter().any(Datum::is_null) {
                    return Ok(Some(Datum::Null));
                }
                self.computed = true;
                match function.body {
                    Body::Scalar(kernel) => guard::attempt(|| kernel(self.context, &values)).map(Some),
                    Body::Typed(kernel) => guard::attempt(|| kernel(self.context, &types, &values)).map(Some),
                    Body::Host | Body::Set(..) | Body::Window => Ok(None),
                }
            }
            Expr::And(args) => self.fold_until(args, false),
            Expr::Or(args) => self.fold_until(args, true),
            Expr::Coalesce(args, _) => {
                for arg in args {
                    match self.value(arg)? {
                        Some(Datum::Null) => {}
                        Some(value) => return Ok(Some(value)),
                        None => return self.rest_of_coalesce(args),
                    }
                }
                Ok(Some(Datum::Null))
            }
            Expr::Case { branches, otherwise, .. } => {
                let mut certain = true;
                for (condition, result) in branches {
                    match self.value(condition)? {
                        Some(Datum::Bool(true)) => {
                            let result = self.value(result)?;
                            return Ok(result.filter(|_| certain));
                        }
                        Some(_) => continue,
                        None => certain = false,
                    }
                    self.value(result)?;
                }
                let otherwise = self.value(otherwise)?;
                Ok(otherwise.filter(|_| certain))
            }
            other => {
                let mut children = Vec::new();
                other.for_each_child(&mut |child| children.push(child));
                for child in children {
                    self.value(child)?;
                }
                Ok(None)
            }
        }
    }

    fn values(&mut self, args: &[Expr]) -> Result<Option<Vec<Datum>>, SqlError> {
        let mut values = Vec::with_capacity(args.len());
        for arg in args {
            values.extend(self.value(arg)?);
        }
        Ok((values.len() == args.len()).then_some(values))
    }

    /// Evaluates AND or OR, stopping at the first argument that equals `decides`.
    fn fold_until(&mut self, args: &[Expr], decides: bool) -> Result<Option<Datum>, SqlError> {
        for arg in args {
            if matches!(self.value(arg)?, Some(Datum::Bool(value)) if value == decides) {
                return Ok(Some(Datum::Bool(decides)));
            }
        }
        Ok(None)
    }

    /// Evaluates the arguments of COALESCE up to the first constant that is not NULL.
    fn rest_of_coalesce(&mut self, args: &[Expr]) -> Result<Option<Datum>, SqlError> {
        for arg in args {
            if self.value(arg)?.is_some_and(|value| !value.is_null()) {
                break;
            }
        }
        Ok(None)
    }
}
