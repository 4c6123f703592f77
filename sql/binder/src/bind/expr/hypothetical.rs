//! Hypothetical-set aggregates, expanded into calls of `count`:
//!
//! ```text
//! rank(a) WITHIN GROUP (ORDER BY x)   =   1 + count(*) FILTER (WHERE x sorts before a)
//! ```

use cairn_sql_types::resolve::call_signature;
use cairn_sql_types::{SqlError, SqlState};

use super::{bind_expr, bind_value};
use crate::bind::{Binder, error_at};
use crate::tree::Expr;
use cairn_sql_parser::ast::{self, Argument, Call, ExprKind, Name, ObjectName, OperatorName, SortBy, TypeName};
use cairn_sql_parser::lexer::token::Pos;

pub(super) fn bind_hypothetical(binder: &mut Binder<'_>, call: &Call, name: &str, pos: Pos) -> Result<Expr, SqlError> {
    if call.args.len() != call.order_by.len() {
        let (given, sorted) = (call.args.len(), call.order_by.len());
        let mut types = Vec::with_capacity(given + sorted);
        for arg in call.args.iter().map(|arg| &arg.value).chain(call.order_by.iter().map(|sort| &sort.expr)) {
            types.push(bind_expr(binder, arg)?.ty());
        }
        let message = format!("function {} does not exist", call_signature(name, &types));
        return Err(error_at(SqlState::UNDEFINED_FUNCTION, message, pos).hint(format!(
            "To use the hypothetical-set aggregate {name}, the number of hypothetical direct arguments \
             (here {given}) must match the number of ordering columns (here {sorted})."
        )));
    }
    let writer = AstBuilder { pos, filter: call.filter.as_ref() };
    let direct = |arg: &Argument| ast::Expr { pos: arg.value.pos, kind: ExprKind::Direct(Box::new(arg.value.clone())) };
    let direct: Vec<ast::Expr> = call.args.iter().map(direct).collect();
    let pairs: Vec<(&SortBy, &ast::Expr)> = call.order_by.iter().zip(&direct).collect();
    let before = writer.before(&pairs);
    let row =
        writer.expr(ExprKind::Row { items: pairs.iter().map(|(sort, _)| sort.expr.clone()).collect(), explicit: true });
    let one = || writer.integer("1");
    let written = match name {
        "rank" => writer.binary("+", writer.count(None, Some(before)), one()),
        "dense_rank" => writer.binary("+", writer.count(Some(row), Some(before)), one()),
        "percent_rank" => {
            let all = writer.expr(ExprKind::NullIf(Box::new(writer.count(None, None)), Box::new(writer.integer("0"))));
            let share = writer.binary("/", writer.float(writer.count(None, Some(before))), writer.float(all));
            writer.expr(ExprKind::Coalesce(vec![share, writer.float(writer.integer("0"))]))
        }
        _ => {
            let same = pairs.iter().map(|(sort, arg)| writer.same(&sort.expr, arg)).collect();
            let upto = writer.expr(ExprKind::Or(vec![before, writer.expr(ExprKind::And(same))]));
            let rank = writer.binary("+", writer.count(None, Some(upto)), one());
            let all = writer.binary("+", writer.count(None, None), one());
            writer.binary("/", writer.float(rank), writer.float(all))
        }
    };
    bind_value(binder, &written)
}

struct AstBuilder<'a> {
    pos: Pos,
    filter: Option<&'a ast::Expr>,
}

impl AstBuilder<'_> {
    fn expr(&self, kind: ExprKind) -> ast::Expr {
        ast::Expr { kind, pos: self.pos }
    }

    fn integer(&self, digits: &str) -> ast::Expr {
        self.expr(ExprKind::Integer(digits.into()))
    }

    fn binary(&self, symbol: &str, left: ast::Expr, right: ast::Expr) -> ast::Expr {
        let op = OperatorName { schema: None, symbol: symbol.into(), pos: self.pos };
        self.expr(ExprKind::Binary(op, Box::new(left), Box::new(right)))
    }

    fn name(&self, text: &str) -> ObjectName {
        ObjectName::of(vec![Name { text: text.into(), pos: self.pos }])
    }

    fn float(&self, value: ast::Expr) -> ast::Expr {
        let ty = TypeName {
            name: self.name("float8"),
            system: true,
            modifiers: Vec::new(),
            interval_fields: None,
            dimensions: 0,
            setof: false,
            pos: self.pos,
        };
        self.expr(ExprKind::Cast(Box::new(value), Box::new(ty)))
    }

    /// Builds `count(*)` or `count(DISTINCT row)` over the rows that satisfy both `condition` and the original FILTER.
    fn count(&self, distinct: Option<ast::Expr>, condition: Option<ast::Expr>) -> ast::Expr {
        let conditions: Vec<ast::Expr> = self.filter.cloned().into_iter().chain(condition).collect();
        let filter = (!conditions.is_empty()).then(|| self.expr(ExprKind::And(conditions)));
        self.expr(ExprKind::Call(Box::new(Call {
            star: distinct.is_none(),
            distinct: distinct.is_some(),
            filter,
            ..Call::of(self.name("count"), distinct)
        })))
    }

    fn same(&self, left: &ast::Expr, right: &ast::Expr) -> ast::Expr {
        let (left, right) = (Box::new(left.clone()), Box::new(right.clone()));
        self.expr(ExprKind::IsDistinct { left, right, negated: true })
    }

    /// Builds the condition that a row sorts before the hypothetical row.
    fn before(&self, pairs: &[(&SortBy, &ast::Expr)]) -> ast::Expr {
        let Some(((sort, arg), rest)) = pairs.split_first() else { return self.expr(ExprKind::Bool(false)) };
        let is_null = |arg: &ast::Expr| self.expr(ExprKind::IsNull { arg: Box::new(arg.clone()), negated: false });
        let not_null = self.expr(ExprKind::IsNull { arg: Box::new((*arg).clone()), negated: true });
        let nulls = |first: bool, other: ast::Expr| if first { other } else { self.expr(ExprKind::Bool(false)) };
        let symbol = if sort.descending { ">" } else { "<" };
        let less = self.expr(ExprKind::Case {
            operand: None,
            branches: vec![
                (is_null(&sort.expr), nulls(sort.nulls_first, not_null)),
                (is_null(arg), self.expr(ExprKind::Bool(!sort.nulls_first))),
            ],
            otherwise: Some(Box::new(self.binary(symbol, sort.expr.clone(), (*arg).clone()))),
        });
        match rest.is_empty() {
            true => less,
            false => {
                let tie = self.expr(ExprKind::And(vec![self.same(&sort.expr, arg), self.before(rest)]));
                self.expr(ExprKind::Or(vec![less, tie]))
            }
        }
    }
}
