//! Finds the relations that a query references, in FROM and in all subqueries.

use super::walk::queries;
use super::{
    Alias, Assignment, Body, Cte, Distinct, Expr, ExprKind, GroupItem, Insert, JoinCondition, MergeAction, ObjectName,
    Query, Select, Statement, TableRef, TableRefKind, With,
};
use crate::lexer::token::Pos;

/// Calls `visit` for every relation name in a FROM clause, except references to an enclosing CTE. Stops when `visit`
/// returns `false`.
pub fn tables<'a>(query: &'a Query, visit: &mut dyn FnMut(&'a ObjectName) -> bool) {
    tables_as(query, &mut |name, _| visit(name));
}

/// Like [`tables`], but also passes each reference's alias.
pub fn tables_as<'a>(query: &'a Query, visit: &mut dyn FnMut(&'a ObjectName, Option<&'a Alias>) -> bool) {
    Walk { hidden: Vec::new(), visit, done: false, positional: Vec::new() }.query(query);
}

/// Like [`tables`], for the query or the data-modifying statement of a CTE.
#[doc(hidden)]
pub fn tables_of_cte<'a>(cte: &'a Cte, visit: &mut dyn FnMut(&'a ObjectName) -> bool) {
    let mut walk = Walk { hidden: Vec::new(), visit: &mut |name, _| visit(name), done: false, positional: Vec::new() };
    match &cte.write {
        Some(write) => walk.write(write),
        None => walk.query(&cte.query),
    }
}

/// Returns the positions of the joined relations whose columns the query uses by position: through `*`, or through the
/// column aliases of a join.
#[doc(hidden)]
pub fn positional_tables(query: &Query) -> Vec<Pos> {
    let mut walk = Walk { hidden: Vec::new(), visit: &mut |_, _| true, done: false, positional: Vec::new() };
    walk.query(query);
    walk.positional
}

fn joined_tables(table: &TableRef, found: &mut Vec<Pos>) {
    match &table.kind {
        TableRefKind::Table(name) => found.push(name.pos()),
        TableRefKind::Join(join) => [&join.left, &join.right].into_iter().for_each(|side| joined_tables(side, found)),
        _ => {}
    }
}

/// Returns the position of the query's first unqualified reference to `name`.
pub fn first_read(query: &Query, name: &str) -> Option<Pos> {
    let mut found = None;
    tables(query, &mut |table| note(table, name, &mut found));
    found
}

/// Returns the position of the FROM item's first unqualified reference to `name`.
pub fn first_read_in(table: &TableRef, name: &str) -> Option<Pos> {
    let mut found = None;
    let visit = &mut |table: &ObjectName, _: Option<&Alias>| note(table, name, &mut found);
    Walk { hidden: Vec::new(), visit, done: false, positional: Vec::new() }.table(table);
    found
}

/// Returns the position of the first unqualified reference to `name` in the expression's subqueries.
pub fn first_read_by(expr: &Expr, name: &str) -> Option<Pos> {
    let mut found = None;
    queries(expr, &mut |query| found = found.or_else(|| first_read(query, name)));
    found
}

/// Records the position of the first match. Returns whether the search should continue.
fn note(table: &ObjectName, name: &str, found: &mut Option<Pos>) -> bool {
    if found.is_none() && table.parts.len() == 1 && table.last() == name {
        *found = Some(table.parts[0].pos);
    }
    found.is_none()
}

struct Walk<'a, 'v> {
    /// The names of the CTEs in scope.
    hidden: Vec<&'a str>,
    visit: &'v mut dyn FnMut(&'a ObjectName, Option<&'a Alias>) -> bool,
    done: bool,
    /// See [`positional_tables`].
    positional: Vec<Pos>,
}

impl<'a> Walk<'a, '_> {
    fn with(&mut self, with: Option<&'a With>) {
        let Some(with) = with else { return };
        self.hidden.extend(with.items.iter().filter(|_| with.recursive).map(|item| &*item.name.text));
        for item in &with.items {
            self.query(&item.query);
            self.hidden.push(&item.name.text);
        }
    }

    fn write(&mut self, statement: &'a Statement) {
        let (with, from, filter, returning) = match statement {
            Statement::Insert(insert) => return self.insert(insert),
            Statement::Update(own) => (&own.with, &own.from[..], own.filter.as_ref(), &own.returning[..]),
            Statement::Delete(own) => (&own.with, &own.using[..], own.filter.as_ref(), &own.returning[..]),
            Statement::Merge(own) => (&own.with, std::slice::from_ref(&own.source), Some(&own.on), &[][..]),
            _ => return,
        };
        self.with(with.as_ref());
        from.iter().for_each(|table| self.table(table));
        self.exprs(returning.iter().map(|target| &target.expr).chain(filter));
        if let Statement::Update(update) = statement {
            self.assignments(&update.assignments);
        } else if let Statement::Merge(merge) = statement {
            for clause in &merge.clauses {
                self.exprs(&clause.condition);
                self.merge_action(&clause.action);
            }
        }
    }

    fn insert(&mut self, insert: &'a Insert) {
        self.with(insert.with.as_ref());
        insert.source.iter().for_each(|query| self.query(query));
        if let Some((assignments, filter)) = insert.on_conflict.as_ref().and_then(|own| own.update.as_ref()) {
            self.assignments(assignments);
            self.exprs(filter);
        }
        self.exprs(insert.returning.iter().map(|target| &target.expr));
    }

    fn merge_action(&mut self, action: &'a MergeAction) {
        match action {
            MergeAction::Update(assignments) => self.assignments(assignments),
            MergeAction::Insert(insert) => self.insert(insert),
            MergeAction::BySource(action) => self.merge_action(action),
            MergeAction::Returning(targets) => self.exprs(targets.iter().map(|target| &target.expr)),
            MergeAction::Nothing | MergeAction::Delete => {}
        }
    }

    fn assignments(&mut self, list: &'a [Assignment]) {
        for Assignment::One { value, .. } | Assignment::Row { value, .. } in list {
            self.expr(value);
        }
    }

    fn query(&mut self, query: &'a Query) {
        let outside = self.hidden.len();
        self.with(query.with.as_ref());
        match &query.body {
            Body::Select(select) => self.select(select),
            Body::Values(rows) => self.exprs(rows.iter().flatten()),
            Body::SetOperation { left, right, .. } => {
                self.query(left);
                self.query(right);
            }
        }
        self.exprs(query.order_by.iter().map(|sort| &sort.expr));
        self.exprs(query.limit.iter().chain(&query.offset));
        self.hidden.truncate(outside);
    }

    fn select(&mut self, select: &'a Select) {
        let has_star = select.targets.iter().any(|target| matches!(target.expr.kind, ExprKind::Star(_)));
        for table in &select.from {
            if has_star && (select.from.len() > 1 || matches!(table.kind, TableRefKind::Join(_))) {
                joined_tables(table, &mut self.positional);
            }
            self.table(table);
        }
        if let Distinct::On(keys) = &select.distinct {
            self.exprs(keys);
        }
        self.exprs(select.filter.iter().chain(&select.having));
        self.exprs(select.targets.iter().map(|target| &target.expr));
        for item in &select.group_by {
            self.group_item(item);
        }
        for (_, window) in &select.windows {
            self.exprs(&window.partition_by);
            self.exprs(window.order_by.iter().map(|sort| &sort.expr));
        }
    }

    fn group_item(&mut self, item: &'a GroupItem) {
        match item {
            GroupItem::Expr(expr) => self.expr(expr),
            GroupItem::List(exprs) => self.exprs(exprs),
            GroupItem::Rollup(items) | GroupItem::Cube(items) | GroupItem::Sets(items) => {
                for item in items {
                    self.group_item(item);
                }
            }
        }
    }

    fn table(&mut self, table: &'a TableRef) {
        match &table.kind {
            TableRefKind::Table(name) => self.name(name, table.alias.as_ref()),
            TableRefKind::Query(query) => self.query(query),
            TableRefKind::Function { calls, .. } => self.exprs(calls.iter().map(|function| &function.call)),
            TableRefKind::Sample(sample) => self.name(&sample.table, table.alias.as_ref()),
            TableRefKind::Join(join) => {
                if table.alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
                    joined_tables(table, &mut self.positional);
                }
                self.table(&join.left);
                self.table(&join.right);
                if let JoinCondition::On(condition) = &join.condition {
                    self.expr(condition);
                }
            }
        }
    }

    fn name(&mut self, name: &'a ObjectName, alias: Option<&'a Alias>) {
        let hidden = name.parts.len() == 1 && self.hidden.contains(&name.last());
        if !hidden && !self.done {
            self.done = !(self.visit)(name, alias);
        }
    }

    fn exprs(&mut self, exprs: impl IntoIterator<Item = &'a Expr>) {
        for expr in exprs {
            self.expr(expr);
        }
    }

    fn expr(&mut self, expr: &'a Expr) {
        if self.done {
            return;
        }
        let mut inside = Vec::new();
        queries(expr, &mut |query| inside.push(query));
        for query in inside {
            self.query(query);
        }
    }
}
