//! Translates filters into SQL conditions, so that SQL can use an index. A condition may admit more rows than its filter,
//! for example expired cells, so the page applies every filter again.

use std::ops::RangeInclusive;

use cairn_cql_protocol::ast::Operator;
use cairn_cql_protocol::value::text;
use cairn_sql_types::TypeId;

use super::Page;
use crate::expr::Term;
use crate::restrictions::Subject;
use crate::schema::Kind;
use crate::sql::Conditions;
use crate::storage::{Field, convert};
use crate::{Result, Type, Value};

/// Returns the conditions on the columns of these kinds.
pub(super) fn conditions(page: &Page<'_>, kinds: &[Kind]) -> Result<Conditions> {
    let mut conditions = Conditions::default();
    for (filter, operand) in &page.filters {
        let column = &page.select.table.columns[filter.columns.start];
        // Equal decimals and user types can have different JSON.
        let is_ambiguous =
            column.sql_type == TypeId::JSONB && column.ty.contains(&|ty| matches!(ty, Type::Decimal | Type::User(_)));
        if !kinds.contains(&column.kind) || is_ambiguous || column.ty == Type::Text && column.sql_type != TypeId::TEXT {
            continue;
        }
        let is_ordered = column.ty.integer_bytes().is_some() || matches!(column.ty, Type::Date | Type::Time);
        let (operator, operand) = match (filter.subject, filter.operator, &column.ty, &filter.left) {
            (Subject::Column, Operator::Equal, ..) => ("=", operand.clone()),
            (Subject::Column, Operator::Less | Operator::LessOrEqual, ..) if is_ordered => ("<=", operand.clone()),
            (Subject::Column, Operator::Greater | Operator::GreaterOrEqual, ..) if is_ordered => {
                (">=", operand.clone())
            }
            (Subject::Column, Operator::Contains, Type::List(_) | Type::Set(_), _) => {
                ("@>", Value::Items(vec![operand.clone()]))
            }
            (Subject::Part, Operator::Equal, Type::Map(..), Term::Call(_, operands)) => {
                ("@>", Value::Map(vec![(operands[1].evaluate(&page.scope)?, operand.clone())]))
            }
            (Subject::Column, Operator::ContainsKey, Type::Map(key, _), _) if key.is_native() => {
                ("?", text::print(operand, key).into())
            }
            _ => continue,
        };
        // Expired elements would make a stored collection differ from its value.
        if operator != "=" || !column.is_multi_cell {
            let ty = if operator == "?" { TypeId::TEXT } else { column.sql_type };
            conditions.compare(&Field::of(column).name, operator, ty, convert::to_operand(&operand, &column.ty, ty)?);
        }
    }
    Ok(conditions)
}

/// Returns a range that contains the tokens of all result rows.
pub(super) fn token_range(page: &Page<'_>) -> RangeInclusive<i64> {
    let (mut first, mut last) = (i64::MIN, i64::MAX);
    for (filter, operand) in page.filters.iter().filter(|own| own.0.subject == Subject::Token) {
        // As an upper bound, the least token means the end of the ring.
        let Some(token) = operand.as_int().filter(|token| *token != i64::MIN) else { continue };
        if matches!(filter.operator, Operator::Equal | Operator::Greater | Operator::GreaterOrEqual) {
            first = first.max(token);
        }
        if matches!(filter.operator, Operator::Equal | Operator::Less | Operator::LessOrEqual) {
            last = last.min(token);
        }
    }
    first..=last
}
