//! Object ownership and access control lists.
//!
//! An object without an entry belongs to the bootstrap superuser and has PostgreSQL's default privileges. An entry is
//! deleted together with its object.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::comment::class;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::functions::OWNER;
use crate::notes::Statistics;
use crate::policy::RowSecurity;
use crate::role::{DATABASE_OWNER, Identity, READ_ALL_DATA};
use crate::schema::{Oid, Relation, Table};
use crate::shared::Shared;
use crate::snapshot::Catalog;
use crate::spaces::acl_key;
use crate::stored;

/// A set of privileges.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Privileges(u16);

/// The `aclitem` letter and the name of each privilege, in PostgreSQL's order. A privilege's position is its bit
/// number.
const ALL: [(char, &str); 14] = [
    ('a', "insert"),
    ('r', "select"),
    ('w', "update"),
    ('d', "delete"),
    ('D', "truncate"),
    ('x', "references"),
    ('t', "trigger"),
    ('X', "execute"),
    ('U', "usage"),
    ('C', "create"),
    ('T', "temporary"),
    ('c', "connect"),
    ('s', "set"),
    ('A', "alter system"),
];

impl Privileges {
    /// The empty set.
    pub const NONE: Self = Self(0);
    /// INSERT
    pub const INSERT: Self = Self(1);
    /// SELECT
    pub const SELECT: Self = Self(1 << 1);
    /// UPDATE
    pub const UPDATE: Self = Self(1 << 2);
    /// DELETE
    pub const DELETE: Self = Self(1 << 3);
    /// TRUNCATE
    pub const TRUNCATE: Self = Self(1 << 4);
    /// REFERENCES
    pub const REFERENCES: Self = Self(1 << 5);
    /// TRIGGER
    pub const TRIGGER: Self = Self(1 << 6);
    /// EXECUTE
    pub const EXECUTE: Self = Self(1 << 7);
    /// USAGE
    pub const USAGE: Self = Self(1 << 8);
    /// CREATE
    pub const CREATE: Self = Self(1 << 9);
    /// TEMPORARY
    pub const TEMPORARY: Self = Self(1 << 10);
    /// CONNECT
    pub const CONNECT: Self = Self(1 << 11);

    /// Returns the privilege of this name.
    pub fn named(name: &str) -> Option<Self> {
        let name = if name.eq_ignore_ascii_case("temp") { "temporary" } else { name };
        ALL.iter().position(|(_, own)| own.eq_ignore_ascii_case(name)).map(|at| Self(1 << at))
    }

    /// Returns the union.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the intersection.
    #[must_use]
    pub const fn within(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Returns the difference.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns whether the set is empty.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the names of the privileges, in PostgreSQL's order.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        ALL.iter().enumerate().filter(move |(at, _)| self.0 & 1 << at != 0).map(|(_, (_, name))| *name)
    }

    /// Formats the privileges for an `aclitem`, with `*` after those that have the grant option.
    fn letters(self, grantable: Self) -> String {
        let mut letters = String::new();
        for (at, (letter, _)) in ALL.iter().enumerate().filter(|(at, _)| self.0 & 1 << at != 0) {
            letters.push(*letter);
            if grantable.0 & 1 << at != 0 {
                letters.push('*');
            }
        }
        letters
    }
}

/// The kinds of objects that have privileges.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Tables and views.
    Relation,
    /// Sequences.
    Sequence,
    /// Schemas.
    Schema,
    /// Types and domains.
    Type,
    /// Databases. Each database's own catalog stores the grants on it.
    Database,
    /// Functions.
    Function,
}

impl Kind {
    /// Returns the OID of the system catalog that contains such objects.
    pub const fn class(self) -> Oid {
        match self {
            Kind::Relation | Kind::Sequence => class::RELATION,
            Kind::Schema => class::SCHEMA,
            Kind::Type => class::TYPE,
            Kind::Database => class::DATABASE,
            Kind::Function => class::FUNCTION,
        }
    }

    /// Returns the value of `pg_default_acl.defaclobjtype`.
    pub const fn letter(self) -> char {
        match self {
            Kind::Relation => 'r',
            Kind::Sequence => 'S',
            Kind::Schema => 'n',
            Kind::Type => 'T',
            Kind::Database => 'd',
            Kind::Function => 'f',
        }
    }

    /// Returns ALL PRIVILEGES, which the owner has by default.
    pub const fn all(self) -> Privileges {
        match self {
            Kind::Relation => Privileges(0b111_1111),
            Kind::Sequence => Privileges::SELECT.and(Privileges::UPDATE).and(Privileges::USAGE),
            Kind::Schema => Privileges::USAGE.and(Privileges::CREATE),
            Kind::Type => Privileges::USAGE,
            Kind::Database => Privileges::CREATE.and(Privileges::TEMPORARY).and(Privileges::CONNECT),
            Kind::Function => Privileges::EXECUTE,
        }
    }

    /// Returns the privileges that PUBLIC has by default.
    const fn public_default(self) -> Privileges {
        match self {
            Kind::Type => Privileges::USAGE,
            Kind::Database => Privileges::TEMPORARY.and(Privileges::CONNECT),
            Kind::Function => Privileges::EXECUTE,
            _ => Privileges::NONE,
        }
    }

    /// Returns the name of the kind in error messages.
    pub const fn word(self) -> &'static str {
        match self {
            Kind::Relation => "relation",
            Kind::Sequence => "sequence",
            Kind::Schema => "schema",
            Kind::Type => "type",
            Kind::Database => "database",
            Kind::Function => "function",
        }
    }
}

/// The privileges that one role has granted to another, as in an `aclitem`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// The grantee, or 0 for PUBLIC.
    pub grantee: u32,
    /// The grantor.
    pub grantor: u32,
    /// The granted privileges.
    pub privileges: Privileges,
    /// The privileges granted WITH GRANT OPTION.
    #[serde(default, skip_serializing_if = "no_privileges")]
    pub grantable: Privileges,
}

impl Grant {
    /// Returns whether this role is the grantee or the grantor.
    pub fn names(&self, role: Oid) -> bool {
        self.grantee == role.0 || self.grantor == role.0
    }
}

fn no_privileges(privileges: &Privileges) -> bool {
    privileges.is_empty()
}

/// The scope of an ALTER DEFAULT PRIVILEGES entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DefaultAclScope {
    /// The schema, or 0 for all schemas.
    pub schema: u32,
    /// The object kind; see [`Kind::letter`].
    pub kind: char,
}

/// `pg_default_acl`
const DEFAULTS: Oid = Oid(826);

/// An object's owner and grants, and the column grants and row-level security of a relation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectAcl {
    class: u32,
    object: u32,
    /// If set, the entry holds default privileges for new objects instead of describing one object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_new: Option<DefaultAclScope>,
    /// The owner.
    pub owner: u32,
    /// The grants, or `None` for the default privileges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grants: Option<Vec<Grant>>,
    /// The grants on single columns, by position.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) columns: BTreeMap<usize, Vec<Grant>>,
    /// A table's row-level security.
    #[serde(default, skip_serializing_if = "RowSecurity::is_unused")]
    pub row_security: RowSecurity,
}

/// The error for a REVOKE without CASCADE while dependent privileges exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DependentPrivileges;

impl ObjectAcl {
    /// Creates the entry of an object without column grants and policies.
    pub fn new(class: Oid, object: Oid, owner: u32, grants: Option<Vec<Grant>>) -> Self {
        let (columns, row_security) = Default::default();
        Self { class: class.0, object: object.0, on_new: None, owner, grants, columns, row_security }
    }

    /// Returns the grants for modification, after making the default privileges explicit.
    fn explicit_grants(&mut self, kind: Kind) -> &mut Vec<Grant> {
        let owner = self.owner;
        self.grants.get_or_insert_with(|| default_grants(kind, owner))
    }

    /// Returns the explicit grants, or else the default ones.
    pub fn all_grants(&self, kind: Kind) -> Vec<Grant> {
        self.grants.clone().unwrap_or_else(|| default_grants(kind, self.owner))
    }

    /// Adds a grant.
    pub fn grant(&mut self, kind: Kind, new: Grant) {
        add(self.explicit_grants(kind), new);
    }

    /// Revokes `gone.privileges`, and the grant option for `gone.grantable`.
    pub fn revoke(&mut self, kind: Kind, gone: Grant, cascade: bool) -> Result<(), DependentPrivileges> {
        let owner = self.owner;
        let grants = self.explicit_grants(kind);
        let Some(own) = grants.iter_mut().find(|own| (own.grantee, own.grantor) == (gone.grantee, gone.grantor)) else {
            return Ok(());
        };
        own.privileges = own.privileges.without(gone.privileges);
        let lost = own.grantable.within(gone.privileges.and(gone.grantable));
        own.grantable = own.grantable.without(lost);
        grants.retain(|own| !own.privileges.is_empty());
        if gone.grantee == owner || lost.is_empty() {
            return Ok(());
        }
        // The grantee keeps the grant options that it also has from another grantor.
        let left = grants.iter().filter(|own| own.grantee == gone.grantee);
        let lost = left.fold(lost, |lost, own| lost.without(own.grantable));
        let passed_on: Vec<Grant> = grants
            .iter()
            .filter(|own| own.grantor == gone.grantee && !own.privileges.within(lost).is_empty())
            .map(|own| Grant { privileges: own.privileges.within(lost), grantable: own.grantable.within(lost), ..*own })
            .collect();
        if !cascade && !passed_on.is_empty() {
            return Err(DependentPrivileges);
        }
        passed_on.into_iter().try_for_each(|own| self.revoke(kind, own, true))
    }

    /// Changes the owner. The new owner replaces the old one as grantee and grantor.
    pub fn hand_over(&mut self, owner: Oid) {
        let before = std::mem::replace(&mut self.owner, owner.0);
        for grants in self.grants.iter_mut().chain(self.columns.values_mut()) {
            for mut own in std::mem::take(grants) {
                for role in [&mut own.grantee, &mut own.grantor] {
                    if *role == before {
                        *role = owner.0;
                    }
                }
                add(grants, own);
            }
        }
    }

    /// Returns whether this role is the owner, or a grantee or grantor of privileges on the whole object.
    pub fn names(&self, role: Oid) -> bool {
        self.owner == role.0 || self.grants.iter().flatten().any(|own| own.names(role))
    }

    /// Returns the class and OID of the object.
    pub fn subject(&self) -> (Oid, Oid) {
        (Oid(self.class), Oid(self.object))
    }
}

/// Adds a grant, merging it with an existing one of the same grantee and grantor.
fn add(grants: &mut Vec<Grant>, new: Grant) {
    match grants.iter_mut().find(|own| (own.grantee, own.grantor) == (new.grantee, new.grantor)) {
        Some(own) => {
            own.privileges = own.privileges.and(new.privileges);
            own.grantable = own.grantable.and(new.grantable);
        }
        None => grants.push(new),
    }
}

/// The system relations that PUBLIC may not read.
const SECRET_RELATIONS: [&str; 9] = [
    "pg_authid",
    "pg_file_settings",
    "pg_hba_file_rules",
    "pg_ident_file_mappings",
    "pg_replication_origin_status",
    "pg_shadow",
    "pg_statistic",
    "pg_statistic_ext_data",
    "pg_user_mapping",
];

fn default_grants(kind: Kind, owner: u32) -> Vec<Grant> {
    let grant = |grantee, privileges| Grant { grantee, grantor: owner, privileges, grantable: Privileges::NONE };
    let mut grants = vec![grant(0, kind.public_default()), grant(owner, kind.all())];
    grants.retain(|grant| !grant.privileges.is_empty());
    grants
}

/// All owners and grants of a database. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Acls(pub(crate) Arc<BTreeMap<(Oid, Oid), ObjectAcl>>);

impl Acls {
    pub(crate) fn load(&mut self, entry: ObjectAcl) {
        Arc::make_mut(&mut self.0).insert(entry.subject(), entry);
    }
}

impl Catalog {
    /// Returns an object's owner and grants.
    pub fn acl(&self, class: Oid, object: Oid) -> ObjectAcl {
        let known = self.acls.0.get(&(class, object)).cloned();
        known.unwrap_or_else(|| {
            let is_public = (class, object) == (class::SCHEMA, Oid::PUBLIC);
            let owner = if is_public { DATABASE_OWNER } else { OWNER }.0;
            // The initial grants on `public` in PostgreSQL 15.
            let grant =
                |grantee, privileges| Grant { grantee, grantor: owner, privileges, grantable: Privileges::NONE };
            let grants = || vec![grant(owner, Kind::Schema.all()), grant(0, Privileges::USAGE)];
            ObjectAcl::new(class, object, owner, is_public.then(grants))
        })
    }

    /// Returns an object's entry, or `None` if it has the default owner and privileges.
    #[doc(hidden)]
    pub fn stored_acl(&self, class: Oid, object: Oid) -> Option<&ObjectAcl> {
        self.acls.0.get(&(class, object))
    }

    /// Returns all stored entries, including those for default privileges.
    pub fn all_acls(&self) -> impl Iterator<Item = &ObjectAcl> {
        self.acls.0.values()
    }

    /// Returns the owner of an object.
    pub fn owner(&self, class: Oid, object: Oid) -> Oid {
        match self.acls.0.get(&(class, object)) {
            Some(entry) => Oid(entry.owner),
            None if (class, object) == (class::SCHEMA, Oid::PUBLIC) => DATABASE_OWNER,
            None => OWNER,
        }
    }

    /// Returns the role of a table's referential actions and refreshes. A temporary table belongs to the current user.
    #[doc(hidden)]
    pub fn action_role(&self, table: &Table) -> Option<Oid> {
        (!table.schema.is_temporary_schema()).then(|| self.owner(class::RELATION, table.oid))
    }

    /// Returns the owner of an extended statistics object, which defaults to the owner of its table.
    pub fn owner_of_statistics(&self, table: &Table, own: &Statistics) -> Oid {
        let stored = self.acls.0.get(&(class::STATISTICS, Oid(own.oid)));
        stored.map_or_else(|| self.owner(class::RELATION, table.oid), |entry| Oid(entry.owner))
    }

    /// Returns a role's default privileges for one object kind, in one schema or, for schema 0, in all.
    fn defaults_of(&self, owner: Oid, kind: Kind, schema: Oid) -> Option<&ObjectAcl> {
        let on_new = Some(DefaultAclScope { schema: schema.0, kind: kind.letter() });
        self.granted_by_default().find(|own| own.owner == owner.0 && own.on_new == on_new)
    }

    /// Returns all ALTER DEFAULT PRIVILEGES entries.
    pub fn granted_by_default(&self) -> impl Iterator<Item = &ObjectAcl> {
        self.acls.0.range((DEFAULTS, Oid(0))..=(DEFAULTS, Oid(u32::MAX))).map(|(_, entry)| entry)
    }

    fn initial_grants(&self, owner: Oid, kind: Kind, schema: Oid) -> Option<Vec<Grant>> {
        let anywhere = self.defaults_of(owner, kind, Oid(0));
        let here = self.defaults_of(owner, kind, schema).filter(|_| schema != Oid(0));
        if anywhere.is_none() && here.is_none() {
            return None;
        }
        let mut entry = ObjectAcl::new(Oid(0), Oid(0), owner.0, None);
        entry.grants = anywhere.and_then(|own| own.grants.clone());
        for grant in here.iter().flat_map(|own| own.grants.iter().flatten()) {
            entry.grant(kind, *grant);
        }
        if let Some(grants) = &mut entry.grants {
            grants.sort_by_key(|own| (own.grantee, own.grantor));
        }
        entry.grants
    }

    /// Returns whether `who` owns an object. A session owns all its temporary objects.
    pub fn owns(&self, who: &Identity, class: Oid, object: Oid) -> bool {
        who.has(self.owner(class, object)) || class == class::RELATION && self.is_temporary(object)
    }

    fn is_temporary(&self, relation: Oid) -> bool {
        self.relation_by_oid(relation).is_some_and(|relation| relation.identity().0.is_temporary_schema())
    }

    /// Returns which of the wanted privileges `who` has on an object, and for which of them it has the grant option.
    pub fn held(&self, who: &Identity, kind: Kind, object: Oid, wanted: Privileges) -> (Privileges, Privileges) {
        if who.superuser || kind.class() == class::RELATION && self.is_temporary(object) {
            return (wanted, wanted);
        }
        if let Some(Relation::System(relation)) = self.relation_by_oid(object) {
            let secret = SECRET_RELATIONS.contains(&relation.name);
            let read = if secret && !who.has(READ_ALL_DATA) { Privileges::NONE } else { Privileges::SELECT };
            return (wanted.within(read), Privileges::NONE);
        }
        if kind == Kind::Relation && object == crate::system::columns::PG_LARGEOBJECT_METADATA.oid {
            return (wanted.within(Privileges::SELECT), Privileges::NONE);
        }
        if kind == Kind::Schema && (object == Oid::PG_CATALOG || object == Oid::INFORMATION_SCHEMA) {
            return (wanted.within(Privileges::USAGE), Privileges::NONE);
        }
        if kind == Kind::Schema && object.is_temporary_schema() {
            return (wanted, wanted);
        }
        let entry = self.acl(kind.class(), object);
        let grants = entry.all_grants(kind);
        let mut held = self.held_on_all_data(who, kind, object);
        let mut grantable = if who.has(Oid(entry.owner)) { kind.all() } else { Privileges::NONE };
        for own in grants.iter().filter(|own| own.grantee == 0 || who.has(Oid(own.grantee))) {
            held = held.and(own.privileges);
            grantable = grantable.and(own.grantable);
        }
        (wanted.within(held), wanted.within(grantable))
    }

    /// Returns [`Self::held`] for this catalog's database. The stored grants name the bootstrap superuser as its owner.
    /// The actual owner is in `shared`, and has all privileges.
    pub fn held_on_database(&self, shared: &Shared, who: &Identity, wanted: Privileges) -> (Privileges, Privileges) {
        match who.has(shared.owner_of(self.home.database)) {
            true => (wanted, wanted),
            false => self.held(who, Kind::Database, self.home.database, wanted),
        }
    }

    /// Returns whether `who` has all of these privileges.
    pub fn may(&self, who: &Identity, kind: Kind, object: Oid, wanted: Privileges) -> bool {
        who.superuser || self.held(who, kind, object, wanted).0 == wanted
    }
}

/// Formats grants as `aclitem`s. `name` formats a role.
pub fn acl_items(grants: &[Grant], name: impl Fn(u32) -> String) -> Vec<String> {
    let item = |own: &Grant| {
        let grantee = if own.grantee == 0 { String::new() } else { name(own.grantee) };
        format!("{grantee}={}/{}", own.privileges.letters(own.grantable), name(own.grantor))
    };
    grants.iter().map(item).collect()
}

impl Edit<'_> {
    /// Stores an object's owner and grants.
    pub fn put_acl(&mut self, entry: ObjectAcl) -> Result<(), CatalogError> {
        let (class, object) = entry.subject();
        let (key, objects) = (acl_key(class, object), self.catalog.home.objects);
        let row = stored::to_bytes(&entry)?;
        self.write_row(objects, &key, Some(&row))?;
        self.catalog.acls.load(entry);
        Ok(())
    }

    /// Records the creator as the owner of a new object, and applies its default privileges.
    pub(crate) fn record_owner(&mut self, kind: Kind, schema: Oid, object: Oid) -> Result<(), CatalogError> {
        if self.temporary {
            return Ok(());
        }
        let (owner, grants) = (self.creator.0, self.catalog.initial_grants(self.creator, kind, schema));
        if self.creator == OWNER && grants.is_none() {
            return Ok(());
        }
        self.put_acl(ObjectAcl::new(kind.class(), object, owner, grants))
    }

    /// Records the creator as the owner of a new object whose kind has no privileges.
    pub(crate) fn record_plain_owner(&mut self, class: Oid, object: Oid) -> Result<(), CatalogError> {
        let entry = ObjectAcl::new(class, object, self.creator.0, None);
        if self.creator == OWNER { Ok(()) } else { self.put_acl(entry) }
    }

    /// Applies ALTER DEFAULT PRIVILEGES for one role. `change` modifies its current entry.
    pub fn change_defaults(
        &mut self,
        owner: Oid,
        kind: Kind,
        schema: Oid,
        change: impl FnOnce(&mut ObjectAcl) -> Result<(), DependentPrivileges>,
    ) -> Result<(), CatalogError> {
        let on_new = DefaultAclScope { schema: schema.0, kind: kind.letter() };
        let known = self.catalog.defaults_of(owner, kind, schema).cloned();
        let mut entry = match known {
            Some(known) => known,
            // An entry for one schema starts empty, because it adds to the entry for all schemas.
            None => ObjectAcl {
                on_new: Some(on_new),
                ..ObjectAcl::new(DEFAULTS, self.new_oid()?, owner.0, (schema != Oid(0)).then(Vec::new))
            },
        };
        // The only error is for dependent privileges, which future objects cannot have.
        let _ = change(&mut entry);
        let plain = if schema == Oid(0) { default_grants(kind, owner.0) } else { Vec::new() };
        match entry.all_grants(kind) == plain {
            true => self.delete_acl(DEFAULTS, Oid(entry.object)),
            false => self.put_acl(entry),
        }
    }

    /// Deletes an ALTER DEFAULT PRIVILEGES entry.
    pub fn forget_defaults(&mut self, defaults: &ObjectAcl) -> Result<(), CatalogError> {
        let (class, object) = defaults.subject();
        self.delete_acl(class, object)
    }

    /// Deletes the owner and grants of a dropped object.
    pub(crate) fn delete_acl(&mut self, class: Oid, object: Oid) -> Result<(), CatalogError> {
        let Some(entry) = self.catalog.stored_acl(class, object) else { return Ok(()) };
        for policy in entry.row_security.policies.clone() {
            self.delete_object_metadata(class::POLICY, Oid(policy.oid))?;
        }
        let (key, objects) = (acl_key(class, object), self.catalog.home.objects);
        self.write_row(objects, &key, None)?;
        Arc::make_mut(&mut self.catalog.acls.0).remove(&(class, object));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{DependentPrivileges, Grant, Kind, ObjectAcl, Privileges, acl_items};

    const SELECT: Privileges = Privileges::SELECT;
    const NONE: Privileges = Privileges::NONE;

    fn entry() -> ObjectAcl {
        ObjectAcl::new(crate::Oid(1259), crate::Oid(7), 10, None)
    }

    fn grant(grantee: u32, grantor: u32, privileges: Privileges, grantable: Privileges) -> Grant {
        Grant { grantee, grantor, privileges, grantable }
    }

    fn shown(entry: &ObjectAcl) -> Vec<String> {
        acl_items(entry.grants.as_deref().unwrap_or_default(), |role| format!("r{role}"))
    }

    #[test]
    fn the_first_grant_makes_default_privileges_explicit() {
        let mut entry = entry();
        entry.grant(Kind::Relation, grant(5, 10, SELECT, SELECT));
        entry.grant(Kind::Relation, grant(5, 10, Privileges::INSERT, NONE));
        assert_eq!(shown(&entry), ["r10=arwdDxt/r10", "r5=ar*/r10"]);
        entry.revoke(Kind::Relation, grant(5, 10, Privileges::INSERT, NONE), false).unwrap();
        assert_eq!(shown(&entry), ["r10=arwdDxt/r10", "r5=r*/r10"]);
    }

    #[test]
    fn revoking_dependent_privileges_requires_cascade() {
        let mut entry = entry();
        entry.grant(Kind::Relation, grant(5, 10, SELECT, SELECT));
        entry.grant(Kind::Relation, grant(6, 5, SELECT, SELECT));
        entry.grant(Kind::Relation, grant(7, 6, SELECT, NONE));
        let all = grant(5, 10, SELECT, SELECT);
        assert_eq!(entry.clone().revoke(Kind::Relation, all, false), Err(DependentPrivileges));
        entry.revoke(Kind::Relation, all, true).unwrap();
        assert_eq!(shown(&entry), ["r10=arwdDxt/r10"]);
    }

    #[test]
    fn changing_the_owner_transfers_its_grants() {
        let mut entry = entry();
        entry.grant(Kind::Relation, grant(5, 10, SELECT, NONE));
        entry.hand_over(crate::Oid(5));
        assert_eq!(shown(&entry), ["r5=arwdDxt/r5"]);
    }
}
