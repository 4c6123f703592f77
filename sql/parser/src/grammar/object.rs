//! Objects that are no relations: their kinds and names in DROP, COMMENT ON and GRANT.

use super::ddl::drop_behavior;
use super::types::type_name;
use super::{Parsed, Parser};
use crate::ast::TypeName;
use crate::ast::ddl::Ddl;
use crate::ast::object::{CommentOn, ObjectSpec};
use crate::lexer::token::TokenKind;

/// How the objects of a kind are named.
#[derive(Clone, Copy)]
pub(super) enum Form {
    Named,
    Routine,
    On,
    Cast,
    Operator,
    OfMethod,
    Transform,
    Mapping,
}

/// Kinds: the words of the statement, PostgreSQL's word in messages, the tag of DROP, the form. Longer ones come first.
const KINDS: &[(&[&str], &str, &str, Form)] = &[
    (&["access", "method"], "access method", "DROP ACCESS METHOD", Form::Named),
    (&["aggregate"], "aggregate", "DROP AGGREGATE", Form::Routine),
    (&["cast"], "cast", "DROP CAST", Form::Cast),
    (&["collation"], "collation", "DROP COLLATION", Form::Named),
    (&["conversion"], "conversion", "DROP CONVERSION", Form::Named),
    (&["database"], "database", "DROP DATABASE", Form::Named),
    (&["event", "trigger"], "event trigger", "DROP EVENT TRIGGER", Form::Named),
    (&["extension"], "extension", "DROP EXTENSION", Form::Named),
    (&["foreign", "data", "wrapper"], "foreign-data wrapper", "DROP FOREIGN DATA WRAPPER", Form::Named),
    (&["foreign", "table"], "foreign table", "DROP FOREIGN TABLE", Form::Named),
    (&["function"], "function", "DROP FUNCTION", Form::Routine),
    (&["group"], "role", "DROP ROLE", Form::Named),
    (&["language"], "language", "DROP LANGUAGE", Form::Named),
    (&["operator", "class"], "operator class", "DROP OPERATOR CLASS", Form::OfMethod),
    (&["operator", "family"], "operator family", "DROP OPERATOR FAMILY", Form::OfMethod),
    (&["operator"], "operator", "DROP OPERATOR", Form::Operator),
    (&["policy"], "policy", "DROP POLICY", Form::On),
    (&["procedural", "language"], "language", "DROP LANGUAGE", Form::Named),
    (&["procedure"], "procedure", "DROP PROCEDURE", Form::Routine),
    (&["publication"], "publication", "DROP PUBLICATION", Form::Named),
    (&["role"], "role", "DROP ROLE", Form::Named),
    (&["routine"], "routine", "DROP ROUTINE", Form::Routine),
    (&["rule"], "rule", "DROP RULE", Form::On),
    (&["server"], "server", "DROP SERVER", Form::Named),
    (&["statistics"], "statistics object", "DROP STATISTICS", Form::Named),
    (&["subscription"], "subscription", "DROP SUBSCRIPTION", Form::Named),
    (&["tablespace"], "tablespace", "DROP TABLESPACE", Form::Named),
    (&["text", "search", "configuration"], "text search configuration", "DROP TEXT SEARCH CONFIGURATION", Form::Named),
    (&["text", "search", "dictionary"], "text search dictionary", "DROP TEXT SEARCH DICTIONARY", Form::Named),
    (&["text", "search", "parser"], "text search parser", "DROP TEXT SEARCH PARSER", Form::Named),
    (&["text", "search", "template"], "text search template", "DROP TEXT SEARCH TEMPLATE", Form::Named),
    (&["transform"], "transform", "DROP TRANSFORM", Form::Transform),
    (&["trigger"], "trigger", "DROP TRIGGER", Form::On),
    (&["user", "mapping"], "user mapping", "DROP USER MAPPING", Form::Mapping),
    (&["user"], "role", "DROP ROLE", Form::Named),
];

/// The kind that is named here: its word, DROP's tag, the form of its names.
pub(super) fn object_type(p: &mut Parser<'_>) -> Option<(&'static str, &'static str, Form)> {
    let (words, kind, tag, form) = KINDS.iter().find(|(words, ..)| p.are_words(words))?;
    p.skip(words.len());
    Some((kind, tag, *form))
}

pub(super) fn object_spec(p: &mut Parser<'_>, kind: &'static str, form: Form) -> Parsed<ObjectSpec> {
    Ok(match form {
        Form::Named => ObjectSpec::Named(kind, p.object_name()?),
        Form::Routine => {
            let name = p.object_name()?;
            let args = if p.is('(') { Some(argument_types(p)?) } else { None };
            ObjectSpec::Routine { kind, name, args }
        }
        Form::On => {
            let name = p.name()?;
            p.expect_word("on")?;
            ObjectSpec::On { kind, name, table: p.object_name()? }
        }
        Form::Cast => {
            p.expect('(')?;
            let from = type_name(p)?;
            p.expect_word("as")?;
            let to = type_name(p)?;
            p.expect(')')?;
            ObjectSpec::Cast(from, to)
        }
        Form::Operator => {
            let TokenKind::Operator(symbol) = p.kind().clone() else { return Err(p.unexpected()) };
            p.skip(1);
            p.expect('(')?;
            let left = operand_type(p)?;
            p.expect(',')?;
            let right = operand_type(p)?;
            p.expect(')')?;
            ObjectSpec::Operator(symbol, [left, right])
        }
        Form::OfMethod => {
            let name = p.object_name()?;
            p.expect_word("using")?;
            ObjectSpec::OfMethod { kind, name, method: p.name()? }
        }
        Form::Transform => {
            p.expect_word("for")?;
            let ty = type_name(p)?;
            p.expect_word("language")?;
            ObjectSpec::Transform(ty, p.name()?)
        }
        Form::Mapping => {
            p.expect_word("for")?;
            p.label()?;
            p.expect_word("server")?;
            ObjectSpec::Mapping(p.name()?)
        }
    })
}

fn operand_type(p: &mut Parser<'_>) -> Parsed<Option<TypeName>> {
    if p.eat_word("none") { Ok(None) } else { type_name(p).map(Some) }
}

/// `( [mode] [name] type, ... )`, `(*)`: the types of what goes in.
pub(super) fn argument_types(p: &mut Parser<'_>) -> Parsed<Vec<TypeName>> {
    p.expect('(')?;
    let mut types = Vec::new();
    if p.eat_operator("*") || p.is(')') {
        p.expect(')')?;
        return Ok(types);
    }
    for ty in p.list(argument_type)? {
        types.extend(ty);
    }
    p.expect(')')?;
    Ok(types)
}

fn argument_type(p: &mut Parser<'_>) -> Parsed<Option<TypeName>> {
    let out = p.eat_word("out");
    if !out && !p.eat_word("in") && !p.eat_word("inout") {
        p.eat_word("variadic");
    }
    let alone = p.attempt(|p| {
        let ty = type_name(p)?;
        if p.is(',') || p.is(')') { Ok(ty) } else { Err(p.unexpected()) }
    });
    let ty = match alone {
        Some(ty) => ty,
        None => {
            p.function_or_type_name()?;
            type_name(p)?
        }
    };
    Ok((!out).then_some(ty))
}

/// `DROP kind [IF EXISTS] things [CASCADE | RESTRICT]`, for kinds that are no relations.
pub(super) fn drop_objects(p: &mut Parser<'_>) -> Parsed<Ddl> {
    let pos = p.pos();
    if p.are_words(&["owned", "by"]) {
        return p.unsupported("DROP OWNED", pos);
    }
    let Some((kind, tag, form)) = object_type(p) else { return Err(p.unexpected()) };
    let if_exists = p.eat_words(&["if", "exists"]);
    let things = p.list(|p| object_spec(p, kind, form))?;
    if kind == "database" && p.eat_word("with") {
        p.parenthesized(|p| p.expect_word("force"))?;
    }
    let cascade = drop_behavior(p);
    Ok(Ddl::DropThings { things, if_exists, cascade, tag })
}

/// `COMMENT ON thing IS 'text'`
pub(super) fn comment(p: &mut Parser<'_>) -> Parsed<Ddl> {
    p.expect_words(&["comment", "on"])?;
    let on = comment_on(p)?;
    p.expect_word("is")?;
    let text = if p.eat_word("null") { None } else { Some(p.text_constant()?) };
    Ok(Ddl::Comment { on, text })
}

fn comment_on(p: &mut Parser<'_>) -> Parsed<CommentOn> {
    const RELATIONS: &[(&[&str], &str)] = &[
        (&["table"], "table"),
        (&["index"], "index"),
        (&["sequence"], "sequence"),
        (&["view"], "view"),
        (&["materialized", "view"], "materialized view"),
    ];
    for (words, kind) in RELATIONS {
        if p.eat_words(words) {
            return Ok(CommentOn::Relation(kind, p.object_name()?));
        }
    }
    if p.eat_word("column") {
        return Ok(CommentOn::Column(p.column_name()?));
    }
    if p.eat_word("schema") {
        return Ok(CommentOn::Schema(p.name()?));
    }
    if p.eat_word("type") || p.eat_word("domain") {
        return Ok(CommentOn::Type(type_name(p)?));
    }
    if p.eat_words(&["large", "object"]) {
        return Ok(CommentOn::LargeObject(p.signed_integer()?));
    }
    if p.eat_word("constraint") {
        let name = p.name()?;
        p.expect_word("on")?;
        return Ok(match p.is_word("domain") && !p.is_ahead(1, '.') && p.word_ahead(1) != Some("is") {
            true => {
                p.skip(1);
                CommentOn::DomainConstraint(name, type_name(p)?)
            }
            false => CommentOn::Constraint(name, p.object_name()?),
        });
    }
    match object_type(p) {
        Some((kind, _, form)) => Ok(CommentOn::Thing(object_spec(p, kind, form)?)),
        None => Err(p.unexpected()),
    }
}
