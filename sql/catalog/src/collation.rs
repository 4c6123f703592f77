//! Collations: names for the order of text. All text here is ordered by its bytes, so every collation means that, and what is kept of one
//! is what it was called.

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
    /// Identity.
    pub oid: u32,
    /// Namespace.
    pub schema: u32,
    /// Name.
    pub name: String,
    /// What orders text: `C` or `POSIX`; empty for the database's own.
    pub collate: String,
    /// What tells letters from others: `C` or `POSIX`.
    pub ctype: String,
    /// For databases in UTF8 only, as PostgreSQL has those that name a locale.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub utf8: bool,
    /// VERSION, as given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// The order that text has if nothing is said.
pub const DEFAULT: u32 = 100;

/// Those that every database has.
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
    /// All collations: PostgreSQL's, then those that users have made.
    pub fn collations(&self) -> impl Iterator<Item = &Arc<Collation>> {
        built_in().iter().chain(self.own_collations.iter())
    }

    /// The collation of this number.
    pub fn collation(&self, oid: u32) -> Option<&Arc<Collation>> {
        self.collations().find(|collation| collation.oid == oid)
    }

    /// The collation of this name in this schema.
    pub fn collation_named(&self, schema: Oid, name: &str) -> Option<&Arc<Collation>> {
        self.collations().find(|collation| collation.schema == schema.0 && collation.name == name)
    }

    /// The name of a collation as texts write it: in quotes where it must be, and with its schema where this path does not lead to it.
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
            self.own_plain(class::COLLATION, Oid(collation.oid))?;
        }
        self.catalog.own_collations.retain(|own| own.oid != collation.oid);
        self.catalog.own_collations.push(Arc::new(collation));
        Ok(())
    }

    /// Removes a collation. Nothing uses it: the caller has checked.
    pub fn remove_collation(&mut self, oid: Oid) -> Result<(), CatalogError> {
        self.delete(Kind::Collation, oid)?;
        self.forget_comments(class::COLLATION, oid)?;
        self.catalog.own_collations.retain(|own| own.oid != oid.0);
        Ok(())
    }
}
