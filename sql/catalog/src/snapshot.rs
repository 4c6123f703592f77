//! The catalog as one statement sees it: an immutable value, shared by `Arc`, replaced as a whole when DDL commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cairn_base::Timestamp;

use crate::collation::Collation;
use crate::comment::Comments;
use crate::extension::Extension;
use crate::rights::AllRights;
use crate::routine::Routines;
use crate::schema::{Oid, Relation, Schema, Sequence, Table, TableKey, TableKind, View};
use crate::shared::Home;
use crate::shared_map::SharedMap;
use crate::temporary::VERSIONS_BITS;

/// Everything that names can mean, at one moment. Copies share all that they have in common, so a transaction with DDL
/// works on its own copy.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// Rises with every committed change; cached plans are tied to it.
    pub version: u64,
    /// Whose it is.
    pub home: Home,
    schemas: SharedMap<Oid, Arc<Schema>>,
    schema_names: SharedMap<Arc<str>, Oid>,
    relations: SharedMap<Oid, Relation>,
    /// For each schema the names of its relations.
    names: SharedMap<Oid, SharedMap<Arc<str>, Oid>>,
    /// For each table the sequences that belong to its columns: (column, sequence).
    owned: SharedMap<Oid, Vec<(usize, Oid)>>,
    /// For each sequence the tables whose defaults name it.
    used_by_defaults: SharedMap<Oid, Vec<Oid>>,
    /// Tables that have to do with users' types: most have not, and whoever changes a type looks at no others.
    typed: SharedMap<Oid, Oid>,
    /// Stored queries: views, and those of materialized views.
    views: SharedMap<Oid, Arc<View>>,
    /// Tables marked by [`crate::Edit::mark_rewritten`] whose time is not known yet.
    rewritten: Vec<Oid>,
    /// For tables that were last rewritten by the rebalancer: their `rewritten_at` before it began.
    pub(crate) before_rebalancing: SharedMap<Oid, Timestamp>,
    pub(crate) extensions: Vec<Arc<Extension>>,
    /// Those that users have made.
    pub(crate) own_collations: Vec<Arc<Collation>>,
    pub(crate) types: Arc<crate::user_types::UserTypes>,
    pub(crate) comments: Comments,
    pub(crate) rights: AllRights,
    pub(crate) routines: Routines,
    /// Only these are listed; everything can be looked up.
    listed: Option<Arc<[Oid]>>,
}

impl Catalog {
    /// The schema of this name.
    pub fn schema(&self, name: &str) -> Option<&Arc<Schema>> {
        self.schema_names.get(name).and_then(|oid| self.schemas.get(oid))
    }

    /// The schema with this OID.
    pub fn schema_by_oid(&self, oid: Oid) -> Option<&Arc<Schema>> {
        self.schemas.get(&oid)
    }

    /// All schemas, in no order.
    pub fn schemas(&self) -> impl Iterator<Item = &Arc<Schema>> {
        self.schemas.values()
    }

    /// All extensions that were created.
    pub fn extensions(&self) -> impl Iterator<Item = &Arc<Extension>> {
        self.extensions.iter()
    }

    /// The relation of this name in this schema.
    pub fn relation(&self, schema: Oid, name: &str) -> Option<&Relation> {
        self.names.get(&schema)?.get(name).and_then(|oid| self.relations.get(oid))
    }

    /// The relation with this OID (table, view, sequence, index, system relation).
    pub fn relation_by_oid(&self, oid: Oid) -> Option<&Relation> {
        self.relations.get(&oid)
    }

    /// The table with this OID.
    pub fn table(&self, oid: Oid) -> Option<&Arc<Table>> {
        match self.relations.get(&oid) {
            Some(Relation::Table(table)) => Some(table),
            _ => None,
        }
    }

    /// The sequence with this OID.
    pub fn sequence(&self, oid: Oid) -> Option<&Arc<Sequence>> {
        match self.relations.get(&oid) {
            Some(Relation::Sequence(sequence)) => Some(sequence),
            _ => None,
        }
    }

    /// The view with this OID.
    pub fn view(&self, oid: Oid) -> Option<&Arc<View>> {
        match self.relations.get(&oid) {
            Some(Relation::View(view)) => Some(view),
            _ => None,
        }
    }

    /// Every stored query, in no order: of views and of materialized views.
    pub fn stored_queries(&self) -> impl Iterator<Item = &Arc<View>> {
        self.views.values()
    }

    /// Sequences that belong to a table's columns: (column, sequence).
    pub fn owned_sequences(&self, table: Oid) -> &[(usize, Oid)] {
        self.owned.get(&table).map_or(&[], Vec::as_slice)
    }

    /// Tables with a default that names this sequence.
    pub fn tables_using(&self, sequence: Oid) -> &[Oid] {
        self.used_by_defaults.get(&sequence).map_or(&[], Vec::as_slice)
    }

    /// An empty database: the system schemas and their relations.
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

    /// The same catalog with one more schema, for tests and tools that have no shard: nothing is stored.
    #[must_use]
    pub fn with_schema(mut self, schema: Schema) -> Self {
        self.add_schema(schema);
        self
    }

    /// The same catalog with one relation added or replaced, for tests and tools that have no shard: nothing is stored.
    #[must_use]
    pub fn with_relation(mut self, relation: Relation) -> Self {
        self.add(relation);
        self
    }

    /// The same catalog with one user's type added or replaced, for tests and tools that have no shard: nothing is stored.
    #[must_use]
    pub fn with_type(mut self, ty: cairn_sql_types::user::UserType) -> Self {
        self.add_type(Arc::new(ty));
        self
    }

    /// Gives every table marked by [`crate::Edit::mark_rewritten`] its time. Called once, when the change commits at `at`.
    pub fn stamp_rewrites(&mut self, at: Timestamp) {
        for oid in std::mem::take(&mut self.rewritten) {
            if let Some(table) = self.table(oid).filter(|table| table.rewritten_at == Timestamp::MAX) {
                let stamped = Table { rewritten_at: at, ..(**table).clone() };
                self.add(Relation::Table(Arc::new(stamped)));
            }
        }
    }

    /// Like [`Table::rewritten_at`], but not counting the rebalancer, which moves rows without changing them.
    pub fn rewritten_by_ddl_at(&self, table: &Table) -> Timestamp {
        self.before_rebalancing.get(&table.oid).copied().unwrap_or(table.rewritten_at)
    }

    pub(crate) fn add_schema(&mut self, schema: Schema) {
        self.remove_schema(schema.oid);
        self.schema_names.insert(schema.name.clone(), schema.oid);
        self.schemas.insert(schema.oid, Arc::new(schema));
    }

    pub(crate) fn remove_schema(&mut self, oid: Oid) {
        if let Some(schema) = self.schemas.remove(&oid) {
            self.schema_names.remove(&schema.name);
        }
    }

    /// Adds a relation that is new or has the names of the one before; a table brings its indexes and its primary key's
    /// index along.
    pub(crate) fn add(&mut self, relation: Relation) {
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
        for index in &table.indexes {
            self.name(table.schema, index.name.clone(), index.oid);
            self.relations.insert(index.oid, Relation::Index(table.clone(), index.clone()));
        }
        if let TableKey::Primary { oid, name, .. } = &table.key {
            self.name(table.schema, name.clone(), *oid);
            self.relations.insert(*oid, Relation::PrimaryKey(table.clone()));
        }
        if table.names_user_types() {
            self.typed.insert(table.oid, table.oid);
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

    /// Removes a relation; a table takes its indexes along.
    pub(crate) fn remove(&mut self, oid: Oid) {
        let Some(relation) = self.relations.remove(&oid) else { return };
        let (schema, name, _) = relation.identity();
        // Another relation may have taken the name since.
        if self.names.get(&schema).and_then(|names| names.get(&name)) == Some(&oid) {
            self.names.entry(schema).remove(&name);
        }
        self.views.remove(&oid);
        self.typed.remove(&oid);
        match relation {
            Relation::Table(table) => {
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

    /// Adds or replaces a table, and tells the tables that its foreign keys point at.
    pub fn put_table(&mut self, mut table: Table) {
        let before = self.table(table.oid).cloned();
        let references =
            |table: &Table| -> Vec<(Oid, Oid)> { table.foreign_keys.iter().map(|key| (key.target, key.oid)).collect() };
        let old = before.as_deref().map(references).unwrap_or_default();
        let new = references(&table);
        // What points here is known to the catalog alone: the caller's copy may be older.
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

    /// Removes a table that other tables do not refer to any more.
    pub(crate) fn remove_table(&mut self, table: &Table) {
        self.remove(table.oid);
        self.before_rebalancing.remove(&table.oid);
        for key in &table.foreign_keys {
            self.change_references(key.target, |list| list.retain(|known| *known != (table.oid, key.oid)));
        }
    }

    fn change_references(&mut self, target: Oid, change: impl FnOnce(&mut Vec<(Oid, Oid)>)) {
        let Some(table) = self.table(target) else { return };
        let mut table = (**table).clone();
        change(&mut table.referenced_by);
        table.referenced_by.sort_unstable();
        table.referenced_by.dedup();
        self.add(Relation::Table(Arc::new(table)));
    }

    /// Tells every table which foreign keys point at it, once all are there.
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

    /// All tables, in no order.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.relations().filter_map(|relation| match relation {
            Relation::Table(table) => Some(table),
            _ => None,
        })
    }

    /// Does another cluster have rows of any table?
    pub fn has_rows_on(&self, cluster: &str) -> bool {
        let is_it = |name: &Arc<str>| **name == *cluster;
        self.tables().any(|table| table.clusters.iter().chain(&table.copies).any(is_it))
    }

    /// The tables with columns, defaults or checks that may name a user's type, oldest first.
    pub fn tables_with_types(&self) -> Vec<&Arc<Table>> {
        let mut tables: Vec<&Arc<Table>> = self.typed.values().filter_map(|oid| self.table(*oid)).collect();
        tables.sort_by_key(|table| table.oid);
        tables
    }

    /// The first relation of this name along a search path of schemas.
    pub fn resolve<'a>(&'a self, path: &[Oid], name: &str) -> Option<&'a Relation> {
        path.iter().find_map(|schema| self.relation(*schema, name))
    }

    /// All relations, in no order.
    pub fn relations(&self) -> impl Iterator<Item = &Relation> {
        let all = self.listed.is_none().then(|| self.relations.values());
        let some = self.listed.iter().flat_map(|listed| listed.iter());
        all.into_iter().flatten().chain(some.filter_map(|oid| self.relations.get(oid)))
    }

    /// All relations, also those that are not listed.
    pub(crate) fn every_relation(&self) -> impl Iterator<Item = &Relation> {
        self.relations.values()
    }

    /// The same catalog, of which only some relations are listed: for queries that are about no others.
    #[must_use]
    pub fn only(&self, relations: Vec<Oid>) -> Self {
        Self { listed: Some(relations.into()), ..self.clone() }
    }

    /// Gives it a version that no other catalog has had. The next number would not do: a change that was taken back may have had that,
    /// and a statement that was prepared meanwhile would count as fresh.
    pub fn renew_version(&mut self) {
        static NEXT: AtomicU64 = AtomicU64::new(2);
        let own = (1 << VERSIONS_BITS) - 1;
        self.version = self.version & !own | NEXT.fetch_add(1, Ordering::Relaxed) & own;
    }

    /// The relations of this name, in any schema.
    pub fn named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Oid> + 'a {
        let found = self.schemas().filter_map(|schema| self.relation(schema.oid, name));
        found.map(|relation| relation.identity().2)
    }

    /// The relations of one schema, in no order; without indexes.
    pub fn relations_of(&self, schema: Oid) -> impl Iterator<Item = &Relation> {
        let names = self.names.get(&schema);
        let oids = names.into_iter().flat_map(|names| names.values());
        let relations = oids.filter_map(|oid| self.relations.get(oid));
        relations.filter(|relation| !matches!(relation, Relation::Index(..) | Relation::PrimaryKey(_)))
    }
}

/// The sequences that a table's defaults name: `nextval('16385'::regclass)`.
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
