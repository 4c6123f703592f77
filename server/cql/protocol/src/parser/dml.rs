//! `SELECT`, `INSERT`, `UPDATE`, `DELETE` and `BATCH`.

use super::Parser;
use crate::ast::{Action, Condition, Expr, Select, Statement, Write};
use crate::error::Result;
use crate::invalid;

impl Parser<'_> {
    pub(super) fn statement(&mut self) -> Result<Statement> {
        if self.eat("SELECT") {
            Ok(Statement::Select(self.select()?.into()))
        } else if self.eat("BEGIN") {
            Ok(Statement::Write { writes: self.batch()?, is_batch: true })
        } else if let Some(write) = self.write()? {
            Ok(Statement::Write { writes: vec![write], is_batch: false })
        } else {
            Ok(Statement::Command(self.command()?.into()))
        }
    }

    /// Consumes a keyword after `SELECT`, unless it is the name of a column.
    fn modifier(&mut self, keyword: &str) -> bool {
        ![",", "FROM", "AS"].iter().any(|next| self.is_ahead(1, next)) && self.eat(keyword)
    }

    fn select(&mut self) -> Result<Select> {
        Ok(Select {
            is_json: self.modifier("JSON"),
            is_distinct: self.modifier("DISTINCT"),
            selectors: match self.eat("*") {
                true => Vec::new(),
                false => self.separated(",", |parser| Ok((parser.expr()?, parser.clause("AS", Self::identifier)?)))?,
            },
            table: self.expect("FROM").and_then(|()| self.name())?,
            relations: self.clause("WHERE", Self::relations)?.unwrap_or_default(),
            group_by: self.clause("GROUP BY", |parser| parser.separated(",", Self::identifier))?.unwrap_or_default(),
            order_by: self.clause("ORDER BY", Self::ordering)?.unwrap_or_default(),
            partition_limit: self.clause("PER PARTITION LIMIT", Self::expr)?,
            limit: self.clause("LIMIT", Self::expr)?,
            allows_filtering: self.eat("ALLOW FILTERING"),
        })
    }

    fn batch(&mut self) -> Result<Vec<Write>> {
        self.eat_any(&["UNLOGGED", "COUNTER"]);
        self.expect("BATCH")?;
        if self.using()?.is_some() {
            invalid!("Global TTL on the BATCH statement is not supported");
        }
        let mut writes = Vec::new();
        while let Some(write) = self.write()? {
            writes.push(write);
            self.eat(";");
        }
        self.expect("APPLY BATCH").map(|()| writes)
    }

    fn write(&mut self) -> Result<Option<Write>> {
        let (table, ttl, action);
        if self.eat("INSERT") {
            return self.insert().map(Some);
        } else if self.eat("UPDATE") {
            (table, ttl) = (self.name()?, self.using()?);
            self.expect("SET")?;
            action = Action::Update(self.separated(",", Self::assignment)?);
        } else if self.eat("DELETE") {
            action = Action::Delete(self.until("FROM", Self::expr)?);
            (table, ttl) = (self.name()?, None);
            self.refuse("", &["USING TIMESTAMP"])?;
        } else {
            return Ok(None);
        }
        self.expect("WHERE")?;
        let relations = self.relations()?;
        let condition = match self.eat("IF EXISTS") {
            true => Some(Condition::Exists(true)),
            false => self.clause("IF", Self::relations)?.map(Condition::Columns),
        };
        Ok(Some(Write { table, action, ttl, relations, condition }))
    }

    fn insert(&mut self) -> Result<Write> {
        self.expect("INTO")?;
        let table = self.name()?;
        let action = if let Some(document) = self.clause("JSON", Self::expr)? {
            Action::InsertJson { document, defaults_to_unset: !self.eat("DEFAULT NULL") && self.eat("DEFAULT UNSET") }
        } else {
            self.expect("(")?;
            let columns = self.until(")", Self::identifier)?;
            self.expect("VALUES (")?;
            Action::Insert(columns, self.until(")", Self::expr)?)
        };
        let condition = self.eat("IF NOT EXISTS").then_some(Condition::Exists(false));
        Ok(Write { table, action, ttl: self.using()?, relations: Vec::new(), condition })
    }

    fn assignment(&mut self) -> Result<(Expr, Expr)> {
        let target = self.expr()?;
        let value = match self.eat_any(&["=", "+=", "-="]).ok_or_else(|| self.expected("'='"))? {
            "=" => self.expr()?,
            operator => Expr::Arithmetic(target.clone().into(), operator.as_bytes()[0].into(), self.expr()?.into()),
        };
        Ok((target, value))
    }

    /// Parses `USING`, and returns the TTL.
    fn using(&mut self) -> Result<Option<Expr>> {
        let option = |parser: &mut Self| {
            parser.refuse("USING ", &["TIMESTAMP"])?;
            parser.expect("TTL").and_then(|()| parser.expr())
        };
        Ok(self.clause("USING", |parser| parser.separated("AND", option))?.and_then(|mut ttls| ttls.pop()))
    }
}
