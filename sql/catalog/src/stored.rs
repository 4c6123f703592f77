//! The stored format of catalog objects. It is JSON, because the data is small, rarely read, and useful to inspect.
//! Every row carries its format version. Unknown fields and newer versions are rejected.

use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_types::row::RowLayout;
use cairn_sql_types::ty::{Collated, TypeAnnotations};
use cairn_sql_types::{Datum, Type, TypeId};
use serde::{Deserialize, Serialize};

use crate::bucket_hash::BucketHash;
use crate::error::CatalogError;
use crate::notes::{ColumnNotes, ReplicaIdentity, Statistics};
use crate::partition::Partitioning;
use crate::partition::stored::{StoredPartitionKey, StoredPartitionOf};
use crate::schema::{
    Check, Column, Distribution, ForeignAction, ForeignKey, Identity, Index, Materialized, Oid, Schema, Sequence,
    Table, TableKey, TableKind, View, ViewRead, ViewSource,
};
use crate::sharding::{BUCKETS, BucketMap, BucketPlacement};
use crate::shared_placement::SharedPlacement;
use crate::stored_index::{StoredIndex, deferral_from, deferral_word};
use crate::trigger::Trigger;

/// The current format version.
pub(crate) const FORMAT: u32 = 2;

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    format: u32,
    object: T,
}

/// Encodes one catalog row.
pub(crate) fn to_bytes<T: Serialize>(object: &T) -> Result<Vec<u8>, CatalogError> {
    serde_json::to_vec(&Envelope { format: FORMAT, object }).map_err(|error| CatalogError::Corrupt(error.to_string()))
}

/// Decodes one catalog row.
pub(crate) fn from_bytes<T: for<'de> Deserialize<'de>>(bytes: &[u8]) -> Result<T, CatalogError> {
    #[derive(Deserialize)]
    struct Version {
        format: u32,
    }
    let corrupt = |error: serde_json::Error| CatalogError::Corrupt(error.to_string());
    let Version { format } = serde_json::from_slice(bytes).map_err(corrupt)?;
    if format > FORMAT {
        return Err(CatalogError::NewerFormat { found: format, known: FORMAT });
    }
    Ok(serde_json::from_slice::<Envelope<T>>(bytes).map_err(corrupt)?.object)
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredSchema {
    oid: u32,
    name: String,
}

impl From<&Schema> for StoredSchema {
    fn from(schema: &Schema) -> Self {
        Self { oid: schema.oid.0, name: schema.name.to_string() }
    }
}

impl From<StoredSchema> for Schema {
    fn from(stored: StoredSchema) -> Self {
        Self { oid: Oid(stored.oid), name: stored.name.into() }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredColumn {
    name: String,
    ty: u32,
    modifier: i32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    domain: Option<u32>,
    not_null: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    default: Option<String>,
    /// A one-column row in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    missing: Option<String>,
    /// `always` or `by default`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    identity: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    generated: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    dropped: bool,
    #[serde(default, skip_serializing_if = "ColumnNotes::is_empty")]
    notes: ColumnNotes,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredKey {
    oid: u32,
    name: String,
    columns: Vec<usize>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredCheck {
    oid: u32,
    name: String,
    expression: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    not_valid: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    no_inherit: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredForeignKey {
    oid: u32,
    name: String,
    columns: Vec<usize>,
    target: u32,
    target_columns: Vec<usize>,
    on_delete: char,
    on_update: char,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    set_on_delete: Vec<usize>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    match_full: bool,
    /// `immediate` or `deferred`; absent: not deferrable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deferrable: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    not_valid: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    apart: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredTable {
    oid: u32,
    schema: u32,
    name: String,
    columns: Vec<StoredColumn>,
    space: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value_space: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    primary_key: Option<StoredKey>,
    indexes: Vec<StoredIndex>,
    checks: Vec<StoredCheck>,
    foreign_keys: Vec<StoredForeignKey>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    partition_key: Option<StoredPartitionKey>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    partition_of: Option<StoredPartitionOf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    inherits: Option<crate::inheritance::Inheritance>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    of_type: Option<u32>,
    engine: String,
    /// Absent for a global table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    distributed_by: Option<Vec<usize>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tier: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    clusters: Vec<Arc<str>>,
    /// If absent for a table with several replica sets, they have equal shares.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    spread: Option<BucketPlacement>,
    /// The number of the shared placement that replaces `clusters` and `spread`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    placement: Option<u32>,
    /// Repeats the size of a split bucket map, so that an earlier release refuses the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bucket_count: Option<u16>,
    /// Repeats an entry of `options`, so that an earlier release refuses the table instead of misplacing its rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bucket_hash: Option<BucketHash>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    copies: Vec<Arc<str>>,
    options: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    clustered_on: Option<u32>,
    #[serde(default, skip_serializing_if = "ReplicaIdentity::is_default")]
    replica_identity: ReplicaIdentity,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    statistics: Vec<Statistics>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    triggers: Vec<Trigger>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    references_off: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    unlogged: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    materialized: Option<StoredMaterialized>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredMaterialized {
    view: StoredView,
    populated: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredSequence {
    oid: u32,
    schema: u32,
    name: String,
    ty: u32,
    start: i64,
    increment: i64,
    min: i64,
    max: i64,
    cache: i64,
    cycle: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owned_by: Option<(u32, usize)>,
    /// Absent: `oid`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    place: Option<u32>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredView {
    oid: u32,
    schema: u32,
    name: String,
    /// (name, type, modifier)
    columns: Vec<(String, u32, i32)>,
    query: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    source: Option<StoredSource>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    options: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    defaults: Vec<(usize, String)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    writable: Option<Vec<usize>>,
    /// The domains and collations of columns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    said: Vec<StoredAnnotations>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    triggers: Vec<Trigger>,
}

/// The domain and the collation of a view's column.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredAnnotations {
    column: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    domain: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    collation: Option<u32>,
}

impl StoredAnnotations {
    fn of(column: usize, said: TypeAnnotations) -> Option<Self> {
        let collation = said.collation.oid();
        let domain = said.domain.map(|domain| domain.0);
        (domain.is_some() || collation.is_some()).then_some(Self { column, domain, collation })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredSource {
    /// Absent: as `query`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    reads: Vec<StoredRead>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredRead {
    schema: String,
    name: String,
    pub(crate) oid: u32,
    columns: Vec<(usize, String)>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    by_key: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredComments {
    /// The system catalog that contains the object.
    class: u32,
    oid: u32,
    /// (column number or 0, text)
    comments: Vec<(i32, String)>,
}

impl StoredComments {
    pub(crate) fn of(class: Oid, object: Oid, texts: &[(i32, Arc<str>)]) -> Self {
        let comments = texts.iter().map(|(part, text)| (*part, text.to_string())).collect();
        Self { class: class.0, oid: object.0, comments }
    }

    /// Returns the class, the object and its comments.
    pub(crate) fn load(self) -> (Oid, Oid, Vec<(i32, Arc<str>)>) {
        let texts = self.comments.into_iter().map(|(part, text)| (part, Arc::from(text))).collect();
        (Oid(self.class), Oid(self.oid), texts)
    }
}

/// Returns PostgreSQL's letter for an action, as in `pg_constraint.confdeltype`.
pub(crate) fn action_letter(action: ForeignAction) -> char {
    match action {
        ForeignAction::NoAction => 'a',
        ForeignAction::Restrict => 'r',
        ForeignAction::Cascade => 'c',
        ForeignAction::SetNull => 'n',
        ForeignAction::SetDefault => 'd',
    }
}

fn action_from(letter: char) -> Result<ForeignAction, CatalogError> {
    Ok(match letter {
        'a' => ForeignAction::NoAction,
        'r' => ForeignAction::Restrict,
        'c' => ForeignAction::Cascade,
        'n' => ForeignAction::SetNull,
        'd' => ForeignAction::SetDefault,
        other => return Err(CatalogError::Corrupt(format!("unknown foreign key action {other:?}"))),
    })
}

pub(crate) fn store_missing(ty: Type, value: &Datum) -> Result<String, CatalogError> {
    let mut bytes = Vec::new();
    RowLayout::new(&[ty])
        .encode(std::slice::from_ref(value), &mut bytes)
        .map_err(|error| CatalogError::Corrupt(error.to_string()))?;
    Ok(hex::encode(bytes))
}

pub(crate) fn load_missing(ty: Type, text: &str) -> Result<Datum, CatalogError> {
    let corrupt = || CatalogError::Corrupt("invalid missing value of a column".to_owned());
    let bytes = hex::decode(text).map_err(|_| corrupt())?;
    RowLayout::new(&[ty]).decode_column(&bytes, 0).map_err(|_| corrupt())
}

impl StoredColumn {
    fn of(column: &Column) -> Result<Self, CatalogError> {
        Ok(Self {
            name: column.name.to_string(),
            ty: column.ty.id.0,
            modifier: column.ty.modifier,
            domain: column.domain.map(|domain| domain.0),
            not_null: column.not_null,
            default: column.default.as_ref().map(ToString::to_string),
            missing: column.missing.as_ref().map(|value| store_missing(column.ty, value)).transpose()?,
            identity: column.identity.map(|identity| match identity {
                Identity::Always => "always".to_owned(),
                Identity::ByDefault => "by default".to_owned(),
            }),
            generated: column.generated,
            dropped: column.dropped,
            notes: column.notes.clone(),
        })
    }

    fn load(self) -> Result<Column, CatalogError> {
        let ty = Type::new(TypeId(self.ty), self.modifier);
        Ok(Column {
            name: self.name.into(),
            ty,
            domain: self.domain.map(TypeId),
            not_null: self.not_null,
            default: self.default.map(Arc::from),
            missing: self.missing.map(|text| load_missing(ty, &text)).transpose()?,
            identity: match self.identity.as_deref() {
                None => None,
                Some("always") => Some(Identity::Always),
                Some("by default") => Some(Identity::ByDefault),
                Some(other) => return Err(CatalogError::Corrupt(format!("unknown identity {other:?}"))),
            },
            generated: self.generated,
            dropped: self.dropped,
            notes: self.notes,
        })
    }
}

impl From<&ForeignKey> for StoredForeignKey {
    fn from(key: &ForeignKey) -> Self {
        Self {
            oid: key.oid.0,
            name: key.name.to_string(),
            columns: key.columns.clone(),
            target: key.target.0,
            target_columns: key.target_columns.clone(),
            on_delete: action_letter(key.on_delete),
            on_update: action_letter(key.on_update),
            set_on_delete: key.set_on_delete.clone(),
            match_full: key.match_full,
            deferrable: deferral_word(key.deferral),
            not_valid: key.not_valid,
            apart: key.apart,
        }
    }
}

impl StoredForeignKey {
    fn load(self) -> Result<ForeignKey, CatalogError> {
        Ok(ForeignKey {
            oid: Oid(self.oid),
            name: self.name.into(),
            columns: self.columns,
            target: Oid(self.target),
            target_columns: self.target_columns,
            on_delete: action_from(self.on_delete)?,
            on_update: action_from(self.on_update)?,
            set_on_delete: self.set_on_delete,
            match_full: self.match_full,
            deferral: deferral_from(self.deferrable.as_deref())?,
            not_valid: self.not_valid,
            apart: self.apart,
        })
    }
}

impl StoredTable {
    pub(crate) fn refer_to_placement(self, placement: Option<u32>) -> Self {
        if placement.is_some() { Self { placement, clusters: Vec::new(), spread: None, ..self } } else { self }
    }

    pub(crate) fn resolve_placement(self, all: &[Arc<SharedPlacement>]) -> Result<Self, CatalogError> {
        let Some(number) = self.placement else { return Ok(self) };
        let missing = || CatalogError::Corrupt(format!("placement {number} of table \"{}\" is missing", self.name));
        let shared = all.iter().find(|own| own.number == number).ok_or_else(missing)?;
        Ok(Self { clusters: shared.clusters.clone(), spread: Some(shared.spread.clone()), ..self })
    }

    pub(crate) fn of(table: &Table) -> Result<Self, CatalogError> {
        let check = |check: &Check| StoredCheck {
            oid: check.oid.0,
            name: check.name.to_string(),
            expression: check.expression.to_string(),
            not_valid: check.not_valid,
            no_inherit: check.no_inherit,
        };
        Ok(Self {
            oid: table.oid.0,
            schema: table.schema.0,
            name: table.name.to_string(),
            columns: table.columns.iter().map(StoredColumn::of).collect::<Result<_, _>>()?,
            space: table.space.0,
            value_space: table.value_space().map(|space| space.0),
            primary_key: match &table.key {
                TableKey::RowId => None,
                TableKey::Primary { oid, name, columns } => {
                    Some(StoredKey { oid: oid.0, name: name.to_string(), columns: columns.clone() })
                }
            },
            indexes: table.indexes.iter().map(|index| StoredIndex::from(&**index)).collect(),
            checks: table.checks.iter().map(check).collect(),
            foreign_keys: table.foreign_keys.iter().map(StoredForeignKey::from).collect(),
            partition_key: table.partition_key().map(StoredPartitionKey::of),
            partition_of: table.partition_of().map(StoredPartitionOf::of).transpose()?,
            inherits: table.partitioning.inheritance.as_deref().cloned(),
            of_type: table.partitioning.of_type.map(|ty| ty.0),
            engine: table.engine.to_string(),
            distributed_by: match &table.distribution {
                Distribution::By(columns) => Some(columns.clone()),
                Distribution::Globally => None,
            },
            tier: table.tier.as_ref().map(ToString::to_string),
            clusters: table.clusters.clone(),
            spread: table.spread.clone(),
            placement: None,
            bucket_count: Some(table.bucket_count()).filter(|count| *count != BUCKETS),
            bucket_hash: table.bucket_hash(),
            copies: table.copies.clone(),
            options: table.options.clone(),
            clustered_on: table.clustered_on.map(|oid| oid.0),
            replica_identity: table.replica_identity,
            statistics: table.statistics.iter().map(|own| (**own).clone()).collect(),
            triggers: table.triggers.iter().map(|own| (**own).clone()).collect(),
            references_off: table.references_off,
            unlogged: table.kind == TableKind::Unlogged,
            materialized: table
                .materialized()
                .map(|query| StoredMaterialized { view: StoredView::from(&*query.view), populated: query.populated }),
        })
    }

    pub(crate) fn load(self) -> Result<Table, CatalogError> {
        let columns = self.columns.into_iter().map(StoredColumn::load).collect::<Result<Vec<_>, _>>()?;
        let check = |stored: StoredCheck| Check {
            oid: Oid(stored.oid),
            name: stored.name.into(),
            expression: stored.expression.into(),
            not_valid: stored.not_valid,
            no_inherit: stored.no_inherit,
        };
        let mut layout = Table::layout_of(&columns);
        Arc::make_mut(&mut layout).set_value_space(self.value_space.map(SpaceId));
        Ok(Table {
            oid: Oid(self.oid),
            schema: Oid(self.schema),
            name: self.name.into(),
            layout,
            columns,
            space: SpaceId(self.space),
            key: match self.primary_key {
                None => TableKey::RowId,
                Some(key) => TableKey::Primary { oid: Oid(key.oid), name: key.name.into(), columns: key.columns },
            },
            indexes: self
                .indexes
                .into_iter()
                .map(|index| Index::try_from(index).map(Arc::new))
                .collect::<Result<_, _>>()?,
            checks: self.checks.into_iter().map(check).collect(),
            foreign_keys: self.foreign_keys.into_iter().map(StoredForeignKey::load).collect::<Result<_, _>>()?,
            referenced_by: Vec::new(),
            partitioning: Partitioning {
                key: self.partition_key.map(StoredPartitionKey::load).transpose()?,
                parent: self.partition_of.map(StoredPartitionOf::load).transpose()?,
                inheritance: self.inherits.map(Arc::new),
                of_type: self.of_type.map(cairn_sql_types::TypeId),
                includes_children: false,
            },
            engine: self.engine.into(),
            distribution: self.distributed_by.map_or(Distribution::Globally, Distribution::By),
            tier: self.tier.map(Arc::from),
            spread: self.spread.or_else(|| {
                let evenly = || BucketPlacement::at_rest(BucketMap::new(&vec![1; self.clusters.len()]));
                (self.clusters.len() > 1).then(evenly)
            }),
            clusters: self.clusters,
            copies: self.copies,
            options: self.options,
            clustered_on: self.clustered_on.map(Oid),
            replica_identity: self.replica_identity,
            statistics: self.statistics.into_iter().map(Arc::new).collect(),
            triggers: self.triggers.into_iter().map(Arc::new).collect(),
            references_off: self.references_off,
            rewritten_at: Timestamp::ZERO,
            kind: match self.materialized {
                Some(StoredMaterialized { view, populated }) => {
                    TableKind::Materialized(Arc::new(Materialized { view: Arc::new(view.into()), populated }))
                }
                None if self.unlogged => TableKind::Unlogged,
                None => TableKind::Plain,
            },
        })
    }
}

impl From<&Sequence> for StoredSequence {
    fn from(sequence: &Sequence) -> Self {
        Self {
            oid: sequence.oid.0,
            schema: sequence.schema.0,
            name: sequence.name.to_string(),
            ty: sequence.ty.0,
            start: sequence.start,
            increment: sequence.increment,
            min: sequence.min,
            max: sequence.max,
            cache: sequence.cache,
            cycle: sequence.cycle,
            owned_by: sequence.owned_by.map(|(table, column)| (table.0, column)),
            place: Some(sequence.place.0).filter(|_| sequence.place != sequence.oid),
        }
    }
}

impl From<StoredSequence> for Sequence {
    fn from(stored: StoredSequence) -> Self {
        Self {
            oid: Oid(stored.oid),
            schema: Oid(stored.schema),
            name: stored.name.into(),
            ty: TypeId(stored.ty),
            start: stored.start,
            increment: stored.increment,
            min: stored.min,
            max: stored.max,
            cache: stored.cache,
            cycle: stored.cycle,
            owned_by: stored.owned_by.map(|(table, column)| (Oid(table), column)),
            place: Oid(stored.place.unwrap_or(stored.oid)),
        }
    }
}

impl From<&View> for StoredView {
    fn from(view: &View) -> Self {
        Self {
            oid: view.oid.0,
            schema: view.schema.0,
            name: view.name.to_string(),
            columns: view.columns.iter().map(|(name, ty)| (name.to_string(), ty.id.0, ty.modifier)).collect(),
            query: view.query.to_string(),
            source: view.source.as_ref().map(|source| StoredSource {
                text: Some(source.text.to_string()).filter(|_| source.text != view.query),
                reads: source.reads.iter().map(StoredRead::from).collect(),
            }),
            options: view.options.clone(),
            defaults: view.defaults.iter().map(|(column, text)| (*column, text.to_string())).collect(),
            writable: view.writable.clone(),
            triggers: view.triggers.iter().map(|own| (**own).clone()).collect(),
            said: view
                .columns
                .iter()
                .enumerate()
                .filter_map(|(at, (_, ty))| StoredAnnotations::of(at, ty.said))
                .collect(),
        }
    }
}

impl From<&ViewRead> for StoredRead {
    fn from(read: &ViewRead) -> Self {
        Self {
            schema: read.schema.to_string(),
            name: read.name.to_string(),
            oid: read.oid.0,
            columns: read.columns.iter().map(|(position, name)| (*position, name.to_string())).collect(),
            by_key: read.by_key,
        }
    }
}

impl From<StoredRead> for ViewRead {
    fn from(stored: StoredRead) -> Self {
        Self {
            schema: stored.schema.into(),
            name: stored.name.into(),
            oid: Oid(stored.oid),
            columns: stored.columns.into_iter().map(|(position, name)| (position, name.into())).collect(),
            by_key: stored.by_key,
        }
    }
}

impl From<StoredView> for View {
    fn from(stored: StoredView) -> Self {
        let column = |(name, ty, modifier): (String, u32, i32)| (name.into(), Type::new(TypeId(ty), modifier));
        let mut columns: Vec<(Arc<str>, Type)> = stored.columns.into_iter().map(column).collect();
        for StoredAnnotations { column, domain, collation } in stored.said {
            if let Some((_, ty)) = columns.get_mut(column) {
                let collation = collation.map_or(Collated::Derived, Collated::Implicit);
                ty.said = TypeAnnotations { domain: domain.map(TypeId), collation };
            }
        }
        let query: Arc<str> = stored.query.into();
        let source = stored.source.map(|source| ViewSource {
            text: source.text.map_or_else(|| query.clone(), Arc::from),
            reads: source.reads.into_iter().map(ViewRead::from).collect(),
        });
        Self {
            oid: Oid(stored.oid),
            schema: Oid(stored.schema),
            name: stored.name.into(),
            columns,
            query,
            source,
            options: stored.options,
            defaults: stored.defaults.into_iter().map(|(column, text)| (column, text.into())).collect(),
            writable: stored.writable,
            triggers: stored.triggers.into_iter().map(Arc::new).collect(),
        }
    }
}
