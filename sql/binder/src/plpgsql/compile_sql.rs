//! Compilation of embedded SQL statements, EXECUTE, CALL and cursors.

use cairn_sql_parser::lexer::token::{Token, TokenKind};
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_parser::plpgsql::{CursorArgument, CursorQuery, Dynamic, Fetch, Into, Target, split_list};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use super::compile::{Compiled, Compiler, mismatch, name_parts, syntax_error};
use super::{Command, Destination, Op, Program, Purpose, Query, ScopeId, Source, Sql, VariableId};

fn is_word(token: &Token, word: &str) -> bool {
    matches!(&token.kind, TokenKind::Word(found) if **found == *word)
}

impl Compiler<'_> {
    fn run(&mut self, query: Query, destination: Destination) {
        self.emit(Op::Command(Command::Run(query, destination)));
    }

    pub(super) fn static_query(&mut self, text: &str, scope: ScopeId) -> Query {
        let tokens = tokenize(text).unwrap_or_default();
        let clause = tokens.windows(3).find(|words| is_word(&words[0], "current") && is_word(&words[1], "of"));
        let current_of = clause.and_then(|words| {
            let name = words[2].start as usize..words[2].end as usize;
            Some((self.place(&name_parts(&text[name.clone()])?).ok()?.0, name))
        });
        self.program.statements.push(Sql { text: text.to_owned(), scope, current_of });
        Query::Static(self.program.statements.len() - 1)
    }

    pub(super) fn dynamic_query(&mut self, dynamic: &Dynamic) -> Compiled<Query> {
        let text = self.operand(&dynamic.text, TypeId::TEXT, 0);
        let using = dynamic.using.as_deref().map(split_list).transpose()?.unwrap_or_default();
        Ok(Query::Dynamic(text, using.iter().enumerate().map(|(at, arg)| self.operand(arg, TypeId::ANY, at)).collect()))
    }

    /// Assigns a row to one row variable, or its fields to several variables.
    pub(super) fn assign_row(&mut self, targets: &[Target], row: VariableId) -> Compiled {
        for (at, target) in targets.iter().enumerate() {
            let source = if targets.len() == 1 { Source::Row(row) } else { Source::Column(row, at) };
            self.assign(self.place(target)?, source)?;
        }
        Ok(())
    }

    fn run_into(&mut self, query: Query, into: &Into) -> Compiled {
        let row = self.temporary(TypeId::RECORD, 0);
        self.run(query, Destination::Row(row, into.strict));
        self.assign_row(&into.targets, row)
    }

    pub(super) fn sql_statement(&mut self, text: &str, into: Option<&Into>) -> Compiled {
        let (query, tokens) = (self.static_query(text, self.scope), tokenize(text)?);
        match into {
            Some(into) => return self.run_into(query, into),
            None if is_word(&tokens[0], "call") => return self.call(query, text, &tokens),
            None if is_word(&tokens[0], "do") => (self.activity, self.may_end_transaction) = ("at DO", true),
            None => {}
        }
        self.run(query, Destination::Nothing);
        Ok(())
    }

    /// Compiles CALL. The procedure is not known yet, so every argument that is a variable gets an assignment, which
    /// is skipped unless the argument turns out to be an output.
    fn call(&mut self, query: Query, text: &str, tokens: &[Token]) -> Compiled {
        (self.activity, self.may_end_transaction) = ("at CALL", true);
        let open = tokens.iter().find(|token| token.kind == TokenKind::Punct('('));
        let close = tokens.iter().rfind(|token| token.kind == TokenKind::Punct(')'));
        let list = open.zip(close).and_then(|(open, close)| text.get(open.end as usize..close.start as usize));
        let mut places = Vec::new();
        for argument in list.and_then(|list| split_list(list).ok()).unwrap_or_default() {
            let value = match tokenize(&argument)?.as_slice() {
                [_, Token { kind: TokenKind::Arrow | TokenKind::ColonEquals, end, .. }, ..] => *end as usize,
                _ => 0,
            };
            places.push(name_parts(&argument[value..]).and_then(|parts| self.place(&parts).ok()));
        }
        let row = self.temporary(TypeId::RECORD, 0);
        self.run(query, Destination::Arguments(row, places.iter().map(Option::is_some).collect()));
        for (at, place) in places.into_iter().enumerate() {
            let Some(place) = place else { continue };
            let skip = self.emit(Op::JumpUnlessOutput(row, at, 0));
            self.push_assignment(place, Source::Column(row, at), Purpose::Assign);
            self.land(skip);
        }
        Ok(())
    }

    pub(super) fn perform(&mut self, text: &str) {
        let query = self.static_query(text, self.scope);
        self.run(query, Destination::Discard);
    }

    pub(super) fn execute(&mut self, dynamic: &Dynamic, into: Option<&Into>) -> Compiled {
        let query = self.dynamic_query(dynamic)?;
        match into {
            Some(into) => self.run_into(query, into)?,
            None => self.run(query, Destination::Discard),
        }
        Ok(())
    }

    pub(super) fn return_query(&mut self, query: impl FnOnce(&mut Self) -> Compiled<Query>) -> Compiled {
        if !self.program.signature.set {
            return Err(mismatch("cannot use RETURN QUERY in a non-SETOF function"));
        }
        let query = query(self)?;
        self.run(query, Destination::Result);
        Ok(())
    }

    pub(super) fn cursor_variable(&self, name: &Target) -> Compiled<VariableId> {
        match self.place(name)? {
            (variable, fields) if fields.is_empty() => Ok(variable),
            _ => Err(mismatch("cursor variable must be a simple variable")),
        }
    }

    pub(super) fn open(&mut self, name: &Target, query: &CursorQuery) -> Compiled {
        let variable = self.cursor_variable(name)?;
        let (scroll, query) = match (query, self.cursors.contains_key(&variable)) {
            (CursorQuery::Bound(args), true) => return self.open_bound(variable, args),
            (CursorQuery::Bound(_), false) => {
                return Err(syntax_error("syntax error, expected \"FOR\" at or near \";\""));
            }
            (_, true) => return Err(syntax_error("syntax error at or near \"FOR\"")),
            (CursorQuery::Static(scroll, text), false) => (*scroll, self.static_query(text, self.scope)),
            (CursorQuery::Dynamic(scroll, dynamic), false) => (*scroll, self.dynamic_query(dynamic)?),
        };
        self.run(query, Destination::Cursor { variable, scroll, hold: false });
        Ok(())
    }

    pub(super) fn open_bound(&mut self, variable: VariableId, args: &[CursorArgument]) -> Compiled {
        let (cursor, name) = (self.cursors[&variable].clone(), self.program.variables[variable].name.clone());
        let parameters = &cursor.syntax.parameters;
        if args.len() != parameters.len() {
            return Err(syntax_error(match (parameters.len(), args.len()) {
                (0, _) => format!("cursor \"{name}\" has no arguments"),
                (_, 0) => format!("cursor \"{name}\" has arguments"),
                (wanted, given) if given < wanted => format!("not enough arguments for cursor \"{name}\""),
                _ => format!("too many arguments for cursor \"{name}\""),
            }));
        }
        let mut assigned = vec![false; args.len()];
        for (position, (wanted, value)) in args.iter().enumerate() {
            let at = match wanted {
                None => position,
                Some(wanted) => parameters
                    .iter()
                    .position(|(parameter, _)| parameter == wanted)
                    .ok_or_else(|| syntax_error(format!("cursor \"{name}\" has no argument named \"{wanted}\"")))?,
            };
            if std::mem::replace(&mut assigned[at], true) {
                let parameter = &parameters[at].0;
                let message =
                    format!("value for parameter \"{parameter}\" of cursor \"{name}\" specified more than once");
                return Err(syntax_error(message));
            }
            self.evaluate(value, cursor.parameters[at]);
        }
        let query = self.static_query(&cursor.syntax.query, cursor.scope);
        self.run(query, Destination::Cursor { variable, scroll: cursor.syntax.scroll, hold: false });
        Ok(())
    }

    pub(super) fn fetch(&mut self, fetch: &Fetch) -> Compiled {
        let cursor = self.cursor_variable(&fetch.cursor)?;
        let count = fetch.count.as_deref().map(|count| self.operand(count, TypeId::INT8, 0));
        let row = (!fetch.targets.is_empty()).then(|| self.temporary(TypeId::RECORD, 0));
        let found = self.program.found;
        self.emit(Op::Command(Command::Fetch { cursor, direction: fetch.direction, count, row, found }));
        row.map_or(Ok(()), |row| self.assign_row(&fetch.targets, row))
    }
}

impl Program {
    /// Fails with 42601 if an embedded expression or statement has a syntax error.
    pub(super) fn check_syntax(&self) -> Result<(), SqlError> {
        let expressions = self.assignments.iter().filter_map(|assignment| match &assignment.source {
            Source::Text(text, _) => Some(format!("SELECT {text}")),
            _ => None,
        });
        let mut errors = { expressions.chain(self.statements.iter().map(|sql| sql.text.clone())) }
            .filter_map(|text| cairn_sql_parser::grammar::parse_statements(&text).err());
        let error = errors.find(|error| error.state() == SqlState::SYNTAX_ERROR);
        error.map_or(Ok(()), |error| Err(cairn_sql_parser::position::strip(error)))
    }
}
