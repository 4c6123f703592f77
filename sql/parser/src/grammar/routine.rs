//! CREATE FUNCTION and ALTER FUNCTION.

use cairn_sql_types::{SqlError, SqlState};

use super::{Parsed, Parser};
use crate::ast::ddl::Ddl;
use crate::ast::routine::{AlterRoutine, CreateRoutine, Mode, RoutineOptions, RoutineParameter};
use crate::lexer::token::TokenKind;

impl Parser<'_> {
    /// Behind CREATE [OR REPLACE].
    pub(super) fn create_function(&mut self, or_replace: bool) -> Parsed<Ddl> {
        self.expect_word("function")?;
        let name = self.object_name()?;
        let parameters = self.routine_parameters()?;
        let mut routine = CreateRoutine { or_replace, name, parameters, ..CreateRoutine::default() };
        if self.eat_word("returns") {
            if self.eat_word("table") {
                let columns = self.parenthesized(|parser| {
                    let name = Some(parser.function_or_type_name()?);
                    Ok(RoutineParameter { name, ty: parser.type_name()?, mode: Mode::Table, default: None })
                })?;
                routine.parameters.extend(columns);
                routine.set = true;
            } else {
                routine.set = self.eat_word("setof");
                routine.returns = Some(self.type_name()?);
            }
        }
        let mut seen: Vec<&'static str> = Vec::new();
        while !self.at_end() && !self.is(';') {
            let pos = self.pos();
            let what = self.routine_clause(&mut routine)?;
            if seen.contains(&what) {
                let message = "conflicting or redundant options";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos + 1));
            }
            seen.push(what);
        }
        Ok(Ddl::CreateRoutine(Box::new(routine)))
    }

    fn routine_clause(&mut self, routine: &mut CreateRoutine) -> Parsed<&'static str> {
        let pos = self.pos();
        if self.eat_word("language") {
            routine.language = Some(match self.kind().clone() {
                TokenKind::Word(name) | TokenKind::Quoted(name) | TokenKind::Text(name) => name,
                _ => return Err(self.unexpected()),
            });
            self.skip(1);
            return Ok("language");
        }
        if self.eat_word("as") {
            let TokenKind::Text(body) = self.kind().clone() else { return Err(self.unexpected()) };
            self.skip(1);
            if self.eat(',') {
                return self.unsupported("a function in a library", pos);
            }
            routine.body = Some(body);
            return Ok("as");
        }
        if self.is_word("return") || self.is_word("begin") {
            return self.unsupported("a function's body without quotes", pos);
        }
        for word in ["window", "support", "transform", "set"] {
            if self.is_word(word) {
                return self.unsupported(&format!("{} in CREATE FUNCTION", word.to_uppercase()), pos);
            }
        }
        self.routine_option(&mut routine.options)?.ok_or_else(|| self.unexpected())
    }

    /// What CREATE and ALTER say alike.
    fn routine_option(&mut self, options: &mut RoutineOptions) -> Parsed<Option<&'static str>> {
        for (word, letter) in [("immutable", 'i'), ("stable", 's'), ("volatile", 'v')] {
            if self.eat_word(word) {
                options.volatility = Some(letter);
                return Ok(Some("volatility"));
            }
        }
        if self.eat_word("strict") || self.eat_words(&["returns", "null", "on", "null", "input"]) {
            options.strict = Some(true);
            return Ok(Some("strict"));
        }
        if self.eat_words(&["called", "on", "null", "input"]) {
            options.strict = Some(false);
            return Ok(Some("strict"));
        }
        let not = self.eat_words(&["not", "leakproof"]);
        if not || self.eat_word("leakproof") {
            options.leakproof = Some(!not);
            return Ok(Some("leakproof"));
        }
        self.eat_word("external");
        if self.eat_word("security") {
            options.definer = Some(self.eat_word("definer"));
            if options.definer == Some(false) {
                self.expect_word("invoker")?;
            }
            return Ok(Some("security"));
        }
        if self.eat_word("parallel") {
            let kinds = [("safe", 's'), ("restricted", 'r'), ("unsafe", 'u')];
            let Some((_, letter)) = kinds.into_iter().find(|(word, _)| self.eat_word(word)) else {
                let message = "parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            };
            options.parallel = Some(letter);
            return Ok(Some("parallel"));
        }
        for word in ["cost", "rows"] {
            if self.eat_word(word) {
                let (TokenKind::Integer(number) | TokenKind::Decimal(number)) = self.kind().clone() else {
                    return Err(self.unexpected());
                };
                self.skip(1);
                let place = if word == "cost" { &mut options.cost } else { &mut options.rows };
                *place = Some(number);
                return Ok(Some(word));
            }
        }
        Ok(None)
    }

    fn routine_parameters(&mut self) -> Parsed<Vec<RoutineParameter>> {
        self.expect('(')?;
        if self.eat(')') {
            return Ok(Vec::new());
        }
        let parameters = self.list(Self::routine_parameter)?;
        self.expect(')')?;
        Ok(parameters)
    }

    fn routine_parameter(&mut self) -> Parsed<RoutineParameter> {
        let pos = self.pos();
        let mut mode = self.parameter_mode();
        if self.is_word("variadic") {
            return self.unsupported("VARIADIC in CREATE FUNCTION", pos);
        }
        // `name type` or `type` alone: a name is one word with something behind it that is no end of a parameter.
        let ends = |parser: &Self, at: usize| {
            parser.is_ahead(at, ',')
                || parser.is_ahead(at, ')')
                || parser.is_ahead(at, '(')
                || parser.is_ahead(at, '[')
                || parser.is_ahead(at, '.')
                || matches!(&parser.ahead(at).kind, TokenKind::Operator(sign) if &**sign == "=")
                || matches!(parser.word_ahead(at), Some("default" | "precision" | "varying" | "with" | "without"))
        };
        let name = if ends(self, 1) { None } else { Some(self.function_or_type_name()?) };
        if mode.is_none() && name.is_some() {
            mode = self.parameter_mode();
        }
        let ty = self.type_name()?;
        let has_default = self.eat_word("default") || self.eat_operator("=");
        let default = if has_default {
            let start = self.pos();
            self.expr()?;
            Some((start, self.previous_end()))
        } else {
            None
        };
        Ok(RoutineParameter { name, ty, mode: mode.unwrap_or(Mode::In), default })
    }

    fn parameter_mode(&mut self) -> Option<Mode> {
        if self.eat_word("inout") {
            return Some(Mode::InOut);
        }
        if self.eat_word("out") {
            return Some(Mode::Out);
        }
        if self.is_word("in") {
            self.skip(1);
            return Some(if self.eat_word("out") { Mode::InOut } else { Mode::In });
        }
        None
    }

    /// Behind ALTER.
    pub(super) fn alter_function(&mut self) -> Parsed<Ddl> {
        let kind = if self.eat_word("routine") { "routine" } else { "function" };
        if kind == "function" {
            self.expect_word("function")?;
        }
        let name = self.object_name()?;
        let args = if self.is('(') { Some(self.argument_types()?) } else { None };
        let pos = self.pos();
        let action = if self.eat_words(&["rename", "to"]) {
            AlterRoutine::Rename(self.name()?)
        } else if self.eat_words(&["owner", "to"]) {
            AlterRoutine::Owner(self.label()?)
        } else if self.eat_words(&["set", "schema"]) {
            AlterRoutine::Schema(self.name()?)
        } else {
            let mut options = RoutineOptions::default();
            while self.routine_option(&mut options)?.is_some() {}
            self.eat_word("restrict");
            if !self.at_end() && !self.is(';') {
                return self.unsupported("this form of ALTER FUNCTION", pos);
            }
            AlterRoutine::Options(options)
        };
        Ok(Ddl::AlterRoutine { kind, name, args, action })
    }
}
