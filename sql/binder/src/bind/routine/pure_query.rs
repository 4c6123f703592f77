//! Pure queries: queries in a routine's body that read no relation, such as `SELECT max(x) FROM unnest($1) x`.
//!
//! Index keys, generated columns and domain checks are computed where no statement can run. For the routines that such
//! a *definition* calls, the expression evaluator runs pure queries itself. A query binds an indexed function in the
//! same way, so that its call matches the index.

use std::any::Any;
use std::borrow::Cow;
use std::sync::{Arc, OnceLock, Weak};

use cairn_sql_catalog::name_list;
use cairn_sql_catalog::routine::{Language, Routine, called_routines};
use cairn_sql_parser::{Parameter, parse};
use cairn_sql_types::functions::pure_call;
use cairn_sql_types::kernel::{EvalContext, EvalSettings, Volatility};
use cairn_sql_types::zone::{IntervalStyle, Zone};
use cairn_sql_types::{Type, TypeId};

use super::body::routine_statement_text;
use super::result::result_type;
use crate::bind::plpgsql::pure::{PureNesting, is_impure};
use crate::bind::{BindSettings, Binder};
use crate::tree::{Body, Expr, FromItem, JoinKind, Query, SetKind, Statement};

/// A bound pure query. As the body of a call, its result is the first value of its first row.
pub struct PureQuery {
    /// The query, whose parameters are the call's arguments.
    pub query: Query,
    /// STRICT
    pub strict: bool,
    /// The routine's SET clauses.
    pub config: Vec<(String, String)>,
    /// The evaluator's compiled form of the query.
    pub compiled: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl PureQuery {
    /// Returns `None` unless the query is pure and the evaluator implements all its clauses.
    pub(crate) fn new(query: Query) -> Option<Self> {
        let mut is_pure = !query.any_expr(&mut |expr| match expr {
            Expr::SetCall { function, args, .. } => {
                function.volatility == Volatility::Volatile || args.iter().any(Expr::returns_set)
            }
            Expr::GroupingId(_) | Expr::Window(..) => true,
            other => is_impure(other),
        });
        query.for_each_query(&mut |own| is_pure &= has_simple_clauses(own));
        is_pure.then(|| Self { query, strict: false, config: Vec::new(), compiled: OnceLock::new() })
    }

    /// Binds the text of one query.
    pub(crate) fn bind(mut binder: Binder<'_>, text: &str) -> Option<Self> {
        let statements = parse(text).ok().filter(|all| all.len() == 1)?;
        let bound = binder.bind(&statements[0]).ok().filter(|bound| !bound.flags.session)?;
        if let Statement::Query(query) = bound.statement { Self::new(*query) } else { None }
    }

    pub(crate) fn into_call(self, routine: Option<&Routine>, args: impl Iterator<Item = Expr>, ty: Type) -> Expr {
        let function =
            if routine.is_some_and(|own| own.volatility == 'i') { &pure_call::IMMUTABLE } else { &pure_call::STABLE };
        let handle =
            Expr::Const(pure_call::handle(routine.map_or(0, |own| own.oid), Arc::new(self)), TypeId::RECORD.into());
        Expr::Call { function, args: std::iter::once(handle).chain(args).collect(), ty }
    }
}

fn has_simple_clauses(query: &Query) -> bool {
    let mut is_simple = !query.with_ties && query.with.iter().all(|cte| cte.write.is_none());
    match &query.body {
        Body::Values(_) => {}
        Body::SetOperation { kind, all, .. } => is_simple &= !all || *kind == SetKind::Union,
        Body::Select(select) => {
            is_simple &= select.grouping.iter().all(|own| {
                own.sets.len() <= 1
                    && !own.keys.iter().any(Expr::returns_set)
                    && own.aggregates.iter().all(|call| call.aggregate.ordered_set.is_none())
            });
            for item in &select.from {
                item.walk(&mut |item| {
                    is_simple &= match item {
                        FromItem::Join { kind, .. } => *kind != JoinKind::Full,
                        other => matches!(
                            other,
                            FromItem::Subquery { .. } | FromItem::Cte { .. } | FromItem::Function { .. }
                        ),
                    };
                });
            }
        }
    }
    is_simple
}

/// Applies a routine's SET clauses. Returns `None` if one of them needs a session.
pub fn configured<'s>(settings: &'s EvalSettings, config: &[(String, String)]) -> Option<Cow<'s, EvalSettings>> {
    let mut own = Cow::Borrowed(settings);
    for (name, value) in config {
        match name.as_str() {
            "TimeZone" => own.to_mut().time_zone = Zone::parse(value)?,
            "DateStyle" => own.to_mut().date_style = settings.date_style.changed(value)?,
            "IntervalStyle" => own.to_mut().interval_style = IntervalStyle::parse(value)?,
            "extra_float_digits" => own.to_mut().extra_float_digits = value.parse().ok()?,
            "bytea_output" => own.to_mut().bytea_hex = value.eq_ignore_ascii_case("hex"),
            "search_path" | "client_min_messages" | "work_mem" | "jit" => {}
            name if name.starts_with("enable_") => {}
            _ => return None,
        }
    }
    Some(own)
}

/// Returns whether a call is part of a definition, or may have to match an index.
pub(crate) fn is_for_definition(binder: &Binder<'_>, routine: &Routine) -> bool {
    let is_indexed = || {
        let texts = binder.catalog.tables().flat_map(|table| &table.indexes).flat_map(|index| index.texts());
        texts.flat_map(called_routines).any(|oid| oid.0 == routine.oid || binder.routines.inlining.contains(&oid.0))
    };
    binder.is_in_definition() || routine.volatility == 'i' && is_indexed()
}

/// Returns the settings for the body of a routine that a definition calls. Without a SET clause, the routine's own
/// schema ends the search path, because definitions are also bound outside any session.
pub(crate) fn body_settings(binder: &Binder<'_>, routine: &Routine) -> Option<BindSettings> {
    let mut settings = binder.settings.clone();
    match routine.config.iter().find(|(name, _)| name == "search_path") {
        Some((_, path)) => settings.search_path = name_list::names(path)?,
        None => settings.search_path.extend(
            binder.catalog.schema_by_oid(cairn_sql_catalog::Oid(routine.schema)).map(|own| own.name.to_string()),
        ),
    }
    Some(settings)
}

/// Builds a direct call of a SQL function for a definition. Returns `None` unless its body is a pure query.
pub(super) fn bind_query_call(binder: &mut Binder<'_>, routine: &Routine, args: &[Expr]) -> Option<Expr> {
    let is_candidate = routine.language == Language::Sql
        && !(routine.set || routine.definer || routine.result == TypeId::VOID.0 || binder.is_validating())
        && binder.definer().is_none()
        && !binder.pure_nesting.contains(routine);
    if !is_candidate || !is_for_definition(binder, routine) {
        return None;
    }
    let (settings, eval) = (body_settings(binder, routine)?, configured(binder.context.settings, &routine.config)?);
    let context = EvalContext { settings: &eval, host: binder.context.host };
    let params = routine.signature().into_iter().map(|ty| Parameter::Declared(Type::plain(ty))).collect();
    let mut inner = Binder::new(binder.catalog, &settings, &context, params);
    inner.pure_nesting = PureNesting::enter(binder, routine, Weak::new(), true)?;
    inner.access.visited_types.clone_from(&binder.access.visited_types);
    let text = super::body::text_to_bind(binder, routine).ok()?;
    let query = PureQuery::bind(inner, &routine_statement_text(routine, &text, true))?;
    binder.record_volatility(if routine.volatility == 'i' { Volatility::Immutable } else { Volatility::Stable });
    let query = PureQuery { strict: routine.strict, config: routine.config.clone(), ..query };
    Some(query.into_call(Some(routine), args.iter().cloned(), result_type(binder, routine).ok()?))
}
