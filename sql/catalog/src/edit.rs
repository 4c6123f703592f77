//! Transactional catalog changes. Each change writes catalog rows in the transaction, and applies the same change to a
//! private copy of the catalog.

use std::sync::Arc;

use cairn_base::{EngineCode, SpaceId, Timestamp};
use cairn_sql_types::TypeId;
use cairn_sql_types::user::UserType;
use cairn_txn::{KeyRange, Lock, LockMode, Shard, SpaceOptions, TableLockMode, Txn, Wait};

use crate::acl::Kind as AclKind;
use crate::changes::{CurrentEdit, Impact, RowId, Uncommitted};
use crate::comment::class;
use crate::counters;
use crate::error::CatalogError;
use crate::extension::{Extension, StoredExtension};
use crate::functions::OWNER;
use crate::object_locks::{self, WrittenRow};
use crate::partition::locks::{is_used_by_shards, list_key};
use crate::schema::{Oid, Relation, Schema, Sequence, Table, View};
use crate::snapshot::Catalog;
use crate::spaces::{COUNTERS, DDL_LOCK_KEY, FIRST_USER_SPACE, Kind, OBJECTS, engine_options, object_key};
use crate::stored::{self, StoredSchema, StoredSequence, StoredTable, StoredView};
use crate::stored_types::StoredType;
use crate::temporary;

/// A catalog change in progress. Dropping it discards the private copy. The rows commit or abort with the transaction.
pub struct Edit<'a> {
    /// The shard that runs the transaction.
    pub shard: &'a mut Shard,
    /// The transaction that the change belongs to.
    pub txn: &'a mut Txn,
    /// The private copy, which includes the changes so far.
    pub catalog: Catalog,
    /// New objects are temporary, so the transaction need not hold [`lock`].
    pub temporary: bool,
    /// The role that owns new objects.
    pub creator: Oid,
}

/// Takes the catalog lock, and excludes all other DDL. On `Lock::Queued`, the caller must wait and call again.
pub fn lock(shard: &mut Shard, txn: &mut Txn) -> Result<Lock, CatalogError> {
    Ok(shard.lock(txn, COUNTERS, DDL_LOCK_KEY, LockMode::Update, Wait::Wait)?)
}

pub(crate) fn counter_of(engine: EngineCode) -> Vec<u8> {
    [b"space.".as_slice(), &[engine.0]].concat()
}

/// Allocates a space number non-transactionally, because a bulk load can store rows in the space before the transaction
/// commits.
pub(crate) fn number_space(shard: &mut Shard, txn: &mut Txn, engine: EngineCode) -> Result<SpaceId, CatalogError> {
    let number = counters::take(shard, txn, &counter_of(engine), i64::from(FIRST_USER_SPACE))?;
    let number = u32::try_from(number).ok().filter(|number| *number <= SpaceId::NUMBER_MAX);
    Ok(SpaceId::new(engine, number.ok_or(CatalogError::Exhausted("spaces"))?))
}

/// Creates new spaces for a table and moves the transaction's writes to that table into them. They stay private until
/// [`Edit::move_table`] installs them. Returns `None` if the writes cannot move, for example because the transaction
/// has savepoints.
pub fn fresh_spaces(shard: &mut Shard, txn: &mut Txn, table: &Table) -> Result<Option<Moved>, CatalogError> {
    // Earlier versions allocated space numbers transactionally, and may have left a prepared transaction that writes
    // the counter.
    if txn.has_savepoints() || shard.may_write_key(COUNTERS, &counter_of(table.space.engine())) {
        return Ok(None);
    }
    let moved = new_spaces(shard, txn, table, table.space.engine())?;
    shard.rename_spaces(txn, &moved.spaces);
    Ok(Some(moved))
}

/// Creates an empty space in `engine` for each space of a table.
pub fn new_spaces(shard: &mut Shard, txn: &mut Txn, table: &Table, engine: EngineCode) -> Result<Moved, CatalogError> {
    let options = engine_options(&table.engine, &table.options);
    let mut spaces = Vec::new();
    for old in table.spaces() {
        let new = number_space(shard, txn, engine)?;
        shard.create_space(txn, new, options.clone())?;
        spaces.push((old, new));
    }
    Ok(Moved { table: table.oid, spaces })
}

/// The mapping from a table's old spaces to its new ones.
#[derive(Clone, Debug)]
pub struct Moved {
    /// The table.
    pub table: Oid,
    /// The old and new space of the table and of each index.
    pub spaces: Vec<(SpaceId, SpaceId)>,
}

impl Moved {
    /// Returns the space that replaces `old`.
    #[must_use]
    pub fn new_space(&self, old: SpaceId) -> SpaceId {
        self.spaces.iter().find(|(from, _)| *from == old).map_or(old, |(_, to)| *to)
    }

    /// Returns the table with its new spaces.
    #[must_use]
    pub fn apply(&self, table: &Table) -> Table {
        let mut table = table.clone();
        table.space = self.new_space(table.space);
        for index in &mut table.indexes {
            let space = self.new_space(index.space);
            Arc::make_mut(index).space = space;
        }
        table.set_value_space(table.value_space().map(|space| self.new_space(space)));
        table
    }
}

impl<'a> Edit<'a> {
    /// Begins a change on a copy of `base`. The transaction holds or shares [`lock`].
    pub fn new(shard: &'a mut Shard, txn: &'a mut Txn, base: &Catalog) -> Self {
        let mut catalog = base.clone();
        Uncommitted::of(&mut catalog).edit = CurrentEdit::default();
        catalog.renew_version();
        Self { shard, txn, catalog, temporary: false, creator: OWNER }
    }

    /// Allocates an OID.
    pub fn new_oid(&mut self) -> Result<Oid, CatalogError> {
        if self.temporary {
            return temporary::new_oid(self.shard);
        }
        let first = i64::from(Oid::FIRST_USER.0);
        // After an upgrade of the catalog lock, the counter is newer than the transaction's snapshot.
        let may_have_upgraded = object_locks::holds_database_lock(self.shard, self.txn, self.catalog.home.database)
            && self.txn.written(COUNTERS, KeyRange::ALL).all(|(key, _)| key != b"oid");
        let oid = match may_have_upgraded || object_locks::shares_catalog_lock(self.shard, self.txn) {
            true => counters::take(self.shard, self.txn, b"oid", first)?,
            false => self.count(b"oid", first)?,
        };
        u32::try_from(oid).map(Oid).map_err(|_| CatalogError::Exhausted("objects"))
    }

    /// Creates a space in an engine.
    pub fn new_space(&mut self, engine: EngineCode, options: &SpaceOptions) -> Result<SpaceId, CatalogError> {
        if self.temporary {
            let space = temporary::new_space(self.shard, engine)?;
            self.shard.create_space(self.txn, space, options.clone())?;
            return Ok(space);
        }
        let space = number_space(self.shard, self.txn, engine)?;
        self.shard.create_space(self.txn, space, options.clone())?;
        Ok(space)
    }

    /// Drops a space and everything in it, once it has left the [history](crate::history).
    pub fn drop_space(&mut self, space: SpaceId) -> Result<(), CatalogError> {
        Ok(crate::history::drop_or_retire(self.shard, self.txn, space)?)
    }

    /// Installs a table's [new spaces](fresh_spaces) and drops the old ones. The transaction must have held the table's
    /// lock since it created them.
    pub fn move_table(&mut self, moved: &Moved) -> Result<(), CatalogError> {
        let Some(table) = self.catalog.table(moved.table) else {
            return Err(CatalogError::Corrupt("a locked table no longer exists".to_owned()));
        };
        let mut changed = moved.apply(table);
        moved.spaces.iter().try_for_each(|(old, _)| self.drop_space(*old))?;
        self.mark_rewritten(&mut changed);
        self.put_definition(changed).map(drop)
    }

    pub(crate) fn store_table(&mut self, table: &Table) -> Result<(), CatalogError> {
        match table.is_temporary() {
            true => self.put(Kind::Temporary, table.oid, &temporary::spaces_row(table)),
            false => {
                let shared = self.catalog.placements.iter().find(|own| own.is_of(table)).map(|own| own.number);
                self.put(
                    Kind::Table,
                    table.oid,
                    &stored::to_bytes(&StoredTable::of(table)?.refer_to_placement(shared))?,
                )
            }
        }
    }

    /// Declares that statements lock the partitions that they reach, so that changing one need not lock its ancestors.
    /// With shards, this holds only for the tables that [no shard uses](is_used_by_shards).
    #[doc(hidden)]
    pub fn spare_ancestors(&mut self, has_shards: bool) {
        let edit = &mut Uncommitted::of(&mut self.catalog).edit;
        (edit.spares_ancestors, edit.has_shards) = (true, has_shards);
    }

    /// Writes the catalog rows of a partition's ancestors again, for statements that lock only those. They then wait
    /// for the change, and detect it if their snapshot is older. After [`Self::spare_ancestors`], this affects only a
    /// parent that gains or loses the partition.
    fn touch_ancestors(&mut self, table: &Table, changes_parent: bool) -> Result<(), CatalogError> {
        let mut ancestors: Vec<Arc<Table>> = self.catalog.ancestors(table).cloned().collect();
        let CurrentEdit { spares_ancestors, has_shards, .. } = Uncommitted::of(&mut self.catalog).edit;
        let is_shared = |own: &Table| has_shards && is_used_by_shards(&self.catalog, own);
        if spares_ancestors && !is_shared(table) && !ancestors.iter().any(|own| is_shared(own)) {
            ancestors.truncate(usize::from(changes_parent));
            if let Some(parent) = ancestors.first().filter(|parent| self.is_compatible(parent.oid)) {
                self.shard.delete_covered(self.txn, COUNTERS, &list_key(&self.catalog, parent.oid))?;
                Uncommitted::of(&mut self.catalog).attached.push(table.oid);
            }
        }
        ancestors.iter().rev().try_for_each(|ancestor| self.store_table(ancestor))
    }

    /// Adds or replaces a table. For a partition, this may also lock its ancestors.
    pub fn put_table(&mut self, table: Table) -> Result<Arc<Table>, CatalogError> {
        crate::filenode::record_rewrites(self, &table)?;
        self.put_definition(table)
    }

    /// Replaces a materialized view whose query has only got new names, if possible without excluding its readers.
    #[doc(hidden)]
    pub fn put_query_text(&mut self, table: Table) -> Result<Arc<Table>, CatalogError> {
        let is_narrow = Uncommitted::of(&mut self.catalog).edit.spares_ancestors;
        if !is_narrow || table.is_temporary() || is_used_by_shards(&self.catalog, &table) {
            return self.put_table(table);
        }
        let (tag, mode) = (crate::partition::locks::tag(&self.catalog, table.oid), TableLockMode::ShareUpdateExclusive);
        if let Lock::Queued(ticket) = tag.lock(self.shard, self.txn, mode, Wait::Wait)? {
            return Err(CatalogError::Queued(ticket));
        }
        Uncommitted::of(&mut self.catalog).edit.compatible.push(table.oid);
        let stored = self.put_table(table);
        Uncommitted::of(&mut self.catalog).edit.compatible.pop();
        stored
    }

    fn put_definition(&mut self, table: Table) -> Result<Arc<Table>, CatalogError> {
        debug_assert!(
            self.catalog.table(table.oid).is_none_or(|old| table.keeps_values_of(old)),
            "rows that stay in their space keep their long values"
        );
        let had_parent = self.catalog.table(table.oid).is_some_and(|old| old.partition_of().is_some());
        self.touch_ancestors(&table, !had_parent)?;
        self.store_table(&table)?;
        let oid = table.oid;
        match self.catalog.table(oid).cloned() {
            Some(before) => self.delete_metadata_of_dropped_parts(&before, Some(&table))?,
            None => self.record_owner(AclKind::Relation, table.schema, oid)?,
        }
        self.catalog.put_table(table);
        Ok(self.catalog.table(oid).cloned().expect("the table was added above"))
    }

    /// Adds or replaces a sequence's definition.
    pub fn put_sequence(&mut self, sequence: Sequence) -> Result<Arc<Sequence>, CatalogError> {
        if !sequence.schema.is_temporary_schema() {
            let row = stored::to_bytes(&StoredSequence::from(&sequence))?;
            self.put(Kind::Sequence, sequence.oid, &row)?;
        }
        if self.catalog.relation_by_oid(sequence.oid).is_none() {
            // The sequence of a column belongs to the table's owner, whichever role adds the column.
            let table = sequence.owned_by.and_then(|(table, _)| self.catalog.table(table));
            let owner = table.map_or(self.creator, |table| self.catalog.owner(class::RELATION, table.oid));
            let creator = std::mem::replace(&mut self.creator, owner);
            let owned = self.record_owner(AclKind::Sequence, sequence.schema, sequence.oid);
            self.creator = creator;
            owned?;
        }
        let sequence = Arc::new(sequence);
        self.catalog.remove(sequence.oid);
        self.catalog.add(Relation::Sequence(sequence.clone()));
        Ok(sequence)
    }

    /// Adds or replaces a view.
    pub fn put_view(&mut self, view: View) -> Result<Arc<View>, CatalogError> {
        if !view.schema.is_temporary_schema() {
            let row = stored::to_bytes(&StoredView::from(&view))?;
            self.put(Kind::View, view.oid, &row)?;
        }
        if self.catalog.relation_by_oid(view.oid).is_none() {
            self.record_owner(AclKind::Relation, view.schema, view.oid)?;
        }
        self.delete_metadata_of_view_triggers(view.oid, &view.triggers)?;
        let view = Arc::new(view);
        self.catalog.remove(view.oid);
        self.catalog.add(Relation::View(view.clone()));
        Ok(view)
    }

    /// Adds an extension.
    pub fn put_extension(&mut self, extension: Extension) -> Result<(), CatalogError> {
        let row = stored::to_bytes(&StoredExtension::from(&extension))?;
        self.put(Kind::Extension, extension.oid, &row)?;
        if self.catalog.extensions().all(|known| known.oid != extension.oid) {
            self.record_plain_owner(class::EXTENSION, extension.oid)?;
        }
        self.catalog.remove_extension(extension.oid);
        self.catalog.add_extension(extension);
        Ok(())
    }

    /// Removes an extension.
    pub fn remove_extension(&mut self, oid: Oid) -> Result<(), CatalogError> {
        self.delete(Kind::Extension, oid)?;
        self.delete_object_metadata(class::EXTENSION, oid)?;
        self.catalog.remove_extension(oid);
        Ok(())
    }

    /// Adds or replaces a user-defined type.
    pub fn put_type(&mut self, ty: UserType) -> Result<Arc<UserType>, CatalogError> {
        let object = ty.id.object().map(Oid).ok_or(CatalogError::Exhausted("types"))?;
        let row = stored::to_bytes(&StoredType::from(&ty))?;
        self.put(Kind::Type, object, &row)?;
        match self.catalog.user_type(ty.id) {
            Some(before) => self.move_attribute_comments(object, &before, &ty)?,
            None => self.record_owner(AclKind::Type, Oid(ty.schema), Oid(ty.id.0))?,
        }
        let ty = Arc::new(ty);
        self.catalog.add_type(ty.clone());
        Ok(ty)
    }

    /// Removes a user-defined type. The caller has checked that nothing uses it.
    pub fn remove_type(&mut self, ty: TypeId) -> Result<(), CatalogError> {
        let Some(object) = ty.object().map(Oid) else { return Ok(()) };
        self.delete(Kind::Type, object)?;
        self.delete_object_metadata(class::TYPE, Oid(ty.0))?;
        self.delete_object_metadata(class::RELATION, object)?;
        let known = self.catalog.user_type(ty);
        for check in known.iter().filter_map(|known| known.domain()).flat_map(|domain| &domain.checks) {
            self.delete_object_metadata(class::CONSTRAINT, Oid(check.oid))?;
        }
        self.catalog.remove_type(object);
        ty.multirange().map_or(Ok(()), |multirange| self.remove_type(multirange))
    }

    /// Adds or replaces a schema.
    pub fn put_schema(&mut self, schema: Schema) -> Result<(), CatalogError> {
        let row = stored::to_bytes(&StoredSchema::from(&schema))?;
        self.put(Kind::Schema, schema.oid, &row)?;
        if self.catalog.schema_by_oid(schema.oid).is_none() {
            self.record_owner(AclKind::Schema, Oid(0), schema.oid)?;
        }
        self.catalog.add_schema(schema);
        Ok(())
    }

    /// Removes a schema. The caller has checked that it is empty.
    pub fn remove_schema(&mut self, oid: Oid) -> Result<(), CatalogError> {
        self.delete(Kind::Schema, oid)?;
        self.delete_object_metadata(class::SCHEMA, oid)?;
        let inside = |own: &&crate::acl::ObjectAcl| own.on_new.is_some_and(|on_new| on_new.schema == oid.0);
        for own in self.catalog.granted_by_default().filter(inside).cloned().collect::<Vec<_>>() {
            self.forget_defaults(&own)?;
        }
        self.catalog.remove_schema(oid);
        Ok(())
    }

    /// Removes a table with its indexes and spaces, a sequence or a view. The caller must remove owned sequences, and
    /// must remove sequence positions after the commit.
    pub fn remove(&mut self, oid: Oid) -> Result<(), CatalogError> {
        self.delete_metadata_of_view_triggers(oid, &[])?;
        match self.catalog.table(oid).cloned() {
            Some(table) => self.delete_metadata_of_dropped_parts(&table, None)?,
            None => self.delete_object_metadata(class::RELATION, oid)?,
        }
        match self.catalog.relation_by_oid(oid).cloned() {
            Some(Relation::Table(table)) => {
                self.touch_ancestors(&table, true)?;
                self.delete(if table.is_temporary() { Kind::Temporary } else { Kind::Table }, oid)?;
                for space in table.spaces() {
                    self.drop_space(space)?;
                }
                self.catalog.remove_table(&table);
                return Ok(());
            }
            Some(relation) if relation.identity().0.is_temporary_schema() => {}
            Some(Relation::Sequence(_)) => self.delete(Kind::Sequence, oid)?,
            Some(Relation::View(_)) => self.delete(Kind::View, oid)?,
            Some(Relation::Index(..) | Relation::PrimaryKey(_) | Relation::System(_)) | None => {}
        }
        self.catalog.remove(oid);
        Ok(())
    }

    /// Marks a table as rewritten, so that older snapshots must not read it. [`Catalog::stamp_rewrites`] sets the
    /// timestamp when the catalog is published.
    pub fn mark_rewritten(&mut self, table: &mut Table) {
        self.catalog.before_rebalancing.remove(&table.oid);
        table.rewritten_at = Timestamp::MAX;
    }

    /// Marks a table as rewritten by the rebalancer. An older snapshot can still read its rows at their old placement.
    pub fn mark_rebalanced(&mut self, table: &mut Table) {
        let before = self.catalog.rewritten_by_ddl_at(table);
        self.catalog.before_rebalancing.insert(table.oid, before);
        table.rewritten_at = Timestamp::MAX;
    }

    /// Returns the changed copy.
    pub fn into_catalog(self) -> Catalog {
        self.catalog
    }

    pub(crate) fn put(&mut self, kind: Kind, oid: Oid, row: &[u8]) -> Result<(), CatalogError> {
        self.write_row(self.space_of(kind), &object_key(kind, oid), Some(row))
    }

    pub(crate) fn delete(&mut self, kind: Kind, oid: Oid) -> Result<(), CatalogError> {
        self.write_row(self.space_of(kind), &object_key(kind, oid), None)
    }

    /// Writes or deletes a catalog row. The lock of a table's row is its ACCESS EXCLUSIVE lock.
    pub(crate) fn write_row(&mut self, space: SpaceId, key: &[u8], row: Option<&[u8]>) -> Result<(), CatalogError> {
        let id = RowId::parse(key).filter(|id| id.kind != Kind::Temporary);
        let current = &Uncommitted::of(&mut self.catalog).edit;
        let impact = match id.filter(|id| row.is_some() && id.kind == Kind::Table) {
            Some(id) if current.additive.contains(&id.oid) => Impact::Additive,
            Some(id) if current.compatible.contains(&id.oid) => Impact::Compatible,
            Some(id) if current.harmless.contains(&id.oid) => Impact::Harmless,
            _ => Impact::Exclusive,
        };
        if impact >= Impact::Harmless {
            self.lock_row(space, key)?;
        }
        match row {
            Some(row) => self.shard.put_covered(self.txn, space, key, row)?,
            None => self.shard.delete(self.txn, space, key)?,
        }
        if let Some(id) = id {
            let references = row.map(object_locks::references).unwrap_or_default();
            Uncommitted::of(&mut self.catalog).record(key, WrittenRow { id, impact, references });
        }
        Ok(())
    }

    /// Declares that the changes of these tables are [compatible](crate::changes), and that some of them are additive.
    /// The caller has locked the tables.
    #[doc(hidden)]
    pub fn set_compatible(&mut self, tables: &[Oid], additive: &[Oid]) {
        let current = &mut Uncommitted::of(&mut self.catalog).edit;
        (current.compatible, current.additive) = (tables.to_vec(), additive.to_vec());
    }

    /// Declares that the rows of older snapshots satisfy the definition that this edit gives a table and its
    /// partitions, unless it rewrites them.
    #[doc(hidden)]
    pub fn admit_old_rows(&mut self, table: &Table) {
        let tree = self.catalog.ancestors(table).chain(self.catalog.descendants(table));
        let tables = Vec::from_iter(tree.map(|own| own.oid).chain([table.oid]));
        Uncommitted::of(&mut self.catalog).edit.harmless.extend(tables);
    }

    /// Returns whether [`Self::set_compatible`] has named a table.
    #[doc(hidden)]
    pub fn is_compatible(&self, table: Oid) -> bool {
        self.catalog.uncommitted.as_ref().is_some_and(|own| own.edit.compatible.contains(&table))
    }

    /// Returns the space for rows of this kind. The cleanup records of all databases' temporary objects share one
    /// space.
    fn space_of(&self, kind: Kind) -> SpaceId {
        if kind == Kind::Temporary { OBJECTS } else { self.catalog.home.objects }
    }

    /// Allocates the next number of a counter in the transaction, which holds the catalog lock exclusively.
    fn count(&mut self, name: &[u8], first: i64) -> Result<i64, CatalogError> {
        self.lock_row(COUNTERS, name)?;
        let mut row = Vec::new();
        let next = match self.shard.get(self.txn, COUNTERS, name, &mut row)? {
            true => i64::from_be_bytes(
                row.as_slice().try_into().map_err(|_| CatalogError::Corrupt("invalid counter value".to_owned()))?,
            ),
            false => first,
        };
        self.shard.put(self.txn, COUNTERS, name, &(next + 1).to_be_bytes())?;
        Ok(next)
    }

    /// Locks a catalog row. After a wait, the statement restarts.
    pub(crate) fn lock_row(&mut self, space: SpaceId, key: &[u8]) -> Result<(), CatalogError> {
        match self.shard.lock(self.txn, space, key, LockMode::Update, Wait::Wait)? {
            Lock::Granted | Lock::Skipped => Ok(()),
            Lock::Queued(ticket) => Err(CatalogError::Queued(ticket)),
        }
    }
}
