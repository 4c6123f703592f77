//! ALTER ... SET SCHEMA, ALTER SCHEMA ... RENAME.

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Relation, Schema, Sequence, Table, View};
use cairn_sql_short::Stop;

use crate::ddl::{DdlContext, DdlResult, stop_from_catalog_error};

impl DdlContext<'_> {
    /// Moves a table with its indexes and sequences, a view, or a sequence.
    pub(crate) fn set_schema(&mut self, relation: Oid, schema: Oid) -> Result<(), Stop> {
        match self.catalog().relation_by_oid(relation).cloned() {
            Some(Relation::Table(table)) => {
                self.edit.put_table(Table { schema, ..(*table).clone() }).map_err(stop_from_catalog_error)?;
                for sequence in self.owned_sequences(relation, None) {
                    self.set_schema(sequence, schema)?;
                }
            }
            Some(Relation::View(view)) => {
                drop(self.edit.put_view(View { schema, ..(*view).clone() }).map_err(stop_from_catalog_error)?)
            }
            Some(Relation::Sequence(sequence)) => {
                self.edit.put_sequence(Sequence { schema, ..(*sequence).clone() }).map_err(stop_from_catalog_error)?;
            }
            _ => {}
        }
        self.changed_relations.push(relation);
        self.changed_relations.extend(self.owned_sequences(relation, None));
        Ok(())
    }

    pub(crate) fn rename_schema(&mut self, schema: Oid, name: &str) -> DdlResult {
        self.edit.put_schema(Schema { oid: schema, name: name.into() }).map_err(stop_from_catalog_error)?;
        let inside: Vec<Oid> = self.catalog().relations_of(schema).map(|relation| relation.identity().2).collect();
        self.changed_relations.extend(inside);
        Ok("ALTER SCHEMA".to_owned())
    }
}
