//! Roles, their attributes and memberships. All databases share them.
//!
//! The bootstrap superuser, [`OWNER`], has no catalog row and always exists. A client whose user name is not a role can
//! be admitted as this role. PostgreSQL's predefined roles cannot log in.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::edit::Edit;
use crate::error::CatalogError;
use crate::functions::OWNER;
use crate::schema::Oid;
use crate::shared::Shared;
use crate::spaces::{Kind, object_key};
use crate::stored;
pub(crate) use crate::system::fixed::ROLES as PREDEFINED;

/// `pg_read_all_data`
pub const READ_ALL_DATA: Oid = Oid(6181);
/// `pg_write_all_data`
pub const WRITE_ALL_DATA: Oid = Oid(6182);
/// `pg_database_owner`, whose only member is the owner of the current database.
pub const DATABASE_OWNER: Oid = Oid(6171);
/// `pg_read_server_files`
pub const READ_SERVER_FILES: Oid = Oid(4569);
/// `pg_write_server_files`
pub const WRITE_SERVER_FILES: Oid = Oid(4570);
/// `pg_read_all_stats`
pub const READ_ALL_STATS: Oid = Oid(3375);
/// `pg_monitor`, which includes `pg_read_all_stats`.
pub const MONITOR: Oid = Oid(3373);
/// `pg_checkpoint`
pub const CHECKPOINT: Oid = Oid(4544);
/// `pg_signal_backend`
pub const SIGNAL_BACKEND: Oid = Oid(4200);

/// Returns the predefined role of this name.
pub fn predefined(name: &str) -> Option<Oid> {
    PREDEFINED.iter().find(|(_, own)| *own == name).map(|(role, _)| *role)
}

fn is_false(value: &bool) -> bool {
    !value
}

fn yes() -> bool {
    true
}

fn is_true(value: &bool) -> bool {
    *value
}

/// A user-defined role.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Role {
    oid: u32,
    /// The name.
    pub name: String,
    /// SUPERUSER
    #[serde(default, skip_serializing_if = "is_false")]
    pub superuser: bool,
    /// INHERIT: the role has the privileges of the roles that it is a member of, without SET ROLE.
    #[serde(default = "yes", skip_serializing_if = "is_true")]
    pub inherit: bool,
    /// CREATEROLE
    #[serde(default, skip_serializing_if = "is_false")]
    pub create_role: bool,
    /// CREATEDB
    #[serde(default, skip_serializing_if = "is_false")]
    pub create_db: bool,
    /// LOGIN
    #[serde(default, skip_serializing_if = "is_false")]
    pub login: bool,
    /// `rolreplication`
    #[serde(default, skip_serializing_if = "is_false")]
    pub replication: bool,
    /// `rolbypassrls`
    #[serde(default, skip_serializing_if = "is_false")]
    pub bypass_row_security: bool,
    /// `rolconnlimit`, or `None` for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions_max: Option<u32>,
    /// The stored password, in the format of `pg_authid.rolpassword`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// USING LDAP: a directory server checks the password, and the role stores none.
    #[serde(default, skip_serializing_if = "is_false")]
    pub ldap: bool,
    /// The expiry time of the password, in microseconds since 2000-01-01 UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid_until: Option<i64>,
    /// The roles that it is a member of.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub member_of: Vec<Membership>,
}

/// A role's membership in another role.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Membership {
    /// The granted role.
    pub role: u32,
    /// WITH ADMIN OPTION: the member may grant the role to others.
    #[serde(default, skip_serializing_if = "is_false")]
    pub admin: bool,
    /// The grantor.
    pub grantor: u32,
}

impl Role {
    /// Creates the definition of a new role, with default attributes and no OID yet.
    pub fn named(name: &str) -> Self {
        Self {
            oid: 0,
            name: name.to_owned(),
            superuser: false,
            inherit: true,
            create_role: false,
            create_db: false,
            login: false,
            replication: false,
            bypass_row_security: false,
            sessions_max: None,
            password: None,
            ldap: false,
            valid_until: None,
            member_of: Vec::new(),
        }
    }

    /// Returns the OID.
    pub fn oid(&self) -> Oid {
        Oid(self.oid)
    }
}

/// The subject of a privilege check: a role, with all roles whose privileges it has.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Identity {
    /// The role.
    pub role: Oid,
    /// Whether the role is a superuser.
    pub superuser: bool,
    /// The role itself and those it inherits from.
    pub roles: Arc<[Oid]>,
}

impl Default for Identity {
    fn default() -> Self {
        Self { role: OWNER, superuser: true, roles: [OWNER].into() }
    }
}

impl Identity {
    /// Returns whether the identity has the privileges of this role.
    pub fn has(&self, role: Oid) -> bool {
        self.superuser || self.roles.contains(&role)
    }
}

impl Shared {
    /// Returns the user-defined role of this name.
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.iter().find(|role| role.name == name)
    }

    /// Returns the user-defined role with this OID.
    pub fn role_by_oid(&self, oid: Oid) -> Option<&Role> {
        self.roles.iter().find(|role| role.oid() == oid)
    }

    /// Returns a role, followed by all roles that it is a member of. With `inherited`, returns only those whose
    /// privileges it has without SET ROLE.
    pub fn roles_of(&self, role: Oid, inherited: bool) -> Vec<Oid> {
        let mut found = vec![role];
        let mut at = 0;
        while let Some(next) = found.get(at).copied() {
            at += 1;
            let Some(role) = self.role_by_oid(next).filter(|role| role.inherit || !inherited) else { continue };
            for membership in &role.member_of {
                let group = Oid(membership.role);
                if !found.contains(&group) {
                    found.push(group);
                }
            }
        }
        found
    }

    /// Returns the identity of a role for privilege checks in a database.
    pub fn identity(&self, role: Oid, database: Oid) -> Identity {
        let mut roles = self.roles_of(role, true);
        if roles.contains(&self.owner_of(database)) {
            roles.push(DATABASE_OWNER);
        }
        Identity { role, superuser: self.is_superuser(role), roles: roles.into() }
    }

    /// Returns whether a role is a superuser. The bootstrap superuser has no stored attributes.
    pub fn is_superuser(&self, role: Oid) -> bool {
        role == OWNER || self.role_by_oid(role).is_some_and(|role| role.superuser)
    }

    /// Adds a role.
    pub fn create_role(&mut self, edit: &mut Edit<'_>, new: &Role) -> Result<Oid, CatalogError> {
        let oid = edit.new_oid()?;
        self.put_role(edit, Role { oid: oid.0, ..new.clone() })?;
        Ok(oid)
    }

    /// Stores a role that has changed.
    pub fn put_role(&mut self, edit: &mut Edit<'_>, role: Role) -> Result<(), CatalogError> {
        let row = stored::to_bytes(&role)?;
        crate::shared::put(edit.shard, edit.txn, &object_key(Kind::Role, role.oid()), Some(&row))?;
        match self.roles.iter_mut().find(|known| known.oid == role.oid) {
            Some(known) => *known = role,
            None => self.roles.push(role),
        }
        Ok(())
    }

    /// Removes a role, its memberships and its settings. The caller has checked that it owns nothing.
    pub fn remove_role(&mut self, edit: &mut Edit<'_>, oid: Oid) -> Result<(), CatalogError> {
        crate::shared::put(edit.shard, edit.txn, &object_key(Kind::Role, oid), None)?;
        self.roles.retain(|role| role.oid() != oid);
        let members = self.roles.iter().filter(|role| role.member_of.iter().any(|of| of.role == oid.0));
        for mut member in members.cloned().collect::<Vec<_>>() {
            member.member_of.retain(|of| of.role != oid.0);
            self.put_role(edit, member)?;
        }
        let own: Vec<_> = self.defaults.iter().filter(|own| own.role == oid.0).cloned().collect();
        for own in own {
            let none = crate::shared::Defaults { settings: Vec::new(), ..own };
            self.set_defaults(edit.shard, edit.txn, none)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Membership, Role};
    use crate::functions::OWNER;
    use crate::schema::Oid;
    use crate::shared::{FIRST_DATABASE, Shared};

    fn shared() -> Shared {
        let role = |oid: u32, of: &[u32], inherit: bool| {
            let member_of = of.iter().map(|role| Membership { role: *role, admin: false, grantor: OWNER.0 }).collect();
            Role { oid, inherit, member_of, ..Role::named(&format!("r{oid}")) }
        };
        Shared { roles: vec![role(1, &[2], true), role(2, &[3, 1], false), role(3, &[], true)], ..Shared::default() }
    }

    #[test]
    fn privileges_come_through_roles_that_inherit() {
        let shared = shared();
        assert_eq!(shared.roles_of(Oid(1), false), [Oid(1), Oid(2), Oid(3)]);
        assert_eq!(shared.roles_of(Oid(1), true), [Oid(1), Oid(2)]);
        let identity = shared.identity(Oid(1), FIRST_DATABASE);
        assert!(identity.has(Oid(2)) && !identity.has(Oid(3)) && !identity.superuser);
        assert!(shared.identity(OWNER, FIRST_DATABASE).has(Oid(3)));
    }
}
