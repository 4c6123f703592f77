//! Ownership of named objects, and the requirements that all kinds of objects share.

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::functions::OWNER;
use cairn_sql_catalog::rights::Privileges;
use cairn_sql_catalog::schema::{Oid, Relation};
use cairn_sql_types::{SqlError, Type, TypeId};

use super::{Checked, resolved};
use crate::bind::Binder;
use crate::bind::access::{denied, insufficient, relation_kind};
use crate::syntax::ast::{Name, ObjectName, TypeName};
use crate::syntax::thing::Thing;

/// An existing object with an owner.
pub(super) struct Object {
    /// Its kind and name, as messages show them.
    pub(super) kind: &'static str,
    pub(super) name: String,
    pub(super) owner: Oid,
    pub(super) schema: Option<Oid>,
}

/// What a command does to an existing object.
#[derive(Clone, Copy)]
pub(super) enum Change<'s> {
    /// Requires ownership.
    Alter,
    /// Requires ownership of the object or of its schema.
    Drop,
    /// Requires ownership and CREATE on the object's schema: RENAME, and adding an index or a sequence to a table.
    AddName,
    /// Requires ownership and CREATE on the new schema.
    SetSchema(&'s Name),
    /// Requires ownership, membership in the new owner, and that the new owner has CREATE on the schema.
    SetOwner(&'s Name),
}

impl Binder<'_> {
    /// Checks a change to an object. `None` is an object that does not exist.
    pub(super) fn require(&self, object: Option<&Object>, change: Change<'_>) -> Checked {
        let Some(object) = object else { return Ok(()) };
        let user = self.current_user();
        let owns_schema = || object.schema.is_some_and(|schema| user.has(self.catalog.owner(class::SCHEMA, schema)));
        let allowed = user.has(object.owner) || matches!(change, Change::Drop) && owns_schema();
        if !allowed {
            return Err(insufficient(format!("must be owner of {} {}", object.kind, object.name)));
        }
        let create_in = |role, schema: Option<Oid>| {
            schema.map_or(Ok(()), |schema| self.check_schema_for(&self.identity_of(role), schema, Privileges::CREATE))
        };
        match change {
            Change::Alter | Change::Drop => Ok(()),
            Change::AddName => create_in(user.role, object.schema),
            Change::SetSchema(to) => create_in(user.role, self.schema_named(&to.text)),
            Change::SetOwner(to) => match self.role_of(to) {
                Ok(owner) if owner != object.owner => {
                    self.require_membership(to)?;
                    create_in(owner, object.schema)
                }
                Ok(_) | Err(_) => Ok(()),
            },
        }
    }

    /// Requires membership in a role, with or without INHERIT.
    pub(super) fn require_membership(&self, name: &Name) -> Checked {
        let Ok(role) = self.role_of(name) else { return Ok(()) };
        match self.settings.shared.roles_of(self.current_user().role, false).contains(&role) {
            true => Ok(()),
            false => Err(insufficient(format!("must be member of role \"{}\"", name.text))),
        }
    }

    /// Requires CREATE on the schema of a new object, or TEMPORARY on the database for a temporary one.
    pub(super) fn require_create(&self, name: &ObjectName, temporary: bool) -> Checked {
        let schema = resolved(self.schema_for(name, temporary))?;
        if schema.is_some_and(|schema| schema.is_temporary_schema()) && !self.has_on_database(Privileges::TEMPORARY) {
            let database = &self.settings.database;
            return Err(insufficient(format!(
                "permission denied to create temporary tables in database \"{database}\""
            )));
        }
        Ok(())
    }

    /// Requires CREATE on the current database.
    pub(super) fn require_create_in_database(&self) -> Checked {
        match self.has_on_database(Privileges::CREATE) {
            true => Ok(()),
            false => Err(denied("database", &self.settings.database)),
        }
    }

    pub(super) fn has_on_database(&self, wanted: Privileges) -> bool {
        self.catalog.held_on_database(&self.settings.shared, self.current_user(), wanted).0 == wanted
    }

    pub(super) fn owns_database(&self) -> bool {
        self.current_user().has(self.settings.shared.owner_of(self.catalog.home.database))
    }

    /// Requires USAGE on a type that a new object depends on.
    pub(super) fn require_type(&mut self, name: &TypeName) -> Checked {
        self.lookup_type(name)?.map_or(Ok(()), |ty| self.check_type_usage(ty))
    }

    pub(super) fn lookup(&self, name: &ObjectName) -> Result<Option<Relation>, SqlError> {
        Ok(resolved(self.find_relation(name))?.flatten().cloned())
    }

    pub(super) fn lookup_type(&mut self, name: &TypeName) -> Result<Option<Type>, SqlError> {
        // Binding resolves the name again and sends its notices then.
        let notices = self.notices.len();
        let found = self.type_of_argument(name);
        self.notices.truncate(notices);
        resolved(found)
    }

    pub(super) fn relation_object(&self, relation: &Relation) -> Object {
        let (schema, name, oid) = relation.identity();
        let owned = match relation {
            Relation::Index(table, _) | Relation::PrimaryKey(table) => table.oid,
            Relation::Table(_) | Relation::View(_) | Relation::Sequence(_) | Relation::System(_) => oid,
        };
        // Temporary relations record no owner.
        let owner = match schema.is_temporary_schema() {
            true => self.current_user().role,
            false => self.catalog.owner(class::RELATION, owned),
        };
        Object { kind: relation_kind(relation), name: name.to_string(), owner, schema: Some(schema) }
    }

    pub(super) fn named_relation(&self, name: &ObjectName) -> Result<Option<Object>, SqlError> {
        Ok(self.lookup(name)?.map(|relation| self.relation_object(&relation)))
    }

    /// Looks up the relation that a column, constraint or trigger belongs to.
    pub(super) fn parent_relation(&self, name: &ObjectName) -> Result<Option<Object>, SqlError> {
        Ok(self.named_relation(name)?.map(|object| Object { kind: "relation", ..object }))
    }

    pub(super) fn named_schema_object(&self, name: &str) -> Option<Object> {
        let owner = self.catalog.owner(class::SCHEMA, self.schema_named(name)?);
        Some(Object { kind: "schema", name: name.to_owned(), owner, schema: None })
    }

    /// An array type has the owner of its element type, and a row type that of its relation.
    pub(super) fn type_object(&self, ty: TypeId) -> Object {
        let element = ty.element().unwrap_or(ty);
        let relation = element.object().and_then(|object| self.catalog.relation_by_oid(Oid(object)));
        let owner = match relation {
            Some(relation) => self.relation_object(relation).owner,
            None if self.catalog.type_schema(element).is_temporary_schema() => self.current_user().role,
            None => self.catalog.owner(class::TYPE, Oid(element.0)),
        };
        Object {
            kind: "type",
            name: self.visible_type_name(ty),
            owner,
            schema: Some(self.catalog.type_schema(element)),
        }
    }

    pub(super) fn named_type(&self, name: &ObjectName) -> Result<Option<Object>, SqlError> {
        Ok(resolved(self.find_user_type(name))?.flatten().map(|ty| self.type_object(ty)))
    }

    /// Large objects record no owner, so they belong to the bootstrap superuser.
    pub(super) fn large_object(number: i64) -> Object {
        Object { kind: "large object", name: number.to_string(), owner: OWNER, schema: None }
    }

    /// Looks up an object that is not a relation, a schema or a type. Built-in objects belong to the bootstrap
    /// superuser.
    pub(super) fn named_thing(&mut self, thing: &Thing) -> Result<Option<Object>, SqlError> {
        let (kind, name) = match thing {
            Thing::Named(kind, name) | Thing::Routine { kind, name, .. } | Thing::OfMethod { kind, name, .. } => {
                resolved(self.named_schema(name))?;
                (*kind, name.display())
            }
            Thing::On { table, .. } => {
                let exists = matches!(resolved(self.find_thing(thing))?, Some(Ok(_)));
                // The owner of the table's schema has no privilege on its triggers.
                let parent = self.parent_relation(table)?.filter(|_| exists);
                return Ok(parent.map(|table| Object { schema: None, ..table }));
            }
            Thing::Cast(from, _) => ("type", from.name.display()),
            Thing::Operator(symbol, _) => ("operator", symbol.to_string()),
            Thing::Transform(ty, _) => ("type", ty.name.display()),
            Thing::Mapping(server) => ("foreign server", server.text.to_string()),
        };
        if let Thing::Named("statistics object", written) = thing
            && let Some((table, statistics)) = self.find_statistics(written)
        {
            let owner = self.catalog.owner_of_statistics(&table, &statistics);
            return Ok(Some(Object { kind, name, owner, schema: Some(Oid(statistics.schema)) }));
        }
        if let Thing::Named("database", written) = thing {
            let owner = self.database_named(written.last()).map(|database| self.settings.shared.owner_of(database));
            return Ok(owner.map(|owner| Object { kind, name, owner, schema: None }));
        }
        let Some(Ok((class, oid))) = resolved(self.find_thing(thing))? else { return Ok(None) };
        let schema = match class {
            class::FUNCTION => self.catalog.routine(oid).map(|routine| Oid(routine.schema)),
            class::COLLATION => self.catalog.collation(oid.0).map(|collation| Oid(collation.schema)),
            _ => None,
        };
        Ok(Some(Object { kind, name, owner: self.catalog.owner(class, oid), schema }))
    }
}
