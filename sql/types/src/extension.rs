//! What belongs to an extension of PostgreSQL: types, functions and operators that are there once CREATE EXTENSION has been said.
//!
//! All are built in. PostgreSQL numbers such objects as they are made, so clients look them up by name; here the number is always the
//! same, and says whose it is. That of a type lies where clients expect types that are not PostgreSQL's own, and no counter comes. Whoever binds a statement asks the catalog whether that extension is there.

use crate::ty::TypeId;

pub use crate::compat::extension::*;

/// The types of extensions that users can name.
pub const TYPES: [TypeId; 2] = [TypeId::CITEXT, TypeId::HSTORE];

/// The text search dictionary that `unaccent` brings, the only one.
pub const UNACCENT: u32 = 9_240_000;

impl TypeId {
    /// The extension that this type, or the type of its elements, belongs to.
    pub const fn extension(self) -> Option<&'static str> {
        match self.0 {
            536_870_913 | 536_870_914 => Some("citext"),
            536_870_915 | 536_870_916 => Some("hstore"),
            _ => None,
        }
    }
}

/// The extension in whose schema the function of this number is, once it was created.
pub const fn provider_of(oid: u32) -> Option<&'static str> {
    match oid {
        9_200_000..9_200_020 => Some("uuid-ossp"),
        9_200_020..9_210_000 => Some("pgcrypto"),
        _ => of_number(oid),
    }
}

/// The extension that the function, aggregate or operator of this number belongs to. Those of `pgcrypto` and `uuid-ossp` are there
/// without it.
pub const fn of_number(oid: u32) -> Option<&'static str> {
    match oid {
        9_210_000..9_220_000 => Some("citext"),
        9_220_000..9_230_000 => Some("hstore"),
        9_230_000..9_240_000 => Some("pg_trgm"),
        9_240_000..9_250_000 => Some("unaccent"),
        _ => None,
    }
}
