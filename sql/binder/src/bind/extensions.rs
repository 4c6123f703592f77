//! Visibility of extension objects. Their functions, operators and operator classes are compiled in, but resolve only
//! after CREATE EXTENSION.

use cairn_sql_catalog::operator_class::{self, OperatorClass};
use cairn_sql_catalog::schema::{Method, Oid};
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::resolve::{self, Callable, FunctionMatch, ResolvedCall, ResolvedOperator, call_signature};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, extension, functions, operators};

use super::coerce::Placed;
use super::{Binder, at};
use crate::syntax::ast::{Expr as Syntax, ObjectName, Subscript as SyntaxSubscript};
use crate::syntax::token::Pos;
use crate::tree::Expr;

const NO_FUNCTION: &str =
    "No function matches the given name and argument types. You might need to add explicit type casts.";
fn number(callable: Callable) -> u32 {
    match callable {
        Callable::Function(function) => function.oid,
        Callable::Aggregate(aggregate) => aggregate.oid,
    }
}

impl Binder<'_> {
    /// Calls [`resolve::function`], and raises 42883 if the match belongs to an extension that is not installed.
    pub(crate) fn overload(&self, name: &str, types: &[TypeId], variadic: bool) -> Result<FunctionMatch, SqlError> {
        let found = resolve::function(name, types, variadic)?;
        let extension = match &found {
            FunctionMatch::Cast(ty) => ty.extension(),
            FunctionMatch::Call(call) => extension::of_number(number(call.callable)),
        };
        if self.catalog.has_extension(extension) {
            return Ok(found);
        }
        let message = format!("function {} does not exist", call_signature(name, types));
        Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message).hint(NO_FUNCTION))
    }

    /// Resolves an operator among the built-in ones and those of installed extensions.
    pub(crate) fn operator_for(
        &self,
        symbol: &str,
        left: Option<TypeId>,
        right: TypeId,
    ) -> Result<ResolvedOperator, SqlError> {
        resolve::operator_among(symbol, left, right, &|name| self.catalog.has_extension(Some(name)))
    }

    /// Returns whether an extension installed in the schema has a function of this name.
    pub(crate) fn has_function_in(&self, name: &str, schema: Oid) -> bool {
        functions::by_name(name).iter().any(|function| {
            let extension = extension::home_of(function.oid);
            extension.is_some() && self.catalog.extension_schema(extension) == Some(schema)
        })
    }

    /// Raises 42704 for an operator class whose extension is not installed. `written` is its name in the statement.
    pub(crate) fn check_class(
        &self,
        method: Method,
        ty: TypeId,
        class: Option<&'static OperatorClass>,
        written: Option<&ObjectName>,
    ) -> Result<(), SqlError> {
        let used = class.or_else(|| operator_class::default_of(method, ty));
        if self.catalog.has_extension(used.and_then(OperatorClass::extension)) {
            return Ok(());
        }
        Err(match written {
            Some(name) => super::ddl::no_such_class(name, method),
            None => super::ddl::no_default_class(ty, method),
        })
    }
}

/// Returns whether an extension installed in the schema has an operator of this name.
pub(super) fn has_operator_in(catalog: &cairn_sql_catalog::Catalog, symbol: &str, schema: Oid) -> bool {
    operators::by_name(symbol).iter().any(|operator| {
        let extension = extension::of_number(operator.oid);
        extension.is_some() && catalog.extension_schema(extension) == Some(schema)
    })
}

impl Binder<'_> {
    /// Binds `value['key']` on an `hstore` value.
    pub(super) fn hstore_subscript(
        &mut self,
        value: Expr,
        subscripts: &[SyntaxSubscript],
        pos: Pos,
    ) -> Result<Expr, SqlError> {
        let [SyntaxSubscript::Index(key)] = subscripts else {
            return Err(at(SqlState::FEATURE_NOT_SUPPORTED, "hstore allows only one subscript", pos));
        };
        let arg = self.expr(key)?;
        let key = self
            .try_coerce(arg, Type::plain(TypeId::TEXT), CastContext::Assignment)?
            .ok_or_else(|| at(SqlState::DATATYPE_MISMATCH, "hstore subscript must have type text", key.pos))?;
        let fetch = operators::exact("->", Some(TypeId::HSTORE), TypeId::TEXT);
        let fetch = fetch.ok_or_else(|| SqlError::internal("hstore has an operator ->"))?;
        Ok(self.call_or_constant(fetch.function, vec![value, key], Type::plain(TypeId::TEXT)))
    }
}

impl Binder<'_> {
    /// Binds `hstore(row)` as `hstore(names, values)`, because a row value does not carry its field names. Returns
    /// `None` if the names are not known.
    pub(super) fn hstore_of_row(&mut self, row: &Syntax, pos: Pos) -> Result<Option<Expr>, SqlError> {
        let Some(fields) = self.named_fields(row)? else { return Ok(None) };
        let text = Type::plain(TypeId::TEXT);
        let (mut names, mut values) = (Vec::with_capacity(fields.len()), Vec::with_capacity(fields.len()));
        for (name, value) in fields {
            names.push(Expr::Const(Datum::text(name), text));
            values.push(self.cast(Placed { expr: value, pos }, text, pos)?);
        }
        let texts = TypeId::TEXT.array().ok_or_else(|| SqlError::internal("text has an array type"))?;
        let array = |elements| Placed { expr: Expr::Array { elements, ty: Type::plain(texts), nested: false }, pos };
        let (names, values) = (array(names), array(values));
        match self.overload("hstore", &[texts, texts], false).map_err(|error| error.at(pos + 1))? {
            FunctionMatch::Call(ResolvedCall { callable: Callable::Function(function), result, .. }) => {
                Ok(Some(self.call_or_constant(function, vec![names.expr, values.expr], Type::plain(result))))
            }
            _ => Err(SqlError::internal("hstore is a function")),
        }
    }
}
