//! Collations. A collation either sorts by bytes, or is *linguistic*: it has a locale whose rules come from ICU. Its
//! locale never changes.
//!
//! The default collation sorts by bytes, unless the database stores a collation with the OID [`DEFAULT`]. That row is
//! written at most once, before the database has tables.

mod built_in;
mod default;
mod index;

use std::sync::Arc;

use cairn_sql_types::collation::{NONDETERMINISTIC, from_icu_name, from_libc_name, is_byte_order, with_libc_ties};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::user::MARK;
use cairn_sql_types::{Type, TypeId};
use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use self::default::{
    check_default_definable, locale_names, overrides_default, system_column_type, with_name_collation,
};
pub use self::index::SortKeys;
#[doc(hidden)]
pub use self::index::{check_distribution_order, check_nondeterministic_keys, key_locale};
use crate::comment::class;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::schema::{Column, Oid};
use crate::snapshot::Catalog;
use crate::spaces::Kind;
use crate::stored;

/// A row of `pg_collation`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Collation {
    /// The OID.
    pub oid: u32,
    /// The OID of the schema.
    pub schema: u32,
    /// The name.
    pub name: String,
    /// `LC_COLLATE`. It is empty for the database default and for the provider `icu`.
    pub collate: String,
    /// `LC_CTYPE`. It is empty if `collate` is.
    pub ctype: String,
    /// The collation applies only to UTF8 databases, like PostgreSQL's collations that name a locale.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub utf8: bool,
    /// VERSION, as given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// LOCALE, as given, for the provider `icu`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub icu_locale: Option<String>,
    /// Whether strings that the locale does not distinguish are equal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nondeterministic: bool,
}

/// The OID of the default collation.
pub const DEFAULT: u32 = 100;

/// The OID of the collation "C".
pub const C: u32 = 950;

impl Collation {
    /// Returns the tag of the locale that sorts text, or `None` for byte order.
    pub fn sort_locale(&self) -> Option<Arc<str>> {
        self.locale(&self.collate)
            .map(|tag| if self.nondeterministic { format!("{NONDETERMINISTIC}{tag}").into() } else { tag })
    }

    /// Returns the tag of the locale that converts case, or `None` if the database's `LC_CTYPE` does.
    pub fn ctype_locale(&self) -> Option<Arc<str>> {
        self.locale(&self.ctype)
    }

    /// Returns a collation with this one's locale, as the default of a database.
    #[doc(hidden)]
    #[must_use]
    pub fn into_default(self) -> Self {
        Self { oid: DEFAULT, schema: Oid::PG_CATALOG.0, name: "default".into(), utf8: false, version: None, ..self }
    }

    /// Returns whether two collations sort and convert case alike.
    #[doc(hidden)]
    pub fn has_same_locale(&self, other: &Self) -> bool {
        (self.sort_locale(), self.ctype_locale()) == (other.sort_locale(), other.ctype_locale())
    }

    /// Returns the name of the locale that sorts text, as it was given.
    #[doc(hidden)]
    pub fn locale_name(&self) -> &str {
        self.icu_locale.as_deref().unwrap_or(&self.collate)
    }

    /// CREATE COLLATION has validated the names.
    fn locale(&self, libc_name: &str) -> Option<Arc<str>> {
        match &self.icu_locale {
            Some(name) => from_icu_name(name).ok().map(Arc::from),
            None if libc_name.is_empty() || is_byte_order(libc_name) => None,
            None if self.oid == DEFAULT => from_libc_name(libc_name).map(|tag| with_libc_ties(&tag).into()),
            None => from_libc_name(libc_name).map(Arc::from),
        }
    }
}

/// Returns a collation's name for stored SQL. It survives a rename and does not depend on the search path.
pub fn stored_name(collation: u32) -> String {
    format!("{MARK}c{collation}{MARK}")
}

/// Reverses [`stored_name`].
pub fn parse_stored_name(name: &str) -> Option<u32> {
    name.strip_prefix(MARK)?.strip_prefix('c')?.strip_suffix(MARK)?.parse().ok()
}

impl Catalog {
    /// Returns all collations, the built-in ones first.
    pub fn collations(&self) -> impl Iterator<Item = &Arc<Collation>> {
        built_in::all().chain(self.user_collations())
    }

    /// Returns the collations that CREATE COLLATION has defined.
    pub fn user_collations(&self) -> impl Iterator<Item = &Arc<Collation>> {
        self.user_collations.iter().filter(|collation| collation.oid != DEFAULT)
    }

    /// Returns the database's default collation, if it has a locale.
    #[doc(hidden)]
    #[inline]
    pub fn default_collation(&self) -> Option<&Arc<Collation>> {
        self.user_collations.iter().find(|collation| collation.oid == DEFAULT)
    }

    /// Returns the collation with this OID.
    pub fn collation(&self, oid: u32) -> Option<&Arc<Collation>> {
        self.user_collations.iter().find(|collation| collation.oid == oid).or_else(|| built_in::by_oid(oid))
    }

    /// Returns the collation of this name in this schema.
    pub fn collation_named(&self, schema: Oid, name: &str) -> Option<&Arc<Collation>> {
        let own = self.user_collations().find(|collation| collation.schema == schema.0 && collation.name == name);
        own.or_else(|| if schema == Oid::PG_CATALOG { built_in::by_name(name) } else { None })
    }

    /// See [`Collation::sort_locale`].
    pub fn sort_locale(&self, collation: u32) -> Option<Arc<str>> {
        self.collation(collation)?.sort_locale()
    }

    /// Returns whether a collation has a locale for sorting or for case conversion.
    pub fn has_locale(&self, collation: u32) -> bool {
        self.collation(collation).is_some_and(|own| own.sort_locale().is_some() || own.ctype_locale().is_some())
    }

    /// Annotates a type with its declared domain, and with its declared collation or else that of the domain.
    pub fn annotated_type(&self, ty: Type, domain: Option<TypeId>, collation: Option<u32>) -> Type {
        let of_domain = || {
            let domain = self.user_type(domain.map(|domain| domain.element().unwrap_or(domain))?)?;
            domain.domain()?.value_type().said.collation.oid()
        };
        ty.of_domain(domain).collated(Collated::declared(collation.or_else(of_domain)))
    }

    /// Returns the type of a reference to a column.
    pub fn column_type(&self, column: &Column) -> Type {
        with_name_collation(self, self.annotated_type(column.ty, column.domain, column.notes.collation))
    }

    /// Returns a collation's name for SQL text: quoted if necessary, and schema-qualified if it is not visible on this
    /// search path.
    pub fn collation_text(&self, oid: u32, path: &[Oid]) -> Option<String> {
        let collation = self.collation(oid)?;
        let name = quote_ident(&collation.name);
        let found = path.iter().find_map(|schema| self.collation_named(*schema, &collation.name));
        if found.is_some_and(|found| found.oid == oid) || collation.schema == Oid::PG_CATALOG.0 && found.is_none() {
            return Some(name);
        }
        let schema = self.schema_by_oid(Oid(collation.schema))?;
        Some(format!("{}.{name}", quote_ident(&schema.name)))
    }
}

impl Edit<'_> {
    /// Adds or replaces a collation.
    pub fn put_collation(&mut self, collation: Collation) -> Result<(), CatalogError> {
        let row = stored::to_bytes(&collation)?;
        self.put(Kind::Collation, Oid(collation.oid), &row)?;
        if self.catalog.collation(collation.oid).is_none() {
            self.record_plain_owner(class::COLLATION, Oid(collation.oid))?;
        }
        self.catalog.user_collations.retain(|own| own.oid != collation.oid);
        self.catalog.user_collations.push(Arc::new(collation));
        Ok(())
    }

    /// Removes a collation. The caller has checked that nothing uses it.
    pub fn remove_collation(&mut self, oid: Oid) -> Result<(), CatalogError> {
        self.delete(Kind::Collation, oid)?;
        self.delete_object_metadata(class::COLLATION, oid)?;
        self.catalog.user_collations.retain(|own| own.oid != oid.0);
        Ok(())
    }
}
