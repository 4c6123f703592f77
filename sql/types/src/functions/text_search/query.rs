//! Functions that build, compare and combine `tsquery` values, and the match operator `@@`.

use rustc_hash::FxHashSet;

use super::split_config;
use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::args::{Answer, Arg};
use crate::functions::declare::{f, functions, raw};
use crate::kernel::{Body, EvalContext};
use crate::text_search::dictionary::Analyzer;
use crate::text_search::matching::matches;
use crate::text_search::query::{Node, Operator, Query};
use crate::text_search::query_input::{parse, parse_plain, parse_web};
use crate::text_search::rewrite::rewrite;
use crate::text_search::vector::Vector;

type Parse = fn(&str, Analyzer) -> Result<Query<'static>, SqlError>;

fn convert(context: &EvalContext<'_>, args: &[Datum], parse: Parse) -> Result<Datum, SqlError> {
    let (analyzer, args) = split_config(context, args)?;
    parse(Arg::get(args.first())?, analyzer).answer()
}

const OPERATORS: Body = raw(|context, args| convert(context, args, |text, with| parse(text, with.ctype, Some(with))));
const PLAIN: Body = raw(|context, args| convert(context, args, |text, with| parse_plain(text, with, Operator::And)));
const PHRASE: Body =
    raw(|context, args| convert(context, args, |text, with| parse_plain(text, with, Operator::Phrase(1))));
const WEB: Body = raw(|context, args| convert(context, args, parse_web));

fn is_match(vector: Vector<'_>, query: &Query<'_>) -> bool {
    query.0.as_ref().is_some_and(|root| matches(root, &vector))
}

/// Implements `text @@ tsquery` and `text @@ text`.
fn match_text(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let (analyzer, args) = split_config(context, args)?;
    let bytes = analyzer.to_vector([<&str>::get(args.first())?], 0)?;
    let query = match args.get(1) {
        Some(Datum::Text(text)) => parse_plain(text, analyzer, Operator::And)?,
        other => Query::get(other)?,
    };
    Vector::from_bytes(&bytes).is_some_and(|vector| is_match(vector, &query)).answer()
}

/// Returns whether `outer` has every lexeme of `inner`.
fn contains(outer: &Query<'_>, inner: &Query<'_>) -> bool {
    let lexemes: FxHashSet<&str> = outer.operands().map(|operand| &*operand.text).collect();
    inner.operands().all(|operand| lexemes.contains(&*operand.text))
}

/// Implements `querytree`, which prints `T` for a query that no index can narrow down.
fn indexable_part(query: Query<'_>) -> String {
    match query.0.map(Node::without_negations) {
        Some(None) => "T".to_owned(),
        root => Query(root.flatten()).show(),
    }
}

/// Implements `ts_rewrite`, whose result can be as large as the product of its arguments.
fn replace(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let (query, target, substitute) = (Query::get(args.first())?, Query::get(args.get(1))?, Query::get(args.get(2))?);
    context.host.grow(query.node_count() * substitute.to_bytes().len())?;
    let rewritten = rewrite(&query, &target, &substitute)?;
    rewritten.answer()
}

functions! {
    3746 to_tsquery(REGCONFIG, TEXT) -> TSQUERY = OPERATORS;
    3750 to_tsquery(TEXT) -> TSQUERY [stable] = OPERATORS;
    3747 plainto_tsquery(REGCONFIG, TEXT) -> TSQUERY = PLAIN;
    3751 plainto_tsquery(TEXT) -> TSQUERY [stable] = PLAIN;
    5006 phraseto_tsquery(REGCONFIG, TEXT) -> TSQUERY = PHRASE;
    5001 phraseto_tsquery(TEXT) -> TSQUERY [stable] = PHRASE;
    5007 websearch_to_tsquery(REGCONFIG, TEXT) -> TSQUERY = WEB;
    5009 websearch_to_tsquery(TEXT) -> TSQUERY [stable] = WEB;
    3634 ts_match_vq(TSVECTOR, TSQUERY) -> BOOL = f!(|vector: Vector, query: Query| is_match(vector, &query));
    3635 ts_match_qv(TSQUERY, TSVECTOR) -> BOOL = f!(|query: Query, vector: Vector| is_match(vector, &query));
    3760 ts_match_tt(TEXT, TEXT) -> BOOL [stable] = raw(match_text);
    3761 ts_match_tq(TEXT, TSQUERY) -> BOOL [stable] = raw(match_text);
    3662 tsquery_lt(TSQUERY, TSQUERY) -> BOOL = f!(|a: Query, b: Query| a.compare(&b).is_lt());
    3663 tsquery_le(TSQUERY, TSQUERY) -> BOOL = f!(|a: Query, b: Query| a.compare(&b).is_le());
    3664 tsquery_eq(TSQUERY, TSQUERY) -> BOOL = f!(|a: Query, b: Query| a.compare(&b).is_eq());
    3665 tsquery_ne(TSQUERY, TSQUERY) -> BOOL = f!(|a: Query, b: Query| a.compare(&b).is_ne());
    3666 tsquery_ge(TSQUERY, TSQUERY) -> BOOL = f!(|a: Query, b: Query| a.compare(&b).is_ge());
    3667 tsquery_gt(TSQUERY, TSQUERY) -> BOOL = f!(|a: Query, b: Query| a.compare(&b).is_gt());
    3668 tsquery_cmp(TSQUERY, TSQUERY) -> INT4 = f!(|a: Query, b: Query| a.compare(&b) as i32);
    3669 tsquery_and(TSQUERY, TSQUERY) -> TSQUERY = f!(|a: Query, b: Query| a.join(Operator::And, b));
    3670 tsquery_or(TSQUERY, TSQUERY) -> TSQUERY = f!(|a: Query, b: Query| a.join(Operator::Or, b));
    5003 tsquery_phrase(TSQUERY, TSQUERY) -> TSQUERY = f!(|a: Query, b: Query| a.join(Operator::Phrase(1), b));
    5004 tsquery_phrase(TSQUERY, TSQUERY, INT4) -> TSQUERY =
        f!(|a: Query, b: Query, distance: i32| a.join(Operator::phrase(distance.into())?, b));
    3671 tsquery_not(TSQUERY) -> TSQUERY = f!(|a: Query| a.0.map(Node::negated).transpose().map(Query));
    3672 numnode(TSQUERY) -> INT4 = f!(|a: Query| a.node_count() as i32);
    3673 querytree(TSQUERY) -> TEXT = f!(|a: Query| indexable_part(a));
    3691 tsq_mcontains(TSQUERY, TSQUERY) -> BOOL = f!(|a: Query, b: Query| contains(&a, &b));
    3692 tsq_mcontained(TSQUERY, TSQUERY) -> BOOL = f!(|a: Query, b: Query| contains(&b, &a));
    3684 ts_rewrite(TSQUERY, TSQUERY, TSQUERY) -> TSQUERY = raw(replace);
    3685 ts_rewrite(TSQUERY, TEXT) -> TSQUERY [volatile] =
        raw(|_, _| Err(SqlError::unsupported("ts_rewrite with a SELECT command")));
}
