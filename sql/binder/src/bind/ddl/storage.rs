//! How a table is kept, as one text: `vinyl DISTRIBUTED BY (a) IN TIER hot`.
//!
//! A dump has one place for this, `default_table_access_method`, which other servers can do without. So the setting takes what
//! may follow USING, and applies to tables that say nothing themselves.

use std::borrow::Cow;

use cairn_sql_types::SqlError;

use crate::bind::Binder;
use crate::syntax::ast::{Name, Statement};
use crate::syntax::ddl::{CreateTable, Ddl, Distribution};

impl Binder<'_> {
    /// The statement with what the setting adds to it. `columns`: those that the statement does not define itself.
    pub(super) fn with_default_storage<'s>(
        &self,
        syntax: &'s CreateTable,
        columns: &[&str],
    ) -> Result<Cow<'s, CreateTable>, SqlError> {
        let Some(default) = self.default_storage()?.filter(|_| syntax.engine.is_none()) else {
            return Ok(Cow::Borrowed(syntax));
        };
        let mut table = syntax.clone();
        table.engine = default.engine;
        // Tables without its columns do without it.
        let has = |name: &Name| {
            columns.contains(&&*name.text) || syntax.columns.iter().any(|column| column.name.text == name.text)
        };
        let fits = |distribution: &Distribution| match distribution {
            Distribution::By(names) => !syntax.likes.is_empty() || names.iter().all(has),
            Distribution::ByPrimaryKey | Distribution::Globally => true,
        };
        table.distribution = table.distribution.or(default.distribution.filter(fits));
        table.tier = table.tier.or(default.tier);
        let given = std::mem::take(&mut table.options);
        let own =
            default.options.into_iter().filter(|(name, _)| given.iter().all(|(known, _)| known.text != name.text));
        table.options = own.collect();
        table.options.extend(given);
        Ok(Cow::Owned(table))
    }

    /// What the setting says, if that is more than an engine.
    pub(super) fn default_storage(&self) -> Result<Option<CreateTable>, SqlError> {
        let clauses = &self.settings.default_engine;
        if !clauses.contains(' ') {
            return Ok(None);
        }
        let parsed = crate::parse::parse_statements(&format!("CREATE TABLE t () USING {clauses}"))?;
        let Some(Statement::Ddl(ddl)) = parsed.into_iter().next().map(|located| located.statement) else {
            return Err(SqlError::internal("the text of a table is a definition"));
        };
        let Ddl::CreateTable(default) = *ddl else { return Err(SqlError::internal("the text of a table is one")) };
        Ok(Some(default))
    }
}
