//! The shared catalog: databases, roles and their default settings. All other objects belong to one database, which has
//! its own catalog.
//!
//! ```text
//!   objects 1.1 ---- schemas, tables, ... of the first database
//!        |---------- databases ----> one space each, with the same kinds of rows
//!        '---------- roles, and the settings of databases and roles
//! ```
//!
//! Space numbers and sequence position keys are unique across databases. OIDs come from a shared counter too, but a
//! database created from a template has the template's OIDs. Any state keyed by OID must therefore be per database.

use std::collections::BTreeMap;

use cairn_base::SpaceId;
use cairn_txn::{Direction, KeyRange, Lock, LockMode, Shard, SpaceOptions, Txn, Wait};
use serde::{Deserialize, Serialize};

pub use crate::compat::shared::*;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::functions::OWNER;
use crate::load::load_from;
use crate::role::Role;
use crate::schema::{Oid, Relation, Schema, Sequence, Table};
use crate::snapshot::Catalog;
use crate::spaces::{Kind, OBJECTS, SYSTEM_ENGINE, engine_options, object_key, parse_object_key};
use crate::stored::{self, StoredSchema, StoredSequence, StoredTable};

/// The OID of the first database, which always exists and has several names.
pub const FIRST_DATABASE: Oid = Oid(5);

/// The role under which [`Defaults`] stores the values of ALTER SYSTEM. No real OID has the top bit set.
pub const SYSTEM_DEFAULTS: Oid = Oid(0x8000_0000);

/// The database that a catalog belongs to, and the space that stores it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CatalogLocation {
    /// The database.
    pub database: Oid,
    /// The space of its object definitions.
    pub objects: SpaceId,
    /// Its `LC_CTYPE` is `C`.
    pub ascii_ctype: bool,
}

impl Default for CatalogLocation {
    fn default() -> Self {
        Self { database: FIRST_DATABASE, objects: OBJECTS, ascii_ctype: false }
    }
}

/// Returns the name of an `LC_CTYPE`, as `datctype` shows it.
pub fn ctype_name(ascii: bool) -> &'static str {
    if ascii { "C" } else { "C.UTF-8" }
}

fn is_false(value: &bool) -> bool {
    !value
}

/// The definition of a database.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Database {
    oid: u32,
    /// The name.
    pub name: String,
    objects: u32,
    /// `datistemplate`
    #[serde(default, skip_serializing_if = "is_false")]
    pub template: bool,
    /// Connections are not allowed: the negation of `datallowconn`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub closed: bool,
    /// `datdba`, or `None` for the bootstrap superuser.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<u32>,
    /// `datconnlimit`, or `None` for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions_max: Option<u32>,
    /// The database's name on remote replica sets, or `None` if it equals `name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_as: Option<String>,
    /// `datctype` is `C`; otherwise it is `C.UTF-8`. It never changes, because indexes on `lower(...)` depend on it.
    #[serde(default, skip_serializing_if = "is_false")]
    pub ascii_ctype: bool,
}

impl Database {
    /// Creates the definition of a new database, with default attributes and no OID yet.
    pub fn named(name: &str) -> Self {
        Self {
            oid: 0,
            name: name.to_owned(),
            objects: 0,
            template: false,
            closed: false,
            owner: None,
            sessions_max: None,
            known_as: None,
            ascii_ctype: false,
        }
    }

    /// Returns the OID.
    pub fn oid(&self) -> Oid {
        Oid(self.oid)
    }

    /// Returns the location of the database's catalog.
    pub fn home(&self) -> CatalogLocation {
        CatalogLocation { database: self.oid(), objects: SpaceId(self.objects), ascii_ctype: self.ascii_ctype }
    }
}

/// Default settings for new sessions: `ALTER DATABASE ... SET` and `ALTER ROLE ... [IN DATABASE ...] SET`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Defaults {
    /// The database, or 0 for all.
    pub database: u32,
    /// The role, 0 for all, or [`SYSTEM_DEFAULTS`].
    pub role: u32,
    /// Names and values.
    pub settings: Vec<(String, String)>,
}

impl Defaults {
    /// Builds the row key. For a database and a role, it is the database OID with the top bit set, which no real OID
    /// has. The role follows, unless it is the bootstrap superuser.
    fn key(database: u32, role: u32) -> Vec<u8> {
        let number = match (database, role) {
            (0, role) => role,
            (database, 0) => database,
            (database, _) => database | 0x8000_0000,
        };
        let mut key = object_key(Kind::Defaults, Oid(number));
        if database != 0 && role != 0 && Oid(role) != OWNER {
            key.extend(role.to_be_bytes());
        }
        key
    }
}

/// A snapshot of the shared catalog.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Shared {
    /// All databases but the first.
    pub databases: Vec<Database>,
    /// The attributes of the first database, if they have been altered. Its name is empty unless it was renamed.
    pub first: Option<Database>,
    /// Settings of databases and roles.
    pub defaults: Vec<Defaults>,
    /// All user-defined roles.
    pub roles: Vec<Role>,
}

/// The data that remains to be copied from a template to a new database.
#[derive(Debug, Default)]
pub struct TemplateCopy {
    /// The source and destination of each space.
    pub spaces: Vec<(SpaceId, SpaceId)>,
    /// The source and destination key of each sequence position.
    pub places: Vec<(Oid, Oid)>,
}

impl Shared {
    /// Loads the shared catalog.
    pub fn load(shard: &Shard, txn: &Txn) -> Result<Self, CatalogError> {
        let mut shared = Self::default();
        let mut cursor = shard.scan(txn, OBJECTS, KeyRange::ALL, Direction::Forward)?;
        while let Some(entry) = cursor.next()? {
            match parse_object_key(entry.key) {
                Some((Kind::Database, FIRST_DATABASE)) => shared.first = Some(stored::from_bytes(entry.value)?),
                Some((Kind::Database, _)) => shared.databases.push(stored::from_bytes(entry.value)?),
                Some((Kind::Role, _)) => shared.roles.push(stored::from_bytes(entry.value)?),
                Some((Kind::Defaults, _)) => shared.defaults.push(stored::from_bytes(entry.value)?),
                _ => {}
            }
        }
        Ok(shared)
    }

    /// Returns `committed` with the changes from `base` to `self`. Locks keep both sides from changing the same row.
    #[doc(hidden)]
    #[must_use]
    pub fn merge(&self, base: &Self, committed: &Self) -> Self {
        let all = [self, base, committed];
        Self {
            databases: merge_rows(all.map(|own| &own.databases[..]), Database::oid),
            first: if self.first == base.first { committed.first.clone() } else { self.first.clone() },
            defaults: merge_rows(all.map(|own| &own.defaults[..]), |own| (own.database, own.role)),
            roles: merge_rows(all.map(|own| &own.roles[..]), Role::oid),
        }
    }

    /// Returns the database of this name. The first database matches only if it was renamed.
    pub fn database(&self, name: &str) -> Option<&Database> {
        self.databases.iter().chain(&self.first).find(|database| database.name == name)
    }

    /// Returns the owner of a database.
    pub fn owner_of(&self, database: Oid) -> Oid {
        let found = self.databases.iter().chain(&self.first).find(|own| own.oid() == database);
        found.and_then(|own| own.owner).map_or(OWNER, Oid)
    }

    /// Returns the name of the first database, if it was renamed.
    pub fn name_of_first(&self) -> Option<&str> {
        self.first.as_ref().map(|first| first.name.as_str()).filter(|name| !name.is_empty())
    }

    /// Creates a database, either from the template whose definitions are in `source` or with an empty schema `public`.
    /// The caller copies the rows and sequence positions. As for all changes below, the transaction must have
    /// locked the objects.
    pub fn create(
        &mut self,
        edit: &mut Edit<'_>,
        new: &Database,
        source: Option<SpaceId>,
    ) -> Result<(Catalog, TemplateCopy), CatalogError> {
        let oid = edit.new_oid()?;
        let objects = edit.new_space(SYSTEM_ENGINE, &SpaceOptions::default())?;
        let mut copied = TemplateCopy::default();
        match source {
            Some(source) => copy_definitions(edit, source, objects, &mut copied)?,
            None => {
                let public = Schema { oid: Oid::PUBLIC, name: "public".into() };
                let row = stored::to_bytes(&StoredSchema::from(&public))?;
                edit.shard.put_fresh(edit.txn, objects, &object_key(Kind::Schema, public.oid), &row)?;
            }
        }
        let database = Database { oid: oid.0, objects: objects.0, ..new.clone() };
        put(edit.shard, edit.txn, &object_key(Kind::Database, oid), Some(&stored::to_bytes(&database)?))?;
        let catalog = load_from(edit.shard, edit.txn, database.home())?;
        self.databases.push(database);
        Ok((catalog, copied))
    }

    /// Removes the database of `catalog` and all its objects. The caller must discard its sequence positions.
    pub fn remove(&mut self, edit: &mut Edit<'_>, catalog: &Catalog) -> Result<(), CatalogError> {
        let home = catalog.home;
        let tables = catalog.tables().flat_map(|table| table.spaces().collect::<Vec<_>>());
        for space in tables.chain([home.objects]) {
            edit.shard.drop_space(edit.txn, space)?;
        }
        put(edit.shard, edit.txn, &object_key(Kind::Database, home.database), None)?;
        self.databases.retain(|database| database.oid() != home.database);
        let own: Vec<Defaults> = self.defaults.iter().filter(|own| own.database == home.database.0).cloned().collect();
        for own in own {
            self.set_defaults(edit.shard, edit.txn, Defaults { settings: Vec::new(), ..own })?;
        }
        Ok(())
    }

    /// Changes the attributes of a database.
    pub fn alter(
        &mut self,
        shard: &mut Shard,
        txn: &mut Txn,
        oid: Oid,
        change: impl Fn(&mut Database),
    ) -> Result<(), CatalogError> {
        if oid == FIRST_DATABASE {
            let (oid, objects) = (oid.0, OBJECTS.0);
            self.first.get_or_insert_with(|| Database { oid, objects, ..Database::named("") });
        }
        let mut all = self.databases.iter_mut().chain(&mut self.first);
        if let Some(database) = all.find(|database| database.oid() == oid) {
            change(database);
            put(shard, txn, &object_key(Kind::Database, oid), Some(&stored::to_bytes(database)?))?;
        }
        Ok(())
    }

    /// Returns the default settings of a database, a role or both.
    pub fn defaults_of(&self, database: Oid, role: Oid) -> &[(String, String)] {
        let found = self.defaults.iter().find(|own| own.database == database.0 && own.role == role.0);
        found.map_or(&[], |own| &own.settings)
    }

    /// Returns the values that ALTER SYSTEM has stored.
    pub fn system_settings(&self) -> &[(String, String)] {
        self.defaults_of(Oid(0), SYSTEM_DEFAULTS)
    }

    /// Replaces default settings. An empty list deletes the row.
    pub fn set_defaults(&mut self, shard: &mut Shard, txn: &mut Txn, new: Defaults) -> Result<(), CatalogError> {
        let row = if new.settings.is_empty() { None } else { Some(stored::to_bytes(&new)?) };
        put(shard, txn, &Defaults::key(new.database, new.role), row.as_deref())?;
        self.defaults.retain(|own| (own.database, own.role) != (new.database, new.role));
        if !new.settings.is_empty() {
            self.defaults.push(new);
        }
        Ok(())
    }
}

/// Merges the private, the base and the committed version of a list.
fn merge_rows<T: Clone + PartialEq, K: Ord>(versions: [&[T]; 3], key: impl Fn(&T) -> K) -> Vec<T> {
    let [private, base, mut merged] = versions.map(|rows| BTreeMap::from_iter(rows.iter().map(|row| (key(row), row))));
    merged.retain(|key, _| private.contains_key(key) || !base.contains_key(key));
    merged.extend(private.into_iter().filter(|(key, row)| base.get(key) != Some(row)));
    merged.into_values().cloned().collect()
}

/// Copies object definitions from a template. Objects keep their OIDs, because stored SQL refers to them. Tables get
/// new spaces, and sequences get new position keys.
fn copy_definitions(
    edit: &mut Edit<'_>,
    source: SpaceId,
    objects: SpaceId,
    copied: &mut TemplateCopy,
) -> Result<(), CatalogError> {
    let mut rows: Vec<(Kind, Vec<u8>, Vec<u8>)> = Vec::new();
    let mut cursor = edit.shard.scan(edit.txn, source, KeyRange::ALL, Direction::Forward)?;
    while let Some(entry) = cursor.next()? {
        match parse_object_key(entry.key) {
            Some((
                Kind::Database
                | Kind::Coordinators
                | Kind::CoordinatorConstraints
                | Kind::Defaults
                | Kind::Role
                | Kind::Prepared
                | Kind::Decided
                | Kind::ReplicaSets
                | Kind::Temporary,
                _,
            ))
            | None => {}
            Some((kind, _)) => rows.push((kind, entry.key.to_vec(), entry.value.to_vec())),
        }
    }
    drop(cursor);
    for (kind, key, mut row) in rows {
        match kind {
            Kind::Table => {
                let table = stored::from_bytes::<StoredTable>(&row)?.load()?;
                row = stored::to_bytes(&StoredTable::of(&with_new_spaces(edit, table, copied)?)?)?;
            }
            Kind::Sequence => {
                let sequence: Sequence = stored::from_bytes::<StoredSequence>(&row)?.into();
                let place = edit.new_oid()?;
                copied.places.push((sequence.place, place));
                row = stored::to_bytes(&StoredSequence::from(&Sequence { place, ..sequence }))?;
            }
            _ => {}
        }
        edit.shard.put_fresh(edit.txn, objects, &key, &row)?;
    }
    Ok(())
}

/// Returns the table with new spaces, and records them in `copied`.
fn with_new_spaces(edit: &mut Edit<'_>, mut table: Table, copied: &mut TemplateCopy) -> Result<Table, CatalogError> {
    let options = engine_options(&table.engine, &table.options);
    let mut moved = |space: SpaceId| {
        let new = edit.new_space(space.engine(), &options)?;
        copied.spaces.push((space, new));
        Ok::<_, CatalogError>(new)
    };
    table.space = moved(table.space)?;
    for index in &mut table.indexes {
        let mut own = (**index).clone();
        own.space = moved(own.space)?;
        *index = own.into();
    }
    table.set_value_space(table.value_space().map(moved).transpose()?);
    Ok(table)
}

/// Writes or deletes a row of the shared catalog.
pub(crate) fn put(shard: &mut Shard, txn: &mut Txn, key: &[u8], row: Option<&[u8]>) -> Result<(), CatalogError> {
    if let Lock::Queued(ticket) = shard.lock(txn, OBJECTS, key, LockMode::Update, Wait::Wait)? {
        return Err(CatalogError::Queued(ticket));
    }
    match row {
        Some(row) => Ok(shard.put(txn, OBJECTS, key, row)?),
        None => Ok(shard.delete(txn, OBJECTS, key)?),
    }
}

impl Catalog {
    /// Returns the position keys of all sequences.
    pub fn places(&self) -> impl Iterator<Item = Oid> {
        self.relations().filter_map(|relation| match relation {
            Relation::Sequence(sequence) => Some(sequence.place),
            _ => None,
        })
    }
}
