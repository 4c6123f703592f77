//! CREATE, ALTER and DROP COLLATION. Columns, types, indexes, stored expressions and views can depend on a collation.

use std::sync::Arc;

use cairn_sql_binder::ddl::CollationDdl;
use cairn_sql_catalog::collation::{Collation, DEFAULT, check_default_definable, stored_name};
use cairn_sql_catalog::schema::{Table, View};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::Stop;
use cairn_sql_types::user::UserType;
use cairn_sql_types::{SqlError, TypeId};

use crate::ddl::depend::{Dependent, Dependents};
use crate::ddl::{DdlContext, DdlResult, stop_from_catalog_error};

/// Returns the tables whose columns, indexes or stored expressions use these collations.
pub(crate) fn tables_with(catalog: &Catalog, collations: &[Oid]) -> Vec<Arc<Table>> {
    let uses = |table: &&Arc<Table>| {
        let other = |collation: Option<u32>| collation.is_some_and(|other| collations.contains(&Oid(other)));
        let in_text = |text: &str| collations.iter().any(|oid| text.contains(&stored_name(oid.0)));
        table
            .live_columns()
            .any(|(_, column)| other(column.notes.collation) || column.default.as_deref().is_some_and(in_text))
            || table.checks.iter().any(|check| in_text(&check.expression))
            || table.indexes.iter().any(|index| index.texts().any(in_text))
            || table.indexes.iter().any(|index| index.columns.iter().any(|column| other(column.collation)))
    };
    let mut tables: Vec<_> = catalog.tables().filter(uses).cloned().collect();
    tables.sort_by_key(|table| table.oid);
    tables
}

impl DdlContext<'_> {
    pub(crate) fn run_collation(&mut self, ddl: &CollationDdl) -> DdlResult {
        match ddl {
            CollationDdl::Put { collation, tag } => {
                if collation.oid == DEFAULT {
                    // Other DDL may have committed since the statement was bound.
                    check_default_definable(self.catalog())?;
                }
                let changed = collation.oid != 0;
                let readers = if changed { self.views_with_collations() } else { Vec::new() };
                let oid = if changed { collation.oid } else { self.edit.new_oid().map_err(stop_from_catalog_error)?.0 };
                self.edit.put_collation(Collation { oid, ..collation.clone() }).map_err(stop_from_catalog_error)?;
                // Views from release 0.1.0 refer to a collation by name, so reject a change that breaks one.
                if let Some(view) = readers.iter().find(|view| !self.binds(view)) {
                    let what = format!("{tag} on a collation that is used by {}", self.describe_relation(view.oid));
                    return Err(Stop::Error(SqlError::unsupported(what)));
                }
                Ok((*tag).to_owned())
            }
            CollationDdl::Drop { collations, cascade } => {
                let object = match collations.as_slice() {
                    [only] => format!("collation {}", self.collation_name(*only)),
                    _ => String::new(),
                };
                let mut dependents = Dependents::default();
                for collation in collations {
                    self.add_collation_dependents(*collation, &[], &mut dependents)?;
                }
                if !cascade && !dependents.found.is_empty() {
                    return Err(dependents.to_error(&object));
                }
                self.drop_dependents(&dependents)?;
                Ok("DROP COLLATION".to_owned())
            }
        }
    }

    /// Returns the views whose text may name a collation.
    fn views_with_collations(&self) -> Vec<Arc<View>> {
        let names = |view: &&Arc<View>| view.query.to_ascii_lowercase().contains("collate") && self.binds(view);
        self.catalog().stored_queries().filter(names).cloned().collect()
    }

    pub(crate) fn collation_name(&self, collation: Oid) -> String {
        let name = self.eval.host.reg_out(TypeId::REGCOLLATION, collation.0);
        name.unwrap_or_else(|| collation.0.to_string())
    }

    /// Removes the collation from the private catalog and collects its dependents. Skips domains in `schemas`, which
    /// are being dropped anyway.
    pub(crate) fn add_collation_dependents(
        &mut self,
        collation: Oid,
        schemas: &[Oid],
        found: &mut Dependents,
    ) -> Result<(), Stop> {
        let object = format!("collation {}", self.collation_name(collation));
        let other = |known: Option<u32>| known == Some(collation.0);
        let tables = tables_with(self.catalog(), &[collation]);
        for table in &tables {
            for (at, column) in table.live_columns().filter(|(_, column)| other(column.notes.collation)) {
                let subject = format!("column {} of table {}", column.name, self.relation_name(table.oid));
                found.push(Dependent::Column(table.oid, at), subject, &object);
            }
        }
        let uses = |ty: &&Arc<UserType>| ty.domain().is_some_and(|other| other.collation == collation.0);
        let domains = self.catalog().user_types().filter(uses).filter(|ty| !schemas.contains(&Oid(ty.schema)));
        let mut domains: Vec<TypeId> = domains.map(|ty| ty.id).collect();
        domains.sort_by_key(|ty| ty.object());
        for domain in domains {
            found.push(Dependent::Type(domain), format!("type {}", self.type_name(domain)), &object);
            self.add_type_dependents(domain, &[domain], found);
        }
        for table in &tables {
            for index in table.indexes.iter().filter(|index| index.columns.iter().any(|column| other(column.collation)))
            {
                found.push(Dependent::Index(table.oid, index.oid), self.describe_relation(index.oid), &object);
            }
        }
        let in_text = |text: &str| text.contains(&stored_name(collation.0));
        tables.iter().for_each(|table| self.add_table_expressions(table, &in_text, &object, found));
        self.add_domain_expressions(&in_text, &object, found);
        self.add_policies(&object, found, |_, condition| in_text(&condition.text));
        self.add_routines(&object, found, |routine| routine.standard_body.is_some() && in_text(&routine.body));
        for ty in self.catalog().user_types().filter(|ty| !schemas.contains(&Oid(ty.schema))) {
            for attribute in ty.attributes().into_iter().flatten().filter(|own| other(own.ty.said.collation.oid())) {
                let subject = format!("column {} of composite type {}", attribute.name, self.type_name(ty.id));
                found.push(Dependent::Attribute(ty.id, attribute.name.clone()), subject, &object);
            }
        }
        let readers = self.views_with_collations();
        self.edit.remove_collation(collation).map_err(stop_from_catalog_error)?;
        for view in readers.iter().filter(|view| !self.binds(view)) {
            self.add_view(view.oid, &object, found);
        }
        Ok(())
    }
}
