//! Names of tables and user-defined types in messages and in generated SQL.
//!
//! Code without a catalog refers to a user-defined type by a numbered marker, which this module replaces with its name.

use std::borrow::Cow;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::user::MARK;

use crate::backend::Backend;
use crate::functions::facts;

impl Backend {
    /// Replaces the type and function markers in a text with names.
    pub fn with_type_names<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if !text.contains(MARK) {
            return Cow::Borrowed(text);
        }
        let catalog = self.catalog();
        let path = facts::search_path(&self.settings, &self.activity, &catalog);
        Cow::Owned(catalog.with_type_names(&catalog.with_routine_names(text, &path), &path).into_owned())
    }

    /// Replaces the type markers in an error, and explains a conflict. Call it while the failed transaction still has its
    /// catalog.
    pub fn with_type_names_in_error<'e>(&self, error: &'e SqlError) -> Cow<'e, SqlError> {
        let error = match error.is_isolation_conflict() {
            true => Cow::Owned(crate::transaction::conflicts::report(self, error)),
            false => Cow::Borrowed(error),
        };
        let fields = error.fields();
        let texts = [Some(&fields.message), fields.detail.as_ref(), fields.hint.as_ref(), fields.context.as_ref()];
        if !texts.into_iter().flatten().any(|text| text.contains(MARK)) {
            return error;
        }
        let mut error = error.into_owned();
        let fields = error.fields_mut();
        let others = [&mut fields.detail, &mut fields.hint, &mut fields.context];
        for text in others.into_iter().flatten().chain([&mut fields.message]) {
            *text = self.with_type_names(text).into_owned();
        }
        Cow::Owned(error)
    }

    /// Returns the quoted, schema-qualified name of a table.
    pub fn qualified_table_name(&self, table: &Table) -> String {
        self.qualified_name(table.schema, &table.name)
    }

    /// Returns the quoted, schema-qualified name of an object.
    pub fn qualified_name(&self, schema: Oid, name: &str) -> String {
        format!("{}.{}", self.quoted_schema_name(schema), quote_ident(name))
    }

    pub(crate) fn quoted_schema_name(&self, schema: Oid) -> String {
        quote_ident(self.catalog().schema_by_oid(schema).map_or("", |schema| &schema.name))
    }
}
