//! Domains and composite types in expressions: casts, domain checks and attribute selection.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::functions::{domain, record};
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::user::{Attribute, MARK, UserType, marked};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::coerce::Placed;
use super::{Binder, at, type_name};
use crate::settings::Parameter;
use crate::syntax::ast::{Call, ObjectName, TypeName};
use crate::tree::{Expr, FromItem, OutputColumn, Query, RelId, Subquery, Target};

impl Binder<'_> {
    /// Looks up a user-defined type by name or, in a stored definition, by marked OID. Raises 3F000 if its schema does
    /// not exist.
    pub(crate) fn find_user_type(&self, name: &ObjectName) -> Result<Option<TypeId>, SqlError> {
        match name.parts.as_slice() {
            [only] => {
                if let Some(number) = only.text.strip_prefix(MARK).and_then(|rest| rest.strip_suffix(MARK)) {
                    let ty = number.parse().ok().map(TypeId);
                    return Ok(ty.filter(|ty| self.catalog.has_named_type(*ty)));
                }
                // Built-in types take precedence, unless the search path lists `pg_catalog` after another schema.
                let built_in = TypeId::by_internal_name(&only.text).is_some();
                if built_in && !self.settings.search_path.iter().any(|schema| schema == "pg_catalog") {
                    return Ok(None);
                }
                let path = self.search_path();
                let mut path = path.into_iter().take_while(|schema| !(built_in && *schema == Oid::PG_CATALOG));
                Ok(path.find_map(|schema| self.catalog.type_by_name(schema, &only.text)))
            }
            _ => Ok(self.named_schema(name)?.and_then(|schema| self.catalog.type_by_name(schema, name.last()))),
        }
    }

    /// In the text of a view, replaces a type's name with its marked OID, so that the view survives a rename.
    pub(crate) fn rewrite_type(&mut self, name: &TypeName, ty: TypeId) {
        let Some(rewrites) = &mut self.rewrites else { return };
        let Some(last) = name.name.parts.last() else { return };
        let rest = self.source.get(last.pos as usize..).unwrap_or_default();
        let length = match rest.strip_prefix('"') {
            // A doubled quote does not end a name.
            Some(quoted) => {
                let mut end = 0;
                while let Some(at) = quoted[end..].find('"') {
                    end += at + 1;
                    if !quoted[end..].starts_with('"') {
                        break;
                    }
                    end += 1;
                }
                end + 1
            }
            None => rest.find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '$' | MARK)).unwrap_or(rest.len()),
        };
        // An array type that is written by its own name, such as `_mood`, is stored as its element type with `[]`.
        let shown = match ty.element() {
            Some(element) => format!("{}[]", marked(element)),
            None => marked(ty),
        };
        rewrites.push((name.name.pos(), last.pos + length as u32, shown));
    }

    pub(crate) fn user_type(&self, ty: TypeId) -> Result<Arc<UserType>, SqlError> {
        let found = self.catalog.user_type(ty);
        found.ok_or_else(|| SqlError::internal(format!("cache lookup failed for type {}", ty.0)))
    }

    /// Returns the base type of a domain or an array of one, and the domain type itself. Other types are returned
    /// unchanged.
    pub(crate) fn base_type(&self, ty: Type) -> Result<(Type, Option<TypeId>), SqlError> {
        if !ty.id.is_domain() {
            return Ok((ty, None));
        }
        let found = self.user_type(ty.id.element().unwrap_or(ty.id))?;
        let domain = found.domain().ok_or_else(|| SqlError::internal("a domain has a base type"))?;
        if ty.id.element().is_none() {
            return Ok((domain.base, Some(ty.id)));
        }
        let array = domain.base.id.array().ok_or_else(|| SqlError::unsupported("an array of a domain over arrays"))?;
        Ok((Type::new(array, domain.base.modifier), Some(ty.id)))
    }

    /// Wraps a value of a domain's base type in a check of the domain's constraints.
    pub(crate) fn checked(&mut self, value: Expr, domain: TypeId) -> Expr {
        let ty = self.declared_as(value.ty(), domain);
        let domain = Expr::Const(Datum::Oid(domain.0), Type::plain(TypeId::OID));
        self.call_or_constant(&domain::CHECKED, vec![value, domain], ty)
    }

    /// Returns the base type annotated with a domain and its collation.
    pub(crate) fn declared_as(&self, base: Type, domain: TypeId) -> Type {
        let ty = base.of_domain(Some(domain));
        let found = self.catalog.user_type(domain);
        match found.as_ref().and_then(|found| found.domain()).map(|domain| domain.collation) {
            None | Some(0) => ty,
            Some(collation) => ty.collated(Collated::Implicit(collation)),
        }
    }

    /// Coerces a value to a domain's base type and checks the domain's constraints.
    pub(crate) fn cast_to_domain(
        &mut self,
        arg: Placed,
        to: Type,
        context: CastContext,
    ) -> Result<Option<Expr>, SqlError> {
        let (base, domain) = self.base_type(to)?;
        let domain = domain.ok_or_else(|| SqlError::internal("a domain is its own type"))?;
        let value = self.try_coerce(arg, base, context)?;
        Ok(value.map(|value| self.checked(value, domain)))
    }

    /// Coerces `ROW(...)` to a composite type, field by field. Returns `None` if the value is not a ROW constructor.
    pub(crate) fn cast_to_composite(
        &mut self,
        arg: &Placed,
        to: Type,
        context: CastContext,
    ) -> Result<Option<Expr>, SqlError> {
        let Expr::Row(fields, _) = &arg.expr else { return Ok(None) };
        let found = self.user_type(to.id)?;
        let attributes = found.attributes().unwrap_or_default();
        let refuse = |detail: String| {
            let message = format!("cannot cast type record to {}", type_name(to.id));
            Err(SqlError::new(SqlState::CANNOT_COERCE, message).detail(detail))
        };
        if fields.len() < attributes.len() {
            return refuse("Input has too few columns.".to_owned());
        }
        if fields.len() > attributes.len() {
            return refuse("Input has too many columns.".to_owned());
        }
        let mut coerced = Vec::with_capacity(fields.len());
        for (number, (field, attribute)) in fields.iter().zip(attributes).enumerate() {
            let from = field.ty().id;
            let placed = Placed { expr: field.clone(), pos: arg.pos };
            match self.try_coerce(placed, attribute_type(attribute), context)? {
                Some(value) => coerced.push(value),
                None => {
                    return refuse(format!(
                        "Cannot cast type {} to {} in column {}.",
                        type_name(from),
                        type_name(attribute_type(attribute).id),
                        number + 1
                    ));
                }
            }
        }
        Ok(Some(Expr::Row(coerced, to)))
    }

    /// Binds `json_populate_recordset(base, json)` as `json_populate_record` of each array element.
    pub(crate) fn populate_recordset(&mut self, call: &Call, name: &str, pos: u32) -> Result<Expr, SqlError> {
        let [base, json, ..] = call.args.as_slice() else {
            let message = format!("function {name}() does not exist");
            return Err(at(SqlState::UNDEFINED_FUNCTION, message, pos));
        };
        let (elements, record) = match name.starts_with("jsonb") {
            true => ("jsonb_array_elements", "jsonb_populate_record"),
            false => ("json_array_elements", "json_populate_record"),
        };
        let base = self.expr(&base.value)?;
        let element = self.system_function(elements, &[&json.value], pos)?;
        self.plain_call(call, record, vec![base, Placed { expr: element, pos }], pos)
    }

    /// Returns the type of a FROM item's whole row: its table's row type, or `record`.
    pub(crate) fn row_type_of(&self, table: Option<Oid>) -> Type {
        let ty = table.and_then(|oid| self.catalog.table(oid)).map_or(TypeId::RECORD, |table| table.row_type());
        Type::plain(ty)
    }

    /// Builds `(row).name` for a composite type. Raises 42703 if it has no such attribute.
    pub(crate) fn attribute(&mut self, row: Expr, name: &str, pos: u32) -> Result<Expr, SqlError> {
        let ty = row.ty().id;
        let found = self.user_type(ty)?;
        let attributes = found.attributes().unwrap_or_default();
        let Some(index) = attributes.iter().position(|attribute| *attribute.name == *name) else {
            let message = format!("column \"{name}\" not found in data type {}", type_name(ty));
            return Err(at(SqlState::UNDEFINED_COLUMN, message, pos));
        };
        Ok(attribute_of(row, index, &attributes[index]))
    }

    /// Expands `(row).*` for a composite type.
    pub(crate) fn attributes(&mut self, row: &Expr) -> Result<Vec<(Arc<str>, Expr)>, SqlError> {
        let found = self.user_type(row.ty().id)?;
        let attributes = found.attributes().unwrap_or_default().iter().enumerate();
        Ok(attributes.map(|(index, own)| (own.name.clone(), attribute_of(row.clone(), index, own))).collect())
    }
}

/// Builds the FROM item for an expression that contains a set-returning call: a subquery that evaluates the expression
/// for each element of the set.
pub(crate) fn rows_of_set(
    rel: RelId,
    inner: RelId,
    call: Expr,
    before: &[RelId],
    alias: &Arc<str>,
) -> Result<FromItem, SqlError> {
    let outer: Vec<_> = call.columns().into_iter().filter(|(rel, _, _)| before.contains(rel)).collect();
    let lateral = !outer.is_empty();
    let mut set = None;
    let row = take_set(call, inner, &mut set)?;
    let set = set.ok_or_else(|| SqlError::internal("a set-returning call in FROM"))?;
    let (element, ty) = (set.ty(), row.ty());
    let from = FromItem::Function { rel: inner, calls: vec![set], columns: vec![element], ordinality: false, lateral };
    let column = OutputColumn { name: alias.clone(), ty, source: None };
    let query = Query::select(vec![from], None, vec![Target { expr: row, hidden: false }], vec![column]);
    Ok(FromItem::Subquery { rel, subquery: Box::new(Subquery { query, outer }), lateral, alias: alias.clone() })
}

/// Replaces the set-returning call in an expression with a column of `rel`, and stores the call in `set`.
fn take_set(expr: Expr, rel: RelId, set: &mut Option<Expr>) -> Result<Expr, SqlError> {
    match expr {
        Expr::SetCall { ty, .. } => {
            *set = Some(expr);
            Ok(Expr::Column(rel, 0, ty))
        }
        expr => expr.map_children(&mut |child| take_set(child, rel, set)),
    }
}

/// Builds the expression that reads one attribute of a row.
pub(crate) fn attribute_of(row: Expr, index: usize, attribute: &Attribute) -> Expr {
    let place = Expr::Const(Datum::Int4(index as i32), Type::plain(TypeId::INT4));
    let ty = attribute.ty.of_domain(attribute.domain);
    Expr::Call { function: &record::FIELD, args: vec![row, place], ty }
}

/// Replaces a parameter's declared domain type with the base type, annotated with the domain.
pub(crate) fn without_domain(catalog: &Catalog, param: Parameter) -> Parameter {
    let Parameter::Declared(ty) = param else { return param };
    if !ty.id.is_domain() {
        return param;
    }
    let found = catalog.user_type(ty.id.element().unwrap_or(ty.id));
    let Some(base) = found.as_ref().and_then(|found| found.domain()).map(|domain| domain.base.id) else { return param };
    let base = if ty.id.element().is_some() { base.array() } else { Some(base) };
    base.map_or(param, |base| Parameter::Declared(Type::plain(base).of_domain(Some(ty.id))))
}

/// Returns the declared type of an attribute, which may be a domain.
pub(crate) fn attribute_type(attribute: &Attribute) -> Type {
    attribute.domain.map_or(attribute.ty, Type::plain)
}
