//! `SELECT`, `INSERT`, `UPDATE`, `DELETE` and `BATCH`.

use super::Parser;
use crate::ast::{Action, BatchKind, Condition, Expr, Select, Statement, Using, Write};
use crate::error::Result;
use crate::invalid;

impl Parser<'_> {
    pub(super) fn statement(&mut self) -> Result<Statement> {
        if self.eat("SELECT") {
            Ok(Statement::Select(self.select()?.into()))
        } else if self.eat("BEGIN") {
            self.batch()
        } else if let Some(write) = self.write()? {
            Ok(Statement::Write { writes: vec![write], batch: None })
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

    fn batch(&mut self) -> Result<Statement> {
        let kind = match self.eat_any(&["UNLOGGED", "COUNTER"]) {
            None => BatchKind::Logged,
            Some("UNLOGGED") => BatchKind::Unlogged,
            Some(_) => BatchKind::Counter,
        };
        self.expect("BATCH")?;
        let (shared, mut writes) = (self.using()?, Vec::new());
        if shared.ttl.is_some() {
            invalid!("Global TTL on the BATCH statement is not supported");
        }
        while let Some(mut write) = self.write()? {
            if let Some(timestamp) = &shared.timestamp
                && write.using.timestamp.replace(timestamp.clone()).is_some()
            {
                invalid!("Timestamp must be set either on BATCH or individual statements");
            }
            writes.push(write);
            self.eat(";");
        }
        self.expect("APPLY BATCH").map(|()| Statement::Write { writes, batch: Some(kind) })
    }

    fn write(&mut self) -> Result<Option<Write>> {
        let (table, using, action);
        if self.eat("INSERT") {
            return self.insert().map(Some);
        } else if self.eat("UPDATE") {
            (table, using) = (self.name()?, self.using()?);
            self.expect("SET")?;
            action = Action::Update(self.separated(",", Self::assignment)?);
        } else if self.eat("DELETE") {
            action = Action::Delete(self.until("FROM", Self::expr)?);
            table = self.name()?;
            using = Using { ttl: None, timestamp: self.clause("USING TIMESTAMP", Self::expr)? };
        } else {
            return Ok(None);
        }
        self.expect("WHERE")?;
        let relations = self.relations()?;
        let condition = match self.eat("IF EXISTS") {
            true => Some(Condition::Exists(true)),
            false => self.clause("IF", Self::relations)?.map(Condition::Columns),
        };
        Ok(Some(Write { table, action, using, relations, condition }))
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
        Ok(Write { table, action, using: self.using()?, relations: Vec::new(), condition })
    }

    fn assignment(&mut self) -> Result<(Expr, Expr)> {
        let target = self.expr()?;
        let value = match self.eat_any(&["=", "+=", "-="]).ok_or_else(|| self.expected("'='"))? {
            "=" => self.expr()?,
            operator => Expr::Arithmetic(target.clone().into(), operator.as_bytes()[0].into(), self.expr()?.into()),
        };
        Ok((target, value))
    }

    fn using(&mut self) -> Result<Using> {
        let (mut using, mut introduction) = (Using::default(), "USING");
        while self.eat(introduction) {
            match self.eat_any(&["TTL", "TIMESTAMP"]).ok_or_else(|| self.expected("'TTL' or 'TIMESTAMP'"))? {
                "TTL" => using.ttl = Some(self.expr()?),
                _ => using.timestamp = Some(self.expr()?),
            }
            introduction = "AND";
        }
        Ok(using)
    }
}
