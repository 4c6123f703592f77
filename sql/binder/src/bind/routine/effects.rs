//! Side-effect analysis of function calls. A call with a side effect must be evaluated even if its result is unused.

use std::collections::{HashMap, HashSet};

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::routine::Routine;
use cairn_sql_catalog::schema::{Oid, Relation};
use cairn_sql_types::Datum;
use cairn_sql_types::functions::{is_of_large_objects, procedure};

use crate::tree::Expr;
use cairn_sql_parser::lexer::token::{Token, TokenKind};
use cairn_sql_parser::lexer::tokenize;

/// Keywords that may write or lock rows, wherever they appear in a body.
const WRITES: &[&str] = &["delete", "execute", "insert", "merge", "share", "update"];

/// The first keywords of other commands with side effects.
const COMMANDS: &[&str] = &[
    "alter",
    "checkpoint",
    "comment",
    "copy",
    "create",
    "deallocate",
    "discard",
    "do",
    "drop",
    "grant",
    "listen",
    "lock",
    "notify",
    "prepare",
    "reassign",
    "refresh",
    "reset",
    "revoke",
    "set",
    "truncate",
    "unlisten",
];

/// The side effect that a call may have, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Effect {
    Nothing,
    /// The body contains RAISE or ASSERT.
    Raises,
    Changes,
}

/// Returns whether a built-in function has a side effect.
pub(crate) fn has_side_effect(function: &str) -> bool {
    matches!(
        function,
        "nextval"
            | "setval"
            | "set_config"
            | "setseed"
            | "pg_notify"
            | "pg_cancel_backend"
            | "pg_terminate_backend"
            | "pg_export_snapshot"
            | "pg_reload_conf"
            | "pg_stat_reset"
            | "cairn_mark_dumped"
    ) || ["pg_sleep", "pg_advisory_", "pg_try_advisory_"].iter().any(|family| function.starts_with(family))
        || is_of_large_objects(function) && function != "lo_get"
}

/// Determines the effects of calls, caching those of user-defined functions.
pub(crate) struct Effects<'a> {
    catalog: &'a Catalog,
    known: HashMap<u32, Effect>,
}

impl<'a> Effects<'a> {
    pub(crate) fn new(catalog: &'a Catalog) -> Self {
        Self { catalog, known: HashMap::new() }
    }

    /// Returns the effect of an expression's top-level call, ignoring its arguments.
    pub(crate) fn of(&mut self, expr: &Expr) -> Effect {
        let Expr::Call { function, args, .. } = expr else { return Effect::Nothing };
        match args.first() {
            Some(Expr::Const(Datum::Oid(oid), _)) if procedure::is_call(function.name) => {
                let catalog = self.catalog;
                let look =
                    || catalog.routine(Oid(*oid)).map_or(Effect::Changes, |routine| routine_effect(routine, catalog));
                *self.known.entry(*oid).or_insert_with(look)
            }
            _ if has_side_effect(function.name) => Effect::Changes,
            _ => Effect::Nothing,
        }
    }
}

/// Estimates a user-defined function's effect from the tokens of its body and of the functions and views that it names.
/// VOLATILE alone is not enough, because it is the default: most such functions only compute a value and need not be
/// called for an unused column.
fn routine_effect(routine: &Routine, catalog: &Catalog) -> Effect {
    let is_volatile = |routine: &Routine| routine.volatility == 'v';
    if is_volatile(routine) && routine.language == cairn_sql_catalog::routine::Language::Sql {
        return Effect::Changes;
    }
    let mut texts: Vec<&str> = is_volatile(routine).then_some(&*routine.body).into_iter().collect();
    let (mut effect, mut seen) = (Effect::Nothing, HashSet::from([routine.oid]));
    while let Some(text) = texts.pop() {
        let Ok(tokens) = tokenize(text) else { return Effect::Changes };
        effect = effect.max(tokens_effect(&tokens));
        let names: HashSet<&str> = tokens.iter().filter_map(name_of).collect();
        let routines =
            catalog.routines().filter(|other| is_volatile(other)).map(|other| (other.oid, &*other.name, &*other.body));
        let views = catalog.relations().filter_map(|relation| match relation {
            Relation::View(view) => Some((view.oid.0, &*view.name, &*view.query)),
            _ => None,
        });
        let named = routines.chain(views).filter(|(oid, name, _)| names.contains(name) && seen.insert(*oid));
        texts.extend(named.map(|(.., text)| text));
    }
    effect
}

fn tokens_effect(tokens: &[Token]) -> Effect {
    let of_pair = |pair: &[Token]| {
        let is_first = pair[0].kind == TokenKind::Punct(';')
            || matches!(name_of(&pair[0]), Some("begin" | "then" | "else" | "loop"));
        match name_of(&pair[1]) {
            Some(word) if WRITES.contains(&word) || has_side_effect(word) || is_first && COMMANDS.contains(&word) => {
                Effect::Changes
            }
            Some("raise" | "assert") if is_first => Effect::Raises,
            _ => Effect::Nothing,
        }
    };
    tokens.windows(2).map(of_pair).max().unwrap_or(Effect::Nothing)
}

fn name_of(token: &Token) -> Option<&str> {
    match &token.kind {
        TokenKind::Word(word) | TokenKind::Quoted(word) => Some(word),
        _ => None,
    }
}
