//! What all databases share: which there are, and the settings that sessions begin with. Everything else belongs to one
//! database, which has a catalog of its own.
//!
//! ```text
//!   objects 1.1 ---- schemas, tables, ... of the first database
//!        |---------- databases ----> a space each, with the same kinds of rows
//!        '---------- settings of databases and roles
//! ```
//! Space numbers and places of sequences are given out once for all databases. OIDs are too, but a database that was copied from
//! another has the same ones in it, so whatever is kept by OID is kept for each database.

use cairn_base::SpaceId;
use cairn_txn::{Direction, KeyRange, Lock, LockMode, Shard, SpaceOptions, Txn, Wait};
use serde::{Deserialize, Serialize};

use crate::edit::Edit;
use crate::error::CatalogError;
use crate::functions::OWNER;
use crate::load::load_from;
use crate::role::Role;
use crate::schema::{Oid, Relation, Schema, Sequence, Table};
use crate::snapshot::Catalog;
use crate::spaces::{Kind, OBJECTS, SYSTEM_ENGINE, engine_options, object_key, parse_object_key};
use crate::stored::{self, StoredSchema, StoredSequence, StoredTable};

/// The first database: it was there before others could be made, and answers to several names.
pub const FIRST_DATABASE: Oid = Oid(5);

/// Which database a catalog is of, and where its rows are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Home {
    /// The database.
    pub database: Oid,
    /// The space of its descriptions.
    pub objects: SpaceId,
    /// Its `LC_CTYPE` is `C`.
    pub ascii_ctype: bool,
}

impl Default for Home {
    fn default() -> Self {
        Self { database: FIRST_DATABASE, objects: OBJECTS, ascii_ctype: false }
    }
}

/// The name of an `LC_CTYPE`, as `datctype` shows it.
pub fn ctype_name(ascii: bool) -> &'static str {
    if ascii { "C" } else { "C.UTF-8" }
}

fn is_false(value: &bool) -> bool {
    !value
}

/// A database that somebody made.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Database {
    oid: u32,
    /// Name.
    pub name: String,
    objects: u32,
    /// `datistemplate`
    #[serde(default, skip_serializing_if = "is_false")]
    pub template: bool,
    /// Nobody may connect to it: not `datallowconn`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub closed: bool,
    /// `datdba`; `None`: the first role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<u32>,
    /// `datconnlimit`; `None`: any number of sessions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions_max: Option<u32>,
    /// What it is called on other clusters that keep its tables; `None`: as here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_as: Option<String>,
    /// `datctype` is `C`; otherwise it is `C.UTF-8`. It never changes, because indexes on `lower(...)` depend on it.
    #[serde(default, skip_serializing_if = "is_false")]
    pub ascii_ctype: bool,
}

impl Database {
    /// A database that is going to be made.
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

    /// Identity.
    pub fn oid(&self) -> Oid {
        Oid(self.oid)
    }

    /// Where its catalog is.
    pub fn home(&self) -> Home {
        Home { database: self.oid(), objects: SpaceId(self.objects), ascii_ctype: self.ascii_ctype }
    }
}

/// Settings that sessions begin with: `ALTER DATABASE ... SET`, `ALTER ROLE ... [IN DATABASE ...] SET`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Defaults {
    /// The database; 0: any.
    pub database: u32,
    /// The role; 0: any.
    pub role: u32,
    /// Names and values.
    pub settings: Vec<(String, String)>,
}

impl Defaults {
    /// Numbers of databases and roles never have the top bit. Both in one key: the database, marked, and the role unless it is the first.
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

/// Everything that databases share, at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Shared {
    /// All databases but the first.
    pub databases: Vec<Database>,
    /// What somebody has changed about the first. Its name is empty until it gets another.
    pub first: Option<Database>,
    /// Settings of databases and roles.
    pub defaults: Vec<Defaults>,
    /// All roles that somebody made.
    pub roles: Vec<Role>,
}

/// What a copy of a database begins with.
#[derive(Debug, Default)]
pub struct Copied {
    /// Spaces whose rows are to be copied: from, to.
    pub spaces: Vec<(SpaceId, SpaceId)>,
    /// Places of sequences whose positions are to be copied: from, to.
    pub places: Vec<(Oid, Oid)>,
}

impl Shared {
    /// Reads what is stored.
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

    /// The database of this name; the first one only by a name that it was given.
    pub fn database(&self, name: &str) -> Option<&Database> {
        self.databases.iter().chain(&self.first).find(|database| database.name == name)
    }

    /// Whose a database is.
    pub fn owner_of(&self, database: Oid) -> Oid {
        let found = self.databases.iter().chain(&self.first).find(|own| own.oid() == database);
        found.and_then(|own| own.owner).map_or(OWNER, Oid)
    }

    /// The name that the first database was given.
    pub fn name_of_first(&self) -> Option<&str> {
        self.first.as_ref().map(|first| first.name.as_str()).filter(|name| !name.is_empty())
    }

    /// Makes a database: a copy of the one whose descriptions are in `source`, or one with an empty schema `public`. Rows and
    /// positions are left to be copied. The transaction holds the catalog lock, as for all that follow.
    pub fn create(
        &mut self,
        edit: &mut Edit<'_>,
        new: &Database,
        source: Option<SpaceId>,
    ) -> Result<(Catalog, Copied), CatalogError> {
        let oid = edit.new_oid()?;
        let objects = edit.new_space(SYSTEM_ENGINE, &SpaceOptions::default())?;
        let mut copied = Copied::default();
        match source {
            Some(source) => copy_descriptions(edit, source, objects, &mut copied)?,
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

    /// Removes a database and everything in it; `catalog` is its own. Positions of its sequences are the caller's to forget.
    pub fn remove(&mut self, edit: &mut Edit<'_>, catalog: &Catalog) -> Result<(), CatalogError> {
        let home = catalog.home;
        let tables = catalog.tables().flat_map(|table| table.spaces().collect::<Vec<_>>());
        for space in tables.chain([home.objects]) {
            edit.drop_space(space)?;
        }
        put(edit.shard, edit.txn, &object_key(Kind::Database, home.database), None)?;
        self.databases.retain(|database| database.oid() != home.database);
        let own: Vec<Defaults> = self.defaults.iter().filter(|own| own.database == home.database.0).cloned().collect();
        for own in own {
            self.set_defaults(edit.shard, edit.txn, Defaults { settings: Vec::new(), ..own })?;
        }
        Ok(())
    }

    /// Changes what is said about a database.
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

    /// Settings of a database, a role or both.
    pub fn defaults_of(&self, database: Oid, role: Oid) -> &[(String, String)] {
        let found = self.defaults.iter().find(|own| own.database == database.0 && own.role == role.0);
        found.map_or(&[], |own| &own.settings)
    }

    /// Replaces such settings; none: they are gone.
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

/// Copies descriptions. Objects keep their OIDs, because SQL in descriptions names them; rows and positions get places of their
/// own.
fn copy_descriptions(
    edit: &mut Edit<'_>,
    source: SpaceId,
    objects: SpaceId,
    copied: &mut Copied,
) -> Result<(), CatalogError> {
    let mut rows: Vec<(Kind, Vec<u8>, Vec<u8>)> = Vec::new();
    let mut cursor = edit.shard.scan(edit.txn, source, KeyRange::ALL, Direction::Forward)?;
    while let Some(entry) = cursor.next()? {
        match parse_object_key(entry.key) {
            Some((
                Kind::Database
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
                row = stored::to_bytes(&StoredTable::of(&elsewhere(edit, table, copied)?)?)?;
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

/// The same table with new spaces.
fn elsewhere(edit: &mut Edit<'_>, mut table: Table, copied: &mut Copied) -> Result<Table, CatalogError> {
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
    Ok(table)
}

/// Writes or deletes a row. Under the catalog lock nobody else does.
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
    /// Places of all its sequences.
    pub fn places(&self) -> impl Iterator<Item = Oid> {
        self.relations().filter_map(|relation| match relation {
            Relation::Sequence(sequence) => Some(sequence.place),
            _ => None,
        })
    }
}
