//! The keyspaces, types and tables of the database, as CQL sees them. A [`Schema`] is immutable.

pub(crate) mod cache;
pub(crate) mod definition;
mod load;
pub(crate) mod options;
mod table;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use cairn_cql_protocol::ast::{Name, Options, TypeName};
use cairn_cql_protocol::response::SchemaChange;
use cairn_cql_protocol::types::UserType;

pub(crate) use definition::Kind;
use definition::TypeDefinition;
pub(crate) use table::{Column, Origin, Table};

use crate::{Error, Result, Type, invalid};

#[derive(Default)]
pub(crate) struct Schema {
    pub(crate) keyspaces: BTreeMap<String, Keyspace>,
    /// A digest of the catalog rows, which is the same on all instances.
    pub(crate) version: u128,
}

#[derive(Clone, Default)]
pub(crate) struct Keyspace {
    pub(crate) name: String,
    pub(crate) options: Options,
    pub(crate) is_system: bool,
    /// A type follows those that it contains.
    pub(crate) types: Vec<(Arc<UserType>, TypeDefinition)>,
    pub(crate) tables: BTreeMap<String, Rc<Table>>,
}

impl Keyspace {
    pub(crate) fn user_type(&self, name: &str) -> Result<&(Arc<UserType>, TypeDefinition)> {
        let found = self.types.iter().find(|(ty, _)| ty.name == name);
        found.ok_or_else(|| Error::Invalid(format!("Unknown type {}.{name}", self.name)))
    }

    pub(crate) fn table(&self, name: &str) -> Result<&Rc<Table>> {
        self.tables.get(name).ok_or_else(|| Error::Invalid(format!("table {name} does not exist")))
    }

    /// Returns the table that has this index.
    pub(crate) fn indexed_table(&self, index: &str) -> Option<&Rc<Table>> {
        self.tables.values().find(|table| table.definition.indexes.iter().any(|own| own.name == index))
    }

    pub(crate) fn resolve(&self, name: &TypeName) -> Result<Type> {
        Type::resolve(name, &|name: &Name| {
            if name.keyspace.as_ref().is_some_and(|keyspace| *keyspace != self.name) {
                invalid!("A statement on keyspace {} cannot refer to a type in another keyspace", self.name);
            }
            Ok(Type::User(self.user_type(&name.name)?.0.clone()))
        })
    }

    /// Adds types in the order of their dependencies. Returns the error of one that cannot be resolved.
    pub(crate) fn add_types(&mut self, mut pending: Vec<(String, TypeDefinition)>) -> Result<()> {
        loop {
            let (count, mut outcome) = (pending.len(), Ok(()));
            for (name, definition) in std::mem::take(&mut pending) {
                match definition.resolve(self, &name) {
                    Ok(ty) => self.types.push((ty, definition)),
                    Err(error) => {
                        outcome = Err(error);
                        pending.push((name, definition));
                    }
                }
            }
            if pending.len() == count {
                return outcome;
            }
        }
    }
}

impl Schema {
    pub(crate) fn keyspace(&self, name: &str) -> Result<&Keyspace> {
        self.keyspaces.get(name).ok_or_else(|| Error::Invalid(format!("Keyspace '{name}' does not exist")))
    }

    /// Returns the changes that lead from `older` to this schema.
    pub(crate) fn changes_since(&self, older: &Self) -> Vec<SchemaChange> {
        let (old, new) = (older.objects(), self.objects());
        let dropped = old.keys().rev().filter(|key| !new.contains_key(*key)).map(|key| ("DROPPED", key));
        let changed = new.iter().filter(|(key, definition)| old.get(*key) != Some(*definition));
        let changed = changed.map(|(key, _)| (if old.contains_key(key) { "UPDATED" } else { "CREATED" }, key));
        dropped.chain(changed).map(|(change, key)| SchemaChange::new(change, key.0, key.1, key.2)).collect()
    }

    /// Returns the definition of each object, by its kind, keyspace and name.
    fn objects(&self) -> BTreeMap<(&'static str, &str, &str), String> {
        let mut objects = BTreeMap::new();
        for keyspace in self.keyspaces.values().filter(|keyspace| !keyspace.is_system) {
            let name = keyspace.name.as_str();
            objects.insert(("KEYSPACE", name, ""), definition::to_comment(&keyspace.options));
            for (ty, own) in &keyspace.types {
                objects.insert(("TYPE", name, ty.name.as_str()), definition::to_comment(own));
            }
            for table in keyspace.tables.values() {
                objects.insert(("TABLE", name, table.name.as_str()), definition::to_comment(&table.definition));
            }
        }
        objects
    }
}

/// A schema with the keyspace in which unqualified names are resolved.
#[derive(Clone, Copy)]
pub(crate) struct Namespace<'a> {
    pub(crate) schema: &'a Schema,
    /// Empty before `USE`.
    pub(crate) current: &'a str,
}

impl<'a> Namespace<'a> {
    pub(crate) fn keyspace_name<'n>(&'n self, given: Option<&'n str>) -> Result<&'n str> {
        match given.unwrap_or(self.current) {
            "" => invalid!("No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.tablename"),
            name => Ok(name),
        }
    }

    pub(crate) fn keyspace_of(&self, name: &Name) -> Result<&'a Keyspace> {
        self.schema.keyspace(self.keyspace_name(name.keyspace.as_deref())?)
    }

    pub(crate) fn table(&self, name: &Name) -> Result<&'a Rc<Table>> {
        self.keyspace_of(name)?.table(&name.name)
    }
}
