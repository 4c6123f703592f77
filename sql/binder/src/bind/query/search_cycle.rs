//! The SEARCH and CYCLE clauses of a recursive CTE, expanded as PostgreSQL defines them.
//!
//! ```text
//! WITH RECURSIVE t AS (base UNION ALL step) SEARCH DEPTH FIRST BY a SET seq CYCLE b SET mark USING path
//!
//! base:  SELECT x.*, ARRAY[ROW(a)], false, ARRAY[ROW(b)] FROM (base) x
//! step:  SELECT x.*, seq || ARRAY[ROW(a)], CASE WHEN ROW(b) = ANY (path) THEN true ELSE false END,
//!               path || ARRAY[ROW(b)]
//!        FROM (step with t.seq, t.mark, t.path, for rows where t.mark <> true) x
//! ```

use cairn_sql_types::{SqlError, SqlState};

use crate::bind::error_at;
use cairn_sql_parser::ast::{
    Alias, Body, Call, Cte, Distinct, Expr, ExprKind, Name, ObjectName, OperatorName, Quantified, QuantifiedRight,
    Query, Select, SetKind, TableRef, TableRefKind, Target,
};
use cairn_sql_parser::lexer::token::Pos;

/// Returns the CTE with its SEARCH and CYCLE clauses expanded. `columns` are its column names without the added ones.
pub(super) fn expand_search_cycle(item: &Cte, columns: &[&str]) -> Result<Cte, SqlError> {
    let Body::SetOperation { kind: SetKind::Union, all, left, right } = &item.query.body else {
        return Err(SqlError::internal("recursive query is not a UNION"));
    };
    let rewriter = Rewriter { item, columns, pos: item.name.pos };
    if !matches!(left.body, Body::Select(_) | Body::Values(_)) {
        let message = "with a SEARCH or CYCLE clause, the left side of the UNION must be a SELECT";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    rewriter.check()?;
    let base = rewriter.wrapped((**left).clone(), &[], &rewriter.first_values());
    let step = rewriter.step((**right).clone())?;
    let mut query = (*item.query).clone();
    query.body = Body::SetOperation { kind: SetKind::Union, all: *all, left: Box::new(base), right: Box::new(step) };
    let names = match item.columns.is_empty() {
        true => Vec::new(),
        false => columns.iter().map(|name| rewriter.name(name)).chain(rewriter.added()).collect(),
    };
    Ok(Cte { query: Box::new(query), columns: names, search: None, cycle: None, ..item.clone() })
}

struct Rewriter<'a> {
    item: &'a Cte,
    columns: &'a [&'a str],
    pos: Pos,
}

/// The alias of the subquery that wraps each term.
const TERM: &str = "*TERM*";

impl Rewriter<'_> {
    fn check(&self) -> Result<(), SqlError> {
        let known = |name: &Name| self.columns.contains(&&*name.text);
        let twice = |by: &[Name], what: &str, pos: Pos| {
            let again = by.iter().enumerate().find(|(at, name)| by[..*at].iter().any(|other| other.text == name.text));
            again.map_or(Ok(()), |(_, name)| {
                let message = format!("{what} column \"{}\" specified more than once", name.text);
                Err(error_at(SqlState::of(b"42701"), message, pos))
            })
        };
        if let Some(search) = &self.item.search {
            if let Some(name) = search.by.iter().find(|name| !known(name)) {
                let message = format!("search column \"{}\" not in WITH query column list", name.text);
                return Err(error_at(SqlState::SYNTAX_ERROR, message, search.pos));
            }
            twice(&search.by, "search", search.pos)?;
            if known(&search.set) {
                let message = format!(
                    "search sequence column name \"{}\" already used in WITH query column list",
                    search.set.text
                );
                return Err(error_at(SqlState::SYNTAX_ERROR, message, search.pos));
            }
        }
        if let Some(cycle) = &self.item.cycle {
            if let Some(name) = cycle.by.iter().find(|name| !known(name)) {
                let message = format!("cycle column \"{}\" not in WITH query column list", name.text);
                return Err(error_at(SqlState::SYNTAX_ERROR, message, cycle.pos));
            }
            twice(&cycle.by, "cycle", cycle.pos)?;
            for (what, name) in [("mark", &cycle.mark), ("path", &cycle.path)] {
                if known(name) {
                    let message =
                        format!("cycle {what} column name \"{}\" already used in WITH query column list", name.text);
                    return Err(error_at(SqlState::SYNTAX_ERROR, message, cycle.pos));
                }
            }
            if cycle.mark.text == cycle.path.text {
                let message = "cycle mark column name and cycle path column name are the same";
                return Err(error_at(SqlState::SYNTAX_ERROR, message, cycle.pos));
            }
            for (what, name) in [("mark", &cycle.mark), ("path", &cycle.path)] {
                if let Some(search) = self.item.search.as_ref().filter(|search| search.set.text == name.text) {
                    let message = format!("search sequence column name and cycle {what} column name are the same");
                    return Err(error_at(SqlState::SYNTAX_ERROR, message, search.pos));
                }
            }
        }
        Ok(())
    }

    fn expr(&self, kind: ExprKind) -> Expr {
        Expr { kind, pos: self.pos }
    }

    fn name(&self, text: &str) -> Name {
        Name { text: text.into(), pos: self.pos }
    }

    fn column(&self, table: &str, column: &str) -> Expr {
        self.expr(ExprKind::Column(vec![self.name(table), self.name(column)]))
    }

    fn operator(&self, symbol: &str) -> OperatorName {
        OperatorName { schema: None, symbol: symbol.into(), pos: self.pos }
    }

    /// Builds `ROW(first, columns)` from the term's columns.
    fn row(&self, first: Option<Expr>, by: &[Name]) -> Expr {
        let columns = by.iter().map(|name| self.column(TERM, &name.text));
        self.expr(ExprKind::Row { items: first.into_iter().chain(columns).collect(), explicit: true })
    }

    fn array(&self, row: Expr) -> Expr {
        self.expr(ExprKind::Array(vec![row]))
    }

    fn appended(&self, column: &Name, by: &[Name]) -> Expr {
        let left = Box::new(self.column(TERM, &column.text));
        self.expr(ExprKind::Binary(self.operator("||"), left, Box::new(self.array(self.row(None, by)))))
    }

    /// Returns the names of the columns that the clauses add.
    fn added(&self) -> Vec<Name> {
        let search = self.item.search.iter().map(|search| search.set.clone());
        let cycle = self.item.cycle.iter().flat_map(|cycle| [cycle.mark.clone(), cycle.path.clone()]);
        search.chain(cycle).collect()
    }

    fn first_values(&self) -> Vec<Expr> {
        let mut values = Vec::new();
        if let Some(search) = &self.item.search {
            values.push(match search.breadth {
                true => self.row(Some(self.expr(ExprKind::Integer("0".into()))), &search.by),
                false => self.array(self.row(None, &search.by)),
            });
        }
        if let Some(cycle) = &self.item.cycle {
            values.push(cycle.default.clone());
            values.push(self.array(self.row(None, &cycle.by)));
        }
        values
    }

    fn next_values(&self) -> Vec<Expr> {
        let mut values = Vec::new();
        if let Some(search) = &self.item.search {
            values.push(match search.breadth {
                true => {
                    let row = self.row(Some(self.expr(ExprKind::Integer("0".into()))), &search.by);
                    self.call("cairn_one_deeper", vec![self.column(TERM, &search.set.text), row])
                }
                false => self.appended(&search.set, &search.by),
            });
        }
        if let Some(cycle) = &self.item.cycle {
            let seen = self.expr(ExprKind::Quantified(Box::new(Quantified {
                op: self.operator("="),
                left: self.row(None, &cycle.by),
                right: QuantifiedRight::Array(self.column(TERM, &cycle.path.text)),
                all: false,
            })));
            values.push(self.expr(ExprKind::Case {
                operand: None,
                branches: vec![(seen, cycle.value.clone())],
                otherwise: Some(Box::new(cycle.default.clone())),
            }));
            values.push(self.appended(&cycle.path, &cycle.by));
        }
        values
    }

    fn call(&self, name: &str, args: Vec<Expr>) -> Expr {
        self.expr(ExprKind::Call(Box::new(Call::of(ObjectName::of(vec![self.name(name)]), args))))
    }

    /// Builds `SELECT x.columns, values FROM (term) x`. `carried` names additional output columns of the term.
    fn wrapped(&self, term: Query, carried: &[Name], values: &[Expr]) -> Query {
        let columns = self.columns.iter().map(|name| self.name(name)).chain(carried.iter().cloned()).collect();
        let from = TableRef {
            kind: TableRefKind::Query(Box::new(term)),
            alias: Some(Alias { name: self.name(TERM), columns }),
            lateral: false,
            pos: self.pos,
        };
        let own = self.columns.iter().map(|name| Target { expr: self.column(TERM, name), alias: None, label: (0, 0) });
        let more = values.iter().zip(self.added());
        let more = more.map(|(value, name)| Target { expr: value.clone(), alias: Some(name), label: (0, 0) });
        let select = Select {
            distinct: Distinct::No,
            targets: own.chain(more).collect(),
            into: None,
            from: vec![from],
            filter: None,
            group_by: Vec::new(),
            group_distinct: false,
            having: None,
            windows: Vec::new(),
            as_of: None,
        };
        Query {
            with: None,
            body: Body::Select(Box::new(select)),
            order_by: Vec::new(),
            limit: None,
            with_ties: false,
            offset: None,
            locking: Vec::new(),
            pos: self.pos,
        }
    }

    /// Rewrites the recursive term to pass the added columns through and to skip rows that closed a cycle.
    fn step(&self, mut step: Query) -> Result<Query, SqlError> {
        let Body::Select(select) = &mut step.body else {
            let message = "with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT";
            return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, self.pos));
        };
        let item = &self.item.name.text;
        let Some(table) = select.from.iter().find_map(|table| reference_name(table, item)) else {
            let message = format!(
                "with a SEARCH or CYCLE clause, the recursive reference to WITH query \"{item}\" must be at the top \
                 level of its right-hand SELECT"
            );
            return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, self.pos));
        };
        let added = self.added();
        select.targets.extend(added.iter().map(|name| Target {
            expr: self.column(&table, &name.text),
            alias: None,
            label: (0, 0),
        }));
        if let Some(cycle) = &self.item.cycle {
            let mark = Box::new(self.column(&table, &cycle.mark.text));
            let goes_on = self.expr(ExprKind::Binary(self.operator("<>"), mark, Box::new(cycle.value.clone())));
            select.filter = Some(match select.filter.take() {
                Some(filter) => self.expr(ExprKind::And(vec![filter, goes_on])),
                None => goes_on,
            });
        }
        Ok(self.wrapped(step, &added, &self.next_values()))
    }
}

/// Returns the name or alias under which a FROM item refers to the CTE, if it does.
fn reference_name(table: &TableRef, item: &str) -> Option<String> {
    match &table.kind {
        TableRefKind::Table(name) if name.parts.len() == 1 && name.last() == item => {
            Some(table.alias.as_ref().map_or_else(|| item.to_owned(), |alias| alias.name.text.to_string()))
        }
        TableRefKind::Join(join) => reference_name(&join.left, item).or_else(|| reference_name(&join.right, item)),
        _ => None,
    }
}
