//! What CQL declares beyond SQL's catalog. It is stored as JSON in the comments of the SQL objects, so that it is
//! transactional and part of every dump. The serialized names never change.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_cql_protocol::ast::{ColumnDeclaration, Options, TableDeclaration, TypeName};
use cairn_cql_protocol::parser::parse_type;
use cairn_cql_protocol::types::UserType;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Keyspace;
use crate::{Result, Type, invalid};

const FORMAT: &str = "CQL 1 ";
/// The suffix of the domain whose comment defines a user type.
pub(crate) const TYPE_SUFFIX: &str = "$type";
const COLUMNS_MAX: usize = 1500;
const NAME_BYTES_MAX: usize = 63;

pub(crate) fn to_comment(definition: &impl Serialize) -> String {
    format!("{FORMAT}{}", serde_json::to_string(definition).expect("a definition has only string keys"))
}

pub(super) fn from_comment<T: DeserializeOwned>(comment: &str) -> Option<T> {
    serde_json::from_str(comment.strip_prefix(FORMAT)?).ok()
}

/// The kinds of columns, in the order of `SELECT *`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    PartitionKey,
    Clustering,
    Static,
    Regular,
}

impl Kind {
    pub(crate) fn is_key(self) -> bool {
        self <= Self::Clustering
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct TableDefinition {
    /// Key columns are in the order of the key.
    pub(crate) columns: Vec<ColumnDefinition>,
    pub(crate) indexes: Vec<IndexDefinition>,
    pub(crate) options: Options,
    /// Whether the table stores write timestamps and tombstones.
    #[serde(default, rename = "write_timestamps")]
    pub(crate) has_timestamps: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ColumnDefinition {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) ty: String,
    pub(crate) kind: Kind,
    pub(crate) descending: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct IndexDefinition {
    pub(crate) name: String,
    pub(crate) column: String,
    /// `keys`, `values`, `entries` or `full` for a collection.
    pub(crate) part: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct TypeDefinition {
    pub(crate) fields: Vec<FieldDefinition>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct FieldDefinition {
    pub(crate) name: String,
    pub(crate) stored_name: String,
    #[serde(rename = "type")]
    pub(crate) ty: String,
}

fn canonical_type(keyspace: &Keyspace, name: &TypeName) -> Result<String> {
    keyspace.resolve(name).map(|ty| if name.is_multi_cell() { ty.to_string() } else { ty.frozen_name() })
}

/// Checks the names of a table's columns or a type's fields.
pub(super) fn check_names<'a>(names: impl Iterator<Item = &'a String>) -> Result<()> {
    let mut seen = BTreeSet::new();
    for name in names {
        if name.len() > NAME_BYTES_MAX || name.starts_with("cql$") {
            invalid!("Invalid name {name}: it has more than {NAME_BYTES_MAX} bytes or starts with cql$");
        } else if !seen.insert(name) {
            invalid!("Duplicate name {name}: it conflicts with an existing column or field");
        } else if seen.len() > COLUMNS_MAX {
            invalid!("A table or type has at most {COLUMNS_MAX} columns");
        }
    }
    Ok(())
}

impl ColumnDefinition {
    pub(crate) fn declare(keyspace: &Keyspace, column: &ColumnDeclaration) -> Result<Self> {
        let kind = if column.is_static { Kind::Static } else { Kind::Regular };
        Ok(Self { name: column.name.clone(), ty: canonical_type(keyspace, &column.ty)?, kind, descending: false })
    }
}

impl IndexDefinition {
    /// Returns the text between the parentheses of `CREATE INDEX`.
    pub(crate) fn target(&self) -> String {
        let column = cairn_cql_protocol::parser::quote(&self.column);
        self.part.as_ref().map_or_else(|| column.clone(), |part| format!("{part}({column})"))
    }
}

impl TableDefinition {
    pub(crate) fn declare(keyspace: &Keyspace, table: &TableDeclaration) -> Result<Self> {
        check_names(table.columns.iter().map(|column| &column.name))?;
        let declared = table.columns.iter().map(|column| ColumnDefinition::declare(keyspace, column));
        let (mut rest, mut columns) = (declared.collect::<Result<Vec<_>>>()?, Vec::new());
        for (names, kind) in [(&table.partition_key, Kind::PartitionKey), (&table.clustering_key, Kind::Clustering)] {
            for name in names {
                let Some(at) = rest.iter().position(|column| column.name == *name && column.kind == Kind::Regular)
                else {
                    invalid!("Unknown, static or repeated column '{name}' referenced in PRIMARY KEY")
                };
                columns.push(ColumnDefinition { kind, ..rest.remove(at) });
            }
        }
        for (at, (name, descending)) in table.clustering_order.iter().enumerate() {
            if table.clustering_key.get(at) != Some(name) {
                invalid!("CLUSTERING ORDER must list the clustering columns in the order of the PRIMARY KEY");
            }
            columns[table.partition_key.len() + at].descending = *descending;
        }
        columns.extend(rest);
        Ok(Self { columns, indexes: Vec::new(), options: table.options.clone(), has_timestamps: false })
    }
}

impl TypeDefinition {
    pub(crate) fn add(&mut self, keyspace: &Keyspace, fields: &[ColumnDeclaration]) -> Result<()> {
        check_names(fields.iter().map(|field| &field.name))?;
        for field in fields {
            if field.is_static || matches!(field.ty, TypeName::User(_) | TypeName::Native(Type::Counter)) {
                invalid!("Field {} cannot be static, a counter or a non-frozen user type", field.name);
            }
            let mut stored_name = field.name.clone();
            while self.fields.iter().any(|own| own.stored_name == stored_name) {
                stored_name.push('_');
            }
            self.fields.push(FieldDefinition {
                name: field.name.clone(),
                stored_name,
                ty: canonical_type(keyspace, &field.ty)?,
            });
        }
        Ok(())
    }

    pub(super) fn resolve(&self, keyspace: &Keyspace, name: &str) -> Result<Arc<UserType>> {
        check_names(self.fields.iter().map(|field| &field.name))?;
        let ty = Arc::new(UserType {
            keyspace: keyspace.name.clone(),
            name: name.to_owned(),
            field_names: self.fields.iter().map(|field| field.name.clone()).collect(),
            stored_names: self.fields.iter().map(|field| field.stored_name.clone()).collect(),
            field_types: self
                .fields
                .iter()
                .map(|field| keyspace.resolve(&parse_type(&field.ty)?))
                .collect::<Result<_>>()?,
        });
        Type::User(ty.clone()).check_size().map(|()| ty)
    }
}
