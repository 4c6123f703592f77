//! An evaluation context without a session, for binding expressions that the catalog stores as text, such as CHECK
//! constraints and defaults.

use std::sync::Arc;

use crate::functions::{Facts, reg_in};
use crate::{Catalog, Oid};
use cairn_sql_types::kernel::{EvalContext, EvalSettings, Function, Host};
use cairn_sql_types::text_search::definition::TextSearch;
use cairn_sql_types::user::UserType;
use cairn_sql_types::zone::Zone;
use cairn_sql_types::{Datum, SqlError, TypeId};

/// A host that only resolves names and types. That suffices, because binding folds only immutable calls.
struct NoSession<'a>(&'a Catalog);

impl Host for NoSession<'_> {
    fn call(&self, function: &'static Function, _: &EvalContext<'_>, _: &[Datum]) -> Result<Datum, SqlError> {
        Err(SqlError::unsupported(function.name))
    }

    fn reg_out(&self, _: TypeId, _: u32) -> Option<String> {
        None
    }

    fn reg_in(&self, ty: TypeId, name: &str) -> Result<u32, SqlError> {
        let public = self.0.schema("public").map(|schema| schema.oid);
        let search_path = std::iter::once(Oid::PG_CATALOG).chain(public).collect();
        reg_in(self.0, &Facts { search_path, ..Facts::default() }, ty, name)
    }

    fn text_search_object(&self, oid: u32) -> Option<&TextSearch> {
        self.0.objects.text_search(oid)
    }

    fn user_type(&self, ty: TypeId) -> Option<Arc<UserType>> {
        self.0.user_type(ty)
    }

    fn clock(&self) -> i64 {
        0
    }

    fn random(&self) -> u64 {
        0
    }
}

/// Calls `f` with PostgreSQL's default settings in UTC, and the database's `LC_CTYPE`.
pub fn with<T>(catalog: &Catalog, f: impl FnOnce(&EvalContext<'_>) -> T) -> T {
    let ascii_ctype = catalog.home.ascii_ctype;
    let settings = EvalSettings { time_zone: Zone::Fixed(0), ascii_ctype, ..EvalSettings::default() };
    f(&EvalContext { settings: &settings, host: &NoSession(catalog) })
}
