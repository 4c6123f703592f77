//! Function calls: overload resolution, argument coercion, and the clauses in which set-returning functions are
//! allowed.
//!
//! [`bind_call`] dispatches calls of user-defined functions, aggregates and window functions to their own modules.

use cairn_sql_catalog::functions::function_schema;
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::functions::record::row_type;
use cairn_sql_types::kernel::{Aggregate, Body, Function};
use cairn_sql_types::resolve::{Callable, FunctionMatch, ResolvedCall, call_signature, function};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, aggregates};

use super::coerce::Placed;
use super::collation::{Order, is_collatable, order_of};
use super::file::reads_files;
use super::scope::ScopeItem;
use super::{Binder, Place, at, declared};
use crate::core_calls::is_of_core;
use crate::syntax::ast::{Call, Expr as Syntax, SortBy};
use crate::syntax::token::Pos;
use crate::tree::{AggregateCall, Expr, ExprSort, RelId};

/// The maximum number of arguments, as in PostgreSQL.
const ARGUMENTS_MAX: usize = 100;

/// Raises 42809 if a call of a plain function has DISTINCT, WITHIN GROUP, ORDER BY or FILTER.
pub(super) fn check_no_aggregate(call: &Call, name: &str, pos: Pos) -> Result<(), SqlError> {
    let what = match () {
        () if call.distinct => "DISTINCT",
        () if call.within_group => "WITHIN GROUP",
        () if !call.order_by.is_empty() => "ORDER BY",
        () if call.filter.is_some() => "FILTER",
        () => return Ok(()),
    };
    let message = format!("{what} specified, but {name} is not an aggregate function");
    Err(at(SqlState::WRONG_OBJECT_TYPE, message, pos))
}

impl Binder<'_> {
    pub(crate) fn call(&mut self, call: &Call, pos: Pos) -> Result<Expr, SqlError> {
        let name = call.name.last().to_owned();
        if let Some(format) = reads_files(call) {
            let message = format!("{} can only stand in FROM", format.function());
            return Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, pos));
        }
        if let Some(value) = self.routine_call(call, pos)? {
            return Ok(value);
        }
        self.check_call(call, &name, pos)?;
        if call.args.iter().any(|arg| arg.name.is_some()) {
            let positional = self.positional_call(call, &name, pos)?;
            return self.call(&positional, pos);
        }
        if call.within_group && is_hypothetical(&name) {
            return self.hypothetical(call, &name, pos);
        }
        let aggregate = !aggregates::by_name(&name).is_empty();
        if aggregate && call.over.is_none() && self.is_aggregate_call(call, &name) {
            return self.aggregate(call, &name, pos);
        }
        if call.over.is_some() {
            return self.window_call(call, &name, pos);
        }
        if matches!(&*name, "json_populate_recordset" | "jsonb_populate_recordset") {
            return self.populate_recordset(call, &name, pos);
        }
        if name == "row_to_json" {
            let args: Vec<Syntax> = call.args.iter().map(|arg| arg.value.clone()).collect();
            return self.row_to_json(&args, pos);
        }
        if let ("hstore", [row]) = (&*name, call.args.as_slice())
            && let Some(value) = self.hstore_of_row(&row.value, pos)?
        {
            return Ok(value);
        }
        let args = self.call_arguments(call, &name)?.0;
        self.plain_call(call, &name, args, pos)
    }

    /// Binds a call's arguments. Also returns whether a row argument was converted to a JSON object.
    fn call_arguments(&mut self, call: &Call, name: &str) -> Result<(Vec<Placed>, bool), SqlError> {
        let json = super::json_row::writes_json(name);
        let (mut args, mut rows) = (Vec::with_capacity(call.args.len()), false);
        for arg in &call.args {
            args.push(match json {
                false => self.expr(&arg.value)?,
                true => {
                    let (arg, is_row) = self.json_argument(&arg.value)?;
                    rows |= is_row;
                    arg
                }
            });
        }
        // JDBC sends a parameter of type void for the result of `{? = call f(?)}`. It is not an argument.
        args.retain(|arg| !matches!(arg.expr, Expr::Param(_, ty) if ty.id == TypeId::VOID));
        Ok((args, rows))
    }

    /// Returns whether a call refers to an aggregate. Some names, such as `rank`, are aggregates only with WITHIN GROUP
    /// and window functions otherwise.
    fn is_aggregate_call(&self, call: &Call, name: &str) -> bool {
        call.within_group
            || aggregates::by_name(name).iter().any(|aggregate| aggregate.ordered_set.is_none())
            || cairn_sql_types::functions::by_name(name).is_empty()
    }

    /// Returns whether a built-in or extension function of this name belongs to the schema.
    pub(super) fn holds_function(&self, name: &str, schema: Oid) -> bool {
        schema == function_schema(name) || self.has_function_in(name, schema)
    }

    fn check_call(&self, call: &Call, name: &str, pos: Pos) -> Result<(), SqlError> {
        if let [.., schema, _] = call.name.parts.as_slice() {
            let found = self.catalog.schema(&schema.text);
            if found.is_some_and(|found| self.holds_function(name, found.oid)) {
                return self.check_arguments(call, name, pos);
            }
            if found.is_none() {
                let message = format!("schema \"{}\" does not exist", schema.text);
                return Err(at(SqlState::INVALID_SCHEMA_NAME, message, pos));
            }
            let message =
                format!("function {}({}) does not exist", call.name.display(), if call.star { "*" } else { "" });
            return Err(at(SqlState::UNDEFINED_FUNCTION, message, pos));
        }
        self.check_arguments(call, name, pos)
    }

    fn check_arguments(&self, call: &Call, name: &str, pos: Pos) -> Result<(), SqlError> {
        if call.args.len() > ARGUMENTS_MAX {
            let message = format!("cannot pass more than {ARGUMENTS_MAX} arguments to a function");
            return Err(at(SqlState::of(b"54023"), message, pos));
        }
        if call.star && aggregates::by_name(name).is_empty() {
            return Err(at(SqlState::UNDEFINED_FUNCTION, format!("function {name}() does not exist"), pos).hint(
                "No function matches the given name and argument types. You might need to add explicit type casts.",
            ));
        }
        Ok(())
    }

    pub(crate) fn plain_call(
        &mut self,
        call: &Call,
        name: &str,
        args: Vec<Placed>,
        pos: Pos,
    ) -> Result<Expr, SqlError> {
        let types: Vec<TypeId> = args.iter().map(Placed::ty).collect();
        if name == "pg_typeof" && self.is_untyped_constant(&args) {
            return Ok(Expr::Const(Datum::Oid(TypeId::UNKNOWN.0), Type::plain(TypeId::REGTYPE)));
        }
        if name == "pg_collation_for" && self.is_untyped_constant(&args) {
            return Ok(Expr::Const(Datum::Null, Type::plain(TypeId::TEXT)));
        }
        if let ("pg_collation_for", [value]) = (name, args.as_slice()) {
            return self.collation_for(&value.expr);
        }
        let refused =
            |error: SqlError| match (call.variadic && error.state() == SqlState::DATATYPE_MISMATCH, args.last()) {
                (true, Some(array)) => error.at(array.pos + 1),
                _ => error.at(pos + 1),
            };
        let resolved = match self.overload(name, &types, call.variadic).map_err(refused)? {
            FunctionMatch::Cast(to) => {
                let arg = args.into_iter().next().ok_or_else(|| SqlError::internal("a cast has an argument"))?;
                return self.cast(arg, Type::plain(to), pos);
            }
            FunctionMatch::Call(resolved) => resolved,
        };
        let Callable::Function(found) = resolved.callable else {
            return Err(SqlError::internal("aggregates are bound elsewhere"));
        };
        check_no_aggregate(call, name, pos)?;
        self.rewrite_extension_name(found.oid, name, pos);
        let actual: Vec<Type> = args.iter().map(|arg| arg.expr.ty()).collect();
        let mut args = self.arguments(args, &resolved)?;
        if let Some(purpose) = super::collation::purpose_of_call(name) {
            self.check_collation_known(purpose, &args)?;
        }
        if let ("pg_typeof", Some(arg)) = (name, args.first_mut())
            && let Some(domain) = arg.ty().said.domain
        {
            // The kernel reports its argument's type, so relabel the argument as the domain.
            let value = std::mem::replace(arg, Expr::GroupingId(Vec::new()));
            *arg = Expr::Relabel(Box::new(value), Type::plain(domain));
        }
        let domain = declared::of_result(found.args, found.result, &actual);
        let order = args.iter().map(order_of).fold(Order::None, Order::with);
        let ty = order.note(Type::plain(resolved.result).of_domain(domain));
        let call = self.finish_call(found, args, ty, pos)?;
        // A row populated from JSON must satisfy the domain of the first argument.
        Ok(match domain {
            Some(domain) if matches!(name, "json_populate_record" | "jsonb_populate_record") => {
                self.checked(call, domain)
            }
            _ => call,
        })
    }

    /// Returns whether the only argument is an untyped literal. Other functions resolve such a literal to `text`.
    fn is_untyped_constant(&self, args: &[Placed]) -> bool {
        match args {
            [Placed { expr: Expr::Const(_, ty), .. }] => ty.id == TypeId::UNKNOWN,
            [Placed { expr: Expr::Param(index, ty), .. }] => ty.id == TypeId::UNKNOWN && self.params.is_lifted(*index),
            _ => false,
        }
    }

    fn finish_call(&mut self, found: &'static Function, args: Vec<Expr>, ty: Type, pos: Pos) -> Result<Expr, SqlError> {
        match found.body {
            Body::Window => {
                let message = format!("window function {} requires an OVER clause", found.name);
                Err(at(SqlState::WRONG_OBJECT_TYPE, message, pos))
            }
            Body::Set(..) => {
                self.check_set_place(pos)?;
                self.note_volatility(found.volatility);
                Ok(Expr::SetCall { function: found, args, ty: row_type(found, ty.id).of_domain(ty.said.domain) })
            }
            _ => {
                // Advancing a sequence is a write.
                if matches!(found.name, "nextval" | "setval") {
                    self.flags.read_only = false;
                    self.flags.moves_sequence = Some(found.name);
                }
                self.flags.on_core |= is_of_core(found.name);
                self.flags.large_objects |= cairn_sql_types::functions::is_of_large_objects(found.name);
                self.flags.acts |= super::effects::acts(found.name);
                self.flags.sizes |= cairn_sql_catalog::functions::size::tells_sizes(found.name);
                self.flags.sessions |= found.name == "pg_blocking_pids";
                self.flags.waits |= found.name == "pg_blocking_pids";
                Ok(self.call_or_constant(found, args, ty))
            }
        }
    }

    /// Coerces arguments to the overload's parameter types. Trailing variadic arguments become one array.
    pub(crate) fn arguments(&mut self, args: Vec<Placed>, resolved: &ResolvedCall) -> Result<Vec<Expr>, SqlError> {
        let mut bound = Vec::with_capacity(args.len());
        for (arg, ty) in args.into_iter().zip(&resolved.args) {
            bound.push(match *ty {
                TypeId::ANY | TypeId::UNKNOWN => self.settle(arg)?,
                // A row keeps its own type, which carries its field names.
                TypeId::RECORD if arg.ty().is_record() => arg.expr,
                ty => self.coerce(arg, ty)?,
            });
        }
        if let Some(gather) = resolved.gather {
            let elements = bound.split_off(gather.from);
            let array =
                gather.element.array().ok_or_else(|| SqlError::internal("variadic elements have an array type"))?;
            bound.push(Expr::Array { elements, ty: Type::plain(array), nested: false });
        }
        self.joined_order(bound.iter().map(order_of))?;
        Ok(bound)
    }

    /// Binds a call of a `pg_catalog` function that SQL syntax implies, such as `timezone` for AT TIME ZONE.
    pub(crate) fn system_function(&mut self, name: &str, args: &[&Syntax], pos: Pos) -> Result<Expr, SqlError> {
        let args = args.iter().map(|arg| self.expr(arg)).collect::<Result<Vec<_>, _>>()?;
        let types: Vec<TypeId> = args.iter().map(Placed::ty).collect();
        match function(name, &types, false) {
            Ok(FunctionMatch::Call(ResolvedCall {
                callable: Callable::Function(found),
                args: wanted,
                result,
                gather,
            })) => {
                let resolved = ResolvedCall { callable: Callable::Function(found), args: wanted, result, gather };
                let args = self.arguments(args, &resolved)?;
                self.finish_call(found, args, Type::plain(result), pos)
            }
            Ok(_) => Err(SqlError::internal(format!("{name} is a function"))),
            Err(error) => Err(qualified(error, name, &types).at(pos + 1)),
        }
    }

    /// Binds an aggregate call. If it uses only columns of enclosing queries, it belongs to the innermost of those.
    fn aggregate(&mut self, call: &Call, name: &str, pos: Pos) -> Result<Expr, SqlError> {
        if self.level().in_aggregate {
            check_aggregate_place(self.place, pos)?;
            return Err(at(SqlState::GROUPING_ERROR, "aggregate function calls cannot be nested", pos));
        }
        let outer: Vec<usize> = self.levels.iter().map(|level| level.outer.len()).collect();
        self.level().in_aggregate = true;
        let bound = self.in_place(Place::AggregateArgument, |this| this.aggregate_parts(call, name, pos));
        self.level().in_aggregate = false;
        let (aggregate_call, ty) = bound?;
        let here = self.levels.len() - 1;
        let owner = self.aggregate_level(&aggregate_call);
        let place = if owner == here { Some(self.place) } else { self.levels[owner].place };
        check_aggregate_place(place.unwrap_or(self.place), pos)?;
        let aggregates = &mut self.levels[owner].aggregates;
        let known = aggregates.iter().position(|other| same_aggregate(other, &aggregate_call));
        let index = known.unwrap_or_else(|| {
            aggregates.push(aggregate_call);
            aggregates.len() - 1
        });
        if owner == here {
            return Ok(Expr::Aggregate(index, ty));
        }
        // The queries in between depend on the aggregate's result, not on its input columns.
        let rel = match self.levels[owner].aggregate_rel {
            Some(rel) => rel,
            None => {
                let rel = self.new_rel();
                self.levels[owner].aggregate_rel = Some(rel);
                rel
            }
        };
        for (level, known) in self.levels.iter_mut().zip(outer).skip(owner + 1) {
            level.outer.truncate(known);
            if !level.outer.contains(&(rel, index, ty)) {
                level.outer.push((rel, index, ty));
            }
        }
        Ok(Expr::Column(rel, index, ty))
    }

    /// Returns the innermost query level that supplies one of the aggregate's columns, or the current level if it uses
    /// none.
    fn aggregate_level(&self, call: &AggregateCall) -> usize {
        let here = self.levels.len() - 1;
        let mut rels: Vec<RelId> = call.args.iter().chain(&call.filter).flat_map(Expr::columns).map(|c| c.0).collect();
        rels.dedup();
        let owner = rels.into_iter().filter_map(|rel| self.level_of(rel)).max().unwrap_or(here);
        // In an inlined function body, arguments count as plain values even if they are columns of the calling query.
        if self.parameters.is_some_and(|level| owner <= level) { here } else { owner }
    }

    fn level_of(&self, rel: RelId) -> Option<usize> {
        let offers =
            |item: &ScopeItem| item.columns.iter().any(|column| column.expr.columns().iter().any(|c| c.0 == rel));
        let by_name = self.levels.iter().rposition(|level| level.items.iter().any(|item| item.rel == Some(rel)));
        by_name.or_else(|| self.levels.iter().rposition(|level| level.items.iter().any(offers)))
    }

    fn aggregate_parts(&mut self, call: &Call, name: &str, pos: Pos) -> Result<(AggregateCall, Type), SqlError> {
        let (mut args, rows) = self.call_arguments(call, name)?;
        // As in PostgreSQL, `json_agg` of rows writes each object on its own line.
        let name = if rows && name == "json_agg" { "cairn_json_agg_rows" } else { name };
        if call.within_group {
            for sort in &call.order_by {
                let arg = self.expr(&sort.expr)?;
                self.check_one_collation(&arg.expr, "string comparison", sort.expr.pos)?;
                args.push(arg);
            }
        }
        let actual: Vec<Type> = args.iter().map(|arg| arg.expr.ty()).collect();
        let (aggregate, resolved) = self.resolve_aggregate(call, name, &args, pos)?;
        let written: Vec<Expr> = match call.distinct && !call.order_by.is_empty() {
            true => args.iter().map(|arg| arg.expr.clone()).collect(),
            false => Vec::new(),
        };
        let args = self.arguments(args, &resolved)?;
        if let Some(purpose) = super::collation::purpose_of_call(name) {
            self.check_collation_known(purpose, &args)?;
        }
        let order_by = match aggregate.ordered_set {
            Some(direct) => sorted(args[direct.min(args.len())..].to_vec(), &call.order_by),
            None => self.aggregate_order(call, &args, &written, pos)?,
        };
        let filter = match &call.filter {
            Some(filter) => Some(self.in_place(Place::Filter, |this| this.condition(filter, "FILTER"))?),
            None => None,
        };
        let domain = declared::of_result(aggregate.args, aggregate.result, &actual);
        let ty = result_type(resolved.result, domain, &args);
        Ok((AggregateCall { aggregate, args, distinct: call.distinct, order_by, filter, ty }, ty))
    }

    pub(crate) fn resolve_aggregate(
        &mut self,
        call: &Call,
        name: &str,
        args: &[Placed],
        pos: Pos,
    ) -> Result<(&'static Aggregate, ResolvedCall), SqlError> {
        if !call.star && args.is_empty() && name == "count" {
            let message = "count(*) must be used to call a parameterless aggregate function";
            return Err(at(SqlState::WRONG_OBJECT_TYPE, message, pos));
        }
        let types: Vec<TypeId> = args.iter().map(Placed::ty).collect();
        let resolved = match self.overload(name, &types, call.variadic).map_err(|error| error.at(pos + 1))? {
            FunctionMatch::Call(resolved) => resolved,
            FunctionMatch::Cast(_) => return Err(SqlError::internal("an aggregate is no cast")),
        };
        let Callable::Aggregate(aggregate) = resolved.callable else {
            let message = format!("{name} is not an aggregate function");
            return Err(at(SqlState::WRONG_OBJECT_TYPE, message, pos));
        };
        match (aggregate.ordered_set.is_some(), call.within_group) {
            (true, false) => {
                let message = format!("WITHIN GROUP is required for ordered-set aggregate {name}");
                Err(at(SqlState::WRONG_OBJECT_TYPE, message, pos))
            }
            (false, true) => {
                let message = format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP");
                Err(at(SqlState::WRONG_OBJECT_TYPE, message, pos))
            }
            _ => Ok((aggregate, resolved)),
        }
    }

    /// Binds the ORDER BY of an aggregate call. With DISTINCT, each sort key must be an argument, before coercion
    /// (`written`) or after it (`args`).
    fn aggregate_order(
        &mut self,
        call: &Call,
        args: &[Expr],
        written: &[Expr],
        pos: Pos,
    ) -> Result<Vec<ExprSort>, SqlError> {
        let mut order = Vec::with_capacity(call.order_by.len());
        for sort in &call.order_by {
            let mut expr = self.value(&sort.expr)?;
            self.check_sortable(&expr, sort.expr.pos)?;
            let argument = |list: &[Expr]| list.iter().position(|arg| crate::walk::same(arg, &expr));
            let argument = argument(args).or_else(|| argument(written));
            if let Some(argument) = argument.filter(|_| call.distinct) {
                expr = args[argument].clone();
            } else if call.distinct {
                let message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
                return Err(at(SqlState::INVALID_COLUMN_REFERENCE, message, sort.expr.pos));
            }
            order.push(ExprSort { expr, descending: sort.descending, nulls_first: sort.nulls_first });
        }
        if call.distinct {
            for arg in args {
                self.check_sortable(arg, pos)?;
            }
        }
        Ok(order)
    }

    /// Raises 0A000 if a set-returning function is not allowed at this point.
    fn check_set_place(&self, pos: Pos) -> Result<(), SqlError> {
        if self.levels.last().is_some_and(|level| level.in_aggregate) || self.place == Place::AggregateArgument {
            let message = "aggregate function calls cannot contain set-returning function calls";
            return Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, pos)
                .hint("You might be able to move the set-returning function into a LATERAL FROM item."));
        }
        if let Some(what) = self.levels.last().and_then(|level| level.conditional) {
            let message = format!("set-returning functions are not allowed in {what}");
            return Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, pos)
                .hint("You might be able to move the set-returning function into a LATERAL FROM item."));
        }
        match self.place {
            Place::Targets | Place::FromFunction | Place::OrderBy | Place::GroupBy | Place::DistinctOn => Ok(()),
            place => {
                let message = format!("set-returning functions are not allowed in {}", place_name(place));
                Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, pos))
            }
        }
    }
}

fn check_aggregate_place(place: Place, pos: Pos) -> Result<(), SqlError> {
    let place = match place {
        Place::Targets
        | Place::Having
        | Place::OrderBy
        | Place::DistinctOn
        | Place::WindowPartition
        | Place::WindowOrder => return Ok(()),
        Place::AggregateArgument => {
            return Err(at(SqlState::GROUPING_ERROR, "aggregate function calls cannot be nested", pos));
        }
        Place::WindowFrame => "window frame offsets",
        place => place_name(place),
    };
    Err(at(SqlState::GROUPING_ERROR, format!("aggregate functions are not allowed in {place}"), pos))
}

/// Returns whether the name is both a window function and a hypothetical-set aggregate.
pub(crate) fn is_hypothetical(name: &str) -> bool {
    matches!(name, "rank" | "dense_rank" | "percent_rank" | "cume_dist")
}

/// Returns the name of a clause in error messages.
pub(crate) fn place_name(place: Place) -> &'static str {
    match place {
        Place::Targets => "SELECT",
        Place::Where => "WHERE",
        Place::Having => "HAVING",
        Place::GroupBy => "GROUP BY",
        Place::OrderBy => "ORDER BY",
        Place::DistinctOn => "DISTINCT ON",
        Place::JoinOn => "JOIN conditions",
        Place::FromFunction => "functions in FROM",
        Place::Values => "VALUES",
        Place::Limit => "LIMIT",
        Place::Offset => "OFFSET",
        Place::Filter => "FILTER",
        Place::AggregateArgument => "aggregate arguments",
        Place::WindowPartition => "window PARTITION BY",
        Place::WindowOrder => "window ORDER BY",
        Place::WindowFrame => "window frame offsets",
        Place::UpdateSet => "UPDATE",
        Place::MergeWhen => "MERGE WHEN conditions",
        Place::Returning => "RETURNING",
        Place::Check => "check constraints",
        Place::Generated => "column generation expressions",
        Place::Transform => "transform expressions",
        Place::IndexExpression => "index expressions",
        Place::TriggerCondition => "trigger WHEN conditions",
        Place::IndexPredicate => "index predicates",
        Place::Default => "DEFAULT expressions",
        Place::Execute => "EXECUTE parameters",
        Place::CopyWhere => "COPY FROM WHERE conditions",
    }
}

/// Returns the sort keys of an ordered-set aggregate, which are its aggregated arguments.
fn sorted(args: Vec<Expr>, order: &[SortBy]) -> Vec<ExprSort> {
    let pairs = args.into_iter().zip(order);
    pairs.map(|(expr, sort)| ExprSort { expr, descending: sort.descending, nulls_first: sort.nulls_first }).collect()
}

/// Returns the result type of an aggregate or window function. The type records the arguments' collation, because the
/// expression that refers to the result does not contain them.
pub(crate) fn result_type(result: TypeId, domain: Option<TypeId>, args: &[Expr]) -> Type {
    let order = args.iter().map(order_of).fold(Order::None, Order::with);
    let ty = Type::plain(result).of_domain(domain);
    if is_collatable(result) && order != Order::None { ty.collated(order.into()) } else { ty }
}

/// Adds `pg_catalog` to the function name in a 42883 error, as PostgreSQL does for calls that SQL syntax implies.
fn qualified(mut error: SqlError, name: &str, types: &[TypeId]) -> SqlError {
    if error.state() == SqlState::UNDEFINED_FUNCTION {
        error.fields_mut().message = format!("function pg_catalog.{} does not exist", call_signature(name, types));
    }
    error
}

fn same_aggregate(left: &AggregateCall, right: &AggregateCall) -> bool {
    let exprs = |a: &[Expr], b: &[Expr]| a.len() == b.len() && a.iter().zip(b).all(|(a, b)| crate::walk::same(a, b));
    let sorts = left.order_by.len() == right.order_by.len()
        && left.order_by.iter().zip(&right.order_by).all(|(a, b)| {
            crate::walk::same(&a.expr, &b.expr) && a.descending == b.descending && a.nulls_first == b.nulls_first
        });
    let filters = match (&left.filter, &right.filter) {
        (Some(a), Some(b)) => crate::walk::same(a, b),
        (None, None) => true,
        _ => false,
    };
    let volatile = |call: &AggregateCall| {
        call.args.iter().any(|arg| {
            arg.any(|expr| matches!(expr, Expr::Call { function, .. } if function.volatility == cairn_sql_types::kernel::Volatility::Volatile))
        })
    };
    std::ptr::eq(left.aggregate, right.aggregate)
        && left.distinct == right.distinct
        && exprs(&left.args, &right.args)
        && sorts
        && filters
        && !volatile(left)
}
