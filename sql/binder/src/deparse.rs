//! Deparsing: prints a bound expression as SQL, in the style of `pg_get_expr`, with parenthesized operators and typed
//! constants. The output binds to the same expression again.

use cairn_sql_catalog::collation;
use cairn_sql_catalog::functions::stored_text::{extension_tag, plain_literal};
use cairn_sql_catalog::routine::{Parameter, stored_name};
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::functions::{self, procedure, quote_ident};
use cairn_sql_types::kernel::{Function, Operator};
use cairn_sql_types::{Datum, SqlError, Type, TypeId, casts, operators};

use crate::bind::{Binder, collate_clause};
use crate::deparse_xml::{document_operand, xml_expression};
use crate::sort_key::is_key_function;
use crate::tree::{Expr, RelId, Subscript};

/// Returns the quoted name of a column.
type ColumnName<'a> = &'a dyn Fn(RelId, usize) -> Option<String>;

/// Returns the text of a row if it is a whole-row reference.
type RowName<'a> = &'a dyn Fn(&Expr) -> Option<String>;

impl Binder<'_> {
    /// Prints an expression as SQL.
    pub(crate) fn deparse(&self, expr: &Expr, column: ColumnName<'_>) -> Result<String, SqlError> {
        self.deparse_with_rows(expr, column, &|_| None)
    }

    /// Like [`Self::deparse`]. `row` recognizes and prints whole-row references.
    pub(crate) fn deparse_with_rows(
        &self,
        expr: &Expr,
        column: ColumnName<'_>,
        row: RowName<'_>,
    ) -> Result<String, SqlError> {
        Deparser { binder: self, column, row }.expr(expr)
    }
}

struct Deparser<'d, 'b> {
    binder: &'d Binder<'b>,
    column: ColumnName<'d>,
    row: RowName<'d>,
}

impl Deparser<'_, '_> {
    fn expr(&self, expr: &Expr) -> Result<String, SqlError> {
        let text = self.without_collation(expr)?;
        Ok(match collate_clause(expr) {
            None => text,
            Some(oid) if Oid(oid) >= Oid::FIRST_USER => format!("({text} COLLATE {})", collation::stored_name(oid)),
            Some(oid) => {
                format!("({text} COLLATE {})", self.binder.catalog.collation_text(oid, &[]).unwrap_or_default())
            }
        })
    }

    fn without_collation(&self, expr: &Expr) -> Result<String, SqlError> {
        Ok(match expr {
            Expr::Const(value, ty) => self.constant(value, *ty)?,
            Expr::Column(rel, column, _) => match (self.column)(*rel, *column) {
                Some(name) => name,
                None => return Err(SqlError::internal("cannot deparse a column that has no name")),
            },
            // Outside an array test, this node occurs only in a domain's check.
            Expr::Element(_) => "VALUE".to_owned(),
            Expr::Call { function, args, .. } if is_key_function(function) => self.expr(&args[0])?,
            Expr::Call { ty, .. } if let Some((function, args)) = expr.as_written_call() => {
                self.call(function, args, *ty)?
            }
            Expr::SetCall { function, args, .. } => format!("{}({})", function.name, self.list(args)?),
            Expr::Relabel(arg, ty) if arg.ty() == *ty && is_now(arg) => clock_keyword(*ty),
            Expr::Relabel(arg, ty) | Expr::ViaText(arg, ty) => format!("{}::{}", self.operand(arg)?, ty.name()),
            Expr::Length { arg, ty, .. } => match &**arg {
                // Print a cast and its length coercion as one cast.
                Expr::Call { function, args, ty: inner } if is_cast(function, args, *inner) && inner.id == ty.id => {
                    format!("{}::{}", self.operand(&args[0])?, ty.name())
                }
                Expr::Relabel(inner, _) | Expr::ViaText(inner, _) => format!("{}::{}", self.operand(inner)?, ty.name()),
                Expr::Const(value, plain) if plain.id == ty.id && matches!(ty.id, TypeId::VARCHAR | TypeId::BPCHAR) => {
                    self.constant(value, *ty)?
                }
                arg => format!("{}::{}", self.operand(arg)?, ty.name()),
            },
            Expr::ArrayCast { arg, ty, .. } => format!("{}::{}", self.operand(arg)?, ty.name()),
            Expr::And(args) => self.joined(args, " AND ")?,
            Expr::Or(args) => self.joined(args, " OR ")?,
            Expr::Not(arg) => match &**arg {
                Expr::Not(test) if let Some(xml) = document_operand(test) => {
                    format!("({} IS DOCUMENT)", self.expr(xml)?)
                }
                test if let Some(xml) = document_operand(test) => format!("({} IS NOT DOCUMENT)", self.expr(xml)?),
                arg => format!("(NOT {})", self.expr(arg)?),
            },
            Expr::IsNull { arg, negated } => format!("({} IS {}NULL)", self.expr(arg)?, not(*negated)),
            Expr::IsBool { arg, value, negated } => {
                let word = match value {
                    Some(true) => "TRUE",
                    Some(false) => "FALSE",
                    None => "UNKNOWN",
                };
                format!("({} IS {}{word})", self.expr(arg)?, not(*negated))
            }
            Expr::Distinct { left, right, negated, .. } => {
                format!("({} IS {}DISTINCT FROM {})", self.expr(left)?, not(*negated), self.expr(right)?)
            }
            Expr::InList { arg, list, equal, negated } => self.in_list(arg, list, equal, *negated)?,
            Expr::Quantified { array, test, all } => self.quantified(array, test, *all)?,
            Expr::Case { branches, otherwise, .. } => self.case(None, branches, otherwise)?,
            Expr::Once { value, body, .. } => match &**body {
                Expr::Case { branches, otherwise, .. } if matches!(branches[..], [(Expr::Call { .. }, _), ..]) => {
                    self.case(Some(value), branches, otherwise)?
                }
                other => self.expr(&other.clone().with_copies_of(value)?)?,
            },
            Expr::Coalesce(args, _) => format!("COALESCE({})", self.list(args)?),
            Expr::NullIf { test, .. } => match &**test {
                Expr::Call { args, .. } if args.len() == 2 => format!("NULLIF({})", self.list(args)?),
                _ => return Err(SqlError::unsupported("this expression in a stored definition")),
            },
            Expr::Extreme { greatest, args, .. } => {
                format!("{}({})", if *greatest { "GREATEST" } else { "LEAST" }, self.list(args)?)
            }
            Expr::Array { elements, ty, .. } if elements.is_empty() => format!("ARRAY[]::{}", ty.name()),
            Expr::Array { elements, .. } => format!("ARRAY[{}]", self.list(elements)?),
            Expr::Subscript { array, subscripts, .. } => self.subscript(array, subscripts)?,
            Expr::Row(..) if let Some(name) = (self.row)(expr) => name,
            Expr::Row(fields, ty) if ty.id.is_user_defined() => format!("ROW({})::{}", self.list(fields)?, ty.name()),
            Expr::Row(fields, _) => format!("ROW({})", self.list(fields)?),
            _ => return Err(SqlError::unsupported("this expression in a stored definition")),
        })
    }

    fn list(&self, args: &[Expr]) -> Result<String, SqlError> {
        let parts = args.iter().map(|arg| self.expr(arg)).collect::<Result<Vec<_>, _>>()?;
        Ok(parts.join(", "))
    }

    fn joined(&self, args: &[Expr], between: &str) -> Result<String, SqlError> {
        let parts = args.iter().map(|arg| self.expr(arg)).collect::<Result<Vec<_>, _>>()?;
        Ok(format!("({})", parts.join(between)))
    }

    /// Prints the operand of `::`, in parentheses where necessary.
    fn operand(&self, expr: &Expr) -> Result<String, SqlError> {
        let text = self.expr(expr)?;
        let closed = matches!(
            expr,
            Expr::Column(..) | Expr::Const(..) | Expr::Call { .. } | Expr::Coalesce(..) | Expr::Array { .. }
        );
        let number = text.starts_with(|first: char| first.is_ascii_digit() || first == '-');
        let open = !closed && !text.starts_with('(') || number;
        let is_relation = matches!(expr, Expr::Const(_, ty) if ty.id == TypeId::REGCLASS);
        Ok(match open || is_relation || matches!(expr, Expr::Column(..)) {
            true => format!("({text})"),
            false => text,
        })
    }

    /// Returns the stored symbol and the operands of a call that was written as a user-defined operator.
    fn user_operator<'e>(&self, function: &Function, args: &'e [Expr]) -> Option<(String, &'e [Expr])> {
        let ("operator_call", [call, Expr::Const(Datum::Oid(oid), _), Expr::Const(Datum::Int4(count), _)]) =
            (function.name, args)
        else {
            return None;
        };
        let (catalog, (_, operands)) = (self.binder.catalog, call.as_written_call()?);
        Some((
            catalog.objects.get(Oid(*oid))?.stored_operator(catalog),
            &operands[operands.len().checked_sub(*count as usize)?..],
        ))
    }

    fn call(&self, function: &'static Function, args: &[Expr], ty: Type) -> Result<String, SqlError> {
        match self.user_operator(function, args) {
            Some((symbol, [left, right])) => {
                return Ok(format!("({} {symbol} {})", self.expr(left)?, self.expr(right)?));
            }
            Some((symbol, operand)) => return Ok(format!("({symbol} {})", self.list(operand)?)),
            None => {}
        }
        if let Some(kernel) = function.name.strip_prefix("sql_json_") {
            let texts = args.iter().map(|arg| self.expr(arg)).collect::<Result<Vec<_>, _>>()?;
            return crate::deparse_json::json_expression(kernel, args, &texts, ty);
        }
        if is_cast(function, args, ty) {
            return Ok(format!("{}::{}", self.operand(&args[0])?, ty.name()));
        }
        if let Some(operator) = operator_of(function, args) {
            return Ok(match args {
                // The symbol alone would mean the operator of `intarray`.
                [left, right]
                    if matches!(function.name, "arraycontains" | "arraycontained" | "arrayoverlap")
                        && left.ty().id.element() == Some(TypeId::INT4)
                        && self.binder.catalog.extension("intarray").is_some() =>
                {
                    format!("({} OPERATOR(pg_catalog.{}) {})", self.expr(left)?, operator.name, self.expr(right)?)
                }
                [left, right] => format!("({} {} {})", self.expr(left)?, symbol(operator), self.expr(right)?),
                [arg] => format!("({} {})", symbol(operator), self.expr(arg)?),
                _ => return Err(SqlError::internal("an operator has one or two operands")),
            });
        }
        if let Some(text) = xml_expression(function.name, args, &|arg| self.expr(arg))? {
            return Ok(text);
        }
        match (function.name, args) {
            ("domain_check", [value, Expr::Const(Datum::Oid(domain), _)]) => {
                Ok(format!("{}::{}", self.operand(value)?, TypeId(*domain).sql_name()))
            }
            ("record_field", [row, Expr::Const(Datum::Int4(at), _)]) => {
                let fields = crate::bind::row_fields(self.binder, row.ty())?.unwrap_or_default();
                let attribute = fields.get(*at as usize);
                let attribute =
                    attribute.ok_or_else(|| SqlError::unsupported("this expression in a stored definition"))?;
                Ok(format!("({}).{}", self.expr(row)?, quote_ident(&attribute.name)))
            }
            (name, [Expr::Const(Datum::Oid(oid), _), args @ ..]) if procedure::is_call(name) => {
                let routine = self.binder.catalog.routine(Oid(*oid));
                let routine =
                    routine.ok_or_else(|| SqlError::internal("cannot deparse a call of a missing function"))?;
                let one = |(arg, parameter): (&Expr, &Parameter)| {
                    Ok(format!("{}{}", if parameter.variadic { "VARIADIC " } else { "" }, self.expr(arg)?))
                };
                let args = args.iter().zip(routine.inputs()).map(one).collect::<Result<Vec<_>, SqlError>>()?;
                Ok(format!("{}({})", stored_name(routine), args.join(", ")))
            }
            (crate::bind::NAMED_ROW, [Expr::Row(fields, _), names]) => {
                Ok(format!("{}(ROW({}), {})", function.name, self.list(fields)?, self.expr(names)?))
            }
            ("range_constructor", [_, args @ ..]) => {
                let variadic = if matches!(args, [only] if only.ty().id.nests()) { "VARIADIC " } else { "" };
                Ok(format!("{}({variadic}{})", ty.name(), self.list(args)?))
            }
            ("routine_row", [row, _]) => self.expr(row),
            ("now", []) => Ok("now()".to_owned()),
            // Print the SQL-standard syntax, in which these functions are nearly always written.
            ("timezone", [zone, value]) => Ok(format!("({} AT TIME ZONE {})", self.expr(value)?, self.expr(zone)?)),
            ("position", [text, part]) if text.ty().id == TypeId::TEXT => {
                Ok(format!("POSITION(({}) IN ({}))", self.expr(part)?, self.expr(text)?))
            }
            ("btrim", [text]) => Ok(format!("TRIM(BOTH FROM {})", self.expr(text)?)),
            ("btrim", [text, what]) if text.ty().id == TypeId::TEXT => {
                Ok(format!("TRIM(BOTH {} FROM {})", self.expr(what)?, self.expr(text)?))
            }
            ("current_user" | "session_user" | "current_catalog", []) => Ok(function.name.to_uppercase()),
            ("extract", [Expr::Const(Datum::Text(field), _), source]) => {
                let is_word = quote_ident(field) == **field;
                let field = if is_word { field.to_string() } else { plain_literal(field) };
                Ok(format!("EXTRACT({field} FROM {})", self.expr(source)?))
            }
            (_, [fixed @ .., array]) if let Some(name) = variadic_name(function) => {
                let (tag, comma) = (extension_tag(function.oid, name), if fixed.is_empty() { "" } else { ", " });
                Ok(format!("{tag}{}({}{comma}VARIADIC {})", quote_ident(name), self.list(fixed)?, self.expr(array)?))
            }
            (name, _) => {
                Ok(format!("{}{}({})", extension_tag(function.oid, name), quote_ident(name), self.list(args)?))
            }
        }
    }

    /// Prints IN as PostgreSQL does: `(a = ANY (ARRAY[1, 2]))`.
    fn in_list(&self, arg: &Expr, list: &[Expr], equal: &Function, negated: bool) -> Result<String, SqlError> {
        let (op, word) = if negated { ("<>", "ALL") } else { ("=", "ANY") };
        let operator = operators::by_name(op).iter().find(|operator| operator.function.args == equal.args);
        let op = operator.map_or_else(|| op.to_owned(), |operator| symbol(operator));
        Ok(format!("({} {op} {word} (ARRAY[{}]))", self.expr(arg)?, self.list(list)?))
    }

    fn quantified(&self, array: &Expr, test: &Expr, all: bool) -> Result<String, SqlError> {
        let Some((function, args)) = test.as_written_call() else {
            return Err(SqlError::unsupported("this expression in a stored definition"));
        };
        let built_in = || Some((symbol(operator_of(function, args)?), args));
        let Some((operator, [left, _])) = self.user_operator(function, args).or_else(built_in) else {
            return Err(SqlError::unsupported("this expression in a stored definition"));
        };
        let word = if all { "ALL" } else { "ANY" };
        Ok(format!("({} {operator} {word} ({}))", self.expr(left)?, self.expr(array)?))
    }

    /// Prints CASE. With an operand, each condition is an equality whose second argument is the WHEN value.
    fn case(&self, operand: Option<&Expr>, branches: &[(Expr, Expr)], otherwise: &Expr) -> Result<String, SqlError> {
        let mut text =
            operand.map_or(Ok("CASE".to_owned()), |operand| self.expr(operand).map(|text| format!("CASE {text}")))?;
        for (condition, result) in branches {
            let condition = match (operand, condition) {
                (Some(_), Expr::Call { args, .. }) if args.len() == 2 => &args[1],
                (Some(_), _) => return Err(SqlError::unsupported("this expression in a stored definition")),
                (None, condition) => condition,
            };
            text.push_str(&format!(" WHEN {} THEN {}", self.expr(condition)?, self.expr(result)?));
        }
        text.push_str(&format!(" ELSE {} END", self.expr(otherwise)?));
        Ok(text)
    }

    fn subscript(&self, array: &Expr, subscripts: &[Subscript]) -> Result<String, SqlError> {
        let mut text = match array {
            Expr::Column(..) => self.expr(array)?,
            array => format!("({})", self.expr(array)?),
        };
        for subscript in subscripts {
            match subscript {
                Subscript::Index(index) => text.push_str(&format!("[{}]", self.expr(index)?)),
                Subscript::Slice(low, high) => {
                    let bound =
                        |bound: &Option<Expr>| bound.as_ref().map_or(Ok(String::new()), |bound| self.expr(bound));
                    text.push_str(&format!("[{}:{}]", bound(low)?, bound(high)?));
                }
            }
        }
        Ok(text)
    }

    /// `1`, `'x'::text`, `'2020-01-01'::date`, `true`, `NULL::integer`.
    fn constant(&self, value: &Datum, ty: Type) -> Result<String, SqlError> {
        let text = match value {
            Datum::Null => return Ok(format!("NULL::{}", ty.name())),
            Datum::Bool(value) => return Ok(value.to_string()),
            value if let Some(stored) = self.binder.stored_object_constant(value, ty.id) => return Ok(stored),
            value => self.binder.stored_literal(value, ty),
        };
        let bare = match ty.id {
            TypeId::INT4 => true,
            TypeId::NUMERIC => text.contains('.') && ty.modifier < 0,
            _ => false,
        };
        if bare && !text.starts_with('-') {
            return Ok(text);
        }
        if bare {
            return Ok(format!("'{text}'::{}", ty.name()));
        }
        let text = text.replace('\'', "''");
        let shown = match ty.id {
            TypeId::UNKNOWN => return Ok(format!("'{text}'")),
            TypeId::BPCHAR if ty.modifier < 0 => "bpchar".to_owned(),
            _ => ty.name(),
        };
        Ok(format!("'{text}'::{shown}"))
    }
}

/// Returns the SQL name of a function that receives its variadic arguments as one array.
fn variadic_name(function: &'static Function) -> Option<&'static str> {
    if function.variadic {
        return function.args.last()?.element().map(|_| function.name);
    }
    let name = function.name.strip_suffix("_of")?;
    let mut forms = functions::by_name(name).iter().filter_map(|own| functions::variadic_form(own));
    forms.any(|form| form.oid == function.oid).then_some(name)
}

/// Returns whether the expression is `now()`, possibly cast or rounded.
fn is_now(expr: &Expr) -> bool {
    match expr {
        Expr::Call { function, args, .. } => function.name == "now" || matches!(args.as_slice(), [arg] if is_now(arg)),
        Expr::Length { arg, .. } | Expr::Relabel(arg, _) => is_now(arg),
        _ => false,
    }
}

/// Returns the SQL value function for the current time as type `ty`, such as `CURRENT_TIMESTAMP(3)`.
fn clock_keyword(ty: Type) -> String {
    let word = match ty.id {
        TypeId::DATE => "CURRENT_DATE",
        TypeId::TIME => "LOCALTIME",
        TypeId::TIMETZ => "CURRENT_TIME",
        TypeId::TIMESTAMP => "LOCALTIMESTAMP",
        _ => "CURRENT_TIMESTAMP",
    };
    if ty.modifier < 0 { word.to_owned() } else { format!("{word}({})", ty.modifier) }
}

/// Returns an operator's symbol for stored text, tagged with its extension if it has one.
fn symbol(operator: &Operator) -> String {
    extension_tag(operator.oid, operator.name) + operator.name
}

fn not(negated: bool) -> &'static str {
    if negated { "NOT " } else { "" }
}

/// Returns whether the call is the cast from its argument's type to `ty`.
pub(crate) fn is_cast(function: &'static Function, args: &[Expr], ty: Type) -> bool {
    let [arg] = args else { return false };
    casts::find(arg.ty().id, ty.id).is_some_and(|cast| cast.function.is_some_and(|known| std::ptr::eq(known, function)))
}

/// Returns the operator that `function` implements for this number of operands.
pub(crate) fn operator_of(function: &'static Function, args: &[Expr]) -> Option<&'static Operator> {
    operators::all().find(|operator| {
        std::ptr::eq(operator.function, function)
            && usize::from(operator.left.is_some()) + 1 == args.len()
            && !matches!(operator.name, "!=" | "@@@")
    })
}
