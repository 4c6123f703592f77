//! Dependencies of the expressions that tables and domains store as text. `uses` tests whether a text refers to the
//! dropped object.

use std::cell::LazyCell;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;

use crate::ddl::DdlContext;
use crate::ddl::depend::{Dependent, Dependents};

impl DdlContext<'_> {
    /// Adds the dependent checks of domains, and the domains with a dependent default.
    pub(crate) fn add_domain_expressions(&self, uses: &dyn Fn(&str) -> bool, object: &str, found: &mut Dependents) {
        for ty in self.catalog().user_types() {
            let Some(domain) = ty.domain() else { continue };
            for check in domain.checks.iter().filter(|check| uses(&check.expression)) {
                found.push(Dependent::DomainCheck(ty.id, Oid(check.oid)), format!("constraint {}", check.name), object);
            }
            if domain.default.as_deref().is_some_and(uses) && !found.has_type(ty.id) {
                found.push(Dependent::Type(ty.id), format!("type {}", ty.name), object);
                self.add_type_dependents(ty.id, &[], found);
            }
        }
    }

    /// Adds the dependent defaults, generated columns, constraints and indexes of a table.
    pub(crate) fn add_table_expressions(
        &self,
        table: &Table,
        uses: &dyn Fn(&str) -> bool,
        object: &str,
        found: &mut Dependents,
    ) {
        let name = LazyCell::new(|| self.relation_name(table.oid));
        for (at, column) in table.live_columns().filter(|(_, column)| column.default.as_deref().is_some_and(uses)) {
            let subject = format!("column {} of table {}", column.name, *name);
            match column.generated {
                true if found.has_column(table.oid, at) => {}
                true => found.push(Dependent::Column(table.oid, at), subject, object),
                false => found.push(Dependent::Default(table.oid, at), format!("default value for {subject}"), object),
            }
        }
        // CASCADE fails too, because a column of the partition key cannot be dropped.
        if let Some(key) = table.partition_key().filter(|key| key.expressions().any(uses))
            && let Some((at, _)) = table.live_columns().find(|(at, _)| key.uses(table, *at))
        {
            found.push(Dependent::Column(table.oid, at), format!("table {}", *name), object);
        }
        for check in table.checks.iter().filter(|check| uses(&check.expression)) {
            let subject = format!("constraint {} on table {}", check.name, *name);
            found.push(Dependent::Check(table.oid, check.oid), subject, object);
        }
        for index in table.indexes.iter().filter(|index| index.texts().any(uses)) {
            if !found.found.iter().any(|(known, _)| matches!(known, Dependent::Index(_, own) if *own == index.oid)) {
                let subject = format!("index {}", self.relation_name(index.oid));
                found.push(Dependent::Index(table.oid, index.oid), subject, object);
            }
        }
    }
}
