//! System information functions ([`cairn_sql_types::kernel::Body::Host`]) and the I/O of OID alias types. They only
//! read a catalog and a copy of the session's state, so they can run on any thread.

mod canonical;
mod comment;
mod cumulative;
pub(crate) mod definition;
pub(crate) mod index_definition;
mod index_property;
mod names;
mod object_address;
pub mod partition;
pub(crate) mod pretty;
mod privilege;
pub(crate) mod routine;
mod session;
mod signatures;
pub mod size;
mod statistics;
pub mod stored_text;

use std::net::SocketAddr;
use std::sync::Arc;

use cairn_sql_types::kernel::{EvalContext, Function};
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::Engines;
use rustc_hash::FxHashMap;

use crate::cumulative::CumulativeStatistics;
use crate::role::{Identity, PREDEFINED};
use crate::schema::{Oid, Relation, Table, TableKey};
use crate::sequence::Position;
use crate::shared::Shared;
use crate::snapshot::Catalog;
use crate::system::DatabaseActivity;

pub use cumulative::uses_relation_counts;
pub use names::{reg_in, reg_out};
pub use privilege::FOR_SUPERUSERS;

/// Formats an index key as error messages show it: `a`, `lower(a)`.
pub fn index_key_text(table: &crate::schema::Table, column: &crate::schema::IndexColumn) -> String {
    index_definition::key(table, &column.key, true)
}

/// A copy of the session and server state that system functions and views read.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// `current_user`
    pub user: String,
    /// `session_user`
    pub login: String,
    /// The name of the bootstrap superuser.
    pub owner: String,
    /// The current role, for privilege checks.
    pub identity: Identity,
    /// The name of the current database.
    pub database: String,
    /// The session's process id, as in `pg_backend_pid()`.
    pub process: i32,
    /// When the server started, microseconds since 2000-01-01 UTC.
    pub started_at: i64,
    /// The effective search path.
    pub search_path: Vec<Oid>,
    /// The settings that differ from their built-in defaults, by name.
    pub settings: FxHashMap<String, String>,
    /// `pg_settings.source` of the settings that have been set, by name.
    pub setting_sources: FxHashMap<&'static str, &'static str>,
    /// The storage engines, for sizes and row counts.
    pub engines: Engines,
    /// The sizes of remote tables and indexes, for queries that read sizes.
    pub sizes_there: Arc<size::SizesThere>,
    /// The position and `log_cnt` of each sequence by its position key, for queries that read them.
    pub positions: FxHashMap<Oid, (Position, i64)>,
    /// The shared catalog: databases, roles and their settings.
    pub shared: Arc<Shared>,
    /// The current state of all databases.
    pub databases: Vec<DatabaseActivity>,
    /// The instance's counters.
    pub statistics: Arc<CumulativeStatistics>,
    /// The addresses of the client and the server. `None` for a Unix socket.
    pub addresses: [Option<SocketAddr>; 2],
    /// The current WAL position.
    pub log: u64,
    /// The query text that the client sent, if it is known in full.
    pub query: Option<String>,
    /// The nesting depth of triggers.
    pub trigger_depth: i32,
    /// Looks up the built-in default of a setting.
    pub built_in: Option<fn(&str) -> Option<&'static str>>,
}

impl Facts {
    /// Returns the name of a role.
    pub fn role_name(&self, role: Oid) -> Option<String> {
        if role == OWNER {
            return Some(self.owner.clone());
        }
        let made = self.shared.role_by_oid(role).map(|role| role.name.as_str());
        made.or_else(|| PREDEFINED.iter().find(|(own, _)| *own == role).map(|(_, name)| *name)).map(str::to_owned)
    }

    /// Returns the role of this name.
    pub fn role_named(&self, name: &str) -> Option<Oid> {
        let made = self.shared.role(name).map(crate::role::Role::oid);
        let first = || (name == self.owner).then_some(OWNER);
        made.or_else(first).or_else(|| PREDEFINED.iter().find(|(_, own)| *own == name).map(|(role, _)| *role))
    }

    /// Formats a role name for an `aclitem`.
    pub(crate) fn role_in_acl(&self, role: Oid) -> String {
        let name = self.role_name(role).unwrap_or_else(|| role.0.to_string());
        let plain = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if plain { name } else { format!("\"{}\"", name.replace('"', "\"\"")) }
    }

    /// Returns whether the client is `pg_dump` or `cairn dump`, which need the storage clauses of tables.
    pub(crate) fn is_dump(&self) -> bool {
        self.settings.get("application_name").is_some_and(|name| name == "pg_dump" || name == "cairn dump")
    }
}

/// The OID of the bootstrap superuser.
pub const OWNER: Oid = Oid(10);

/// Returns the schema of a built-in function. As in PostgreSQL, the helper functions of `information_schema` are in
/// that schema.
pub fn function_schema(name: &str) -> Oid {
    if name.starts_with("_pg_") { Oid::INFORMATION_SCHEMA } else { Oid::PG_CATALOG }
}

/// Returns the OID of a table's constraint.
pub fn constraint_by_name(table: &Table, name: &str) -> Option<Oid> {
    if let TableKey::Primary { oid, name: own, .. } = &table.key
        && **own == *name
    {
        return Some(crate::system::primary_constraint(*oid));
    }
    let uniques = table.indexes.iter().filter(|index| *index.name == *name).find_map(|index| index.constraint);
    let check = || table.checks.iter().find(|check| *check.name == *name).map(|check| check.oid);
    let foreign = || table.foreign_keys.iter().find(|key| *key.name == *name).map(|key| key.oid);
    uniques.or_else(check).or_else(foreign)
}

/// Returns `txid_current()` with shards. It is constant within a transaction, differs between transactions and
/// sessions, and increases with the start time. It is not stored in rows.
fn transaction_number(start: i64, process: i32) -> i64 {
    const SESSION_BITS: u32 = 12;
    start.max(0) << SESSION_BITS | i64::from(process) & ((1 << SESSION_BITS) - 1)
}

/// Calls a system information function. Those that are not implemented fail with 0A000.
pub fn call(
    catalog: &Catalog,
    facts: &Facts,
    function: &'static Function,
    context: &EvalContext<'_>,
    args: &[Datum],
) -> Result<Datum, SqlError> {
    if matches!(function.name, "txid_current" | "pg_current_xact_id") {
        let number = transaction_number(context.settings.transaction_start, facts.process);
        return Ok(match function.name {
            "txid_current" => Datum::Int8(number),
            _ => Datum::Packed(cairn_sql_types::TypeId::XID8, number.to_be_bytes().into()),
        });
    }
    let call = Call { catalog, facts, args };
    let name = function.name;
    if let Some(answer) = call.partition(name, context) {
        return Ok(answer);
    }
    let answer = call.session(name).or_else(|| call.definition(name)).or_else(|| call.size(name));
    let answer = answer.or_else(|| call.cumulative(name, context)).or_else(|| call.object_address(name));
    if let Some(answer) =
        answer.or_else(|| call.comment(name)).or_else(|| call.routine(name)).or_else(|| call.statistics(name))
    {
        return answer;
    }
    match function.name {
        name if name.starts_with("has_") || name == "pg_has_role" => call.privilege(name),
        "pg_index_column_has_property" => Ok(call.index_column_property().map_or(Datum::Null, Datum::Bool)),
        "pg_collation_actual_version" => {
            let locale = call.catalog.sort_locale(call.oid(0).0);
            Ok(locale.map_or(Datum::Null, |_| Datum::text(cairn_sql_types::collation::VERSION)))
        }
        // Each index records the version of its sort keys, so a database has none.
        "pg_database_collation_actual_version" => Ok(Datum::Null),
        "pg_get_publication_tables" => crate::system::publications::tables_of(catalog, call.text(0)),
        "pg_get_replica_identity_index" => {
            let index = catalog.table(call.oid(0)).and_then(|table| table.replica_identity_index());
            Ok(index.map_or(Datum::Null, |(oid, _)| Datum::Oid(oid.0)))
        }
        "satisfies_hash_partition" => call.satisfies_hash_partition(context).map(Datum::Bool),
        "row_security_active" => call.row_security_active(),
        // Cairn has none of the objects that these functions describe.
        "pg_tablespace_location" | "pg_relation_filepath" => Ok(Datum::Null),
        name => Err(SqlError::unsupported(format!("function {name}()"))),
    }
}

/// The context and arguments of one function call.
struct Call<'a> {
    catalog: &'a Catalog,
    facts: &'a Facts,
    args: &'a [Datum],
}

type Answer = Option<Result<Datum, SqlError>>;

impl Call<'_> {
    /// Returns an argument of type `oid` or of an OID alias type.
    fn oid(&self, index: usize) -> Oid {
        match self.args.get(index) {
            Some(Datum::Oid(oid)) => Oid(*oid),
            Some(Datum::Int4(oid)) => Oid(*oid as u32),
            _ => Oid::default(),
        }
    }

    fn text(&self, index: usize) -> &str {
        match self.args.get(index) {
            Some(Datum::Text(text)) => text,
            _ => "",
        }
    }

    fn boolean(&self, index: usize) -> bool {
        matches!(self.args.get(index), Some(Datum::Bool(true)))
    }

    /// Returns whether a collation is the first of its name on the search path.
    fn is_visible_collation(&self, oid: Oid) -> bool {
        let Some(own) = self.catalog.collation(oid.0) else { return false };
        let mut path = self.facts.search_path.iter();
        path.find_map(|schema| self.catalog.collation_named(*schema, &own.name)).is_some_and(|found| found.oid == oid.0)
    }

    /// Returns whether a relation is the first of its name on the search path.
    fn is_visible(&self, oid: Oid) -> Option<bool> {
        let Some(relation) = self.catalog.relation_by_oid(oid) else {
            // A composite type has an entry in pg_class.
            let ty = self.catalog.user_types().find(|ty| ty.attributes().is_some() && ty.id.object() == Some(oid.0))?;
            return Some(matches!(self.is_visible_type(ty.id), Datum::Bool(true)));
        };
        let (_, name, _) = relation.identity();
        let found = self.catalog.resolve(&self.facts.search_path, &name).map(Relation::identity);
        Some(found.is_some_and(|(_, _, found)| found == oid))
    }
}
