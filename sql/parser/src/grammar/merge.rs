//! MERGE.

use super::{Parsed, Parser};
use crate::ast::{Body, Insert, Merge, MergeAction, MergeClause, ObjectName, With};

impl Parser<'_> {
    /// `MERGE INTO table [[AS] alias] USING source ON condition WHEN ...`
    pub(super) fn merge(&mut self, with: Option<With>) -> Parsed<Merge> {
        self.expect_words(&["merge", "into"])?;
        let (table, alias) = self.target_table(&["using"])?;
        self.expect_word("using")?;
        let source = self.table_ref()?;
        self.expect_word("on")?;
        let on = self.expr()?;
        let mut clauses = Vec::new();
        while clauses.is_empty() || self.is_word("when") {
            clauses.push(self.merge_clause(&table)?);
        }
        Ok(Merge { with, table, alias, source, on, clauses })
    }

    fn merge_clause(&mut self, table: &ObjectName) -> Parsed<MergeClause> {
        self.expect_word("when")?;
        let matched = !self.eat_word("not");
        self.expect_word("matched")?;
        let condition = if self.eat_word("and") { Some(self.expr()?) } else { None };
        self.expect_word("then")?;
        let action = match self.word_ahead(0) {
            Some("do") => {
                self.skip(1);
                self.expect_word("nothing")?;
                MergeAction::Nothing
            }
            Some("update") if matched => {
                self.skip(1);
                self.expect_word("set")?;
                MergeAction::Update(self.list(Self::assignment)?)
            }
            Some("delete") if matched => {
                self.skip(1);
                MergeAction::Delete
            }
            Some("insert") if !matched => MergeAction::Insert(Box::new(self.merge_insert(table)?)),
            _ => return Err(self.unexpected()),
        };
        Ok(MergeClause { matched, condition, action })
    }

    /// `INSERT [(columns)] [OVERRIDING ...] VALUES (...)`, `INSERT DEFAULT VALUES`
    fn merge_insert(&mut self, table: &ObjectName) -> Parsed<Insert> {
        self.skip(1);
        let mut insert = Insert {
            with: None,
            table: table.clone(),
            alias: None,
            columns: Vec::new(),
            overriding: None,
            source: None,
            on_conflict: None,
            returning: Vec::new(),
        };
        if self.eat_words(&["default", "values"]) {
            return Ok(insert);
        }
        if self.is('(') {
            insert.columns = self.parenthesized(Self::target_column)?;
        }
        insert.overriding = self.overriding()?;
        let pos = self.pos();
        self.expect_word("values")?;
        let row = self.parenthesized(Self::expr)?;
        insert.source = Some(Box::new(super::query::bare(Body::Values(vec![row]), pos)));
        Ok(insert)
    }
}
