//! pg_authid with its views, pg_auth_members, pg_default_acl, and the role views of information_schema.

use cairn_sql_types::{Datum, TypeId};

use super::columns as c;
use super::objects::acl;
use super::row::{Row, array};
use crate::functions::{Facts, OWNER};
use crate::role::{DATABASE_OWNER, PREDEFINED, Role};
use crate::schema::Oid;
use crate::snapshot::Catalog;

/// A built-in or user-defined role.
struct RoleEntry<'a> {
    oid: Oid,
    name: &'a str,
    /// `None` for the bootstrap superuser and the predefined roles.
    made: Option<&'a Role>,
}

impl RoleEntry<'_> {
    fn has(&self, right: impl Fn(&Role) -> bool) -> bool {
        self.made.map_or(self.oid == OWNER, right)
    }

    fn valid_until(&self) -> Datum {
        self.made.and_then(|role| role.valid_until).map_or(Datum::Null, Datum::Timestamptz)
    }

    fn row(&self, definition: &c::Definition) -> Row {
        Row::of(definition)
            .set("oid", self.oid)
            .set("rolname", self.name)
            .set("rolsuper", self.has(|role| role.superuser))
            .set("rolinherit", self.made.is_none_or(|role| role.inherit))
            .set("rolcreaterole", self.has(|role| role.create_role))
            .set("rolcreatedb", self.has(|role| role.create_db))
            .set("rolcanlogin", self.has(|role| role.login))
            .set("rolreplication", self.has(|role| role.replication))
            .set("rolbypassrls", self.has(|role| role.bypass_row_security))
            .set("rolconnlimit", limit(self.made))
            .set("rolvaliduntil", self.valid_until())
    }

    fn user(&self, definition: &c::Definition) -> Row {
        Row::of(definition)
            .set("usename", self.name)
            .set("usesysid", self.oid)
            .set("usecreatedb", self.has(|role| role.create_db))
            .set("usesuper", self.has(|role| role.superuser))
            .set("userepl", self.has(|role| role.replication))
            .set("usebypassrls", self.has(|role| role.bypass_row_security))
            .set("valuntil", self.valid_until())
    }

    fn password(&self) -> Datum {
        self.made.and_then(|role| role.password.as_deref()).map_or(Datum::Null, Datum::text)
    }
}

fn limit(made: Option<&Role>) -> i32 {
    made.and_then(|role| role.sessions_max).map_or(-1, |most| i32::try_from(most).unwrap_or(i32::MAX))
}

fn all(facts: &Facts) -> impl Iterator<Item = RoleEntry<'_>> {
    let first = RoleEntry { oid: OWNER, name: &facts.owner, made: None };
    let predefined = PREDEFINED.iter().map(|(oid, name)| RoleEntry { oid: *oid, name, made: None });
    let made = facts.shared.roles.iter().map(|role| RoleEntry { oid: role.oid(), name: &role.name, made: Some(role) });
    std::iter::once(first).chain(predefined).chain(made)
}

/// pg_authid
pub(super) fn authids(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    all(facts).map(|role| role.row(&c::PG_AUTHID).set("rolpassword", role.password()).done()).collect()
}

/// pg_roles
pub(super) fn roles(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let config = |role: &RoleEntry<'_>| {
        let settings = facts.shared.defaults_of(Oid(0), role.oid).iter();
        let texts: Vec<Datum> = settings.map(|(name, value)| Datum::text(format!("{name}={value}"))).collect();
        if texts.is_empty() { Datum::Null } else { array(TypeId::TEXT, 1, texts) }
    };
    let row = |role: RoleEntry<'_>| {
        // Not in pg_authid, from which dump tools restore the value as a password.
        let password = if role.made.is_some_and(|role| role.ldap) { "ldap" } else { "********" };
        role.row(&c::PG_ROLES).set("rolpassword", password).set("rolconfig", config(&role)).done()
    };
    all(facts).map(row).collect()
}

fn may_log_in(role: &RoleEntry<'_>) -> bool {
    role.has(|role| role.login)
}

/// pg_user
pub(super) fn users(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    all(facts).filter(may_log_in).map(|role| role.user(&c::PG_USER).set("passwd", "********").done()).collect()
}

/// pg_shadow
pub(super) fn shadows(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    all(facts).filter(may_log_in).map(|role| role.user(&c::PG_SHADOW).set("passwd", role.password()).done()).collect()
}

/// pg_group
pub(super) fn groups(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let members = |group: Oid| {
        let roles = facts.shared.roles.iter().filter(|role| role.member_of.iter().any(|of| of.role == group.0));
        array(TypeId::OID, 1, roles.map(|role| Datum::Oid(role.oid().0)).collect())
    };
    let row = |role: RoleEntry<'_>| {
        Row::of(&c::PG_GROUP)
            .set("groname", role.name)
            .set("grosysid", role.oid)
            .set("grolist", members(role.oid))
            .done()
    };
    all(facts).filter(|role| !may_log_in(role)).map(row).collect()
}

/// pg_auth_members
pub(super) fn members(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let of = |role: &Role| {
        let member = role.oid();
        let row = move |of: &crate::role::Membership| {
            Row::of(&c::PG_AUTH_MEMBERS)
                .set("roleid", Oid(of.role))
                .set("member", member)
                .set("grantor", Oid(of.grantor))
                .set("admin_option", of.admin)
                .done()
        };
        role.member_of.iter().map(row).collect::<Vec<_>>()
    };
    facts.shared.roles.iter().flat_map(of).collect()
}

/// information_schema.enabled_roles
pub(super) fn enabled(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let enabled = all(facts).filter(|role| facts.identity.has(role.oid));
    enabled.map(|role| Row::of(&c::INFO_ENABLED_ROLES).set("role_name", role.name).done()).collect()
}

/// pg_default_acl
pub(super) fn defaults(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let rows = catalog.granted_by_default().filter_map(|own| {
        let on_new = own.on_new?;
        let row = Row::of(&c::PG_DEFAULT_ACL)
            .set("oid", own.subject().1)
            .set("defaclrole", Oid(own.owner))
            .set("defaclnamespace", Oid(on_new.schema))
            .set("defaclobjtype", on_new.kind.to_string())
            .set("defaclacl", acl(own, facts));
        Some(row.done())
    });
    rows.collect()
}

fn memberships(catalog: &Catalog, facts: &Facts, definition: &c::Definition, admin: bool) -> Vec<Vec<Datum>> {
    let name = |role: Oid| facts.role_name(role).unwrap_or_default();
    let made =
        facts.shared.roles.iter().flat_map(|role| role.member_of.iter().map(|of| (role.oid(), Oid(of.role), of.admin)));
    let owner = facts.shared.owner_of(catalog.home.database);
    let all = std::iter::once((owner, DATABASE_OWNER, false)).chain(made);
    let shown = all.filter(|(member, _, may)| facts.identity.has(*member) && (*may || !admin));
    let row = |(member, role, may): (Oid, Oid, bool)| {
        Row::of(definition)
            .set("grantee", name(member))
            .set("role_name", name(role))
            .set("is_grantable", if may { "YES" } else { "NO" })
            .done()
    };
    shown.map(row).collect()
}

/// information_schema.applicable_roles
pub(super) fn applicable(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    memberships(catalog, facts, &c::INFO_APPLICABLE_ROLES, false)
}

/// information_schema.administrable_role_authorizations
pub(super) fn administrable(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    memberships(catalog, facts, &c::INFO_ADMINISTRABLE_ROLE_AUTHORIZATIONS, true)
}
