//! Hypothetical-set aggregates, expanded into calls of `count`:
//!
//! ```text
//! rank(a) WITHIN GROUP (ORDER BY x)   =   1 + count(*) FILTER (WHERE x sorts before a)
//! ```

use cairn_sql_types::resolve::call_signature;
use cairn_sql_types::{SqlError, SqlState};

use super::{Binder, at};
use crate::syntax::ast::{Argument, Call, Expr as Syntax, ExprKind, Name, ObjectName, OperatorName, SortBy, TypeName};
use crate::syntax::token::Pos;
use crate::tree::Expr;

impl Binder<'_> {
    pub(crate) fn hypothetical(&mut self, call: &Call, name: &str, pos: Pos) -> Result<Expr, SqlError> {
        if call.args.len() != call.order_by.len() {
            let (given, sorted) = (call.args.len(), call.order_by.len());
            let mut types = Vec::with_capacity(given + sorted);
            for arg in call.args.iter().map(|arg| &arg.value).chain(call.order_by.iter().map(|sort| &sort.expr)) {
                types.push(self.expr(arg)?.ty());
            }
            let message = format!("function {} does not exist", call_signature(name, &types));
            return Err(at(SqlState::UNDEFINED_FUNCTION, message, pos).hint(format!(
                "To use the hypothetical-set aggregate {name}, the number of hypothetical direct arguments (here {given}) must match the number of ordering columns (here {sorted})."
            )));
        }
        let writer = Writer { pos, filter: call.filter.as_ref() };
        let direct =
            |arg: &Argument| Syntax { pos: arg.value.pos, kind: ExprKind::Direct(Box::new(arg.value.clone())) };
        let direct: Vec<Syntax> = call.args.iter().map(direct).collect();
        let pairs: Vec<(&SortBy, &Syntax)> = call.order_by.iter().zip(&direct).collect();
        let before = writer.before(&pairs);
        let row = writer
            .expr(ExprKind::Row { items: pairs.iter().map(|(sort, _)| sort.expr.clone()).collect(), explicit: true });
        let one = || writer.integer("1");
        let written = match name {
            "rank" => writer.binary("+", writer.count(None, Some(before)), one()),
            "dense_rank" => writer.binary("+", writer.count(Some(row), Some(before)), one()),
            "percent_rank" => {
                let all =
                    writer.expr(ExprKind::NullIf(Box::new(writer.count(None, None)), Box::new(writer.integer("0"))));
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
        self.value(&written)
    }
}

struct Writer<'a> {
    pos: Pos,
    filter: Option<&'a Syntax>,
}

impl Writer<'_> {
    fn expr(&self, kind: ExprKind) -> Syntax {
        Syntax { kind, pos: self.pos }
    }

    fn integer(&self, digits: &str) -> Syntax {
        self.expr(ExprKind::Integer(digits.into()))
    }

    fn binary(&self, symbol: &str, left: Syntax, right: Syntax) -> Syntax {
        let op = OperatorName { schema: None, symbol: symbol.into(), pos: self.pos };
        self.expr(ExprKind::Binary(op, Box::new(left), Box::new(right)))
    }

    fn name(&self, text: &str) -> ObjectName {
        ObjectName { parts: vec![Name { text: text.into(), pos: self.pos }] }
    }

    fn float(&self, value: Syntax) -> Syntax {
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
    fn count(&self, distinct: Option<Syntax>, condition: Option<Syntax>) -> Syntax {
        let conditions: Vec<Syntax> = self.filter.cloned().into_iter().chain(condition).collect();
        let filter = (!conditions.is_empty()).then(|| self.expr(ExprKind::And(conditions)));
        self.expr(ExprKind::Call(Box::new(Call {
            star: distinct.is_none(),
            distinct: distinct.is_some(),
            filter,
            ..Call::of(self.name("count"), distinct)
        })))
    }

    fn same(&self, left: &Syntax, right: &Syntax) -> Syntax {
        let (left, right) = (Box::new(left.clone()), Box::new(right.clone()));
        self.expr(ExprKind::IsDistinct { left, right, negated: true })
    }

    /// Builds the condition that a row sorts before the hypothetical row.
    fn before(&self, pairs: &[(&SortBy, &Syntax)]) -> Syntax {
        let Some(((sort, arg), rest)) = pairs.split_first() else { return self.expr(ExprKind::Bool(false)) };
        let is_null = |arg: &Syntax| self.expr(ExprKind::IsNull { arg: Box::new(arg.clone()), negated: false });
        let not_null = self.expr(ExprKind::IsNull { arg: Box::new((*arg).clone()), negated: true });
        let nulls = |first: bool, other: Syntax| if first { other } else { self.expr(ExprKind::Bool(false)) };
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
