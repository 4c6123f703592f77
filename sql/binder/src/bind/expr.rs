//! Expressions. PostgreSQL's counterpart is `parse_expr.c`.
//!
//! [`bind_expr`] dispatches on the kind of syntax. A string literal, NULL or undeclared parameter has type `unknown`
//! until the enclosing construct coerces it ([`coerce`]). Immutable calls on constants are evaluated during binding
//! ([`fold`]).

use cairn_sql_types::ty::Collated;
use cairn_sql_types::{Datum, Numeric, SqlError, SqlState, Type, TypeId};

use super::coerce::Placed;
use super::collation::is_collatable;
use super::{Binder, Place, at, declared};
use crate::stack::too_deep;
use crate::syntax::ast::{Expr as Syntax, ExprKind, Name, Subscript as SyntaxSubscript};
use crate::syntax::token::Pos;
use crate::tree::{Expr, Subscript};

/// The maximum number of array dimensions.
const DIMENSIONS_MAX: usize = 6;

/// The maximum nesting of ROW constructors. Each level doubles the quotes in the text output, which therefore grows
/// exponentially.
const ROW_DEPTH_MAX: usize = 20;

impl Binder<'_> {
    /// Binds an expression. An untyped literal keeps the type `unknown`.
    pub(crate) fn expr(&mut self, syntax: &Syntax) -> Result<Placed, SqlError> {
        self.stack.check()?;
        let expr = self.expr_kind(syntax)?;
        Ok(Placed { expr, pos: leftmost(syntax) })
    }

    /// Binds an expression. An untyped literal becomes `text`.
    pub(crate) fn value(&mut self, syntax: &Syntax) -> Result<Expr, SqlError> {
        let placed = self.expr(syntax)?;
        self.settle(placed)
    }

    /// Binds a boolean condition. `what` names the construct in errors.
    pub(crate) fn condition(&mut self, syntax: &Syntax, what: &str) -> Result<Expr, SqlError> {
        let placed = self.expr(syntax)?;
        let condition = self.boolean(placed, what)?;
        if self.addressed { self.by_key(condition) } else { Ok(condition) }
    }

    fn expr_kind(&mut self, syntax: &Syntax) -> Result<Expr, SqlError> {
        let pos = syntax.pos;
        match &syntax.kind {
            ExprKind::Null => Ok(Expr::Const(Datum::Null, Type::plain(TypeId::UNKNOWN))),
            ExprKind::Bool(value) => Ok(Expr::Const(Datum::Bool(*value), Type::plain(TypeId::BOOL))),
            ExprKind::Integer(digits) | ExprKind::Decimal(digits) => number(digits, pos),
            ExprKind::Text(text) => Ok(Expr::Const(Datum::text(&**text), Type::plain(TypeId::UNKNOWN))),
            ExprKind::Bits(digits) => {
                let text = Placed { expr: Expr::Const(Datum::text(&**digits), Type::plain(TypeId::UNKNOWN)), pos };
                self.coerce(text, TypeId::BIT)
            }
            ExprKind::Param(number) => {
                // In a function body, `$n` may refer to an argument.
                let name = [Name { text: format!("${number}").into(), pos: syntax.pos }];
                if let Some((at, ty)) = self.variables.and_then(|variables| variables.find(&name)) {
                    self.variables.iter().for_each(|variables| variables.note(&name, &self.source, at));
                    return Ok(Expr::Param(at, ty));
                }
                if let Some(argument) = self.numbered_argument(*number, syntax.pos) {
                    return argument;
                }
                let (index, ty) = self.params.reference(*number, pos)?;
                Ok(Expr::Param(index, ty))
            }
            ExprKind::Column(parts) => self.column(parts, pos),
            ExprKind::Star(parts) => self.whole_row(parts, pos),
            ExprKind::Field(arg, name) => self.field(arg, name.as_ref(), pos),
            ExprKind::Subscript(arg, subscripts) => self.subscript(arg, subscripts),
            ExprKind::Prefix(op, arg) => self.prefix(op, arg),
            ExprKind::Binary(op, left, right) => self.binary(op, left, right),
            ExprKind::And(args) => Ok(Expr::And(self.conditions(args, "AND")?)),
            ExprKind::Or(args) => Ok(Expr::Or(self.conditions(args, "OR")?)),
            ExprKind::Not(arg) => Ok(Expr::Not(Box::new(self.condition(arg, "NOT")?))),
            ExprKind::IsNull { arg, negated } => self.is_null(arg, *negated),
            ExprKind::IsBool { arg, value, negated } => self.is_bool(arg, *value, *negated),
            ExprKind::IsDistinct { left, right, negated } => self.is_distinct(left, right, *negated, pos),
            ExprKind::Match(matching) => self.matching(matching, pos),
            ExprKind::Between(between) => self.between(between, pos),
            ExprKind::InList { arg, list, negated } => self.in_list(arg, list, *negated, pos),
            ExprKind::InQuery { arg, query, negated } => self.in_query(arg, query, *negated, pos),
            ExprKind::Quantified(quantified) => self.quantified(quantified),
            ExprKind::Exists(query) => self.exists(query),
            ExprKind::Scalar(query) => self.scalar_query(query, pos),
            ExprKind::ArrayQuery(query) => self.array_query(query, pos),
            ExprKind::Array(elements) => self.array(elements, None, pos),
            ExprKind::Row { items, .. } => {
                self.row_depth += 1;
                let row = if self.row_depth > ROW_DEPTH_MAX { Err(too_deep()) } else { self.row(items) };
                self.row_depth -= 1;
                row
            }
            ExprKind::Case { operand, branches, otherwise } => {
                self.case(operand.as_deref(), branches, otherwise.as_deref(), pos)
            }
            ExprKind::Coalesce(args) => self.coalesce(args),
            ExprKind::NullIf(left, right) => self.null_if(left, right, pos),
            ExprKind::Extreme { greatest, args } => self.extreme(*greatest, args),
            ExprKind::Cast(arg, name) => self.cast_expr(arg, name, pos),
            ExprKind::AtTimeZone(arg, zone) => self.system_function("timezone", &[zone, arg], pos),
            ExprKind::Collate(arg, collation) => self.collate(arg, &collation.parts, pos),
            ExprKind::Call(call) => self.call(call, pos),
            ExprKind::Keyword(word, precision) => self.keyword(word, *precision, pos),
            ExprKind::Grouping(args) => self.grouping_call(args, pos),
            ExprKind::Direct(arg) => self.direct_argument(arg),
            ExprKind::Default => Err(at(SqlState::SYNTAX_ERROR, "DEFAULT is not allowed in this context", pos)),
            ExprKind::CurrentOf(cursor) => self.current_of(cursor, pos),
        }
    }

    fn conditions(&mut self, args: &[Syntax], what: &str) -> Result<Vec<Expr>, SqlError> {
        args.iter().map(|arg| self.condition(arg, what)).collect()
    }

    /// Binds a name as a column, a system column or, if no column matches, a whole-row reference. The `table.function`
    /// notation is not supported.
    fn column(&mut self, parts: &[Name], pos: Pos) -> Result<Expr, SqlError> {
        if matches!(self.place, Place::Default) {
            return Err(at(SqlState::FEATURE_NOT_SUPPORTED, "cannot use column reference in DEFAULT expression", pos));
        }
        if let [name] = parts
            && self.find_unqualified(&name.text, pos)?.is_none()
            && let Some(expr) = self.row_of_item(name, pos)?
        {
            return Ok(expr);
        }
        if let Some(name) = parts.last().filter(|name| is_system_column(&name.text))
            && self.is_system_reference(parts)?
        {
            return self.system_column(parts, name, pos);
        }
        self.column_ref(parts, pos)
    }

    fn is_null(&mut self, arg: &Syntax, negated: bool) -> Result<Expr, SqlError> {
        if let ExprKind::Row { items, .. } = &arg.kind
            && !items.is_empty()
        {
            // `(a, b) IS [NOT] NULL` tests every field.
            let tests = items.iter().map(|item| self.is_null(item, negated)).collect::<Result<_, SqlError>>()?;
            return Ok(all_of(tests));
        }
        let arg = self.expr(arg)?;
        let arg = self.determined(arg)?;
        Ok(match arg {
            // A record constant is left to the evaluator, which tests each field.
            Expr::Const(value, _) if !matches!(value, Datum::Record(_)) => {
                Expr::Const(Datum::Bool(value.is_null() != negated), Type::plain(TypeId::BOOL))
            }
            arg => Expr::IsNull { arg: Box::new(arg), negated },
        })
    }

    /// Resolves an operand that may have any type. An untyped literal becomes `text`; an untyped parameter is an error.
    pub(crate) fn determined(&mut self, arg: Placed) -> Result<Expr, SqlError> {
        match arg.expr {
            Expr::Param(index, ty) if ty.id == TypeId::UNKNOWN && !self.params.is_lifted(index) => {
                Err(super::params::undetermined(index))
            }
            _ => self.settle(arg),
        }
    }

    fn is_bool(&mut self, arg: &Syntax, value: Option<bool>, negated: bool) -> Result<Expr, SqlError> {
        let not = if negated { "NOT " } else { "" };
        let word = match value {
            Some(true) => "TRUE",
            Some(false) => "FALSE",
            None => "UNKNOWN",
        };
        let arg = Box::new(self.condition(arg, &format!("IS {not}{word}"))?);
        Ok(Expr::IsBool { arg, value, negated })
    }

    /// Binds `ARRAY[...]`. `wanted` is the target type of an enclosing cast.
    pub(crate) fn array(&mut self, elements: &[Syntax], wanted: Option<TypeId>, pos: Pos) -> Result<Expr, SqlError> {
        self.stack.check()?;
        let nested = elements.iter().any(|element| matches!(element.kind, ExprKind::Array(_)));
        let mut bound = Vec::with_capacity(elements.len());
        for element in elements {
            bound.push(match &element.kind {
                ExprKind::Array(inner) => Placed { expr: self.array(inner, wanted, element.pos)?, pos: element.pos },
                _ => self.expr(element)?,
            });
        }
        let wanted_element = wanted.and_then(TypeId::element);
        if bound.is_empty() && wanted_element.is_none() {
            return Err(at(SqlState::INDETERMINATE_DATATYPE, "cannot determine type of empty array", pos)
                .hint("Explicitly cast to the desired type, for example ARRAY[]::integer[]."));
        }
        let (elements, element) = match wanted_element {
            Some(element) if !nested => {
                // In `ARRAY['{1,2}'::int[], ...]` the elements form further dimensions.
                let inner = bound.iter().any(|arg| arg.ty().nests());
                let element = wanted.filter(|_| inner).unwrap_or(element);
                let mut coerced = Vec::with_capacity(bound.len());
                for arg in bound {
                    let pos = arg.pos;
                    coerced.push(self.cast(arg, Type::plain(element), pos)?);
                }
                (coerced, Type::plain(element))
            }
            _ => self.unify("ARRAY", bound)?,
        };
        let nested = nested || element.id.nests();
        let array = element.id.gathered().ok_or_else(|| {
            let shown = crate::bind::type_name(element.id);
            at(SqlState::UNDEFINED_OBJECT, format!("could not find array type for data type {shown}"), pos)
        })?;
        let ty = Type::plain(array).of_domain(declared::of_array(element, nested));
        let constant = |element: &Expr| match element {
            Expr::Const(value, _) => Some(value.clone()),
            _ => None,
        };
        // Fold constant elements into one array value, which index lookups and hash tables can use.
        if self.folding
            && let Some(values) = elements.iter().map(constant).collect::<Option<Vec<_>>>()
            && let Some(element) = array.element()
            && let Ok(value) = cairn_sql_types::functions::array::build(values, element, nested)
        {
            return Ok(Expr::Const(value, ty));
        }
        Ok(Expr::Array { elements, ty, nested })
    }

    fn subscript(&mut self, arg: &Syntax, subscripts: &[SyntaxSubscript]) -> Result<Expr, SqlError> {
        let array = self.value(arg)?;
        if let Some(character) = self.name_character(&array, subscripts)? {
            return Ok(character);
        }
        let ty = array.ty();
        if ty.id == TypeId::JSONB {
            return self.json_subscript(array, subscripts, arg.pos);
        }
        if ty.id == TypeId::HSTORE {
            return self.hstore_subscript(array, subscripts, arg.pos);
        }
        if matches!(ty.id, TypeId::POINT | TypeId::LINE | TypeId::LSEG | TypeId::BOX) {
            return self.shape_subscript(array, subscripts, arg.pos);
        }
        let Some(element) = ty.id.element() else {
            let shown = crate::bind::type_name(ty.id);
            let message = format!("cannot subscript type {shown} because it does not support subscripting");
            return Err(at(SqlState::DATATYPE_MISMATCH, message, arg.pos));
        };
        let bound = self.array_subscripts(subscripts.iter())?;
        let slices = bound.iter().any(|subscript| matches!(subscript, Subscript::Slice(..)));
        // A slice of an `int2vector` or `oidvector` is a plain array.
        let whole = if ty.id.is_vector() { element.array().unwrap_or(ty.id) } else { ty.id };
        let result = if slices { whole } else { element };
        let result = Type::new(result, ty.modifier).of_domain(declared::of_part(ty, slices));
        Ok(Expr::Subscript { array: Box::new(array), subscripts: bound, ty: result })
    }

    pub(super) fn array_subscripts<'s>(
        &mut self,
        subscripts: impl Iterator<Item = &'s SyntaxSubscript>,
    ) -> Result<Vec<Subscript>, SqlError> {
        let mut bound = Vec::new();
        for subscript in subscripts {
            if bound.len() == DIMENSIONS_MAX {
                let more = DIMENSIONS_MAX + 1;
                let message =
                    format!("number of array dimensions ({more}) exceeds the maximum allowed ({DIMENSIONS_MAX})");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            bound.push(match subscript {
                SyntaxSubscript::Index(index) => Subscript::Index(self.subscript_index(index)?),
                SyntaxSubscript::Slice(low, high) => {
                    let low = low.as_ref().map(|low| self.subscript_index(low)).transpose()?;
                    Subscript::Slice(low, high.as_ref().map(|high| self.subscript_index(high)).transpose()?)
                }
            });
        }
        Ok(bound)
    }

    /// Binds a subscript of a geometric value, such as `point[0]` or `box[1]`. Subscripts start at 0.
    fn shape_subscript(&mut self, shape: Expr, subscripts: &[SyntaxSubscript], pos: Pos) -> Result<Expr, SqlError> {
        let [SyntaxSubscript::Index(index)] = subscripts else {
            return Err(match subscripts.iter().any(|subscript| matches!(subscript, SyntaxSubscript::Slice(..))) {
                true => SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "slices of fixed-length arrays not implemented"),
                false => SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"),
            });
        };
        let index = self.subscript_index(index)?;
        let mut parts = cairn_sql_types::functions::by_name("cairn_part").iter();
        let function = parts.find(|function| function.args[0] == shape.ty().id);
        let function = function.ok_or_else(|| at(SqlState::INTERNAL_ERROR, "a shape without parts", pos))?;
        Ok(self.call_or_constant(function, vec![shape, index], Type::plain(function.result)))
    }

    /// Binds `value['key'][0]` on a `jsonb` value.
    fn json_subscript(&mut self, value: Expr, subscripts: &[SyntaxSubscript], pos: Pos) -> Result<Expr, SqlError> {
        const JSONB_EXTRACT_PATH: u32 = 3217;
        let (path, _) = self.json_path(subscripts.iter(), pos)?;
        let function = cairn_sql_types::functions::by_oid(JSONB_EXTRACT_PATH);
        let function = function.ok_or_else(|| SqlError::internal("jsonb_extract_path is a function"))?;
        Ok(self.call_or_constant(function, vec![value, path], Type::plain(TypeId::JSONB)))
    }

    /// Binds `jsonb` subscripts as a `text[]` path. Also returns whether the first subscript is an integer.
    pub(super) fn json_path<'s>(
        &mut self,
        subscripts: impl Iterator<Item = &'s SyntaxSubscript>,
        pos: Pos,
    ) -> Result<(Expr, bool), SqlError> {
        let (mut path, mut number_first) = (Vec::new(), false);
        for subscript in subscripts {
            let step = match subscript {
                SyntaxSubscript::Index(step) => step,
                SyntaxSubscript::Slice(low, high) => {
                    let pos = high.as_ref().or(low.as_ref()).map_or(pos, |bound| bound.pos);
                    return Err(at(SqlState::DATATYPE_MISMATCH, "jsonb subscript does not support slices", pos));
                }
            };
            let arg = self.expr(step)?;
            let fits = |to| {
                let context = cairn_sql_types::kernel::CastContext::Implicit;
                cairn_sql_types::resolve::can_coerce(&[arg.ty()], &[to], context)
            };
            let number = arg.ty() != TypeId::UNKNOWN && fits(TypeId::INT4);
            if arg.ty() != TypeId::UNKNOWN && !number && !fits(TypeId::TEXT) {
                let message = format!("subscript type {} is not supported", crate::bind::type_name(arg.ty()));
                return Err(at(SqlState::DATATYPE_MISMATCH, message, step.pos)
                    .hint("jsonb subscript must be coercible to either integer or text."));
            }
            number_first |= path.is_empty() && number;
            path.push(self.cast(arg, Type::plain(TypeId::TEXT), step.pos)?);
        }
        let texts = TypeId::TEXT.array().ok_or_else(|| SqlError::internal("text has an array type"))?;
        Ok((Expr::Array { elements: path, ty: Type::plain(texts), nested: false }, number_first))
    }

    pub(super) fn subscript_index(&mut self, index: &Syntax) -> Result<Expr, SqlError> {
        let arg = self.expr(index)?;
        let context = cairn_sql_types::kernel::CastContext::Assignment;
        self.try_coerce(arg, Type::plain(TypeId::INT4), context)?
            .ok_or_else(|| at(SqlState::DATATYPE_MISMATCH, "array subscript must have type integer", index.pos))
    }

    /// Binds `arg::type`. An ARRAY constructor takes its element type from the cast.
    fn cast_expr(&mut self, arg: &Syntax, name: &crate::syntax::ast::TypeName, pos: Pos) -> Result<Expr, SqlError> {
        let ty = self.type_of(name)?;
        let arg = match &arg.kind {
            ExprKind::Array(elements) if ty.id.element().is_some() => {
                let wanted = self.base_type(ty)?.0.id;
                Placed { expr: self.array(elements, Some(wanted), arg.pos)?, pos: arg.pos }
            }
            // A literal that overflows `numeric` may still be a valid float.
            ExprKind::Integer(digits) | ExprKind::Decimal(digits)
                if matches!(ty.id, TypeId::FLOAT4 | TypeId::FLOAT8) && Numeric::parse(digits).is_err() =>
            {
                let text = Expr::Const(Datum::text(&**digits), Type::plain(TypeId::UNKNOWN));
                Placed { expr: text, pos: arg.pos }
            }
            _ => self.expr(arg)?,
        };
        self.cast(arg, ty, pos)
    }

    /// Binds COLLATE. It affects only collation derivation, because all collations use byte order.
    fn collate(&mut self, arg: &Syntax, collation: &[Name], pos: Pos) -> Result<Expr, SqlError> {
        let placed = self.expr(arg)?;
        let mut value = self.settle(placed)?;
        let collation = self.collation_named(collation).map_err(|error| error.at(pos + 1))?;
        if !is_collatable(value.ty().id) {
            let shown = crate::bind::type_name(value.ty().id);
            let message = format!("collations are not supported by type {shown}");
            return Err(at(SqlState::DATATYPE_MISMATCH, message, pos));
        }
        self.read_collation(collation, pos);
        if let Some(said) = value.said_mut() {
            said.collation = Collated::Explicit(collation);
        }
        Ok(value)
    }

    /// Binds `current_date`, `current_user` and the other SQL value functions.
    fn keyword(&mut self, word: &'static str, precision: Option<i32>, pos: Pos) -> Result<Expr, SqlError> {
        let timed = |this: &mut Self, ty: TypeId| {
            let now = this.system_function("now", &[], pos)?;
            let value = this.cast(Placed { expr: now, pos }, Type::plain(ty), pos)?;
            let value = match precision {
                Some(modifier) => this.length_or_constant(value, Type::new(ty, modifier), true),
                None => value,
            };
            // In a stored definition, a relabeling to the same type distinguishes the keyword from `now()`.
            let shown = value.ty();
            Ok(if this.folding { value } else { Expr::Relabel(Box::new(value), shown) })
        };
        match word {
            "current_date" => timed(self, TypeId::DATE),
            "current_timestamp" => timed(self, TypeId::TIMESTAMPTZ),
            "localtimestamp" => timed(self, TypeId::TIMESTAMP),
            "localtime" => timed(self, TypeId::TIME),
            "current_time" => timed(self, TypeId::TIMETZ),
            "current_role" | "user" => self.system_function("current_user", &[], pos),
            "current_catalog" => self.system_function("current_database", &[], pos),
            word => self.system_function(word, &[], pos),
        }
    }
}

/// Returns the position of an expression's first token, which PostgreSQL reports in errors.
pub(crate) fn leftmost(mut syntax: &Syntax) -> Pos {
    let mut first = syntax.pos;
    while let ExprKind::Binary(_, left, _) = &syntax.kind {
        (first, syntax) = (first.min(left.pos), left);
    }
    first.min(leftmost_of(syntax))
}

fn leftmost_of(syntax: &Syntax) -> Pos {
    match &syntax.kind {
        ExprKind::Binary(_, left, _)
        | ExprKind::IsDistinct { left, .. }
        | ExprKind::AtTimeZone(left, _)
        | ExprKind::IsNull { arg: left, .. }
        | ExprKind::IsBool { arg: left, .. }
        | ExprKind::InList { arg: left, .. }
        | ExprKind::InQuery { arg: left, .. }
        | ExprKind::Collate(left, _)
        | ExprKind::Cast(left, _) => leftmost(left).min(syntax.pos),
        ExprKind::And(args) | ExprKind::Or(args) => args.first().map_or(syntax.pos, leftmost),
        ExprKind::Match(matching) => leftmost(&matching.arg).min(syntax.pos),
        ExprKind::Between(between) => leftmost(&between.arg).min(syntax.pos),
        ExprKind::Quantified(quantified) => leftmost(&quantified.left).min(syntax.pos),
        _ => syntax.pos,
    }
}

/// Reads a numeric literal as the first of `int4`, `int8` and `numeric` that can hold it.
pub(crate) fn number(digits: &str, pos: Pos) -> Result<Expr, SqlError> {
    if let Ok(value) = digits.parse::<i32>() {
        return Ok(Expr::Const(Datum::Int4(value), Type::plain(TypeId::INT4)));
    }
    if let Ok(value) = digits.parse::<i64>() {
        return Ok(Expr::Const(Datum::Int8(value), Type::plain(TypeId::INT8)));
    }
    let value = Numeric::parse(digits).map_err(|error| error.at(pos + 1))?;
    Ok(Expr::Const(Datum::Numeric(value), Type::plain(TypeId::NUMERIC)))
}

/// Combines conditions with AND. A single condition is returned unchanged.
pub(crate) fn all_of(mut conditions: Vec<Expr>) -> Expr {
    match (conditions.len(), conditions.pop()) {
        (_, None) => Expr::Const(Datum::Bool(true), Type::plain(TypeId::BOOL)),
        (1, Some(only)) => only,
        (_, Some(last)) => {
            conditions.push(last);
            Expr::And(conditions)
        }
    }
}

/// Combines conditions with OR. A single condition is returned unchanged.
pub(crate) fn any_of(mut conditions: Vec<Expr>) -> Expr {
    match (conditions.len(), conditions.pop()) {
        (_, None) => Expr::Const(Datum::Bool(false), Type::plain(TypeId::BOOL)),
        (1, Some(only)) => only,
        (_, Some(last)) => {
            conditions.push(last);
            Expr::Or(conditions)
        }
    }
}

/// Returns whether a name is one of PostgreSQL's system columns.
pub(crate) fn is_system_column(name: &str) -> bool {
    matches!(name, "tableoid" | "ctid" | "xmin" | "xmax" | "cmin" | "cmax")
}
