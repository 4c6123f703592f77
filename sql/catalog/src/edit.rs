//! Changing the catalog inside a transaction: rows through the transaction, and the same change on a private copy.

use std::sync::Arc;

use cairn_base::{EngineCode, SpaceId, Timestamp};
use cairn_sql_types::TypeId;
use cairn_sql_types::user::UserType;
use cairn_txn::{Lock, LockMode, Shard, SpaceOptions, Txn, Wait};

use crate::comment::class;
use crate::counters;
use crate::error::CatalogError;
use crate::extension::{Extension, StoredExtension};
use crate::functions::OWNER;
use crate::rights::Kind as Rights;
use crate::schema::{Oid, Relation, Schema, Sequence, Table, View};
use crate::snapshot::Catalog;
use crate::spaces::{COUNTERS, DDL_LOCK_KEY, FIRST_USER_SPACE, Kind, OBJECTS, engine_options, object_key};
use crate::stored::{self, StoredSchema, StoredSequence, StoredTable, StoredView};
use crate::stored_types::StoredType;
use crate::temporary;

/// A change of the catalog in progress. Dropping it forgets the private copy; the rows go with the transaction.
pub struct Edit<'a> {
    /// The core's transactions.
    pub shard: &'a mut Shard,
    /// The transaction that the change belongs to.
    pub txn: &'a mut Txn,
    /// The private copy: already changed.
    pub catalog: Catalog,
    /// New objects are temporary: the transaction need not hold [`lock`].
    pub temporary: bool,
    /// Whose new objects are.
    pub creator: Oid,
}

/// Takes the lock that lets one transaction at a time change the catalog. `Lock::Queued`: wait and ask again.
pub fn lock(shard: &mut Shard, txn: &mut Txn) -> Result<Lock, CatalogError> {
    Ok(shard.lock(txn, COUNTERS, DDL_LOCK_KEY, LockMode::Update, Wait::Wait)?)
}

fn counter_of(engine: EngineCode) -> Vec<u8> {
    [b"space.".as_slice(), &[engine.0]].concat()
}

/// A number for a space, taken for good: its rows may go ahead of the transaction.
fn number_space(shard: &mut Shard, txn: &mut Txn, engine: EngineCode) -> Result<SpaceId, CatalogError> {
    let number = counters::take(shard, txn, &counter_of(engine), i64::from(FIRST_USER_SPACE))?;
    let number = u32::try_from(number).ok().filter(|number| *number <= SpaceId::NUMBER_MAX);
    Ok(SpaceId::new(engine, number.ok_or(CatalogError::Exhausted("spaces"))?))
}

/// A copy of a table whose rows stand in new spaces, which nobody else knows until the transaction [says so](Edit::move_table). What the
/// transaction has written to the table is there already. `None`: it has savepoints, so its writes stay where they are.
pub fn fresh_spaces(shard: &mut Shard, txn: &mut Txn, table: &Table) -> Result<Option<Moved>, CatalogError> {
    // Earlier versions took numbers for good only when they committed, and may have left a prepared transaction.
    if txn.has_savepoints() || shard.may_write_key(COUNTERS, &counter_of(table.space.engine())) {
        return Ok(None);
    }
    let moved = new_spaces(shard, txn, table, table.space.engine())?;
    shard.rename_spaces(txn, &moved.spaces);
    Ok(Some(moved))
}

/// An empty space in the table's engine, which has this code, for each of those that it has.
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

/// Where a table's rows have gone: pairs of old and new spaces.
#[derive(Clone, Debug)]
pub struct Moved {
    /// The table.
    pub table: Oid,
    /// Its own, and those of its indexes.
    pub spaces: Vec<(SpaceId, SpaceId)>,
}

impl Moved {
    /// Where the rows of a space have gone.
    #[must_use]
    pub fn new_space(&self, old: SpaceId) -> SpaceId {
        self.spaces.iter().find(|(from, _)| *from == old).map_or(old, |(_, to)| *to)
    }

    /// The table with its new spaces.
    #[must_use]
    pub fn apply(&self, table: &Table) -> Table {
        let mut table = table.clone();
        table.space = self.new_space(table.space);
        for index in &mut table.indexes {
            let space = self.new_space(index.space);
            Arc::make_mut(index).space = space;
        }
        table
    }
}

impl<'a> Edit<'a> {
    /// Begins a change on a copy of `base`. The transaction holds [`lock`].
    pub fn new(shard: &'a mut Shard, txn: &'a mut Txn, base: &Catalog) -> Self {
        let mut catalog = base.clone();
        catalog.renew_version();
        Self { shard, txn, catalog, temporary: false, creator: OWNER }
    }

    /// A number that no object has had before.
    pub fn new_oid(&mut self) -> Result<Oid, CatalogError> {
        if self.temporary {
            return temporary::new_oid(self.shard);
        }
        let oid = self.count(b"oid", i64::from(Oid::FIRST_USER.0))?;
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

    /// Drops a space and everything in it.
    pub fn drop_space(&mut self, space: SpaceId) -> Result<(), CatalogError> {
        Ok(self.shard.drop_space(self.txn, space)?)
    }

    /// The table has its rows in [new spaces](fresh_spaces) from now on. The transaction holds its lock since then.
    pub fn move_table(&mut self, moved: &Moved) -> Result<(), CatalogError> {
        let Some(table) = self.catalog.table(moved.table) else {
            return Err(CatalogError::Corrupt("a locked table has gone".to_owned()));
        };
        let mut changed = moved.apply(table);
        moved.spaces.iter().try_for_each(|(old, _)| self.drop_space(*old))?;
        self.mark_rewritten(&mut changed);
        self.put_table(changed).map(drop)
    }

    /// Adds or replaces a table.
    pub fn put_table(&mut self, table: Table) -> Result<Arc<Table>, CatalogError> {
        match table.is_temporary() {
            true => self.put(Kind::Temporary, table.oid, &temporary::spaces_row(&table))?,
            false => self.put(Kind::Table, table.oid, &stored::to_bytes(&StoredTable::of(&table)?)?)?,
        }
        let oid = table.oid;
        match self.catalog.table(oid).cloned() {
            Some(before) => self.forget_lost_parts(&before, Some(&table))?,
            None => self.own(Rights::Relation, table.schema, oid)?,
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
            let owned = self.own(Rights::Sequence, sequence.schema, sequence.oid);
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
            self.own(Rights::Relation, view.schema, view.oid)?;
        }
        let view = Arc::new(view);
        self.catalog.remove(view.oid);
        self.catalog.add(Relation::View(view.clone()));
        Ok(view)
    }

    /// Adds an extension.
    pub fn put_extension(&mut self, extension: Extension) -> Result<(), CatalogError> {
        let row = stored::to_bytes(&StoredExtension::from(&extension))?;
        self.put(Kind::Extension, extension.oid, &row)?;
        self.own_plain(class::EXTENSION, extension.oid)?;
        self.catalog.extensions.push(Arc::new(extension));
        Ok(())
    }

    /// Removes an extension.
    pub fn remove_extension(&mut self, oid: Oid) -> Result<(), CatalogError> {
        self.delete(Kind::Extension, oid)?;
        self.forget_comments(class::EXTENSION, oid)?;
        self.catalog.extensions.retain(|extension| extension.oid != oid);
        Ok(())
    }

    /// Adds or replaces a user's type.
    pub fn put_type(&mut self, ty: UserType) -> Result<Arc<UserType>, CatalogError> {
        let object = ty.id.object().map(Oid).ok_or(CatalogError::Exhausted("types"))?;
        let row = stored::to_bytes(&StoredType::from(&ty))?;
        self.put(Kind::Type, object, &row)?;
        match self.catalog.user_type(ty.id) {
            Some(before) => self.move_attribute_comments(object, &before, &ty)?,
            None => self.own(Rights::Type, Oid(ty.schema), Oid(ty.id.0))?,
        }
        let ty = Arc::new(ty);
        self.catalog.add_type(ty.clone());
        Ok(ty)
    }

    /// Removes a user's type. Nothing uses it: the caller has checked.
    pub fn remove_type(&mut self, ty: TypeId) -> Result<(), CatalogError> {
        let Some(object) = ty.object().map(Oid) else { return Ok(()) };
        self.delete(Kind::Type, object)?;
        self.forget_comments(class::TYPE, Oid(ty.0))?;
        self.forget_comments(class::RELATION, object)?;
        let known = self.catalog.user_type(ty);
        for check in known.iter().filter_map(|known| known.domain()).flat_map(|domain| &domain.checks) {
            self.forget_comments(class::CONSTRAINT, Oid(check.oid))?;
        }
        self.catalog.remove_type(object);
        Ok(())
    }

    /// Adds or replaces a schema.
    pub fn put_schema(&mut self, schema: Schema) -> Result<(), CatalogError> {
        let row = stored::to_bytes(&StoredSchema::from(&schema))?;
        self.put(Kind::Schema, schema.oid, &row)?;
        if self.catalog.schema_by_oid(schema.oid).is_none() {
            self.own(Rights::Schema, Oid(0), schema.oid)?;
        }
        self.catalog.add_schema(schema);
        Ok(())
    }

    /// Removes a schema. It is empty: the caller has checked.
    pub fn remove_schema(&mut self, oid: Oid) -> Result<(), CatalogError> {
        self.delete(Kind::Schema, oid)?;
        self.forget_comments(class::SCHEMA, oid)?;
        let inside = |own: &&crate::rights::Rights| own.on_new.is_some_and(|on_new| on_new.schema == oid.0);
        for own in self.catalog.granted_by_default().filter(inside).cloned().collect::<Vec<_>>() {
            self.forget_defaults(&own)?;
        }
        self.catalog.remove_schema(oid);
        Ok(())
    }

    /// Removes a table with its indexes and all its spaces, a sequence, or a view. Owned sequences are the caller's to remove,
    /// and so are positions of sequences, when the removal has committed.
    pub fn remove(&mut self, oid: Oid) -> Result<(), CatalogError> {
        match self.catalog.table(oid).cloned() {
            Some(table) => self.forget_lost_parts(&table, None)?,
            None => self.forget_comments(class::RELATION, oid)?,
        }
        match self.catalog.relation_by_oid(oid).cloned() {
            Some(Relation::Table(table)) => {
                self.delete(if table.is_temporary() { Kind::Temporary } else { Kind::Table }, oid)?;
                for space in table.spaces() {
                    self.shard.drop_space(self.txn, space)?;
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

    /// Notes that the rows of this table are not those of older snapshots any more. The time is set when the catalog is
    /// published, see [`Catalog::stamp_rewrites`].
    pub fn mark_rewritten(&mut self, table: &mut Table) {
        self.catalog.before_rebalancing.remove(&table.oid);
        table.rewritten_at = Timestamp::MAX;
    }

    /// The same for a step of the rebalancer: an older snapshot can still read the rows at their old placement.
    pub fn mark_rebalanced(&mut self, table: &mut Table) {
        let before = self.catalog.rewritten_by_ddl_at(table);
        self.catalog.before_rebalancing.insert(table.oid, before);
        table.rewritten_at = Timestamp::MAX;
    }

    /// The changed copy.
    pub fn into_catalog(self) -> Catalog {
        self.catalog
    }

    pub(crate) fn put(&mut self, kind: Kind, oid: Oid, row: &[u8]) -> Result<(), CatalogError> {
        let (space, key) = (self.space_of(kind), object_key(kind, oid));
        self.lock_row(space, &key)?;
        Ok(self.shard.put(self.txn, space, &key, row)?)
    }

    pub(crate) fn delete(&mut self, kind: Kind, oid: Oid) -> Result<(), CatalogError> {
        let (space, key) = (self.space_of(kind), object_key(kind, oid));
        self.lock_row(space, &key)?;
        Ok(self.shard.delete(self.txn, space, &key)?)
    }

    /// What is temporary is swept out of one place, whatever database it is in.
    fn space_of(&self, kind: Kind) -> SpaceId {
        if kind == Kind::Temporary { OBJECTS } else { self.catalog.home.objects }
    }

    /// Takes the next number of a counter. Under the catalog lock nobody else does.
    fn count(&mut self, name: &[u8], first: i64) -> Result<i64, CatalogError> {
        self.lock_row(COUNTERS, name)?;
        let mut row = Vec::new();
        let next = match self.shard.get(self.txn, COUNTERS, name, &mut row)? {
            true => i64::from_be_bytes(
                row.as_slice().try_into().map_err(|_| CatalogError::Corrupt("a counter is damaged".to_owned()))?,
            ),
            false => first,
        };
        self.shard.put(self.txn, COUNTERS, name, &(next + 1).to_be_bytes())?;
        Ok(next)
    }

    /// Locks a row of the catalog. Whoever may hold it holds the catalog lock or a table lock that the caller has taken
    /// already, so there is nobody to wait for but a sequence in use; then the statement starts again.
    pub(crate) fn lock_row(&mut self, space: SpaceId, key: &[u8]) -> Result<(), CatalogError> {
        match self.shard.lock(self.txn, space, key, LockMode::Update, Wait::Wait)? {
            Lock::Granted | Lock::Skipped => Ok(()),
            Lock::Queued(ticket) => Err(CatalogError::Queued(ticket)),
        }
    }
}
