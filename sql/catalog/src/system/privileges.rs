//! information_schema: privileges. PUBLIC may read system relations and call built-in functions.

use cairn_sql_types::Datum;

use super::columns as c;
use super::routines::{Routine, all_routines};
use super::row::Row;
use super::usage::all_columns;
use crate::acl::{Grant, Kind, Privileges};
use crate::comment::class;
use crate::functions::Facts;
use crate::schema::{Oid, Relation};
use crate::snapshot::Catalog;

/// One granted privilege.
#[derive(Clone, PartialEq)]
struct Held {
    grantor: String,
    grantee: String,
    name: String,
    grantable: bool,
}

/// Returns the grants on a relation whose grantor or grantee is an enabled role. `with_public` adds those to PUBLIC.
/// With a column, returns the privileges on that column.
fn held(catalog: &Catalog, facts: &Facts, relation: &Relation, column: Option<usize>, with_public: bool) -> Vec<Held> {
    let oid = relation.identity().2;
    let entry = catalog.acl(class::RELATION, oid);
    let mut grants = entry.all_grants(Kind::Relation);
    if matches!(relation, Relation::System(_)) {
        let privileges = Privileges::SELECT;
        grants.push(Grant { grantee: 0, grantor: entry.owner, privileges, grantable: Privileges::NONE });
    }
    let of = if column.is_some() { Privileges::ON_COLUMNS } else { Kind::Relation.all() };
    grants.extend(column.into_iter().flat_map(|column| entry.column_grants(column)));
    let mut all = shown(facts, entry.owner, grants, of, with_public);
    let mut seen = Vec::new();
    all.retain(|own| {
        !seen.contains(own) && {
            seen.push(own.clone());
            true
        }
    });
    all
}

fn shown(facts: &Facts, owner: u32, grants: Vec<Grant>, of: Privileges, with_public: bool) -> Vec<Held> {
    let name = |role: u32| facts.role_name(Oid(role)).unwrap_or_default();
    let mut all = Vec::new();
    for own in grants {
        let concerns = |role: u32| role != 0 && facts.identity.has(Oid(role));
        if !(concerns(own.grantee) || concerns(own.grantor) || with_public && own.grantee == 0) {
            continue;
        }
        for privilege in own.privileges.within(of).names() {
            all.push(Held {
                grantor: name(own.grantor),
                grantee: if own.grantee == 0 { "PUBLIC".to_owned() } else { name(own.grantee) },
                name: privilege.to_uppercase(),
                grantable: own.grantee == owner || own.grantable.names().any(|known| known == privilege),
            });
        }
    }
    all
}

fn yes(yes: bool) -> &'static str {
    if yes { "YES" } else { "NO" }
}

fn of_tables(catalog: &Catalog, facts: &Facts, definition: &c::Definition, with_public: bool) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for relation in catalog.relations() {
        if !matches!(relation, Relation::Table(_) | Relation::View(_) | Relation::System(_)) {
            continue;
        }
        let (schema, name, _) = relation.identity();
        let schema = catalog.schema_by_oid(schema).map(|schema| schema.name.clone()).unwrap_or_default();
        for held in held(catalog, facts, relation, None, with_public) {
            let row = Row::of(definition)
                .set("grantor", held.grantor)
                .set("grantee", held.grantee)
                .set("table_catalog", &*facts.database)
                .set("table_schema", &*schema)
                .set("table_name", &*name)
                .set("with_hierarchy", yes(held.name == "SELECT"))
                .set("privilege_type", held.name)
                .set("is_grantable", yes(held.grantable));
            rows.push(row.done());
        }
    }
    rows
}

/// information_schema.table_privileges
pub(super) fn tables(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    of_tables(catalog, facts, &c::INFO_TABLE_PRIVILEGES, true)
}

/// information_schema.role_table_grants
pub(super) fn table_grants(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    of_tables(catalog, facts, &c::INFO_ROLE_TABLE_GRANTS, false)
}

fn of_columns(catalog: &Catalog, facts: &Facts, definition: &c::Definition, with_public: bool) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    all_columns(catalog, &mut |schema, relation, at, column, _| {
        for held in held(catalog, facts, relation, Some(at), with_public) {
            let row = Row::of(definition)
                .set("grantor", held.grantor)
                .set("grantee", held.grantee)
                .set("table_catalog", &*facts.database)
                .set("table_schema", schema)
                .set("table_name", &*relation.identity().1)
                .set("column_name", column)
                .set("privilege_type", held.name)
                .set("is_grantable", yes(held.grantable));
            rows.push(row.done());
        }
    });
    rows
}

/// information_schema.column_privileges
pub(super) fn columns(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    of_columns(catalog, facts, &c::INFO_COLUMN_PRIVILEGES, true)
}

/// information_schema.role_column_grants
pub(super) fn column_grants(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    of_columns(catalog, facts, &c::INFO_ROLE_COLUMN_GRANTS, false)
}

fn of_routines(catalog: &Catalog, facts: &Facts, definition: &c::Definition, with_public: bool) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for Routine { schema, name, specific, .. } in all_routines(catalog) {
        for (grantee, grantable) in [("PUBLIC", "NO"), (&*facts.owner, "YES")] {
            let row = Row::of(definition)
                .set("grantor", &*facts.owner)
                .set("grantee", grantee)
                .set("specific_catalog", &*facts.database)
                .set("specific_schema", schema)
                .set("specific_name", specific.as_str())
                .set("routine_catalog", &*facts.database)
                .set("routine_schema", schema)
                .set("routine_name", name)
                .set("privilege_type", "EXECUTE")
                .set("is_grantable", grantable);
            rows.push(row.done());
        }
    }
    for own in super::routines::listed_routines(catalog) {
        let entry = catalog.acl(class::FUNCTION, own.oid());
        let schema = catalog.schema_by_oid(Oid(own.schema)).map(|schema| schema.name.clone()).unwrap_or_default();
        for held in shown(facts, entry.owner, entry.all_grants(Kind::Function), Privileges::EXECUTE, with_public) {
            let row = Row::of(definition)
                .set("grantor", held.grantor)
                .set("grantee", held.grantee)
                .set("specific_catalog", &*facts.database)
                .set("specific_schema", &*schema)
                .set("specific_name", own.specific())
                .set("routine_catalog", &*facts.database)
                .set("routine_schema", &*schema)
                .set("routine_name", own.name.as_str())
                .set("privilege_type", held.name)
                .set("is_grantable", yes(held.grantable));
            rows.push(row.done());
        }
    }
    rows
}

/// information_schema.routine_privileges
pub(super) fn routines(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    of_routines(catalog, facts, &c::INFO_ROUTINE_PRIVILEGES, true)
}

/// information_schema.role_routine_grants
pub(super) fn routine_grants(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    of_routines(catalog, facts, &c::INFO_ROLE_ROUTINE_GRANTS, false)
}

/// pg_shdepend: the roles that own objects of this database, have privileges on them, or are named by its policies.
pub(super) fn shared_dependencies(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let mut all = std::collections::BTreeSet::new();
    for acl in catalog.all_acls() {
        all.insert((acl.subject(), 0, acl.owner, "o"));
        let of_columns = acl.columns.iter().map(|(at, grants)| (*at as i32 + 1, grants));
        for (part, grants) in acl.grants.iter().map(|grants| (0, grants)).chain(of_columns) {
            let roles = grants.iter().flat_map(|grant| [grant.grantee, grant.grantor]);
            all.extend(roles.filter(|role| *role != acl.owner).map(|role| (acl.subject(), part, role, "a")));
        }
    }
    for (_, policy) in catalog.policies() {
        all.extend(policy.roles.iter().map(|role| ((class::POLICY, Oid(policy.oid)), 0, *role, "r")));
    }
    all.retain(|(_, _, role, _)| Oid(*role) >= Oid::FIRST_USER);
    let rows = all.into_iter().map(|((kind, object), part, role, dependency)| {
        Row::of(&c::PG_SHDEPEND)
            .set("dbid", if kind == class::DATABASE { Oid(0) } else { catalog.home.database })
            .set("classid", kind)
            .set("objid", object)
            .set("objsubid", part)
            .set("refclassid", class::ROLE)
            .set("refobjid", Oid(role))
            .set("deptype", dependency)
            .done()
    });
    rows.collect()
}
