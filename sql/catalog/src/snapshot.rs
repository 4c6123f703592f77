//! The catalog snapshot: an immutable value that statements share through `Arc`, and that is replaced as a whole when
//! DDL commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cairn_base::Timestamp;

use crate::acl::Acls;
use crate::collation::Collation;
use crate::comment::Comments;
use crate::extension::Extension;
use crate::partition::Partitions;
use crate::routine::Routines;
use crate::schema::{Oid, Relation, Schema, Sequence, Table, TableKey, TableKind, View};
use crate::shared::CatalogLocation;
use crate::shared_map::SharedMap;
use crate::system::row_cache::{RowCache, read_only_copy};
use crate::temporary::VERSIONS_BITS;

/// A snapshot of all objects in one database. Clones share their unchanged parts, so a transaction with DDL can cheaply
/// work on its own.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// Increases with every committed change. Cached plans are valid for one version.
    pub version: u64,
    /// The database that the catalog belongs to.
    pub home: CatalogLocation,
    /// In a past catalog, the `timestamptz` at which rows are tested for expiry.
    pub expiry_time: Option<i64>,
    schemas: SharedMap<Oid, Arc<Schema>>,
    schema_names: SharedMap<Arc<str>, Oid>,
    relations: SharedMap<Oid, Relation>,
    /// For each schema the names of its relations.
    names: SharedMap<Oid, SharedMap<Arc<str>, Oid>>,
    /// For each table the sequences that belong to its columns: (column, sequence).
    owned: SharedMap<Oid, Vec<(usize, Oid)>>,
    /// For each sequence the tables whose defaults name it.
    used_by_defaults: SharedMap<Oid, Vec<Oid>>,
    /// The tables that depend on user-defined types, so that changing a type need not scan all tables.
    typed: SharedMap<Oid, Oid>,
    /// For each constraint its table.
    constrained: SharedMap<Oid, Oid>,
    /// The tables that have storage parameters, which every DDL statement checks.
    with_options: SharedMap<Oid, Oid>,
    /// For each partitioned table the bounds of its partitions.
    pub(crate) partitions: SharedMap<Oid, Arc<Partitions>>,
    /// For each inheritance parent its children.
    pub(crate) children: SharedMap<Oid, std::collections::BTreeSet<Oid>>,
    /// Stored queries: views, and those of materialized views.
    views: SharedMap<Oid, Arc<View>>,
    /// Tables marked by [`crate::Edit::mark_rewritten`] whose commit timestamp is not known yet.
    rewritten: Vec<Oid>,
    /// For tables that were last rewritten by the rebalancer: their `rewritten_at` before it began.
    pub(crate) before_rebalancing: SharedMap<Oid, Timestamp>,
    pub(crate) extensions: Vec<Arc<Extension>>,
    /// The user-defined collations, and the default one if it has a locale.
    pub(crate) user_collations: Vec<Arc<Collation>>,
    pub(crate) types: Arc<crate::user_types::UserTypes>,
    pub(crate) comments: Comments,
    pub(crate) acls: Acls,
    pub(crate) past_access: Option<Arc<crate::past_privileges::PastAccess>>,
    pub(crate) routines: Routines,
    /// Casts, operators, event triggers and text search objects.
    #[doc(hidden)]
    pub objects: crate::object::Objects,
    pub(crate) publications: Vec<Arc<crate::publication::Publication>>,
    pub(crate) placements: Vec<Arc<crate::shared_placement::SharedPlacement>>,
    pub(crate) listed: ListedObjects,
    pub(crate) view_columns: Arc<crate::system::column_usage::ViewColumns>,
    pub(crate) row_cache: RowCache,
    /// The changes of a private catalog.
    pub(crate) uncommitted: Option<Box<crate::changes::Uncommitted>>,
    pub(crate) change_times: crate::changes::ChangeTimes,
}

/// The objects to which [`Catalog::only`] has restricted iteration and the system relations. Lookups still find all.
#[derive(Clone, Debug, Default)]
pub(crate) struct ListedObjects(Option<Arc<[Oid]>>);

impl ListedObjects {
    /// Returns the objects in ascending order, or `None` if all are listed.
    pub(crate) fn objects(&self) -> Option<&[Oid]> {
        self.0.as_deref()
    }

    pub(crate) fn contains(&self, object: Oid) -> bool {
        self.objects().is_none_or(|listed| listed.binary_search(&object).is_ok())
    }
}

impl Catalog {
    /// Returns the schema of this name.
    pub fn schema(&self, name: &str) -> Option<&Arc<Schema>> {
        self.schema_names.get(name).and_then(|oid| self.schemas.get(oid))
    }

    /// Returns the schema with this OID.
    pub fn schema_by_oid(&self, oid: Oid) -> Option<&Arc<Schema>> {
        self.schemas.get(&oid)
    }

    /// Returns all schemas, in no particular order.
    pub fn schemas(&self) -> impl Iterator<Item = &Arc<Schema>> {
        self.schemas.values()
    }

    /// Returns all created extensions.
    pub fn extensions(&self) -> impl Iterator<Item = &Arc<Extension>> {
        self.extensions.iter()
    }

    /// Returns the relation of this name in this schema.
    pub fn relation(&self, schema: Oid, name: &str) -> Option<&Relation> {
        match self.names.get(&schema).and_then(|names| names.get(name)) {
            Some(oid) => self.relations.get(oid),
            None => self.extension_view(schema, name),
        }
    }

    /// Returns the table, view, sequence, index or system relation with this OID.
    pub fn relation_by_oid(&self, oid: Oid) -> Option<&Relation> {
        self.relations.get(&oid)
    }

    /// Returns the table with this OID.
    pub fn table(&self, oid: Oid) -> Option<&Arc<Table>> {
        match self.relations.get(&oid) {
            Some(Relation::Table(table)) => Some(table),
            _ => None,
        }
    }

    /// Returns the sequence with this OID.
    pub fn sequence(&self, oid: Oid) -> Option<&Arc<Sequence>> {
        match self.relations.get(&oid) {
            Some(Relation::Sequence(sequence)) => Some(sequence),
            _ => None,
        }
    }

    /// Returns the view with this OID.
    pub fn view(&self, oid: Oid) -> Option<&Arc<View>> {
        match self.relations.get(&oid) {
            Some(Relation::View(view)) => Some(view),
            _ => None,
        }
    }

    /// Returns the queries of all views and materialized views, in no particular order.
    pub fn stored_queries(&self) -> impl Iterator<Item = &Arc<View>> {
        self.views.values()
    }

    /// Returns the sequences that a table's columns own, each with its column.
    pub fn owned_sequences(&self, table: Oid) -> &[(usize, Oid)] {
        self.owned.get(&table).map_or(&[], Vec::as_slice)
    }

    /// Returns the tables with a default that names this sequence.
    pub fn tables_using(&self, sequence: Oid) -> &[Oid] {
        self.used_by_defaults.get(&sequence).map_or(&[], Vec::as_slice)
    }

    /// Creates a catalog that contains only the system schemas and their relations.
    pub fn with_system_relations() -> Self {
        let mut catalog = Self::default();
        catalog.extensions.push(Arc::new(crate::extension::built_in()));
        for (oid, name) in [(Oid::PG_CATALOG, "pg_catalog"), (Oid::INFORMATION_SCHEMA, "information_schema")] {
            catalog.add_schema(Schema { oid, name: name.into() });
        }
        for relation in crate::system::relations() {
            catalog.add(Relation::System(relation));
        }
        catalog
    }

    /// Adds a schema without storing it, for tests and tools that have no shard.
    #[must_use]
    pub fn with_schema(mut self, schema: Schema) -> Self {
        self.add_schema(schema);
        self
    }

    /// Adds or replaces a relation without storing it, for tests and tools that have no shard.
    #[must_use]
    pub fn with_relation(mut self, relation: Relation) -> Self {
        self.add(relation);
        self
    }

    /// Adds or replaces a user-defined type without storing it, for tests and tools that have no shard.
    #[must_use]
    pub fn with_type(mut self, ty: cairn_sql_types::user::UserType) -> Self {
        self.add_type(Arc::new(ty));
        self
    }

    /// Sets `rewritten_at` of every table marked by [`crate::Edit::mark_rewritten`]. Called once, when the change
    /// commits at `at`.
    pub fn stamp_rewrites(&mut self, at: Timestamp) {
        self.row_cache = RowCache::default();
        crate::changes::stamp(self, at);
        for oid in std::mem::take(&mut self.rewritten) {
            if let Some(table) = self.table(oid).filter(|table| table.rewritten_at == Timestamp::MAX) {
                let stamped = Table { rewritten_at: at, ..(**table).clone() };
                self.add(Relation::Table(Arc::new(stamped)));
            }
        }
    }

    /// Returns [`Table::rewritten_at`] without counting the rebalancer, which moves rows but does not change them.
    pub fn rewritten_by_ddl_at(&self, table: &Table) -> Timestamp {
        self.before_rebalancing.get(&table.oid).copied().unwrap_or(table.rewritten_at)
    }

    pub(crate) fn add_schema(&mut self, schema: Schema) {
        self.remove_schema(schema.oid);
        self.schema_names.insert(schema.name.clone(), schema.oid);
        self.schemas.insert(schema.oid, Arc::new(schema));
    }

    pub(crate) fn remove_schema(&mut self, oid: Oid) {
        self.row_cache = RowCache::default();
        if let Some(schema) = self.schemas.remove(&oid) {
            self.schema_names.remove(&schema.name);
        }
    }

    /// Adds a relation, or replaces one without changing its names. For a table, also adds its indexes, including that
    /// of its primary key.
    pub(crate) fn add(&mut self, relation: Relation) {
        self.row_cache = RowCache::default();
        match &relation {
            Relation::Table(table) => self.add_parts(table),
            Relation::View(view) => drop(self.views.insert(view.oid, view.clone())),
            Relation::Sequence(sequence) => {
                if let Some((table, column)) = sequence.owned_by {
                    let owned = self.owned.entry(table);
                    owned.retain(|(_, oid)| *oid != sequence.oid);
                    owned.push((column, sequence.oid));
                }
            }
            _ => {}
        }
        let (schema, name, oid) = relation.identity();
        self.name(schema, name, oid);
        self.relations.insert(oid, relation);
    }

    fn add_parts(&mut self, table: &Arc<Table>) {
        self.link_partition(table);
        crate::inheritance::link(self, table);
        for index in &table.indexes {
            self.name(table.schema, index.name.clone(), index.oid);
            self.relations.insert(index.oid, Relation::Index(table.clone(), index.clone()));
        }
        if let TableKey::Primary { oid, name, .. } = &table.key {
            self.name(table.schema, name.clone(), *oid);
            self.relations.insert(*oid, Relation::PrimaryKey(table.clone()));
        }
        for constraint in constraints_of(table) {
            if self.constrained.get(&constraint) != Some(&table.oid) {
                self.constrained.insert(constraint, table.oid);
            }
        }
        if table.names_user_types() || table.partitioning.of_type.is_some() {
            self.typed.insert(table.oid, table.oid);
        }
        if !table.options.is_empty() {
            self.with_options.insert(table.oid, table.oid);
        }
        if table.rewritten_at == Timestamp::MAX {
            self.rewritten.push(table.oid);
        }
        if let TableKind::Materialized(query) = &table.kind {
            self.views.insert(table.oid, query.view.clone());
        }
        for sequence in sequences_in_defaults(table) {
            let users = self.used_by_defaults.entry(sequence);
            if !users.contains(&table.oid) {
                users.push(table.oid);
            }
        }
    }

    /// Removes a relation and, for a table, its indexes.
    pub(crate) fn remove(&mut self, oid: Oid) {
        let Some(relation) = self.relations.remove(&oid) else { return };
        self.row_cache = RowCache::default();
        let (schema, name, _) = relation.identity();
        // Another relation may have taken the name since.
        if self.names.get(&schema).and_then(|names| names.get(&name)) == Some(&oid) {
            self.names.entry(schema).remove(&name);
        }
        self.views.remove(&oid);
        self.typed.remove(&oid);
        self.with_options.remove(&oid);
        match relation {
            Relation::Table(table) => {
                for constraint in constraints_of(&table) {
                    self.constrained.remove(&constraint);
                }
                self.unlink_partition(&table);
                crate::inheritance::unlink(self, &table);
                let primary = match &table.key {
                    TableKey::Primary { oid, .. } => Some(*oid),
                    TableKey::RowId => None,
                };
                for index in table.indexes.iter().map(|index| index.oid).chain(primary) {
                    self.remove(index);
                }
                for sequence in sequences_in_defaults(&table) {
                    self.used_by_defaults.entry(sequence).retain(|user| *user != table.oid);
                }
            }
            Relation::Sequence(sequence) => {
                if let Some((table, _)) = sequence.owned_by {
                    self.owned.entry(table).retain(|(_, own)| *own != oid);
                }
            }
            _ => {}
        }
    }

    /// Adds or replaces a table, and updates `referenced_by` in the tables that it references.
    pub fn put_table(&mut self, mut table: Table) {
        let before = self.table(table.oid).cloned();
        let references =
            |table: &Table| -> Vec<(Oid, Oid)> { table.foreign_keys.iter().map(|key| (key.target, key.oid)).collect() };
        let old = before.as_deref().map(references).unwrap_or_default();
        let new = references(&table);
        // Take `referenced_by` from the catalog, because the caller's copy may be stale.
        table.referenced_by = before.map(|before| before.referenced_by.clone()).unwrap_or_default();
        let oid = table.oid;
        self.remove(oid);
        self.add(Relation::Table(Arc::new(table)));
        for (target, key) in old.iter().filter(|key| !new.contains(key)) {
            self.change_references(*target, |list| list.retain(|known| *known != (oid, *key)));
        }
        for (target, key) in new.iter().filter(|key| !old.contains(key)) {
            self.change_references(*target, |list| list.push((oid, *key)));
        }
    }

    /// Removes a table that no other table references any more.
    pub(crate) fn remove_table(&mut self, table: &Table) {
        self.remove(table.oid);
        self.before_rebalancing.remove(&table.oid);
        for key in &table.foreign_keys {
            self.change_references(key.target, |list| list.retain(|known| *known != (table.oid, key.oid)));
        }
    }

    pub(crate) fn change_references(&mut self, target: Oid, change: impl FnOnce(&mut Vec<(Oid, Oid)>)) {
        let Some(table) = self.table(target) else { return };
        let mut table = (**table).clone();
        change(&mut table.referenced_by);
        table.referenced_by.sort_unstable();
        table.referenced_by.dedup();
        self.add(Relation::Table(Arc::new(table)));
    }

    /// Computes `referenced_by` for all tables after they have been loaded.
    pub(crate) fn link_references(&mut self) {
        let keys = |table: &Arc<Table>| {
            table.foreign_keys.iter().map(|key| (key.target, (table.oid, key.oid))).collect::<Vec<_>>()
        };
        let mut references: Vec<(Oid, (Oid, Oid))> = self.tables().flat_map(keys).collect();
        references.sort_unstable();
        for of_one in references.chunk_by(|a, b| a.0 == b.0) {
            self.change_references(of_one[0].0, |list| list.extend(of_one.iter().map(|(_, reference)| *reference)));
        }
    }

    fn name(&mut self, schema: Oid, name: Arc<str>, oid: Oid) {
        self.names.entry(schema).insert(name, oid);
    }

    /// Returns all tables, in no particular order.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.relations().filter_map(|relation| match relation {
            Relation::Table(table) => Some(table),
            _ => None,
        })
    }

    /// Returns whether a remote replica set stores rows or replicas of any table.
    pub fn has_rows_on(&self, cluster: &str) -> bool {
        let is_it = |name: &Arc<str>| **name == *cluster;
        self.tables().any(|table| table.clusters.iter().chain(&table.copies).any(is_it))
    }

    /// Returns the tables whose columns, defaults or checks may use a user-defined type, oldest first.
    pub fn tables_with_types(&self) -> Vec<&Arc<Table>> {
        let mut tables: Vec<&Arc<Table>> = self.typed.values().filter_map(|oid| self.table(*oid)).collect();
        tables.sort_by_key(|table| table.oid);
        tables
    }

    /// Returns the first relation of this name on a search path.
    pub fn resolve<'a>(&'a self, path: &[Oid], name: &str) -> Option<&'a Relation> {
        path.iter().find_map(|schema| self.relation(*schema, name))
    }

    /// Returns all listed relations, in no particular order.
    pub fn relations(&self) -> impl Iterator<Item = &Relation> {
        let all = self.listed.objects().is_none().then(|| self.relations.values());
        let some = self.listed.objects().into_iter().flatten();
        all.into_iter().flatten().chain(some.filter_map(|oid| self.relations.get(oid)))
    }

    /// Returns all relations, including those that [`Self::only`] has excluded.
    pub(crate) fn every_relation(&self) -> impl Iterator<Item = &Relation> {
        self.relations.values()
    }

    /// Returns a copy that lists only these objects, for system queries that are restricted to them.
    #[must_use]
    pub fn only(&self, mut relations: Vec<Oid>) -> Self {
        relations.sort_unstable();
        Self { listed: ListedObjects(Some(relations.into())), ..read_only_copy(self) }
    }

    /// Assigns a version that no other catalog in this process has had. Incrementing would be wrong: an aborted change
    /// may have used the next version, and plans bound to it would appear valid.
    pub fn renew_version(&mut self) {
        static NEXT: AtomicU64 = AtomicU64::new(2);
        let own = (1 << VERSIONS_BITS) - 1;
        self.version = self.version & !own | NEXT.fetch_add(1, Ordering::Relaxed) & own;
    }

    /// Returns the relations of this name in all schemas.
    pub fn named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Oid> + 'a {
        let found = self.schemas().filter_map(|schema| self.relation(schema.oid, name));
        found.map(|relation| relation.identity().2)
    }

    /// Returns the relations of one schema except indexes, in no particular order.
    pub fn relations_of(&self, schema: Oid) -> impl Iterator<Item = &Relation> {
        let names = self.names.get(&schema);
        let oids = names.into_iter().flat_map(|names| names.values());
        let relations = oids.filter_map(|oid| self.relations.get(oid));
        relations.filter(|relation| !matches!(relation, Relation::Index(..) | Relation::PrimaryKey(_)))
    }
}

pub(crate) fn relation_oids(catalog: &Catalog) -> impl Iterator<Item = Oid> {
    catalog.relations.keys().copied()
}

pub(crate) fn relation_count(catalog: &Catalog) -> usize {
    catalog.relations.len()
}

/// Returns the table that has a key, a check or a foreign key with this OID.
pub(crate) fn table_of_constraint(catalog: &Catalog, constraint: Oid) -> Option<&Arc<Table>> {
    catalog.table(*catalog.constrained.get(&constraint)?)
}

/// Returns the tables that have storage parameters, without visiting the others.
pub(crate) fn tables_with_options(catalog: &Catalog) -> impl Iterator<Item = &Arc<Table>> {
    catalog.with_options.values().filter_map(|oid| catalog.table(*oid))
}

fn constraints_of(table: &Table) -> impl Iterator<Item = Oid> {
    let primary = match &table.key {
        TableKey::Primary { oid, .. } => Some(crate::system::primary_constraint(*oid)),
        TableKey::RowId => None,
    };
    let keys = table.indexes.iter().filter_map(|index| index.constraint).chain(primary);
    keys.chain(table.checks.iter().map(|check| check.oid)).chain(table.foreign_keys.iter().map(|key| key.oid))
}

/// Returns the sequences that a table's defaults name, as in `nextval('16385'::regclass)`.
fn sequences_in_defaults(table: &Table) -> Vec<Oid> {
    let mut found = Vec::new();
    for text in table.columns.iter().filter_map(|column| column.default.as_deref()) {
        for (end, _) in text.match_indices("'::regclass") {
            let start = text[..end].rfind('\'').map_or(end, |quote| quote + 1);
            found.extend(text[start..end].parse().ok().map(Oid));
        }
    }
    found
}
