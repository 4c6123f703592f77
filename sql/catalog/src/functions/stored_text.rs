//! Stored SQL as users and `pg_dump` see it.
//!
//! Stored expressions and queries refer to objects by number, so that they survive a rename and mean the same under
//! every search path. Each place that shows such a text calls [`Catalog::shown_text`].
//!
//! | Stored, with `#` for [`MARK`] | Shown |
//! |---|---|
//! | `#1073793014#` | the name of a user-defined type |
//! | `#1073793014:0#` | an enum label |
//! | `#f16401#.name` | the name of a user-defined function |
//! | `#c16402#` | the name of a user-defined collation |
//! | `'16390'::regclass` | the name of a relation |
//! | `/*#9220001#*/` before an operator or a function | the schema of its extension, unless the search path has it |

use std::borrow::Cow;
use std::sync::Arc;

use cairn_sql_types::extension::provider_of;
use cairn_sql_types::functions::{self, quote_ident};
use cairn_sql_types::kernel::{EvalContext, EvalSettings, Function, Host, NoCatalogHost};
use cairn_sql_types::user::{MARK, UserType};
use cairn_sql_types::{Datum, SqlError, Type, TypeId, io, operators};

use super::default;
use super::names::relation_name_on;
use crate::check_text::with_schemas;
use crate::schema::Oid;
use crate::snapshot::Catalog;

/// Returns the SQL comment that precedes the operator or function with this OID in stored text. It is empty unless the
/// object belongs to an extension and its name alone does not reveal that.
pub fn extension_tag(oid: u32, name: &str) -> String {
    match provider_of(oid).is_some() && extension_of_name(name).is_none() {
        true => format!("/*{MARK}{oid}{MARK}*/"),
        false => String::new(),
    }
}

/// Returns the extension that has functions of this name, if `pg_catalog` has none.
fn extension_of_name(name: &str) -> Option<&'static str> {
    let mut homes = functions::by_name(name).iter().map(|function| provider_of(function.oid));
    homes.next()?.filter(|_| homes.all(|home| home.is_some()))
}

impl Catalog {
    /// Formats a stored expression, query or definition as SQL that has the same meaning under this search path.
    pub fn shown_text(&self, text: &str, path: &[Oid]) -> String {
        let text = default::shown(text, |oid| relation_name_on(self, path, oid));
        self.with_all_names(&text, path).into_owned()
    }

    /// Formats like [`Self::shown_text`], except that `regclass` constants keep their OIDs.
    pub fn with_all_names<'t>(&self, text: &'t str, path: &[Oid]) -> Cow<'t, str> {
        let text = match text.contains(MARK) {
            true => {
                let text = self.with_routine_names(&self.with_nested_labels(text), path);
                let text = self.with_tags_resolved(&self.with_collation_names(&text, path), path);
                Cow::Owned(self.with_type_names(&text, path).into_owned())
            }
            false => Cow::Borrowed(text),
        };
        if self.extensions().all(|extension| is_visible(extension.schema, path)) {
            return text;
        }
        Cow::Owned(with_schemas(&text, &|name| self.hidden_schema(extension_of_name(name), path)))
    }

    /// Returns the name of an extension's schema, if objects in it need qualification under this search path.
    pub(crate) fn hidden_schema(&self, extension: Option<&str>, path: &[Oid]) -> Option<String> {
        let schema = self.extension_schema(extension).filter(|schema| !is_visible(*schema, path))?;
        self.schema_by_oid(schema).map(|schema| schema.name.to_string())
    }

    /// Replaces each [`extension_tag`] with the qualification that the search path requires.
    fn with_tags_resolved(&self, text: &str, path: &[Oid]) -> String {
        let (open, close) = (format!("/*{MARK}"), format!("{MARK}*/"));
        let (mut out, mut rest) = (String::with_capacity(text.len()), text);
        while let Some((before, tagged)) = rest.split_once(&open)
            && let Some((oid, after)) = tagged.split_once(&close)
            && let Ok(oid) = oid.parse::<u32>()
        {
            out.push_str(before);
            rest = after;
            let Some(schema) = self.hidden_schema(provider_of(oid), path) else { continue };
            let schema = quote_ident(&schema);
            let operator = operators::all().find(|operator| operator.oid == oid && after.starts_with(operator.name));
            match operator {
                Some(operator) => {
                    let space = if before.ends_with([' ', '(']) { "" } else { " " };
                    out.push_str(&format!("{space}OPERATOR({schema}.{})", operator.name));
                    rest = &after[operator.name.len()..];
                }
                None => out.push_str(&format!("{schema}.")),
            }
        }
        out + rest
    }

    /// Writes out array and row constants that contain enum labels. A label may need quotes and escapes there, so the
    /// constant is read and printed again.
    fn with_nested_labels(&self, text: &str) -> String {
        let cast = format!("'::{MARK}");
        let (mut out, mut rest) = (String::with_capacity(text.len()), text);
        while let Some(end) = rest.find(&cast) {
            let (before, after) = (&rest[..end], &rest[end + cast.len()..]);
            let (start, written) = opening_quote(before).map_or((end, ""), |at| (at + 1, &before[at + 1..]));
            out.push_str(&before[..start]);
            out.push_str(self.constant_with_labels(written, after).as_deref().unwrap_or(written));
            out.push_str(&cast);
            rest = after;
        }
        out + rest
    }

    /// Formats one constant with enum labels. `written` is the content of the literal, and `cast` begins with the OID
    /// of its type.
    fn constant_with_labels(&self, written: &str, cast: &str) -> Option<String> {
        if written.starts_with(MARK) || !written.contains(MARK) {
            return None;
        }
        let (number, after) = cast.split_once(MARK)?;
        let ty = TypeId(number.parse().ok()?);
        let ty = if after.starts_with("[]") { ty.array()? } else { ty };
        if ty.is_domain() {
            return None;
        }
        let context = EvalContext { settings: &EvalSettings::default(), host: &TypesOnly(self) };
        let value = io::input(&context, Type::plain(ty), &written.replace("''", "'")).ok()?;
        Some(io::output_string(&context, ty, &value).replace('\'', "''"))
    }
}

fn is_visible(schema: Oid, path: &[Oid]) -> bool {
    schema == Oid::PG_CATALOG || path.contains(&schema)
}

/// Returns the position of the quote that opens the literal in which `text` ends.
fn opening_quote(mut text: &str) -> Option<usize> {
    loop {
        let at = text.rfind('\'')?;
        match text[..at].strip_suffix('\'') {
            Some(before_pair) => text = before_pair,
            None => return Some(at),
        }
    }
}

/// A host that knows the catalog's types, for reading and printing constants that were checked when they were stored.
struct TypesOnly<'a>(&'a Catalog);

impl Host for TypesOnly<'_> {
    fn call(&self, function: &'static Function, context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        NoCatalogHost.call(function, context, args)
    }

    fn reg_out(&self, _: TypeId, _: u32) -> Option<String> {
        None
    }

    fn reg_in(&self, ty: TypeId, name: &str) -> Result<u32, SqlError> {
        NoCatalogHost.reg_in(ty, name)
    }

    fn clock(&self) -> i64 {
        0
    }

    fn random(&self) -> u64 {
        0
    }

    fn user_type(&self, ty: TypeId) -> Option<Arc<UserType>> {
        self.0.user_type(ty)
    }

    fn check_domain(&self, _: TypeId, value: Datum, _: &EvalContext<'_>) -> Result<Datum, SqlError> {
        Ok(value)
    }
}
