//! Functions about the catalog and the session ([`cairn_sql_types::kernel::Body::Host`]), and names behind OIDs. They read a
//! catalog and the session's facts, and change nothing, so they run on any thread.

mod comment;
pub(crate) mod default;
pub(crate) mod definition;
pub(crate) mod index_definition;
mod names;
mod privilege;
mod routine;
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

use crate::role::{Identity, PREDEFINED};
use crate::schema::{Oid, Relation, Table, TableKey};
use crate::sequence::Position;
use crate::shared::Shared;
use crate::snapshot::Catalog;
use crate::system::DatabaseNow;

pub use names::{reg_in, reg_out};
pub use privilege::FOR_SUPERUSERS;

/// What one column of an index is over, as messages name it: `a`, `lower(a)`.
pub fn index_key_text(table: &crate::schema::Table, column: &crate::schema::IndexColumn) -> String {
    index_definition::key(table, &column.key, true)
}

/// What these functions may know about the session.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// `current_user`
    pub user: String,
    /// `session_user`
    pub login: String,
    /// The name of the first role.
    pub owner: String,
    /// Who asks.
    pub identity: Identity,
    /// The database.
    pub database: String,
    /// The session's "process id".
    pub process: i32,
    /// When the server started, microseconds since 2000-01-01 UTC.
    pub started_at: i64,
    /// Schemas that names are looked up in, in order.
    pub search_path: Vec<Oid>,
    /// Settings by name, where they are not the built-in defaults.
    pub settings: FxHashMap<String, String>,
    /// Where the data is, for sizes and counts.
    pub engines: Engines,
    /// What other clusters have of it, for queries that ask.
    pub sizes_there: Arc<size::SizesThere>,
    /// Positions of sequences by their places, for queries that read them.
    pub positions: FxHashMap<Oid, (Position, i64)>,
    /// What all databases share.
    pub shared: Arc<Shared>,
    /// All databases as they are now.
    pub databases: Vec<DatabaseNow>,
    /// The client's address and port, and the server's; `None`: a Unix socket.
    pub addresses: [Option<SocketAddr>; 2],
    /// How far the log is.
    pub log: u64,
    /// The text that the client sent, where all of it is known.
    pub query: Option<String>,
    /// Triggers at work, each called by what the one before did.
    pub trigger_depth: i32,
    /// Answers the built-in default of a setting.
    pub built_in: Option<fn(&str) -> Option<&'static str>>,
}

impl Facts {
    /// The name of a role.
    pub fn role_name(&self, role: Oid) -> Option<String> {
        if role == OWNER {
            return Some(self.owner.clone());
        }
        let made = self.shared.role_by_oid(role).map(|role| role.name.as_str());
        made.or_else(|| PREDEFINED.iter().find(|(own, _)| *own == role).map(|(_, name)| *name)).map(str::to_owned)
    }

    /// The role of a name.
    pub fn role_named(&self, name: &str) -> Option<Oid> {
        let made = self.shared.role(name).map(crate::role::Role::oid);
        let first = || (name == self.owner).then_some(OWNER);
        made.or_else(first).or_else(|| PREDEFINED.iter().find(|(_, own)| *own == name).map(|(role, _)| *role))
    }

    /// A role as `aclitem`s write it.
    pub(crate) fn role_in_acl(&self, role: Oid) -> String {
        let name = self.role_name(role).unwrap_or_else(|| role.0.to_string());
        let plain = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if plain { name } else { format!("\"{}\"", name.replace('"', "\"\"")) }
    }

    /// Is it `pg_dump` that asks? It is told of tables what a dump needs to make them again.
    pub(crate) fn is_dump(&self) -> bool {
        self.settings.get("application_name").is_some_and(|name| name == "pg_dump")
    }
}

/// The OID of the one role.
pub const OWNER: Oid = Oid(10);

/// The schema that a built-in function lives in: those that only `information_schema` needs are kept there, by PostgreSQL too.
pub fn function_schema(name: &str) -> Oid {
    if name.starts_with("_pg_") { Oid::INFORMATION_SCHEMA } else { Oid::PG_CATALOG }
}

/// The number of a table's constraint.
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

/// What `txid_current()` answers: the same all through a transaction, another one in the next and in every other session, and greater the
/// later the transaction began. Rows are not marked with it.
fn transaction_number(start: i64, process: i32) -> i64 {
    const SESSION_BITS: u32 = 12;
    start.max(0) << SESSION_BITS | i64::from(process) & ((1 << SESSION_BITS) - 1)
}

/// Calls a host function. Those that this version does not have answer 0A000.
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
    let answer = call.session(name).or_else(|| call.definition(name)).or_else(|| call.size(name));
    if let Some(answer) =
        answer.or_else(|| call.comment(name)).or_else(|| call.routine(name)).or_else(|| call.statistics(name))
    {
        return answer;
    }
    match function.name {
        name if name.starts_with("has_") || name == "pg_has_role" => call.privilege(name),
        "row_security_active" => Ok(Datum::Bool(false)),
        // No partitions exist.
        "pg_get_partkeydef"
        | "pg_get_partition_constraintdef"
        | "pg_get_function_sqlbody"
        | "pg_partition_root"
        | "pg_get_function_arg_default"
        | "pg_tablespace_location"
        | "pg_relation_filepath"
        | "pg_get_replica_identity_index" => Ok(Datum::Null),
        name => Err(SqlError::unsupported(format!("function {name}()"))),
    }
}

/// One call at work.
struct Call<'a> {
    catalog: &'a Catalog,
    facts: &'a Facts,
    args: &'a [Datum],
}

type Answer = Option<Result<Datum, SqlError>>;

impl Call<'_> {
    /// An argument that is an OID of any kind.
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

    /// Is this the first collation of its name along the search path?
    fn is_visible_collation(&self, oid: Oid) -> bool {
        let Some(own) = self.catalog.collation(oid.0) else { return false };
        let mut path = self.facts.search_path.iter();
        path.find_map(|schema| self.catalog.collation_named(*schema, &own.name)).is_some_and(|found| found.oid == oid.0)
    }

    /// Is this the first relation of its name along the search path?
    fn is_visible(&self, oid: Oid) -> Option<bool> {
        let (_, name, _) = self.catalog.relation_by_oid(oid)?.identity();
        let found = self.catalog.resolve(&self.facts.search_path, &name).map(Relation::identity);
        Some(found.is_some_and(|(_, _, found)| found == oid))
    }
}
