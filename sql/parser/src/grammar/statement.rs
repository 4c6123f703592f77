//! Which statement begins here.

use cairn_sql_catalog::rights::Privileges;
use cairn_sql_types::{SqlError, SqlState};

use super::{Parsed, Parser};
use crate::ast::Statement;
use crate::ast::ddl::{Ddl, Utility};
use crate::utility::{PlainUtility, TableLock};

/// Statements of PostgreSQL that Cairn does not have.
const UNSUPPORTED: &[&str] = &["analyse", "call", "import", "load", "security"];

const VACUUM_OPTIONS: &[&str] = &[
    "full",
    "freeze",
    "verbose",
    "analyze",
    "analyse",
    "disable_page_skipping",
    "skip_locked",
    "index_cleanup",
    "process_toast",
    "truncate",
    "parallel",
];
const ANALYZE_OPTIONS: &[&str] = &["verbose", "skip_locked"];

const CHANGE: Privileges = Privileges::UPDATE.and(Privileges::DELETE).and(Privileges::TRUNCATE);

/// Modes of LOCK TABLE, longer ones first, and the privileges of which one lets a role take them.
const TABLE_LOCKS: &[(&[&str], TableLock, Privileges)] = &[
    (&["access", "share"], TableLock::Shared, Privileges::SELECT),
    (&["access", "exclusive"], TableLock::Exclusive, CHANGE),
    (&["row", "share"], TableLock::Shared, CHANGE),
    (&["row", "exclusive"], TableLock::Shared, CHANGE.and(Privileges::INSERT)),
    (&["share", "update", "exclusive"], TableLock::OneAtATime, CHANGE),
    (&["share", "row", "exclusive"], TableLock::Exclusive, CHANGE),
    (&["share"], TableLock::Exclusive, CHANGE),
    (&["exclusive"], TableLock::Exclusive, CHANGE),
];

impl Parser<'_> {
    pub(super) fn statement(&mut self) -> Parsed<Statement> {
        self.check_stack()?;
        let pos = self.pos();
        let Some(word) = self.word_ahead(0).map(str::to_owned) else {
            if self.is('(') {
                return Ok(Statement::Query(Box::new(self.query()?)));
            }
            return Err(self.unexpected());
        };
        if matches!(&*word, "create" | "drop" | "alter" | "reassign") {
            let utility = self.database_statement()?;
            if let Some(utility) = utility.map_or_else(|| self.role_statement(), |found| Ok(Some(found)))? {
                return Ok(Statement::Utility(Box::new(utility)));
            }
        }
        Ok(match &*word {
            "select" | "values" | "table" => Statement::Query(Box::new(self.query()?)),
            "with" => self.with_statement()?,
            "insert" => Statement::Insert(Box::new(self.insert(None)?)),
            "update" => Statement::Update(Box::new(self.update(None)?)),
            "delete" => Statement::Delete(Box::new(self.delete(None)?)),
            "merge" => Statement::Merge(Box::new(self.merge(None)?)),
            "create" => ddl(self.create()?),
            "drop" => ddl(self.drop_statement()?),
            "truncate" => ddl(self.truncate()?),
            "alter" => ddl(self.alter()?),
            "refresh" => ddl(self.refresh()?),
            "reindex" => ddl(self.reindex()?),
            "cluster" => ddl(self.cluster()?),
            "comment" => ddl(self.comment()?),
            "grant" | "revoke" => self.grant()?,
            word if UNSUPPORTED.contains(&word) => return self.unsupported(&word.to_uppercase(), pos),
            word => Statement::Utility(Box::new(self.utility(word)?)),
        })
    }

    /// SELECT, INSERT, UPDATE, DELETE or MERGE, perhaps behind a WITH.
    pub(super) fn with_statement(&mut self) -> Parsed<Statement> {
        self.check_stack()?;
        let pos = self.pos();
        let with = self.with()?;
        Ok(match self.word_ahead(0) {
            Some("insert") => Statement::Insert(Box::new(self.insert(with)?)),
            Some("update") => Statement::Update(Box::new(self.update(with)?)),
            Some("delete") => Statement::Delete(Box::new(self.delete(with)?)),
            Some("merge") => Statement::Merge(Box::new(self.merge(with)?)),
            _ => Statement::Query(Box::new(self.query_behind(with, pos)?)),
        })
    }

    fn utility(&mut self, word: &str) -> Parsed<Utility> {
        match word {
            "begin" | "start" => self.begin(),
            "commit" | "end" | "rollback" | "abort" => self.commit_or_rollback(),
            "savepoint" => {
                self.skip(1);
                Ok(Utility::Savepoint(self.name()?))
            }
            "release" => {
                self.skip(1);
                self.eat_word("savepoint");
                Ok(Utility::Release(self.name()?))
            }
            "do" => self.anonymous(),
            "listen" => self.listen(),
            "notify" => self.notify(),
            "unlisten" => self.unlisten(),
            "set" => self.set(),
            "reset" => self.reset(),
            "show" => self.show(),
            "discard" => self.discard(),
            "prepare" => self.prepare(),
            "execute" => self.execute(),
            "deallocate" => self.deallocate(),
            "copy" => self.copy(),
            "explain" => self.explain(),
            "vacuum" | "analyze" => self.vacuum(),
            "checkpoint" => {
                self.skip(1);
                Ok(Utility::Plain(PlainUtility::Checkpoint))
            }
            "lock" => self.lock_table(),
            "declare" => self.declare(),
            "fetch" | "move" => self.fetch(),
            "close" => self.close(),
            _ => Err(self.unexpected()),
        }
    }

    /// `DO [LANGUAGE plpgsql] 'block'`
    fn anonymous(&mut self) -> Parsed<Utility> {
        use crate::lexer::token::TokenKind;
        self.skip(1);
        let mut body = None;
        loop {
            if self.eat_word("language") {
                let pos = self.pos();
                let language = match self.kind().clone() {
                    TokenKind::Text(name) | TokenKind::Word(name) | TokenKind::Quoted(name) => name,
                    _ => return Err(self.unexpected()),
                };
                self.skip(1);
                if !language.eq_ignore_ascii_case("plpgsql") {
                    return self.unsupported(&format!("DO in language {language}"), pos);
                }
                continue;
            }
            let TokenKind::Text(text) = self.kind().clone() else { break };
            self.skip(1);
            body = Some(text);
        }
        let Some(body) = body else { return Err(self.unexpected()) };
        let block = crate::plpgsql::parse_block(&body).map_err(crate::position::strip)?;
        Ok(Utility::Plain(PlainUtility::Do(std::sync::Arc::new(block))))
    }

    /// `VACUUM [(options)] [FULL] [FREEZE] [VERBOSE] [ANALYZE] [tables]`, `ANALYZE [VERBOSE] [tables]`
    fn vacuum(&mut self) -> Parsed<Utility> {
        let vacuum = self.is_word("vacuum");
        self.skip(1);
        if self.is('(') {
            let known = if vacuum { VACUUM_OPTIONS } else { ANALYZE_OPTIONS };
            self.parenthesized(|parser| {
                let option = parser.label()?;
                if !known.contains(&&*option.text) {
                    let statement = if vacuum { "VACUUM" } else { "ANALYZE" };
                    let message = format!("unrecognized {statement} option \"{}\"", option.text);
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(option.pos + 1));
                }
                if !parser.is(',') && !parser.is(')') {
                    parser.explain_value()?;
                }
                Ok(())
            })?;
        } else {
            let words: &[&str] =
                if vacuum { &["full", "freeze", "verbose", "analyze", "analyse"] } else { &["verbose"] };
            for word in words {
                self.eat_word(word);
            }
        }
        let mut tables = Vec::new();
        if self.is_name() {
            tables = self.list(|parser| {
                let name = parser.object_name()?;
                let columns = if parser.is('(') { parser.parenthesized(Self::name)? } else { Vec::new() };
                Ok((name, columns))
            })?;
        }
        Ok(Utility::Vacuum { tables, vacuum })
    }

    /// `LOCK [TABLE] tables [IN mode MODE] [NOWAIT]`
    fn lock_table(&mut self) -> Parsed<Utility> {
        self.skip(1);
        self.eat_word("table");
        let tables = self.list(|parser| {
            parser.eat_word("only");
            let name = parser.object_name()?;
            parser.eat_operator("*");
            Ok(name)
        })?;
        let (mut mode, mut wanted) = (TableLock::Exclusive, CHANGE);
        if self.eat_word("in") {
            let modes = TABLE_LOCKS.iter().find(|(words, ..)| self.are_words(words));
            let Some((words, found, privileges)) = modes else { return Err(self.unexpected()) };
            self.skip(words.len());
            (mode, wanted) = (*found, *privileges);
            self.expect_word("mode")?;
        }
        let nowait = self.eat_word("nowait");
        Ok(Utility::LockTable { tables, mode, wanted, nowait })
    }
}

fn ddl(ddl: Ddl) -> Statement {
    Statement::Ddl(Box::new(ddl))
}
