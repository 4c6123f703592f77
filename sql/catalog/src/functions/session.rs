//! Session information functions: identity, settings and server status.

use std::sync::Arc;

use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::{Array, Datum, SqlError, SqlState, TypeId};

use super::{Answer, Call};
use crate::name_list::names;
use crate::schema::Oid;
use crate::system::DatabaseActivity;
use crate::system::activity::inet;

/// The result of `version()`. Clients parse its beginning.
pub(crate) const VERSION: &str = concat!("PostgreSQL 15.18 (Cairn ", env!("CARGO_PKG_VERSION"), ")");

impl Call<'_> {
    pub(super) fn session(&self, name: &str) -> Answer {
        Some(Ok(match name {
            "version" => Datum::text(VERSION),
            "current_database" | "current_catalog" => Datum::text(self.facts.database.as_str()),
            "current_user" | "user" | "getpgusername" | "current_role" => Datum::text(self.facts.user.as_str()),
            "session_user" => Datum::text(self.facts.login.as_str()),
            "current_schema" => match self.schemas(false).into_iter().next() {
                Some(name) => Datum::Text(name),
                None => Datum::Null,
            },
            "current_schemas" => self.names(self.schemas(self.boolean(0))),
            "current_setting" => return Some(self.setting()),
            "pico_instance_name" => {
                self.facts.settings.get("cairn.instance_name").map_or(Datum::Null, |name| Datum::text(name.as_str()))
            }
            "pg_backend_pid" => Datum::Int4(self.facts.process),
            "getdatabaseencoding" => Datum::text("UTF8"),
            "pg_client_encoding" => {
                Datum::text(self.facts.settings.get("client_encoding").map_or("UTF8", String::as_str))
            }
            "pg_is_in_recovery" => {
                Datum::Bool(self.facts.settings.get("in_hot_standby").is_some_and(|standby| standby == "on"))
            }
            "pg_is_wal_replay_paused" | "pg_is_other_temp_schema" => Datum::Bool(false),
            "pg_current_wal_lsn" | "pg_current_wal_insert_lsn" | "pg_current_wal_flush_lsn" => {
                Datum::Packed(TypeId::PG_LSN, self.facts.log.to_be_bytes().into())
            }
            // Cairn does not track these, and returns what a PostgreSQL primary would.
            "pg_last_wal_receive_lsn" | "pg_last_wal_replay_lsn" | "pg_last_xact_replay_timestamp" => Datum::Null,
            "pg_postmaster_start_time" | "pg_conf_load_time" => Datum::Timestamptz(self.facts.started_at),
            "pg_my_temp_schema" => {
                let own = Oid::temporary_schema(self.facts.process);
                Datum::Oid(self.catalog.schema_by_oid(own).map_or(0, |schema| schema.oid.0))
            }
            "pg_trigger_depth" => Datum::Int4(self.facts.trigger_depth),
            // Has no effect in this crate. Connection pools call it between clients.
            "pg_advisory_unlock_all" => Datum::text(""),
            "inet_client_addr" => self.facts.addresses[0].map_or(Datum::Null, |own| inet(own.ip())),
            "inet_client_port" => self.facts.addresses[0].map_or(Datum::Null, |own| Datum::Int4(own.port().into())),
            "inet_server_addr" => self.facts.addresses[1].map_or(Datum::Null, |own| inet(own.ip())),
            "inet_server_port" => self.facts.addresses[1].map_or(Datum::Null, |own| Datum::Int4(own.port().into())),
            // Statistics are never cached or buffered, so these have no effect.
            "pg_stat_clear_snapshot" | "pg_stat_force_next_flush" => Datum::text(""),
            "pg_stat_get_db_numbackends" => self.counted(|now| Datum::Int4(now.sessions), Datum::Int4(0)),
            "pg_stat_get_db_xact_commit" => self.counted(|now| Datum::Int8(now.commits), Datum::Int8(0)),
            "pg_stat_get_db_xact_rollback" => self.counted(|now| Datum::Int8(now.rollbacks), Datum::Int8(0)),
            "current_query" => Datum::text(self.facts.query.as_deref()?),
            "pg_encoding_to_char" => match self.args.first() {
                Some(Datum::Int4(number)) => Datum::text(Encoding::numbered(*number).map_or("", Encoding::name)),
                _ => Datum::text(""),
            },
            "pg_char_to_encoding" => Datum::Int4(Encoding::named(self.text(0)).map_or(-1, Encoding::number)),
            _ => return None,
        }))
    }

    /// Returns a statistic of the database that the first argument identifies.
    fn counted(&self, count: impl Fn(&DatabaseActivity) -> Datum, none: Datum) -> Datum {
        let wanted = self.oid(0);
        self.facts.databases.iter().find(|now| now.catalog.home.database == wanted).map_or(none, count)
    }

    /// Returns the names of the schemas on the search path. With `implicit`, includes those that are searched
    /// implicitly.
    fn schemas(&self, implicit: bool) -> Vec<Arc<str>> {
        let written = self.facts.settings.get("search_path").and_then(|path| names(path)).unwrap_or_default();
        let named = |wanted: &str| written.iter().any(|name| name == wanted);
        let path = self.facts.search_path.iter().filter(|oid| match **oid {
            _ if implicit => true,
            Oid::PG_CATALOG => named("pg_catalog"),
            oid if oid.is_temporary_schema() => {
                named("pg_temp") || self.catalog.schema_by_oid(oid).is_some_and(|schema| named(&schema.name))
            }
            _ => true,
        });
        let mut schemas: Vec<Arc<str>> =
            path.filter_map(|oid| self.catalog.schema_by_oid(*oid)).map(|schema| schema.name.clone()).collect();
        // New objects would go to the temporary schema, although it does not exist yet.
        let temporary = Oid::temporary_schema(self.facts.process);
        if written.first().is_some_and(|first| first == "pg_temp") && !self.facts.search_path.contains(&temporary) {
            let at = usize::from(implicit && !named("pg_catalog")).min(schemas.len());
            schemas.insert(at, temporary.temporary_schema_name().into());
        }
        schemas
    }

    fn names(&self, names: Vec<Arc<str>>) -> Datum {
        let dimensions = if names.is_empty() { Vec::new() } else { vec![(names.len() as i32, 1)] };
        let elements = names.into_iter().map(Datum::Text).collect();
        Datum::Array(Arc::new(Array { element: TypeId::NAME, dimensions, elements }))
    }

    fn setting(&self) -> Result<Datum, SqlError> {
        let name = self.text(0);
        let found = self.facts.settings.iter().find(|(own, _)| own.eq_ignore_ascii_case(name));
        let built_in = || self.facts.built_in.and_then(|built_in| built_in(name));
        match found.map(|(_, value)| value.as_str()).or_else(built_in) {
            Some(value) => Ok(Datum::text(value)),
            None if self.boolean(1) => Ok(Datum::Null),
            None => Err(SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("unrecognized configuration parameter \"{name}\""),
            )),
        }
    }
}
