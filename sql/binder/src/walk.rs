//! Traversal, rewriting and structural comparison of bound expressions.

use cairn_sql_types::{SqlError, Type};

use crate::tree::{Body, Expr, ExprSort, FrameBound, FromItem, Query, RelId, Select, Subquery, Subscript};

/// Rebuilds one child.
type Rebuild<'a> = &'a mut dyn FnMut(Expr) -> Result<Expr, SqlError>;

impl Expr {
    /// Calls `visit` for every direct child. It does not enter the queries of subqueries, whose outer references are in
    /// [`crate::tree::Subquery::outer`].
    pub fn for_each_child<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        match self {
            Expr::Const(..)
            | Expr::Param(..)
            | Expr::Column(..)
            | Expr::Group(..)
            | Expr::Aggregate(..)
            | Expr::GroupingId(_)
            | Expr::Window(..)
            | Expr::Element(_)
            | Expr::Operand(_)
            | Expr::Scalar(..)
            | Expr::ArraySubquery(..)
            | Expr::Exists { .. }
            | Expr::SubColumn(..)
            | Expr::RowId(_) => {}
            Expr::Relabel(arg, _)
            | Expr::ViaText(arg, _)
            | Expr::Length { arg, .. }
            | Expr::Not(arg)
            | Expr::IsNull { arg, .. }
            | Expr::IsBool { arg, .. }
            | Expr::QuantifiedSubquery { test: arg, .. } => visit(arg),
            Expr::Call { args, .. }
            | Expr::SetCall { args, .. }
            | Expr::And(args)
            | Expr::Or(args)
            | Expr::Coalesce(args, _)
            | Expr::Extreme { args, .. }
            | Expr::Array { elements: args, .. }
            | Expr::Row(args, _) => args.iter().for_each(visit),
            Expr::ArrayCast { arg: left, element: right, .. }
            | Expr::Once { value: left, body: right, .. }
            | Expr::Distinct { left, right, .. }
            | Expr::Quantified { array: left, test: right, .. }
            | Expr::NullIf { value: left, test: right } => {
                visit(left);
                visit(right);
            }
            Expr::InList { arg, list, .. } => {
                visit(arg);
                list.iter().for_each(visit);
            }
            Expr::Case { branches, otherwise, .. } => {
                for (condition, result) in branches {
                    visit(condition);
                    visit(result);
                }
                visit(otherwise);
            }
            Expr::Subscript { array, subscripts, .. } => {
                visit(array);
                for subscript in subscripts {
                    match subscript {
                        Subscript::Index(index) => visit(index),
                        Subscript::Slice(low, high) => low.iter().chain(high).for_each(&mut *visit),
                    }
                }
            }
        }
    }

    /// Calls `visit` for this expression and its descendants, without entering subqueries.
    pub fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        visit(self);
        self.for_each_child(&mut |child| child.walk(visit));
    }

    /// Returns whether this expression or a descendant satisfies `test`.
    pub fn any(&self, mut test: impl FnMut(&Expr) -> bool) -> bool {
        let mut found = false;
        self.walk(&mut |expr| found = found || test(expr));
        found
    }

    /// Returns whether this node is a subquery.
    pub fn is_subquery(&self) -> bool {
        has_subquery(self)
    }

    /// Returns the subquery if this node is one.
    pub fn subquery(&self) -> Option<&Subquery> {
        match self {
            Expr::Scalar(subquery, _) | Expr::ArraySubquery(subquery, _) => Some(subquery),
            Expr::Exists { subquery, .. } | Expr::QuantifiedSubquery { subquery, .. } => Some(subquery),
            _ => None,
        }
    }

    /// Returns whether the expression contains a set-returning call.
    pub fn returns_set(&self) -> bool {
        self.any(|part| matches!(part, Expr::SetCall { .. }))
    }

    /// Returns the operands of nested ANDs, or the expression itself.
    pub fn conjuncts(&self) -> Vec<&Expr> {
        match self {
            Expr::And(parts) => parts.iter().flat_map(Expr::conjuncts).collect(),
            only => vec![only],
        }
    }

    /// Returns the columns that the expression references, including the outer references of its subqueries.
    pub fn columns(&self) -> Vec<(RelId, usize, Type)> {
        let mut columns = Vec::new();
        self.walk(&mut |expr| match expr {
            Expr::Column(rel, column, ty) => columns.push((*rel, *column, *ty)),
            Expr::Scalar(subquery, _)
            | Expr::ArraySubquery(subquery, _)
            | Expr::Exists { subquery, .. }
            | Expr::QuantifiedSubquery { subquery, .. } => columns.extend(subquery.outer.iter().copied()),
            _ => {}
        });
        columns
    }

    /// Returns whether the expressions are structurally equal. Subqueries are never equal.
    pub fn is_same(&self, other: &Expr) -> bool {
        same(self, other)
    }

    /// Replaces each [`Expr::Operand`] in the body of an [`Expr::Once`] with a copy of `value`.
    pub fn with_copies_of(self, value: &Expr) -> Result<Expr, SqlError> {
        match self {
            Expr::Operand(_) => Ok(value.clone()),
            inner @ Expr::Once { .. } => Ok(inner),
            other => other.map_children(&mut |child| child.with_copies_of(value)),
        }
    }

    /// Replaces every direct child with the result of `rebuild`.
    pub fn map_children(self, rebuild: Rebuild<'_>) -> Result<Expr, SqlError> {
        Ok(match self {
            leaf @ (Expr::Const(..)
            | Expr::Param(..)
            | Expr::Column(..)
            | Expr::Group(..)
            | Expr::Aggregate(..)
            | Expr::GroupingId(_)
            | Expr::Window(..)
            | Expr::Element(_)
            | Expr::Operand(_)
            | Expr::Scalar(..)
            | Expr::ArraySubquery(..)
            | Expr::Exists { .. }
            | Expr::SubColumn(..)
            | Expr::RowId(_)) => leaf,
            Expr::Relabel(arg, ty) => Expr::Relabel(boxed(*arg, rebuild)?, ty),
            Expr::ViaText(arg, ty) => Expr::ViaText(boxed(*arg, rebuild)?, ty),
            Expr::Length { arg, ty, explicit } => Expr::Length { arg: boxed(*arg, rebuild)?, ty, explicit },
            Expr::Not(arg) => Expr::Not(boxed(*arg, rebuild)?),
            Expr::IsNull { arg, negated } => Expr::IsNull { arg: boxed(*arg, rebuild)?, negated },
            Expr::IsBool { arg, value, negated } => Expr::IsBool { arg: boxed(*arg, rebuild)?, value, negated },
            Expr::QuantifiedSubquery { subquery, test, all } => {
                Expr::QuantifiedSubquery { subquery, test: boxed(*test, rebuild)?, all }
            }
            Expr::Call { function, args, ty } => Expr::Call { function, args: list(args, rebuild)?, ty },
            Expr::SetCall { function, args, ty } => Expr::SetCall { function, args: list(args, rebuild)?, ty },
            Expr::And(args) => Expr::And(list(args, rebuild)?),
            Expr::Or(args) => Expr::Or(list(args, rebuild)?),
            Expr::Coalesce(args, ty) => Expr::Coalesce(list(args, rebuild)?, ty),
            Expr::Extreme { greatest, args, ty } => Expr::Extreme { greatest, args: list(args, rebuild)?, ty },
            Expr::Array { elements, ty, nested } => Expr::Array { elements: list(elements, rebuild)?, ty, nested },
            Expr::Row(args, ty) => Expr::Row(list(args, rebuild)?, ty),
            Expr::ArrayCast { arg, element, ty } => {
                Expr::ArrayCast { arg: boxed(*arg, rebuild)?, element: boxed(*element, rebuild)?, ty }
            }
            Expr::Once { value, body, ty } => {
                Expr::Once { value: boxed(*value, rebuild)?, body: boxed(*body, rebuild)?, ty }
            }
            Expr::Distinct { equal, left, right, negated } => {
                Expr::Distinct { equal, left: boxed(*left, rebuild)?, right: boxed(*right, rebuild)?, negated }
            }
            Expr::Quantified { array, test, all } => {
                Expr::Quantified { array: boxed(*array, rebuild)?, test: boxed(*test, rebuild)?, all }
            }
            Expr::NullIf { value, test } => {
                Expr::NullIf { value: boxed(*value, rebuild)?, test: boxed(*test, rebuild)? }
            }
            Expr::InList { arg, list: items, equal, negated } => {
                Expr::InList { arg: boxed(*arg, rebuild)?, list: list(items, rebuild)?, equal, negated }
            }
            Expr::Case { branches, otherwise, ty } => {
                let branch = |(condition, result): (Expr, Expr)| Ok((rebuild(condition)?, rebuild(result)?));
                let branches = branches.into_iter().map(branch).collect::<Result<_, SqlError>>()?;
                Expr::Case { branches, otherwise: boxed(*otherwise, rebuild)?, ty }
            }
            Expr::Subscript { array, subscripts, ty } => {
                let array = boxed(*array, rebuild)?;
                let subscript = |subscript| map_subscript(subscript, rebuild);
                let subscripts = subscripts.into_iter().map(subscript).collect::<Result<_, SqlError>>()?;
                Expr::Subscript { array, subscripts, ty }
            }
        })
    }
}

fn boxed(child: Expr, rebuild: Rebuild<'_>) -> Result<Box<Expr>, SqlError> {
    rebuild(child).map(Box::new)
}

fn list(children: Vec<Expr>, rebuild: Rebuild<'_>) -> Result<Vec<Expr>, SqlError> {
    // Unoptimized, `collect` would add a dozen stack frames to each level of the tree.
    let mut rebuilt = Vec::with_capacity(children.len());
    for child in children {
        rebuilt.push(rebuild(child)?);
    }
    Ok(rebuilt)
}

fn map_subscript(subscript: Subscript, rebuild: Rebuild<'_>) -> Result<Subscript, SqlError> {
    Ok(match subscript {
        Subscript::Index(index) => Subscript::Index(rebuild(index)?),
        Subscript::Slice(low, high) => {
            let low = low.map(&mut *rebuild).transpose()?;
            Subscript::Slice(low, high.map(rebuild).transpose()?)
        }
    })
}

/// Returns whether the expressions are structurally equal. Subqueries are never equal.
pub(crate) fn same(left: &Expr, right: &Expr) -> bool {
    if has_subquery(left) || has_subquery(right) {
        return false;
    }
    same_node(left, right) && {
        let (mut a, mut b) = (Vec::new(), Vec::new());
        left.for_each_child(&mut |child| a.push(child));
        right.for_each_child(&mut |child| b.push(child));
        a.len() == b.len() && a.into_iter().zip(b).all(|(a, b)| same(a, b))
    }
}

/// Like [`same`], but subqueries are equal if they differ only in their relation and CTE ids.
pub(crate) fn alike(left: &Expr, right: &Expr) -> bool {
    let queries = |expr: &Expr| expr.any(has_subquery);
    match (queries(left), queries(right)) {
        (false, false) => same(left, right),
        (true, true) => left.ty() == right.ty() && renumbered(left) == renumbered(right),
        _ => false,
    }
}

/// Returns whether two lists are pairwise [`alike`].
pub(crate) fn all_alike<'e>(
    left: impl IntoIterator<Item = &'e Expr>,
    right: impl IntoIterator<Item = &'e Expr>,
) -> bool {
    let mut right = right.into_iter();
    left.into_iter().all(|one| right.next().is_some_and(|other| alike(one, other))) && right.next().is_none()
}

/// Returns whether two lists of sort keys are [`alike`] and have the same directions.
pub(crate) fn sorts_alike(left: &[ExprSort], right: &[ExprSort]) -> bool {
    let is_alike = |(a, b): (&ExprSort, &ExprSort)| {
        (a.descending, a.nulls_first) == (b.descending, b.nulls_first) && alike(&a.expr, &b.expr)
    };
    left.len() == right.len() && left.iter().zip(right).all(is_alike)
}

/// Returns the expression's `Debug` text, with the ids inside its subqueries renumbered in order of appearance.
fn renumbered(expr: &Expr) -> String {
    let outside: Vec<u32> = expr.columns().into_iter().map(|(rel, ..)| rel.0).collect();
    let text = format!("{expr:?}");
    let (mut out, mut seen, mut rest) = (String::with_capacity(text.len()), Vec::new(), text.as_str());
    while let Some(at) = rest.find("Id(") {
        let (before, behind) = rest.split_at(at + 3);
        let digits = behind.find(|c: char| !c.is_ascii_digit()).unwrap_or(behind.len());
        let number: Option<u32> = behind[..digits].parse().ok();
        out.push_str(before);
        match number {
            Some(number) if before.ends_with("RelId(") && outside.contains(&number) => out.push_str(&behind[..digits]),
            Some(number) if before.ends_with("RelId(") || before.ends_with("CteId(") => {
                let key = (before.ends_with("RelId("), number);
                let place = seen.iter().position(|known| *known == key).unwrap_or_else(|| {
                    seen.push(key);
                    seen.len() - 1
                });
                out.push_str(&format!("#{place}"));
            }
            _ => out.push_str(&behind[..digits]),
        }
        rest = &behind[digits..];
    }
    out.push_str(rest);
    out
}

fn has_subquery(expr: &Expr) -> bool {
    matches!(expr, Expr::Scalar(..) | Expr::ArraySubquery(..) | Expr::Exists { .. } | Expr::QuantifiedSubquery { .. })
}

/// Returns whether two nodes are equal, ignoring their children.
fn same_node(left: &Expr, right: &Expr) -> bool {
    if std::mem::discriminant(left) != std::mem::discriminant(right) || left.ty() != right.ty() {
        return false;
    }
    match (left, right) {
        (Expr::Const(a, ty), Expr::Const(b, _)) => same_constant(a, b, *ty),
        (Expr::Param(a, _), Expr::Param(b, _))
        | (Expr::Group(a, _), Expr::Group(b, _))
        | (Expr::Aggregate(a, _), Expr::Aggregate(b, _))
        | (Expr::Window(a, _), Expr::Window(b, _))
        | (Expr::SubColumn(a, _), Expr::SubColumn(b, _)) => a == b,
        (Expr::Column(rel, column, _), Expr::Column(other, other_column, _)) => rel == other && column == other_column,
        (Expr::RowId(a), Expr::RowId(b)) => a == b,
        (Expr::GroupingId(a), Expr::GroupingId(b)) => a == b,
        (Expr::Call { function: a, .. }, Expr::Call { function: b, .. })
        | (Expr::SetCall { function: a, .. }, Expr::SetCall { function: b, .. }) => std::ptr::eq(*a, *b),
        (Expr::Length { explicit: a, .. }, Expr::Length { explicit: b, .. })
        | (Expr::IsNull { negated: a, .. }, Expr::IsNull { negated: b, .. })
        | (Expr::Extreme { greatest: a, .. }, Expr::Extreme { greatest: b, .. })
        | (Expr::Array { nested: a, .. }, Expr::Array { nested: b, .. })
        | (Expr::Quantified { all: a, .. }, Expr::Quantified { all: b, .. }) => a == b,
        (Expr::IsBool { value: a, negated: n, .. }, Expr::IsBool { value: b, negated: m, .. }) => a == b && n == m,
        (Expr::Distinct { equal: a, negated: n, .. }, Expr::Distinct { equal: b, negated: m, .. })
        | (Expr::InList { equal: a, negated: n, .. }, Expr::InList { equal: b, negated: m, .. }) => {
            std::ptr::eq(*a, *b) && n == m
        }
        (Expr::Subscript { subscripts: a, .. }, Expr::Subscript { subscripts: b, .. }) => {
            let shape = |subscript: &Subscript| match subscript {
                Subscript::Index(_) => (false, true, true),
                Subscript::Slice(low, high) => (true, low.is_some(), high.is_some()),
            };
            a.iter().map(shape).eq(b.iter().map(shape))
        }
        _ => true,
    }
}

/// Compares constants by their `Debug` text, so `1.0` and `1.00` differ.
fn same_constant(left: &cairn_sql_types::Datum, right: &cairn_sql_types::Datum, _: Type) -> bool {
    format!("{left:?}") == format!("{right:?}")
}

impl Query {
    /// Returns whether any expression of the query, its subqueries or its CTEs satisfies `test`.
    pub fn any_expr(&self, test: &mut dyn FnMut(&Expr) -> bool) -> bool {
        let mut found = false;
        self.for_each_query(&mut |query| query.for_each_expr(&mut |expr| found = found || expr.any(&mut *test)));
        found
    }

    /// Calls `visit` for this query and every query nested in it.
    pub fn for_each_query<'a>(&'a self, visit: &mut dyn FnMut(&'a Query)) {
        visit(self);
        self.with.iter().for_each(|cte| cte.query.for_each_query(visit));
        match &self.body {
            Body::Select(select) => select.from.iter().for_each(|item| {
                item.walk(&mut |item| {
                    if let FromItem::Subquery { subquery, .. } = item {
                        subquery.query.for_each_query(visit);
                    }
                });
            }),
            Body::SetOperation { left, right, .. } => [left, right].iter().for_each(|side| side.for_each_query(visit)),
            Body::Values(_) => {}
        }
        self.for_each_expr(&mut |expr| {
            expr.walk(&mut |part| part.subquery().into_iter().for_each(|inner| inner.query.for_each_query(visit)));
        });
    }

    /// Calls `visit` for each top-level expression of this query level.
    pub fn for_each_expr<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        self.limit.iter().chain(&self.offset).for_each(&mut *visit);
        match &self.body {
            Body::Select(select) => {
                select.targets.iter().for_each(|target| visit(&target.expr));
                select.for_each_clause(visit);
            }
            Body::Values(rows) => rows.iter().flatten().for_each(visit),
            Body::SetOperation { .. } => {}
        }
    }
}

impl Select {
    /// Calls `visit` for each top-level expression outside the select list.
    pub fn for_each_clause<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        self.from.iter().for_each(|item| item.walk(&mut |item| item.exprs().iter().for_each(&mut *visit)));
        self.filter.iter().chain(&self.having).for_each(&mut *visit);
        for grouping in self.grouping.iter() {
            grouping.keys.iter().for_each(&mut *visit);
            for call in &grouping.aggregates {
                let order = call.order_by.iter().map(|key| &key.expr);
                call.args.iter().chain(order).chain(&call.filter).for_each(&mut *visit);
            }
        }
        for call in &self.windows {
            let order = call.order_by.iter().map(|key| &key.expr);
            let bounds = [&call.frame.start, &call.frame.end].into_iter().filter_map(FrameBound::offset);
            call.args
                .iter()
                .chain(&call.filter)
                .chain(&call.partition_by)
                .chain(order)
                .chain(bounds)
                .for_each(&mut *visit);
        }
    }
}

impl FrameBound {
    /// Returns the `n` of `n PRECEDING` or `n FOLLOWING`.
    pub fn offset(&self) -> Option<&Expr> {
        match self {
            FrameBound::Preceding(expr) | FrameBound::Following(expr) => Some(expr),
            FrameBound::UnboundedPreceding | FrameBound::CurrentRow | FrameBound::UnboundedFollowing => None,
        }
    }
}

impl FromItem {
    /// Calls `visit` for this item and, if it is a join, for the items in it.
    pub fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a FromItem)) {
        visit(self);
        if let FromItem::Join { left, right, .. } = self {
            left.walk(visit);
            right.walk(visit);
        }
    }

    /// Returns the item's own expressions: a join condition or function calls.
    pub fn exprs(&self) -> &[Expr] {
        match self {
            FromItem::Join { on, .. } => on.as_slice(),
            FromItem::Function { calls, .. } => calls,
            _ => &[],
        }
    }

    /// Returns the outer references of a subquery or CTE.
    pub fn outer_columns(&self) -> &[(RelId, usize, Type)] {
        match self {
            FromItem::Subquery { subquery, .. } => &subquery.outer,
            FromItem::Cte { outer, .. } => outer,
            _ => &[],
        }
    }

    /// Returns the item's relation, or `None` for a join.
    pub fn relation(&self) -> Option<RelId> {
        match self {
            FromItem::Table { rel, .. }
            | FromItem::System { rel, .. }
            | FromItem::Sequence { rel, .. }
            | FromItem::File { rel, .. }
            | FromItem::Subquery { rel, .. }
            | FromItem::Cte { rel, .. }
            | FromItem::Function { rel, .. } => Some(*rel),
            FromItem::Join { .. } => None,
        }
    }
}
