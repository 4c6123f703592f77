//! Publications: named sets of tables whose changes `pgoutput` sends. [`Catalog::publishing`] resolves them for one
//! table, including its partition ancestors.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_types::{SqlError, SqlState};
use serde::{Deserialize, Serialize};

use crate::comment::class;
use crate::notes::ReplicaIdentity;
use crate::schema::{Oid, Table, TableKind};
use crate::spaces::Kind;
use crate::{Catalog, CatalogError, Edit, check_text, stored};

/// A kind of change that a publication can include.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// INSERT and COPY FROM
    Insert,
    /// UPDATE
    Update,
    /// DELETE
    Delete,
    /// TRUNCATE
    Truncate,
}

impl Action {
    /// All actions.
    pub const ALL: [Self; 4] = [Self::Insert, Self::Update, Self::Delete, Self::Truncate];

    /// Returns the SQL keyword.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Truncate => "TRUNCATE",
        }
    }
}

/// The definition of a publication. An OID of 0 is allocated when it is stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Publication {
    /// The OID.
    pub oid: u32,
    /// The name.
    pub name: String,
    /// FOR ALL TABLES
    pub all_tables: bool,
    /// FOR TABLE, by the table's OID.
    pub tables: BTreeMap<u32, PublishedTable>,
    /// FOR TABLES IN SCHEMA: the OID of each schema, and that of its row in `pg_publication_namespace`.
    pub schemas: BTreeMap<u32, u32>,
    /// The option `publish`.
    pub actions: Vec<Action>,
    /// The option `publish_via_partition_root`.
    pub via_root: bool,
    /// The option `ddl`: DDL, roles and sequences are published too.
    pub ddl: bool,
}

/// A table that a publication names.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublishedTable {
    /// The OID of its row in `pg_publication_rel`.
    pub oid: u32,
    /// The column list, as ascending positions.
    pub columns: Option<Vec<usize>>,
    /// The row filter, as SQL text over the table's column names.
    pub filter: Option<String>,
}

impl PublishedTable {
    /// Returns whether the row filter reads the column of this name.
    pub fn filters_on(&self, column: &str) -> bool {
        self.filter.as_ref().is_some_and(|filter| check_text::uses(filter, column))
    }

    /// Returns whether the column list or the row filter names a column of `table`.
    pub fn depends_on(&self, table: &Table, column: usize) -> bool {
        self.columns.as_ref().is_some_and(|list| list.contains(&column)) || self.filters_on(&table.columns[column].name)
    }
}

impl Publication {
    fn names(&self, table: &Table) -> bool {
        self.all_tables || self.schemas.contains_key(&table.schema.0) || self.tables.contains_key(&table.oid.0)
    }

    /// Returns how the changes of a table are published, if they are.
    pub fn resolve<'a>(&'a self, catalog: &'a Catalog, table: &'a Arc<Table>) -> Option<Publishing<'a>> {
        let lineage = std::iter::once(table).chain(catalog.ancestors(table)).enumerate();
        let topmost = lineage.filter(|(_, own)| self.names(own)).last()?;
        let (level, shown) = if self.via_root { topmost } else { (0, table) };
        let entry = self.tables.get(&shown.oid.0).filter(|_| !self.schemas.contains_key(&shown.schema.0));
        (self.via_root || !table.is_partitioned()).then_some(Publishing { publication: self, level, shown, entry })
    }

    /// Returns the tables under whose names changes are published, oldest first.
    pub fn shown_tables<'a>(&'a self, catalog: &'a Catalog) -> Vec<Publishing<'a>> {
        let tables = catalog.tables().filter(|table| table.is_publishable(catalog));
        let mut all: Vec<_> =
            tables.filter_map(|table| self.resolve(catalog, table)).filter(|own| own.level == 0).collect();
        all.sort_by_key(|own| own.shown.oid);
        all
    }
}

/// How one publication publishes the changes of one table.
#[derive(Clone, Copy, Debug)]
pub struct Publishing<'a> {
    /// The publication.
    pub publication: &'a Publication,
    /// The table or ancestor under whose name the changes appear.
    pub shown: &'a Arc<Table>,
    /// The number of levels by which `shown` is above the table.
    pub level: usize,
    /// The column list and row filter, over the columns of `shown`.
    pub entry: Option<&'a PublishedTable>,
}

impl Table {
    /// Returns the OID and the columns of the index that serves as the replica identity.
    #[doc(hidden)]
    pub fn replica_identity_index(&self) -> Option<(Oid, Vec<usize>)> {
        let primary = match &self.key {
            crate::schema::TableKey::Primary { oid, columns, .. } => Some((*oid, columns.clone())),
            crate::schema::TableKey::RowId => None,
        };
        match self.replica_identity {
            ReplicaIdentity::Default => primary,
            ReplicaIdentity::Index(oid) => match self.index(Oid(oid)) {
                Some(index) => Some((index.oid, index.plain_columns()?)),
                None => primary.filter(|(own, _)| own.0 == oid),
            },
            ReplicaIdentity::Full | ReplicaIdentity::Nothing => None,
        }
    }
}

#[doc(hidden)]
impl Catalog {
    /// Returns the publications, oldest first.
    #[inline]
    pub fn publications(&self) -> &[Arc<Publication>] {
        &self.publications
    }

    /// Returns the publications that include a table.
    pub fn publishing<'a>(&'a self, table: &'a Arc<Table>) -> impl Iterator<Item = Publishing<'a>> {
        self.publications.iter().filter(|_| table.is_publishable(self)).filter_map(|own| own.resolve(self, table))
    }
}

/// Returns the publication of this name, or fails with 42704.
pub fn named<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a Arc<Publication>, SqlError> {
    let missing = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("publication \"{name}\" does not exist"));
    catalog.publications.iter().find(|own| own.name == name).ok_or_else(missing)
}

#[doc(hidden)]
impl Table {
    /// Returns whether this is a user's permanent table.
    pub fn is_publishable(&self, catalog: &Catalog) -> bool {
        self.kind == TableKind::Plain
            && catalog.schema_by_oid(self.schema).is_some_and(|own| !own.name.starts_with("pg_"))
    }
}

/// Returns whether whole rows identify a table's rows. A publication with DDL uses them for tables without a key.
pub fn has_full_identity(catalog: &Catalog, table: &Table) -> bool {
    table.replica_identity == ReplicaIdentity::Full
        || match table.replica_identity_index() {
            None => catalog.publications.iter().any(|own| own.ddl),
            // The stream has no generated columns, and the rest of the key does not identify a row.
            Some((_, key)) => table.live_columns().any(|(at, column)| column.generated && key.contains(&at)),
        }
}

/// Fails if subscribers could not apply an UPDATE or DELETE of this table.
pub fn check_replica_identity(catalog: &Catalog, table: &Arc<Table>, action: Action) -> Result<(), SqlError> {
    let (verb, noun, doing) = match action {
        Action::Update => ("update", "updates", "updating"),
        Action::Delete => ("delete from", "deletes", "deleting from"),
        Action::Insert | Action::Truncate => return Ok(()),
    };
    let (is_full, key) = (has_full_identity(catalog, table), table.replica_identity_index().unwrap_or_default().1);
    let is_key = |name: &str| table.column(name).is_some_and(|(at, _)| key.contains(&at));
    let refusal = format!("cannot {verb} table \"{}\"", table.name);
    let invalid = |detail: &str| Err(SqlError::new(SqlState::of(b"42P10"), refusal.clone()).detail(detail));
    let all: Vec<_> = catalog.publishing(table).filter(|own| own.publication.actions.contains(&action)).collect();
    for (shown, entry) in all.iter().filter_map(|own| Some((own.shown, own.entry?))) {
        if !is_full && shown.live_columns().any(|(_, column)| entry.filters_on(&column.name) && !is_key(&column.name)) {
            return invalid("Column used in the publication WHERE expression is not part of the replica identity.");
        }
        if let Some(list) = &entry.columns
            && (is_full || shown.live_columns().any(|(at, column)| is_key(&column.name) && !list.contains(&at)))
        {
            return invalid("Column list used by the publication does not cover the replica identity.");
        }
    }
    if all.is_empty() || is_full || !key.is_empty() {
        return Ok(());
    }
    let message = format!("{refusal} because it does not have a replica identity and publishes {noun}");
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .hint(format!("To enable {doing} the table, set REPLICA IDENTITY using ALTER TABLE.")))
}

/// Adds or replaces a publication.
pub fn put(edit: &mut Edit<'_>, mut publication: Publication) -> Result<(), CatalogError> {
    if publication.oid == 0 {
        publication.oid = edit.new_oid()?.0;
        edit.record_plain_owner(class::PUBLICATION, Oid(publication.oid))?;
    }
    let members = publication.tables.values_mut().map(|entry| &mut entry.oid).chain(publication.schemas.values_mut());
    for oid in members.filter(|oid| **oid == 0) {
        *oid = edit.new_oid()?.0;
    }
    edit.put(Kind::Publication, Oid(publication.oid), &stored::to_bytes(&publication)?)?;
    let all = &mut edit.catalog.publications;
    all.retain(|own| own.oid != publication.oid);
    all.push(Arc::new(publication));
    all.sort_by_key(|own| own.oid);
    Ok(())
}

/// Removes a publication.
pub fn remove(edit: &mut Edit<'_>, oid: Oid) -> Result<(), CatalogError> {
    edit.delete(Kind::Publication, oid)?;
    edit.catalog.publications.retain(|own| own.oid != oid.0);
    edit.delete_object_metadata(class::PUBLICATION, oid)
}
