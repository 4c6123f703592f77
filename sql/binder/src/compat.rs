//! Former paths and names of this crate's items. New code should use the items that they point to.

pub(crate) mod given_rows;
pub(crate) mod triggered;

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use crate::partial_aggregate::PartialAggregation;
use crate::remote::{AllowedValues, TableReference, TableRows};
use crate::tree::{Expr, Query, RelId, Statement};
use crate::{BindSettings, RemoteTier, SplitCalls, Variables};

pub use crate::{RemoteTier as FarTier, SplitCalls as CallsApart};
pub use cairn_sql_parser::{
    Literal, LiteralKind, Notice, Parameter, Parameterized as Lifted, ParsedStatement, files, parameterize as lift,
    parse, with_escapes,
};

/// Former location of [`cairn_sql_parser::Notice`].
pub mod notice {
    pub use cairn_sql_parser::Notice;
}

/// Former location of [`cairn_sql_parser::plpgsql`] and [`crate::Variables`].
pub mod procedure {
    pub use cairn_sql_parser::plpgsql::*;

    pub use crate::Variables;
}

/// Former name of [`crate::remote`].
pub mod elsewhere {
    pub use crate::remote::*;
    pub use crate::remote::{
        AllowedValues as Among, ColumnId as Place, InsertClauses as InsertFrame, RemoteDeparser as Writer,
        TableReference as Mention, insert_clauses as insert_frame, is_preserved as decides,
    };
}

/// Former name of [`crate::partial_aggregate`].
pub mod groups_apart {
    pub use crate::partial_aggregate::PartialAggregation as GroupsApart;
    pub use crate::partial_aggregate::*;
}

/// Re-exported by [`crate::quantified`].
pub(crate) mod quantified_names {
    pub use crate::quantified::QuantifiedTest as Question;
}

impl Statement {
    /// Former name of [`Self::table_references`].
    #[deprecated(note = "renamed to `table_references`")]
    pub fn mentions(&mut self) -> Vec<TableReference> {
        self.table_references()
    }

    /// Former name of [`Self::substitute_rows`].
    #[deprecated(note = "renamed to `substitute_rows`")]
    pub fn put_rows(&mut self, tables: &TableRows) {
        self.substitute_rows(tables);
    }

    /// Former name of [`Self::is_shippable`].
    #[deprecated(note = "renamed to `is_shippable`")]
    pub fn stands_alone(&mut self, text: &str, catalog: &Catalog, tables: &[Arc<Table>]) -> bool {
        self.is_shippable(text, catalog, tables)
    }

    /// Former name of [`Self::insert_clauses_are_shippable`].
    #[deprecated(note = "renamed to `insert_clauses_are_shippable`")]
    pub fn frame_stands_alone(&mut self, text: &str, catalog: &Catalog, table: &Arc<Table>) -> bool {
        self.insert_clauses_are_shippable(text, catalog, table)
    }

    /// Former name of [`Self::inline_constant_relations`].
    #[deprecated(note = "renamed to `inline_constant_relations`")]
    pub fn take_in_constants(&mut self) -> BTreeMap<RelId, Vec<Vec<Datum>>> {
        self.inline_constant_relations()
    }

    /// Former name of [`Self::split_returning`].
    #[deprecated(note = "renamed to `split_returning`")]
    pub fn returning_apart(&self) -> Option<Statement> {
        self.split_returning()
    }
}

impl Expr {
    /// Former name of [`Self::needs_coordinator`].
    #[deprecated(note = "renamed to `needs_coordinator`")]
    pub fn needs_here(&self) -> bool {
        self.needs_coordinator()
    }
}

impl Query {
    /// Former name of [`Self::partial_aggregation`].
    #[deprecated(note = "renamed to `partial_aggregation`")]
    pub fn groups_apart(
        &self,
        text: &str,
        context: (&Catalog, &BindSettings, &EvalContext<'_>),
    ) -> Option<PartialAggregation> {
        self.partial_aggregation(text, context)
    }

    /// Former name of [`Self::split_core_calls`].
    #[deprecated(note = "renamed to `split_core_calls`")]
    pub fn calls_apart(&self) -> Option<SplitCalls> {
        self.split_core_calls()
    }
}

impl TableReference {
    /// Former name of [`Self::fixed_value`].
    #[deprecated(note = "renamed to `fixed_value`")]
    pub fn pinned(&self, column: usize) -> Option<&Expr> {
        self.fixed_value(column)
    }

    /// Former name of [`Self::allowed_values`].
    #[deprecated(note = "renamed to `allowed_values`")]
    pub fn among(&self, column: usize) -> Option<AllowedValues<'_>> {
        self.allowed_values(column)
    }
}

impl PartialAggregation {
    /// Former name of [`Self::final_query`].
    #[deprecated(note = "renamed to `final_query`")]
    pub fn rest(&self, query: &Query, groups: Vec<Vec<Datum>>) -> Result<Option<Query>, SqlError> {
        self.final_query(query, groups)
    }
}

impl RemoteTier {
    /// Former name of [`Self::find_or_insert`].
    #[deprecated(note = "renamed to `find_or_insert`")]
    pub fn among<'t>(tiers: &'t mut Vec<Self>, name: &str) -> &'t mut Self {
        Self::find_or_insert(tiers, name)
    }
}

impl Variables {
    /// Former name of [`Self::has_same_declarations`].
    #[deprecated(note = "renamed to `has_same_declarations`")]
    pub fn are_as(&self, other: &Self) -> bool {
        self.has_same_declarations(other)
    }
}
