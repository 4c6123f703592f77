//! The relations that a statement names as the targets of its writes.

use cairn_sql_catalog::schema::Oid;
use cairn_sql_parser::ParsedStatement;
use cairn_sql_parser::ast::ddl::{Ddl, Utility};
use cairn_sql_parser::ast::{ObjectName, Statement, With};

use super::object::lookup_relation;
use crate::bind::Binder;

impl Binder<'_> {
    /// Returns the relations that a statement and its WITH items write. It evaluates nothing.
    #[doc(hidden)]
    pub fn targets_of(&self, statement: &ParsedStatement) -> Vec<Oid> {
        let resolve = |name: &ObjectName| Some(lookup_relation(self, name).ok().flatten()?.identity().2);
        target_names(&statement.tree).into_iter().filter_map(resolve).collect()
    }
}

fn target_names(statement: &Statement) -> Vec<&ObjectName> {
    let (with, table): (Option<&With>, _) = match statement {
        Statement::Insert(insert) => (insert.with.as_ref(), Some(&insert.table)),
        Statement::Update(update) => (update.with.as_ref(), Some(&update.table)),
        Statement::Delete(delete) => (delete.with.as_ref(), Some(&delete.table)),
        Statement::Merge(merge) => (merge.with.as_ref(), Some(&merge.table)),
        Statement::Query(query) => (query.with.as_ref(), None),
        Statement::Utility(utility) if let Utility::Explain { statement, .. } = &**utility => {
            return target_names(statement);
        }
        Statement::Utility(utility) if let Utility::Copy(copy) = &**utility => {
            (copy.query.as_ref().and_then(|query| query.with.as_ref()), copy.table.as_ref().filter(|_| copy.from))
        }
        Statement::Ddl(ddl) if let Ddl::CreateTableAs { query, .. } = &**ddl => (query.with.as_ref(), None),
        Statement::Utility(_) | Statement::Ddl(_) => (None, None),
    };
    let writes = with.into_iter().flat_map(|with| &with.items).filter_map(|item| item.write.as_deref());
    table.into_iter().chain(writes.flat_map(target_names)).collect()
}
