//! pg_policy and pg_policies.

use cairn_sql_types::{Datum, TypeId};

use super::columns as c;
use super::row::{Row, array};
use crate::functions::Facts;
use crate::policy::PolicyCondition;
use crate::schema::Oid;
use crate::snapshot::Catalog;

/// pg_policy
pub(super) fn rows(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let text = |condition: &Option<PolicyCondition>| {
        condition.as_ref().map_or(Datum::Null, |condition| Datum::text(condition.shown.as_str()))
    };
    let rows = catalog.policies().into_iter().map(|(table, policy)| {
        Row::of(&c::PG_POLICY)
            .set("oid", Oid(policy.oid))
            .set("polname", policy.name.as_str())
            .set("polrelid", table.oid)
            .set("polcmd", policy.command.names().0)
            .set("polpermissive", policy.permissive)
            .set("polroles", array(TypeId::OID, 1, policy.roles.iter().copied().map(Datum::Oid).collect()))
            .set("polqual", text(&policy.using))
            .set("polwithcheck", text(&policy.check))
            .done()
    });
    rows.collect()
}

/// pg_policies
pub(super) fn view(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let text = |condition: &Option<PolicyCondition>| {
        let shown = |condition: &PolicyCondition| Datum::text(catalog.shown_text(&condition.shown, &facts.search_path));
        condition.as_ref().map_or(Datum::Null, shown)
    };
    let rows = catalog.policies().into_iter().map(|(table, policy)| {
        let name = |role: &u32| facts.role_name(Oid(*role)).unwrap_or_else(|| "public".to_owned());
        let mut roles: Vec<String> = policy.roles.iter().map(name).collect();
        roles.sort();
        roles.dedup();
        Row::of(&c::PG_POLICIES)
            .set("schemaname", catalog.schema_by_oid(table.schema).map_or("", |schema| &*schema.name))
            .set("tablename", &*table.name)
            .set("policyname", policy.name.as_str())
            .set("permissive", if policy.permissive { "PERMISSIVE" } else { "RESTRICTIVE" })
            .set("roles", array(TypeId::NAME, 1, roles.into_iter().map(Datum::text).collect()))
            .set("cmd", policy.command.names().1)
            .set("qual", text(&policy.using))
            .set("with_check", text(&policy.check))
            .done()
    });
    rows.collect()
}
