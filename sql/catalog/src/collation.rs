//! Collations. Cairn orders all text by its bytes, so every collation has that order, and the catalog stores only its
//! name and options.

use std::sync::{Arc, OnceLock};

use cairn_sql_types::functions::quote_ident;
use serde::{Deserialize, Serialize};

use crate::comment::class;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::schema::Oid;
use crate::snapshot::Catalog;
use crate::spaces::Kind;
use crate::stored;

/// A row of `pg_collation`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Collation {
    /// The OID.
    pub oid: u32,
    /// The OID of the schema.
    pub schema: u32,
    /// The name.
    pub name: String,
    /// `LC_COLLATE`: `C` or `POSIX`, or empty for the database default.
    pub collate: String,
    /// `LC_CTYPE`: `C` or `POSIX`.
    pub ctype: String,
    /// The collation applies only to UTF8 databases, like PostgreSQL's collations that name a locale.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub utf8: bool,
    /// VERSION, as given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// The OID of the default collation.
pub const DEFAULT: u32 = 100;

/// Returns the built-in collations.
fn built_in() -> &'static [Arc<Collation>] {
    static COLLATIONS: OnceLock<Vec<Arc<Collation>>> = OnceLock::new();
    COLLATIONS.get_or_init(|| {
        let known = [(DEFAULT, "default", ""), (950, "C", "C"), (951, "POSIX", "POSIX"), (962, "ucs_basic", "C")];
        let collation = |(oid, name, locale): (u32, &str, &str)| Collation {
            oid,
            schema: Oid::PG_CATALOG.0,
            name: name.into(),
            collate: locale.into(),
            ctype: locale.into(),
            utf8: name == "ucs_basic",
            version: None,
        };
        known.map(collation).map(Arc::new).into()
    })
}

impl Catalog {
    /// Returns all collations, the built-in ones first.
    pub fn collations(&self) -> impl Iterator<Item = &Arc<Collation>> {
        built_in().iter().chain(self.user_collations.iter())
    }

    /// Returns the collation with this OID.
    pub fn collation(&self, oid: u32) -> Option<&Arc<Collation>> {
        self.collations().find(|collation| collation.oid == oid)
    }

    /// Returns the collation of this name in this schema.
    pub fn collation_named(&self, schema: Oid, name: &str) -> Option<&Arc<Collation>> {
        self.collations().find(|collation| collation.schema == schema.0 && collation.name == name)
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
