//! Rows as JSON objects, as in `row_to_json(t)`, `json_agg(t)` and `to_jsonb(ROW(1, 2))`. An anonymous row value has no
//! field names, so the binder builds the object while it still knows them.

use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::{Datum, SqlError, Type, TypeId, functions};

use super::coerce::Placed;
use super::{Binder, at};
use crate::syntax::ast::{Body, Call, Expr as Syntax, ExprKind, Name, Query, TableRef, TableRefKind};
use crate::tree::Expr;
use cairn_sql_types::SqlState;

/// The names and values of a row's fields.
pub(super) type Fields = Vec<(String, Expr)>;

/// Returns whether a function converts its arguments to JSON.
pub(crate) fn writes_json(function: &str) -> bool {
    matches!(
        function,
        "row_to_json"
            | "to_json"
            | "to_jsonb"
            | "json_agg"
            | "jsonb_agg"
            | "json_object_agg"
            | "jsonb_object_agg"
            | "json_build_object"
            | "jsonb_build_object"
            | "json_build_array"
            | "jsonb_build_array"
            | "array_to_json"
    )
}

impl Binder<'_> {
    /// Binds an argument of a JSON function, converting a row to an object. Also returns whether it was a row.
    pub(crate) fn json_argument(&mut self, syntax: &Syntax) -> Result<(Placed, bool), SqlError> {
        let Some(fields) = self.named_fields(syntax)? else {
            return match self.objects_within(syntax)? {
                Some((objects, is_row)) => Ok((self.expr(&objects)?, is_row)),
                None => Ok((self.expr(syntax)?, false)),
            };
        };
        let object = json_object(fields)?;
        let expr = match &syntax.kind {
            ExprKind::Star(parts) | ExprKind::Column(parts) => self.or_missing(parts, object, syntax.pos)?,
            _ => object,
        };
        Ok((Placed { expr, pos: syntax.pos }, true))
    }

    /// Converts rows inside an array or a subquery to objects, at the point where their field names are known. Also
    /// returns whether the result represents a row.
    ///
    /// ```text
    /// array_agg(row)                              array_agg(row_to_json(row))
    /// (SELECT x FROM (SELECT a, b) x)             (SELECT row_to_json(x) FROM (SELECT a, b) x)
    /// ```
    fn objects_within(&mut self, syntax: &Syntax) -> Result<Option<(Syntax, bool)>, SqlError> {
        let (kind, is_row) = match &syntax.kind {
            ExprKind::Call(call) if call.name.last() == "array_agg" && !call.distinct => {
                let [row] = call.args.as_slice() else { return Ok(None) };
                let is_row = match &row.value.kind {
                    ExprKind::Row { .. } => true,
                    ExprKind::Star(parts) => !parts.is_empty(),
                    ExprKind::Column(parts) => self.is_item(parts, &row.value)?,
                    _ => false,
                };
                if !is_row {
                    return Ok(None);
                }
                let mut gathered = call.clone();
                gathered.args[0].value = object_of(&row.value);
                (ExprKind::Call(gathered), false)
            }
            ExprKind::Scalar(query) => match objects_of(query) {
                Some(query) => (ExprKind::Scalar(Box::new(query)), true),
                None => return Ok(None),
            },
            ExprKind::ArrayQuery(query) => match objects_of(query) {
                Some(query) => (ExprKind::ArrayQuery(Box::new(query)), false),
                None => return Ok(None),
            },
            _ => return Ok(None),
        };
        Ok(Some((Syntax { kind, ..syntax.clone() }, is_row)))
    }

    /// Returns the fields of a ROW constructor or a whole-row reference, and `None` for other expressions.
    pub(super) fn named_fields(&mut self, syntax: &Syntax) -> Result<Option<Fields>, SqlError> {
        Ok(match &syntax.kind {
            ExprKind::Row { items, .. } => Some(self.row_fields(items)?),
            // The value of a record variable carries its field names.
            ExprKind::Star(parts) if self.variables.is_some_and(|variables| variables.fields(parts).is_some()) => None,
            ExprKind::Star(parts) if !parts.is_empty() && !self.find_item(parts, syntax.pos)?.1.scalar_function => {
                Some(self.item_fields(parts, syntax)?)
            }
            ExprKind::Column(parts) if self.is_item(parts, syntax)? => Some(self.item_fields(parts, syntax)?),
            _ => None,
        })
    }

    /// Binds `row_to_json(row)`. Raises 42883 for an argument that is not a row.
    pub(crate) fn row_to_json(&mut self, args: &[Syntax], pos: u32) -> Result<Expr, SqlError> {
        let mut types = Vec::with_capacity(args.len());
        for (index, arg) in args.iter().enumerate() {
            let (placed, is_row) = self.json_argument(arg)?;
            match (is_row, index, args.len()) {
                (true, 0, 1) => return Ok(placed.expr),
                (true, ..) => return Err(SqlError::unsupported("row_to_json() with line feeds").at(pos + 1)),
                // A value of a composite type carries its field names.
                (false, 0, 1) if placed.ty().is_record() && (placed.ty().is_users() || self.variables.is_some()) => {
                    return self.system_function("to_json", &[arg], pos);
                }
                _ => types.push(placed.ty()),
            }
        }
        let signature = cairn_sql_types::resolve::call_signature("row_to_json", &types);
        Err(at(SqlState::UNDEFINED_FUNCTION, format!("function {signature} does not exist"), pos)
            .hint("No function matches the given name and argument types. You might need to add explicit type casts."))
    }

    /// Returns whether a name refers to the row of a FROM item rather than to a column.
    fn is_item(&self, parts: &[Name], syntax: &Syntax) -> Result<bool, SqlError> {
        let [name] = parts else { return Ok(false) };
        if self.find_unqualified(&name.text, syntax.pos)?.is_some() {
            return Ok(false);
        }
        let named = |item: &&super::scope::ScopeItem| item.qualified && item.name.as_deref() == Some(&*name.text);
        let found = self.levels.iter().rev().find_map(|level| level.items.iter().find(named));
        Ok(found.is_some_and(|item| !item.scalar_function))
    }

    fn item_fields(&mut self, parts: &[Name], syntax: &Syntax) -> Result<Fields, SqlError> {
        // A table's row uses the attribute names of its row type, regardless of column aliases.
        let table = self.find_item(parts, syntax.pos)?.1.table.and_then(|oid| self.catalog.table(oid)).cloned();
        let own = |source: Option<(Oid, i16)>| Some(&table.as_ref()?.columns.get(source?.1 as usize - 1)?.name);
        let columns = self.star_columns(parts, syntax.pos)?;
        let named = |(name, expr, source)| (own(source).unwrap_or(&name).to_string(), expr);
        Ok(columns.into_iter().map(named).collect())
    }

    /// Returns the fields of `ROW(...)`, which are named `f1`, `f2` and so on.
    fn row_fields(&mut self, items: &[Syntax]) -> Result<Fields, SqlError> {
        let mut fields = Fields::with_capacity(items.len());
        for item in items {
            let values = match &item.kind {
                ExprKind::Star(parts) if !parts.is_empty() => {
                    self.star_columns(parts, item.pos)?.into_iter().map(|(_, expr, _)| expr).collect()
                }
                _ => vec![self.value(item)?],
            };
            for value in values {
                fields.push((format!("f{}", fields.len() + 1), value));
            }
        }
        Ok(fields)
    }
}

/// Builds the syntax `row_to_json(row)`.
fn object_of(row: &Syntax) -> Syntax {
    let call = Call::plain("row_to_json", [row.clone()], row.pos);
    Syntax { kind: ExprKind::Call(Box::new(call)), ..row.clone() }
}

/// If a query returns only the whole row of a subquery in its FROM, returns it with that row converted to an object.
fn objects_of(query: &Query) -> Option<Query> {
    let Body::Select(select) = &query.body else { return None };
    let [target] = select.targets.as_slice() else { return None };
    let (ExprKind::Column(parts) | ExprKind::Star(parts)) = &target.expr.kind else { return None };
    let [name] = parts.as_slice() else { return None };
    if !select.from.iter().any(|item| is_subquery_named(item, &name.text)) {
        return None;
    }
    let mut select = select.clone();
    select.targets[0].expr = object_of(&target.expr);
    Some(Query { body: Body::Select(select), ..query.clone() })
}

fn is_subquery_named(item: &TableRef, name: &str) -> bool {
    match &item.kind {
        TableRefKind::Join(join) => is_subquery_named(&join.left, name) || is_subquery_named(&join.right, name),
        TableRefKind::Query(query) => {
            // A column of the same name takes precedence over the alias.
            let hidden = match &query.body {
                Body::Select(select) => select.targets.iter().any(|target| match (&target.alias, &target.expr.kind) {
                    (Some(alias), _) => *alias.text == *name,
                    (None, ExprKind::Column(parts)) => parts.last().is_some_and(|column| *column.text == *name),
                    _ => false,
                }),
                _ => false,
            };
            !hidden && item.alias.as_ref().is_some_and(|alias| *alias.name.text == *name)
        }
        _ => false,
    }
}

fn json_object(fields: Fields) -> Result<Expr, SqlError> {
    let function = functions::by_name("cairn_row_to_json")
        .first()
        .ok_or_else(|| SqlError::internal("the function that writes rows as JSON is declared"))?;
    let name = |name: String| Expr::Const(Datum::text(name), Type::plain(TypeId::TEXT));
    let args = fields.into_iter().flat_map(|(field, value)| [name(field), value]).collect();
    Ok(Expr::Call { function, args, ty: Type::plain(TypeId::JSON) })
}
