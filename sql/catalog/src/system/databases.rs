//! pg_database, pg_db_role_setting and pg_stat_database.

use std::sync::Arc;

use cairn_sql_types::{Datum, TypeId};

use super::columns::{PG_DATABASE, PG_DB_ROLE_SETTING, PG_STAT_DATABASE};
use super::row::{Row, array};
use super::session_dependent;
use super::statistics::zeros;
use crate::cumulative::{DatabaseCounter, RelationCounter};
use crate::functions::Facts;
use crate::schema::{Oid, SystemRelation};
use crate::shared::{Database, FIRST_DATABASE, SYSTEM_DEFAULTS, ctype_name};
use crate::snapshot::Catalog;

/// The relations of this module.
pub(super) static RELATIONS: &[SystemRelation] = &[
    session_dependent(PG_DATABASE, databases),
    session_dependent(PG_DB_ROLE_SETTING, defaults),
    session_dependent(PG_STAT_DATABASE, statistics),
];

/// The current state and statistics of a database.
#[derive(Clone, Debug)]
pub struct DatabaseActivity {
    /// Its newest catalog.
    pub catalog: Arc<Catalog>,
    /// Number of connected sessions.
    pub sessions: i32,
    /// Number of sessions since the server started.
    pub visits: i64,
    /// Number of transactions committed since the server started.
    pub commits: i64,
    /// Number of transactions rolled back since the server started.
    pub rollbacks: i64,
}

/// Returns the name under which this session sees the first database, which has several names until it is renamed.
pub(crate) fn name_of_first<'a>(catalog: &Catalog, facts: &'a Facts) -> &'a str {
    let session = if catalog.home.database == FIRST_DATABASE { &facts.database } else { "postgres" };
    facts.shared.name_of_first().unwrap_or(session)
}

/// Returns the OIDs and names of all databases.
pub fn names<'a>(catalog: &Catalog, facts: &'a Facts) -> impl Iterator<Item = (Oid, &'a str)> {
    let made = facts.shared.databases.iter().map(|database| (database.oid(), database.name.as_str()));
    std::iter::once((FIRST_DATABASE, name_of_first(catalog, facts))).chain(made)
}

/// pg_database
fn databases(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |oid: Oid, name: &str, made: Option<&Database>| {
        let limit = made.and_then(|made| made.sessions_max).map_or(-1, |most| i32::try_from(most).unwrap_or(i32::MAX));
        let own =
            facts.databases.iter().map(|now| &*now.catalog).chain([catalog]).rfind(|own| own.home.database == oid);
        let plain = ["C", ctype_name(made.is_some_and(|made| made.ascii_ctype))];
        let [collate, ctype] = own.map_or(plain, crate::collation::locale_names);
        let icu_locale = own.and_then(|own| own.default_collation()?.icu_locale.as_deref());
        Row::of(&PG_DATABASE)
            .set("oid", oid)
            .set("datname", name)
            .set("datdba", facts.shared.owner_of(oid))
            .set("encoding", 6)
            .set("datlocprovider", if icu_locale.is_some() { "i" } else { "c" })
            .set("datistemplate", made.is_some_and(|made| made.template))
            .set("datallowconn", !made.is_some_and(|made| made.closed))
            .set("datconnlimit", limit)
            .set("dattablespace", Oid(1663))
            .set("datcollate", collate)
            .set("datctype", ctype)
            .set("daticulocale", icu_locale.map_or(Datum::Null, Datum::text))
            .done()
    };
    let first = row(FIRST_DATABASE, name_of_first(catalog, facts), facts.shared.first.as_ref());
    let made = facts.shared.databases.iter().map(|made| row(made.oid(), &made.name, Some(made)));
    std::iter::once(first).chain(made).collect()
}

/// pg_db_role_setting
fn defaults(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let rows = facts.shared.defaults.iter().filter(|of| of.role != SYSTEM_DEFAULTS.0).map(|of| {
        let settings = of.settings.iter().map(|(name, value)| Datum::text(format!("{name}={value}"))).collect();
        Row::of(&PG_DB_ROLE_SETTING)
            .set("setdatabase", Oid(of.database))
            .set("setrole", Oid(of.role))
            .set("setconfig", array(TypeId::TEXT, 1, settings))
            .done()
    });
    rows.collect()
}

/// pg_stat_database. Blocks, temporary files and session times are not tracked.
fn statistics(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = || zeros(&PG_STAT_DATABASE).set("checksum_failures", Datum::Null);
    let rows = names(catalog, facts).map(|(oid, name)| {
        let (rows, [deadlocks]) = (
            facts.statistics.relation_totals(oid),
            facts.statistics.database_counts(oid, [DatabaseCounter::Deadlocks]),
        );
        let row = row()
            .set("datid", oid)
            .set("datname", name)
            .set("tup_returned", rows.get(RelationCounter::SequentialRows) + rows.get(RelationCounter::IndexRows))
            .set("tup_fetched", rows.get(RelationCounter::IndexRows))
            .set("tup_inserted", rows.get(RelationCounter::Inserted))
            .set("tup_updated", rows.get(RelationCounter::Updated))
            .set("tup_deleted", rows.get(RelationCounter::Deleted))
            .set("deadlocks", deadlocks)
            .set("stats_reset", facts.statistics.database_reset_at(oid).map_or(Datum::Null, Datum::Timestamptz));
        match facts.databases.iter().find(|now| now.catalog.home.database == oid) {
            Some(now) => row
                .set("numbackends", now.sessions)
                .set("sessions", now.visits)
                .set("xact_commit", now.commits)
                .set("xact_rollback", now.rollbacks)
                .done(),
            None => row.done(),
        }
    });
    // Shared objects have a row of their own, without a database name.
    std::iter::once(row().set("datname", Datum::Null).done()).chain(rows).collect()
}
