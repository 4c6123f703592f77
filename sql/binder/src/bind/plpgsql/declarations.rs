//! Resolution of the declared types of PL/pgSQL variables.

use std::sync::Arc;

use cairn_sql_parser::grammar::parse_expression;
use cairn_sql_parser::parse;
use cairn_sql_parser::position::strip;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, SqlState, Type};

use super::BodyBinder;
use crate::bind::expr::bind_expr;
use crate::bind::expr::collation::is_collatable;
use crate::bind::types::base_type;
use crate::plpgsql::{Shape, TypeSpec, name_parts};
use crate::tree::OutputColumn;

impl BodyBinder<'_> {
    /// Resolves the type of every variable. As in PostgreSQL, the types must exist before the body starts.
    pub fn declared_shapes(&self) -> Result<Vec<Arc<Shape>>, SqlError> {
        let mut shapes = Vec::with_capacity(self.program.variables.len());
        for variable in &self.program.variables {
            shapes.push(self.declared_shape(&variable.ty, &shapes).map_err(strip)?);
        }
        Ok(shapes)
    }

    fn declared_shape(&self, ty: &TypeSpec, earlier: &[Arc<Shape>]) -> Result<Arc<Shape>, SqlError> {
        let ty = match ty {
            TypeSpec::Known(id) => {
                let (base, domain) = base_type(&self.binder(Vec::new()), Type::plain(*id))?;
                self.catalog.annotated_type(base, domain, None)
            }
            TypeSpec::Named(name) => self.named_type(name)?,
            TypeSpec::Variable(variable, None) => return Ok(earlier[*variable].clone()),
            // The qualifier may also be a table that has the name of a variable.
            TypeSpec::Variable(variable, Some(text)) => {
                let name = name_parts(text).and_then(|mut parts| parts.pop()).unwrap_or_default();
                let field = earlier[*variable].fields.iter().find(|(field, _)| **field == *name);
                field.map_or_else(|| self.column_type(text), |(_, ty)| Ok(*ty))?
            }
            TypeSpec::Column(text) => self.column_type(text)?,
            TypeSpec::Row(table) => match self.named_type(table) {
                Ok(ty) if ty.id.is_record() => ty,
                // A sequence has no row type.
                _ => return Ok(Shape::of_columns(&self.columns(&format!("SELECT * FROM {table}"))?)),
            },
        };
        let collation = match ty.said.collation {
            Collated::Explicit(declared) => Some(declared),
            own => self.program.signature.input_collation.filter(|_| is_collatable(ty.id)).or(own.oid()),
        };
        Ok(self.shape_of_type(ty.collated(Collated::declared(collation))))
    }

    fn named_type(&self, name: &str) -> Result<Type, SqlError> {
        let syntax = parse_expression(&format!("NULL::{name}"))?;
        let cast = self.binder(Vec::new()).unchecked(|binder| bind_expr(binder, &syntax));
        Ok(cast?.expr.ty())
    }

    /// Returns the type of `[schema.]table.column`.
    fn column_type(&self, text: &str) -> Result<Type, SqlError> {
        let invalid = || SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid type name \"{text}%TYPE\""));
        let parts = name_parts(text).ok_or_else(invalid)?;
        let parts: Vec<String> = parts.iter().map(|part| cairn_sql_types::functions::quote_ident(part)).collect();
        let (column, table) = parts.split_last().filter(|(_, table)| !table.is_empty()).ok_or_else(invalid)?;
        let table = table.join(".");
        match self.columns(&format!("SELECT {column} FROM {table}")) {
            Ok(columns) => columns.first().map(|column| column.ty).ok_or_else(invalid),
            // The qualifier may be a composite type.
            Err(error) => match self.columns(&format!("SELECT (NULL::{table}).{column}")).as_deref() {
                Ok([column]) => Ok(column.ty),
                _ => Err(error),
            },
        }
    }

    /// Returns the result columns of a query that is not executed.
    fn columns(&self, text: &str) -> Result<Vec<OutputColumn>, SqlError> {
        let statement = parse(text)?.pop().ok_or_else(|| SqlError::internal("query is empty"))?;
        let bound = self.binder(Vec::new()).unchecked(|binder| binder.bind(&statement));
        Ok(bound?.columns.unwrap_or_default())
    }
}
