//! Objects that are no relations: their kinds and names in DROP, COMMENT ON and GRANT.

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

impl Parser<'_> {
    /// The kind that is named here: its word, DROP's tag, the form of its names.
    pub(super) fn kind_of_thing(&mut self) -> Option<(&'static str, &'static str, Form)> {
        let (words, kind, tag, form) = KINDS.iter().find(|(words, ..)| self.are_words(words))?;
        self.skip(words.len());
        Some((kind, tag, *form))
    }

    pub(super) fn thing(&mut self, kind: &'static str, form: Form) -> Parsed<ObjectSpec> {
        Ok(match form {
            Form::Named => ObjectSpec::Named(kind, self.object_name()?),
            Form::Routine => {
                let name = self.object_name()?;
                let args = if self.is('(') { Some(self.argument_types()?) } else { None };
                ObjectSpec::Routine { kind, name, args }
            }
            Form::On => {
                let name = self.name()?;
                self.expect_word("on")?;
                ObjectSpec::On { kind, name, table: self.object_name()? }
            }
            Form::Cast => {
                self.expect('(')?;
                let from = self.type_name()?;
                self.expect_word("as")?;
                let to = self.type_name()?;
                self.expect(')')?;
                ObjectSpec::Cast(from, to)
            }
            Form::Operator => {
                let TokenKind::Operator(symbol) = self.kind().clone() else { return Err(self.unexpected()) };
                self.skip(1);
                self.expect('(')?;
                let left = self.operand()?;
                self.expect(',')?;
                let right = self.operand()?;
                self.expect(')')?;
                ObjectSpec::Operator(symbol, [left, right])
            }
            Form::OfMethod => {
                let name = self.object_name()?;
                self.expect_word("using")?;
                ObjectSpec::OfMethod { kind, name, method: self.name()? }
            }
            Form::Transform => {
                self.expect_word("for")?;
                let ty = self.type_name()?;
                self.expect_word("language")?;
                ObjectSpec::Transform(ty, self.name()?)
            }
            Form::Mapping => {
                self.expect_word("for")?;
                self.label()?;
                self.expect_word("server")?;
                ObjectSpec::Mapping(self.name()?)
            }
        })
    }

    fn operand(&mut self) -> Parsed<Option<TypeName>> {
        if self.eat_word("none") { Ok(None) } else { self.type_name().map(Some) }
    }

    /// `( [mode] [name] type, ... )`, `(*)`: the types of what goes in.
    pub(super) fn argument_types(&mut self) -> Parsed<Vec<TypeName>> {
        self.expect('(')?;
        let mut types = Vec::new();
        if self.eat_operator("*") || self.is(')') {
            self.expect(')')?;
            return Ok(types);
        }
        for ty in self.list(Self::argument_type)? {
            types.extend(ty);
        }
        self.expect(')')?;
        Ok(types)
    }

    fn argument_type(&mut self) -> Parsed<Option<TypeName>> {
        let out = self.eat_word("out");
        if !out && !self.eat_word("in") && !self.eat_word("inout") {
            self.eat_word("variadic");
        }
        let alone = self.attempt(|parser| {
            let ty = parser.type_name()?;
            if parser.is(',') || parser.is(')') { Ok(ty) } else { Err(parser.unexpected()) }
        });
        let ty = match alone {
            Some(ty) => ty,
            None => {
                self.function_or_type_name()?;
                self.type_name()?
            }
        };
        Ok((!out).then_some(ty))
    }

    /// `DROP kind [IF EXISTS] things [CASCADE | RESTRICT]`, for kinds that are no relations.
    pub(super) fn drop_things(&mut self) -> Parsed<Ddl> {
        let pos = self.pos();
        if self.are_words(&["owned", "by"]) {
            return self.unsupported("DROP OWNED", pos);
        }
        let Some((kind, tag, form)) = self.kind_of_thing() else { return Err(self.unexpected()) };
        let if_exists = self.eat_words(&["if", "exists"]);
        let things = self.list(|parser| parser.thing(kind, form))?;
        if kind == "database" && self.eat_word("with") {
            self.parenthesized(|parser| parser.expect_word("force"))?;
        }
        let cascade = self.cascade();
        Ok(Ddl::DropThings { things, if_exists, cascade, tag })
    }

    /// `COMMENT ON thing IS 'text'`
    pub(super) fn comment(&mut self) -> Parsed<Ddl> {
        self.expect_words(&["comment", "on"])?;
        let on = self.comment_on()?;
        self.expect_word("is")?;
        let text = if self.eat_word("null") { None } else { Some(self.text_constant()?) };
        Ok(Ddl::Comment { on, text })
    }

    fn comment_on(&mut self) -> Parsed<CommentOn> {
        const RELATIONS: &[(&[&str], &str)] = &[
            (&["table"], "table"),
            (&["index"], "index"),
            (&["sequence"], "sequence"),
            (&["view"], "view"),
            (&["materialized", "view"], "materialized view"),
        ];
        for (words, kind) in RELATIONS {
            if self.eat_words(words) {
                return Ok(CommentOn::Relation(kind, self.object_name()?));
            }
        }
        if self.eat_word("column") {
            return Ok(CommentOn::Column(self.column_name()?));
        }
        if self.eat_word("schema") {
            return Ok(CommentOn::Schema(self.name()?));
        }
        if self.eat_word("type") || self.eat_word("domain") {
            return Ok(CommentOn::Type(self.type_name()?));
        }
        if self.eat_words(&["large", "object"]) {
            return Ok(CommentOn::LargeObject(self.signed_integer()?));
        }
        if self.eat_word("constraint") {
            let name = self.name()?;
            self.expect_word("on")?;
            return Ok(match self.is_word("domain") && !self.is_ahead(1, '.') && self.word_ahead(1) != Some("is") {
                true => {
                    self.skip(1);
                    CommentOn::DomainConstraint(name, self.type_name()?)
                }
                false => CommentOn::Constraint(name, self.object_name()?),
            });
        }
        match self.kind_of_thing() {
            Some((kind, _, form)) => Ok(CommentOn::Thing(self.thing(kind, form)?)),
            None => Err(self.unexpected()),
        }
    }
}
