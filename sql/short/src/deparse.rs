//! Expressions as SQL text, for EXPLAIN.

use std::sync::{Arc, OnceLock};

use cairn_sql_binder::tree::{Cte, CteId, Expr, RelId, Subquery};
use cairn_sql_catalog::routine::stored_qualifier;
use cairn_sql_catalog::schema::{Oid, Table};
use cairn_sql_types::functions::procedure;
use cairn_sql_types::kernel::Function;
use cairn_sql_types::{Datum, TypeId, casts, operators};
use rustc_hash::FxHashMap;

/// The names of the relations and columns in a plan.
#[derive(Default)]
pub(crate) struct Names {
    relations: FxHashMap<RelId, (Arc<str>, Vec<Arc<str>>)>,
    ctes: FxHashMap<CteId, Vec<Arc<str>>>,
}

impl Names {
    pub(crate) fn add(&mut self, rel: RelId, name: &Arc<str>, columns: impl Iterator<Item = Arc<str>>) {
        self.relations.insert(rel, (name.clone(), columns.collect()));
    }

    pub(crate) fn relation_count(&self) -> usize {
        self.relations.len()
    }

    pub(crate) fn add_table(&mut self, rel: RelId, alias: &Arc<str>, table: &Table) {
        self.add(rel, alias, table.columns.iter().map(|column| column.name.clone()));
    }

    pub(crate) fn add_cte(&mut self, cte: &Cte) {
        self.ctes.insert(cte.id, cte.query.columns.iter().map(|column| column.name.clone()).collect());
    }

    pub(crate) fn add_cte_scan(&mut self, rel: RelId, name: &Arc<str>, cte: CteId) {
        self.relations.insert(rel, (name.clone(), self.ctes.get(&cte).cloned().unwrap_or_default()));
    }

    /// Formats a column. It is qualified if the plan has several relations.
    fn column(&self, rel: RelId, column: usize) -> String {
        match self.relations.get(&rel).and_then(|(name, columns)| Some((name, columns.get(column)?))) {
            Some((name, column)) if self.relations.len() > 1 => format!("{name}.{column}"),
            Some((_, column)) => column.to_string(),
            None => format!("?{}", column + 1),
        }
    }

    /// Formats an expression. Operators are parenthesized, as in PostgreSQL.
    pub(crate) fn expr(&self, expr: &Expr) -> String {
        match expr {
            Expr::Const(value, ty) => constant(value, ty.id),
            Expr::Param(index, _) => format!("${}", index + 1),
            Expr::Column(_, cairn_sql_binder::partition::PARTITION_OID_COLUMN, _) => "tableoid".to_owned(),
            Expr::Column(_, cairn_sql_types::row::UPDATES_COLUMN, _) => "updates".to_owned(),
            Expr::Column(rel, column, _) => self.column(*rel, *column),
            Expr::RowId(_) => "rowid".to_owned(),
            Expr::Call { function, args, .. } => match expr.as_sort_key() {
                Some((value, _)) => format!("sort_key({})", self.expr(value)),
                None => {
                    let (function, args) = expr.as_written_call().unwrap_or((function, args));
                    self.call(function, args)
                }
            },
            Expr::Relabel(arg, ty) | Expr::ViaText(arg, ty) => format!("({})::{}", self.expr(arg), ty.id.sql_name()),
            Expr::Length { arg, .. } => self.expr(arg),
            Expr::And(args) => format!("({})", self.list(args, " AND ")),
            Expr::Or(args) => format!("({})", self.list(args, " OR ")),
            Expr::Not(arg) => format!("(NOT {})", self.expr(arg)),
            Expr::IsNull { arg, negated } => format!("({} IS {}NULL)", self.expr(arg), not(*negated)),
            Expr::IsBool { arg, value, negated } => {
                let value = value.map_or("UNKNOWN", |value| if value { "TRUE" } else { "FALSE" });
                format!("({} IS {}{value})", self.expr(arg), not(*negated))
            }
            Expr::Distinct { left, right, negated, .. } => {
                format!("({} IS {}DISTINCT FROM {})", self.expr(left), not(*negated), self.expr(right))
            }
            Expr::InList { arg, list, negated, .. } => {
                let (operator, word) = if *negated { ("<>", "ALL") } else { ("=", "ANY") };
                format!("({} {operator} {word} ({{{}}}))", self.expr(arg), self.list(list, ","))
            }
            Expr::Quantified { array, test, all } => {
                let word = if *all { "ALL" } else { "ANY" };
                format!("{} {word} ({})", self.expr(test).trim_end_matches(" element)").to_owned(), self.expr(array))
            }
            Expr::Element(_) => "element".to_owned(),
            Expr::Once { value, body, .. } => self.expr(body.clone().with_copies_of(value).as_ref().unwrap_or(body)),
            Expr::Operand(_) => "operand".to_owned(),
            Expr::Case { branches, otherwise, .. } => {
                let branch = |(condition, result): &(Expr, Expr)| {
                    format!(" WHEN {} THEN {}", self.expr(condition), self.expr(result))
                };
                let branches: String = branches.iter().map(branch).collect();
                format!("CASE{branches} ELSE {} END", self.expr(otherwise))
            }
            Expr::Coalesce(args, _) => format!("COALESCE({})", self.list(args, ", ")),
            Expr::Extreme { greatest, args, .. } => {
                format!("{}({})", if *greatest { "GREATEST" } else { "LEAST" }, self.list(args, ", "))
            }
            Expr::NullIf { value, .. } => format!("NULLIF({}, ...)", self.expr(value)),
            Expr::Array { elements, .. } => format!("ARRAY[{}]", self.list(elements, ", ")),
            Expr::Row(args, _) => format!("ROW({})", self.list(args, ", ")),
            Expr::Scalar(subquery, _) | Expr::ArraySubquery(subquery, _) => format!("({})", subplan(subquery)),
            Expr::Exists { subquery, negated } => format!("({}EXISTS({}))", not(*negated), subplan(subquery)),
            Expr::QuantifiedSubquery { subquery, .. } if subquery.outer.is_empty() => "(hashed SubPlan)".to_owned(),
            Expr::QuantifiedSubquery { .. } => "(SubPlan)".to_owned(),
            Expr::ArrayCast { arg, ty, .. } => format!("({})::{}", self.expr(arg), ty.id.sql_name()),
            Expr::Subscript { array, .. } => format!("{}[...]", self.expr(array)),
            Expr::SubColumn(column, _) => format!("column{}", column + 1),
            Expr::Aggregate(..) | Expr::Group(..) | Expr::GroupingId(_) | Expr::Window(..) | Expr::SetCall { .. } => {
                "...".to_owned()
            }
        }
    }

    fn list(&self, exprs: &[Expr], between: &str) -> String {
        exprs.iter().map(|expr| self.expr(expr)).collect::<Vec<_>>().join(between)
    }

    fn call(&self, function: &'static Function, args: &[Expr]) -> String {
        match (operator(function), args) {
            (Some(name), [left, right]) => format!("({} {name} {})", self.expr(left), self.expr(right)),
            (Some(name), [arg]) => format!("({name} {})", self.expr(arg)),
            (_, [arg]) if is_cast(function) => format!("({})::{}", self.expr(arg), function.result.sql_name()),
            (_, [Expr::Const(Datum::Oid(oid), _), args @ ..]) if procedure::is_call(function.name) => {
                // A polymorphic call ends with its argument types.
                let args = match args {
                    [args @ .., Expr::Const(_, ty)] if ty.id.element() == Some(TypeId::OID) => args,
                    _ => args,
                };
                // The session replaces this reference with the function's name.
                format!("{}.function({})", stored_qualifier(Oid(*oid)), self.list(args, ", "))
            }
            _ => format!("{}({})", function.name, self.list(args, ", ")),
        }
    }
}

fn subplan(subquery: &Subquery) -> &'static str {
    if subquery.outer.is_empty() { "InitPlan" } else { "SubPlan" }
}

fn not(negated: bool) -> &'static str {
    if negated { "NOT " } else { "" }
}

fn constant(value: &Datum, ty: TypeId) -> String {
    let quoted = |text: &str| format!("'{}'::{}", text.replace('\'', "''"), ty.sql_name());
    match value {
        Datum::Null => "NULL".to_owned(),
        Datum::Bool(value) => value.to_string(),
        Datum::Int2(value) => value.to_string(),
        Datum::Int4(value) => value.to_string(),
        Datum::Int8(value) => format!("'{value}'::bigint"),
        Datum::Numeric(value) => format!("'{value}'::numeric"),
        Datum::Text(text) => quoted(text),
        _ => format!("'...'::{}", ty.sql_name()),
    }
}

/// Returns the name of the operator that a function implements.
fn operator(function: &'static Function) -> Option<&'static str> {
    static NAMES: OnceLock<FxHashMap<u32, &'static str>> = OnceLock::new();
    let names = NAMES.get_or_init(|| {
        operators::all()
            .filter(|own| own.name != "@@@")
            .map(|operator| (operator.function.oid, operator.name))
            .collect()
    });
    names.get(&function.oid).copied()
}

fn is_cast(function: &'static Function) -> bool {
    let own = |from: &TypeId| casts::find(*from, function.result).and_then(|cast| cast.function);
    function.args.first().and_then(own).is_some_and(|cast| cast.oid == function.oid)
}
