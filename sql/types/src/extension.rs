//! Extension membership: the types, functions and operators that become visible after CREATE EXTENSION.
//!
//! All supported extensions are built in. PostgreSQL assigns OIDs when an extension is created, so clients look these
//! objects up by name. In Cairn the OIDs are fixed, and the range of an OID identifies its extension. Type OIDs lie in
//! the range that clients expect for user-defined types, where Cairn's OID counter never reaches. The binder checks in
//! the catalog that the extension is installed.

use crate::ty::TypeId;

pub use crate::compat::extension::*;

/// The extension types that users can name.
#[doc(hidden)]
pub const ALL_TYPES: [TypeId; 11] = [
    TypeId::CITEXT,
    TypeId::HSTORE,
    TypeId::LTREE,
    TypeId::LQUERY,
    TypeId::LTXTQUERY,
    TypeId::VECTOR,
    TypeId::HALFVEC,
    TypeId::SPARSEVEC,
    TypeId::QUERY_INT,
    TypeId::CUBE,
    TypeId::EARTH,
];

/// The types of `citext`, `hstore`, `ltree` and `vector`.
pub const TYPES: [TypeId; 8] = {
    let [released @ .., _, _, _] = ALL_TYPES;
    released
};

/// The OID of the `unaccent` dictionary.
pub const UNACCENT: u32 = 9_240_000;

impl TypeId {
    /// Returns the extension that this type or its element type belongs to.
    pub const fn extension(self) -> Option<&'static str> {
        match self.0 {
            536_870_913 | 536_870_914 => Some("citext"),
            536_870_915 | 536_870_916 => Some("hstore"),
            536_870_917..=536_870_922 => Some("vector"),
            536_870_923..=536_870_928 => Some("ltree"),
            536_870_929 | 536_870_930 => Some("intarray"),
            536_870_931 | 536_870_932 => Some("cube"),
            536_870_933 | 536_870_934 => Some("earthdistance"),
            _ => None,
        }
    }
}

/// Returns the extension that provides the function with this OID. After CREATE EXTENSION, the function is in that
/// extension's schema.
pub const fn provider_of(oid: u32) -> Option<&'static str> {
    match oid {
        9_200_000..9_200_020 => Some("uuid-ossp"),
        9_200_020..9_210_000 => Some("pgcrypto"),
        _ => of_number(oid),
    }
}

/// Returns the extension that must be installed to use the function, aggregate or operator with this OID. The functions
/// of `uuid-ossp`, and `digest`, `hmac` and `gen_random_bytes`, are always available.
pub const fn of_number(oid: u32) -> Option<&'static str> {
    match oid {
        9_190_000..9_200_000 => Some("pg_stat_statements"),
        9_201_000..9_210_000 => Some("pgcrypto"),
        9_210_000..9_220_000 => Some("citext"),
        9_220_000..9_230_000 => Some("hstore"),
        9_230_000..9_240_000 => Some("pg_trgm"),
        9_240_000..9_250_000 => Some("unaccent"),
        9_250_000..9_260_000 => Some("vector"),
        9_270_000..9_280_000 => Some("ltree"),
        9_280_000..9_290_000 => Some("fuzzystrmatch"),
        9_290_000..9_300_000 => Some("intarray"),
        9_300_000..9_310_000 => Some("cube"),
        9_310_000..9_320_000 => Some("earthdistance"),
        9_320_000..9_330_000 => Some("tablefunc"),
        9_330_000..9_340_000 => Some("moddatetime"),
        9_340_000..9_350_000 => Some("tsm_system_rows"),
        _ => None,
    }
}
