//! The rows of system relations, including those for which stored definitions must be bound.

use cairn_sql_catalog::functions::Facts;
use cairn_sql_catalog::schema::SystemRelation;
use cairn_sql_catalog::system::column_usage::{Columns, Definition, resolved_rows};
use cairn_sql_catalog::{Catalog, catalog_context};
use cairn_sql_types::Datum;

use crate::{BindSettings, Binder};

/// Returns the visible rows of the objects that a catalog lists, or `None` if only the session has the relation's rows.
pub fn listed_rows(relation: &SystemRelation, catalog: &Catalog, facts: &Facts) -> Option<Vec<Vec<Datum>>> {
    resolved_rows(relation, catalog, facts, used_columns)
}

fn used_columns(catalog: &Catalog, definition: Definition<'_>) -> Option<Columns> {
    let settings = BindSettings::default();
    catalog_context::with(catalog, |context| {
        let mut binder = Binder::new(catalog, &settings, context, Vec::new());
        match definition {
            Definition::View(source) => binder.analyze_view(source).ok().map(|(_, columns)| columns),
            Definition::Routine(routine) => Some(binder.columns_of_body(routine)),
        }
    })
}
