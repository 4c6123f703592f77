//! Storage engines as table access methods in `pg_am`.
//!
//! The only storage property that `pg_dump` preserves is the access method's name, through `SET
//! default_table_access_method`. For `pg_dump`, that name therefore contains all clauses that follow USING, and Cairn's
//! setting parses them again. PostgreSQL rejects that setting but still creates the table, and `pg_dump
//! --no-table-access-method` omits it. A plain memtx table is dumped as `heap`, so that it loads anywhere.
//!
//! psql's `\d+` also prints the access method. Its query gets the same clauses if the table is distributed.

use std::collections::{BTreeMap, BTreeSet};

use cairn_sql_types::Datum;
use cairn_sql_types::functions::quote_ident;

use super::columns::PG_AM;
use super::row::Row;
use super::row_cache::VersionCache;
use crate::functions::Facts;
use crate::index::Method;
use crate::schema::{Distribution, Oid, Relation, Table};
use crate::snapshot::Catalog;

/// PostgreSQL's OID of `heap`.
const HEAP: Oid = Oid(2);
/// The first OID of an engine, above PostgreSQL's access methods and below user objects.
const FIRST: u32 = 12001;

/// The OIDs of the table access methods, by name.
pub(super) struct Methods {
    by_name: BTreeMap<String, Oid>,
    audience: Audience,
}

/// The start of the query with which psql describes a table.
const DESCRIBE: &str = "SELECT c.relchecks, c.relkind, c.relhasindex,";

/// The client that reads the names of access methods.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    /// `pg_dump`.
    Dump,
    /// psql's `\d+`.
    Describe,
    /// Any other query, which gets the names of engines.
    Other,
}

impl Audience {
    pub(super) fn of(facts: &Facts) -> Self {
        match &facts.query {
            _ if facts.is_dump() => Self::Dump,
            Some(query) if query.starts_with(DESCRIBE) => Self::Describe,
            _ => Self::Other,
        }
    }
}

impl Methods {
    /// Collects the table access methods as this session must see them.
    pub(super) fn new(catalog: &Catalog, facts: &Facts) -> Self {
        let audience = Audience::of(facts);
        let own = if audience == Audience::Dump { ["heap", "vinyl"] } else { ["memtx", "vinyl"] };
        let other = |relation: &Relation| match relation {
            Relation::Table(table) => Some(name(table, audience)).filter(|name| !own.contains(&name.as_str())),
            _ => None,
        };
        // The OID of any other name depends on all relations, even if a query lists only some.
        let all_names = || Vec::from_iter(catalog.every_relation().filter_map(other).collect::<BTreeSet<String>>());
        let names = match catalog.listed.objects().is_none() || catalog.relations().any(|own| other(own).is_some()) {
            true => VersionCache::of(catalog).method_names[audience as usize].get_or_init(all_names).clone(),
            false => Vec::new(),
        };
        let mut by_name: BTreeMap<String, Oid> = BTreeMap::new();
        for name in own.into_iter().map(str::to_owned).chain(names) {
            let next = Oid(FIRST + by_name.len() as u32);
            by_name.entry(name).or_insert(next);
        }
        by_name.entry("heap".to_owned()).and_modify(|oid| *oid = HEAP);
        Self { by_name, audience }
    }

    /// Returns `pg_class.relam` of a table.
    pub(super) fn of(&self, table: &Table) -> Oid {
        self.by_name.get(&name(table, self.audience)).copied().unwrap_or_default()
    }
}

/// Returns the engine's name, followed by the clauses that the audience needs.
fn name(table: &Table, audience: Audience) -> String {
    let is_distributed = !table.clusters.is_empty() || table.distribution == Distribution::Globally;
    let clauses = match audience {
        Audience::Dump => clauses(table),
        Audience::Describe if is_distributed => clauses(table),
        Audience::Describe | Audience::Other => return table.engine.to_string(),
    };
    match &*table.engine {
        "memtx" if clauses.is_empty() => "heap".to_owned(),
        engine => format!("{}{clauses}", quote_ident(engine)),
    }
}

/// Formats the DISTRIBUTED and IN TIER clauses, each after a space.
pub(super) fn placement_clauses(table: &Table) -> String {
    let mut text = String::new();
    match &table.distribution {
        Distribution::By(columns)
            if columns.is_empty() || (columns == table.primary_key() && table.spread.is_none()) => {}
        Distribution::By(columns) => {
            let names: Vec<String> = columns.iter().map(|at| quote_ident(&table.columns[*at].name)).collect();
            text.push_str(&format!(" DISTRIBUTED BY ({})", names.join(", ")));
        }
        Distribution::Globally => text.push_str(" DISTRIBUTED GLOBALLY"),
    }
    if let Some(tier) = &table.tier {
        text.push_str(&format!(" IN TIER {}", quote_ident(tier)));
    }
    text
}

/// Formats the storage clauses of a table that its engine and primary key do not imply.
fn clauses(table: &Table) -> String {
    let mut text = placement_clauses(table);
    let own = own_options(table).map(|(name, value)| format!("{name} = '{}'", value.replace('\'', "''")));
    let own: Vec<String> = own.collect();
    if !own.is_empty() {
        text.push_str(&format!(" WITH ({})", own.join(", ")));
    }
    text
}

/// Returns the storage parameters that PostgreSQL does not accept, such as `expires` and `vinyl.bloom_bits`.
fn own_options(table: &Table) -> impl Iterator<Item = &(String, String)> {
    table.options.iter().filter(|(name, _)| is_own(table, name))
}

/// Returns whether a storage parameter belongs to Cairn or to the table's engine.
pub(crate) fn is_own(table: &Table, option: &str) -> bool {
    [crate::expiry::EXPIRES, crate::bucket_hash::DISTRIBUTION_HASH].contains(&option)
        || crate::cold_tier::PARAMETERS.contains(&option)
        || option.strip_prefix(&*table.engine).is_some_and(|rest| rest.starts_with('.'))
}

/// pg_am: PostgreSQL's index methods, and the engines.
pub(super) fn access_methods(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |oid: Oid, name: &str, kind: &str| {
        Row::of(&PG_AM).set("oid", oid).set("amname", name).set("amtype", kind).done()
    };
    let engines = Methods::new(catalog, facts).by_name;
    let mut rows: Vec<_> = engines.iter().map(|(name, oid)| row(*oid, name, "t")).collect();
    let indexes = Method::ALL.into_iter().filter(|method| catalog.has_extension(method.extension()));
    rows.extend(indexes.map(|method| row(method.oid(), method.name(), "i")));
    rows
}
