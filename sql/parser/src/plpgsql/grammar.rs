//! The PL/pgSQL grammar.

use cairn_sql_types::{SqlError, SqlState};

use super::reader::{Parsed, Reader};
use super::{
    Block, Declaration, Dynamic, Handler, Indirection, Over, Raise, Step, Target, VariableConflict, VariableType,
    condition,
};
use crate::lexer::token::TokenKind;

/// The items of GET CURRENT DIAGNOSTICS.
const CURRENT_ITEMS: [&str; 2] = ["row_count", "pg_context"];

/// The items of GET STACKED DIAGNOSTICS.
const STACKED_ITEMS: [&str; 10] = [
    "returned_sqlstate",
    "column_name",
    "constraint_name",
    "pg_datatype_name",
    "message_text",
    "table_name",
    "schema_name",
    "pg_exception_detail",
    "pg_exception_hint",
    "pg_exception_context",
];

/// The options of RAISE ... USING.
const RAISE_OPTIONS: [&str; 9] =
    ["errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema"];

/// Parses the body of DO or of a function.
pub fn parse_block(text: &str) -> Result<Block, SqlError> {
    let mut reader = Reader::new(text)?;
    let variable_conflict = reader.options()?;
    let label = reader.label()?;
    let block = Block { variable_conflict, ..reader.block(label)? };
    reader.eat_end();
    match reader.kind() {
        TokenKind::End => Ok(block),
        _ => Err(reader.unexpected()),
    }
}

impl Reader<'_> {
    /// Parses the compiler options before the outermost block.
    fn options(&mut self) -> Parsed<Option<VariableConflict>> {
        let mut conflict = None;
        while self.eat_kind(&TokenKind::Operator("#".into())) {
            if self.eat("variable_conflict") {
                conflict = Some(self.word().and_then(VariableConflict::named).ok_or_else(|| self.unexpected())?);
                self.at += 1;
            } else if self.eat("print_strict_params") {
                if !self.eat("off") {
                    return Err(SqlError::unsupported("#print_strict_params"));
                }
            } else {
                return Err(if self.is("option") { SqlError::unsupported("#option") } else { self.unexpected() });
            }
        }
        Ok(conflict)
    }

    fn block(&mut self, label: Option<String>) -> Parsed<Block> {
        self.stack.check()?;
        let mut variables = Vec::new();
        if self.eat("declare") {
            while !self.is("begin") {
                if !self.eat("declare") {
                    variables.push(self.declaration()?);
                }
            }
        }
        let line = self.line();
        self.expect("begin")?;
        let steps = self.steps(&["exception", "end"])?;
        let mut handlers = Vec::new();
        if self.eat("exception") {
            while self.eat("when") {
                handlers.push(self.handler()?);
            }
        }
        self.expect("end")?;
        self.closing_label(label.as_deref())?;
        Ok(Block { tag: None, label, variables, steps, handlers, line, variable_conflict: None })
    }

    /// Parses the optional label after END, which must match the opening label.
    fn closing_label(&mut self, label: Option<&str>) -> Parsed<()> {
        if !matches!(self.kind(), TokenKind::Word(_) | TokenKind::Quoted(_)) {
            return Ok(());
        }
        let name = self.name()?;
        let message = match label {
            Some(label) if label == name => return Ok(()),
            Some(label) => format!("end label \"{name}\" differs from block's label \"{label}\""),
            None => format!("end label \"{name}\" specified for unlabeled block"),
        };
        Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
    }

    /// `name [CONSTANT] type [NOT NULL] [{DEFAULT | := | =} expression];`
    fn declaration(&mut self) -> Parsed<Declaration> {
        let line = self.line();
        let name = self.name()?;
        let special = match self.eat("alias") {
            true => self.expect("for").and_then(|()| self.target()).map(|target| Some(VariableType::Alias(target)))?,
            false => self.cursor_declaration()?.map(|cursor| VariableType::Cursor(Box::new(cursor))),
        };
        if let Some(ty) = special {
            self.expect_end()?;
            return Ok(Declaration { name, ty, constant: false, not_null: false, value: None, line });
        }
        let constant = self.eat("constant");
        let ty = self.variable_type()?;
        let not_null = self.eat("not");
        if not_null {
            self.expect("null")?;
        }
        let begins = self.eat("default") || self.eat_assignment();
        let value = if begins { Some(self.text_until(&[])?) } else { None };
        if not_null && value.is_none() {
            let message = format!("variable \"{name}\" must have a default value, since it's declared NOT NULL");
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        self.expect_end()?;
        Ok(Declaration { name, ty, constant, not_null, value, line })
    }

    fn eat_assignment(&mut self) -> bool {
        self.eat_kind(&TokenKind::ColonEquals) || self.eat_kind(&TokenKind::Operator("=".into()))
    }

    pub(super) fn variable_type(&mut self) -> Parsed<VariableType> {
        let text = self.type_text()?;
        let lower = text.to_ascii_lowercase();
        let like = |suffix: &str| {
            let kind = lower.strip_suffix(suffix)?.trim_end().strip_suffix('%')?;
            Some(text[..kind.len()].trim().to_owned())
        };
        Ok(match (like("rowtype"), like("type")) {
            (Some(table), _) => VariableType::RowOf(table),
            (None, Some(name)) => VariableType::Like(name),
            _ if lower == "record" => VariableType::Record,
            _ => VariableType::Named(text),
        })
    }

    fn type_text(&mut self) -> Parsed<String> {
        self.text_before(|reader| {
            matches!(reader.kind(), TokenKind::ColonEquals | TokenKind::Punct(',' | ')'))
                || *reader.kind() == TokenKind::Operator("=".into())
                || reader.is("not")
                || reader.is("default")
        })
    }

    fn handler(&mut self) -> Parsed<Handler> {
        let (mut states, mut others) = (Vec::new(), false);
        loop {
            if self.eat("others") {
                others = true;
            } else if self.eat("sqlstate") {
                states.push(self.state()?);
            } else {
                let name = self.name()?;
                let matching = super::conditions::matching_states(&name);
                if matching.is_empty() {
                    return Err(unknown(&name));
                }
                states.extend(matching);
            }
            if !self.eat("or") {
                break;
            }
        }
        if others {
            states.clear();
        }
        self.expect("then")?;
        Ok(Handler { states, steps: self.steps(&["when", "end"])? })
    }

    fn state(&mut self) -> Parsed<[u8; 5]> {
        let TokenKind::Text(state) = self.kind().clone() else { return Err(self.unexpected()) };
        self.at += 1;
        let is_valid = state.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase());
        let state = state.as_bytes().try_into().ok().filter(|_| is_valid);
        state.ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "invalid SQLSTATE code"))
    }

    fn steps(&mut self, ends: &[&str]) -> Parsed<Vec<Step>> {
        let mut steps = Vec::new();
        while !self.word().is_some_and(|word| ends.contains(&word)) {
            steps.push(Step::Line(self.line()));
            steps.extend(self.step()?);
        }
        Ok(steps)
    }

    /// Parses one statement. Returns `None` for the NULL statement.
    fn step(&mut self) -> Parsed<Option<Step>> {
        self.stack.check()?;
        let label = self.label()?;
        if let Some(over) = self.over()? {
            self.expect("loop")?;
            let steps = self.steps(&["end"])?;
            self.expect("end")?;
            self.expect("loop")?;
            self.closing_label(label.as_deref())?;
            self.expect_end()?;
            return Ok(Some(Step::Loop { label, over, steps }));
        }
        if self.assigns() {
            return self.assignment().map(Some);
        }
        let word = self.word().unwrap_or_default().to_owned();
        let step = match &*word {
            "begin" | "declare" => Some(Step::Block(self.block(label)?)),
            _ if label.is_some() => return Err(self.unexpected()),
            "if" => return self.condition().map(Some),
            "case" => return self.case().map(Some),
            "null" => {
                self.at += 1;
                None
            }
            "return" => Some(self.return_statement()?),
            "commit" | "rollback" => Some(self.end_transaction()?),
            "exit" | "continue" => Some(self.leave()?),
            "perform" => {
                self.at += 1;
                Some(Step::Perform(format!("SELECT {}", self.text_until(&[])?)))
            }
            "execute" => Some(self.execute()?),
            "raise" => Some(self.raise()?),
            "assert" => {
                self.at += 1;
                let holds = self.item_until(&[])?;
                let message = if self.eat_kind(&TokenKind::Punct(',')) { Some(self.text_until(&[])?) } else { None };
                Some(Step::Assert(holds, message))
            }
            "get" => Some(self.diagnose()?),
            "open" => Some(self.open()?),
            "fetch" | "move" => Some(self.fetch()?),
            "close" => {
                self.at += 1;
                Some(Step::Close(self.target()?))
            }
            _ => {
                let (text, into) = self.sql(&[])?;
                Some(Step::Sql(text, into))
            }
        };
        self.expect_end()?;
        Ok(step)
    }

    /// `target[subscripts].field... := expression;`
    fn assignment(&mut self) -> Parsed<Step> {
        let (target, mut parts) = (self.target()?, Vec::new());
        while !self.eat_assignment() {
            if self.eat_kind(&TokenKind::Punct('.')) {
                parts.push(Indirection::Field(self.name()?));
                continue;
            }
            self.expect_punct('[')?;
            parts.push(match (self.subscript()?, self.eat_kind(&TokenKind::Punct(':'))) {
                (low, true) => Indirection::Slice(low, self.subscript()?),
                (index, false) => Indirection::Index(index.ok_or_else(|| self.unexpected())?),
            });
            self.expect_punct(']')?;
        }
        let value = self.text_until(&[])?;
        self.expect_end()?;
        Ok(if parts.is_empty() { Step::Assign(target, value) } else { Step::AssignElement(target, parts, value) })
    }

    /// Parses an index, or a slice's optional bound.
    fn subscript(&mut self) -> Parsed<Option<String>> {
        let ends = |reader: &Self| reader.is_punct(':') || reader.is_punct(']');
        if ends(self) { Ok(None) } else { self.text_before(ends).map(Some) }
    }

    /// `RETURN [NEXT] [expression]`, `RETURN QUERY [EXECUTE] ...`
    fn return_statement(&mut self) -> Parsed<Step> {
        self.at += 1;
        if self.eat("query") {
            return match self.eat("execute") {
                true => self.dynamic(&[]).map(Step::ReturnExecute),
                false => self.text_until(&[]).map(Step::ReturnQuery),
            };
        }
        let next = self.eat("next");
        let value = if self.is_punct(';') { None } else { Some(self.text_until(&[])?) };
        Ok(if next { Step::ReturnNext(value) } else { Step::Return(value) })
    }

    /// `{COMMIT | ROLLBACK} [AND [NO] CHAIN]`
    fn end_transaction(&mut self) -> Parsed<Step> {
        let commit = self.is("commit");
        self.at += 1;
        let mut chain = false;
        if self.eat("and") {
            chain = !self.eat("no");
            self.expect("chain")?;
        }
        Ok(Step::EndTransaction { commit, chain })
    }

    /// Returns whether an assignment starts at the current token: `target :=`, `target =` or `target[`.
    fn assigns(&self) -> bool {
        let mut ahead = 0;
        loop {
            if !matches!(self.kind_ahead(ahead), TokenKind::Word(_) | TokenKind::Quoted(_) | TokenKind::Param(_)) {
                return false;
            }
            match self.kind_ahead(ahead + 1) {
                TokenKind::Punct('.') => ahead += 2,
                TokenKind::ColonEquals | TokenKind::Punct('[') => return true,
                kind => return *kind == TokenKind::Operator("=".into()),
            }
        }
    }

    /// Parses a loop's header, up to LOOP. Returns `None` if the statement is not a loop.
    fn over(&mut self) -> Parsed<Option<Over>> {
        if self.is("loop") {
            return Ok(Some(Over::Nothing));
        }
        if self.eat("while") {
            return self.text_until(&["loop"]).map(|condition| Some(Over::While(condition)));
        }
        if self.eat("foreach") {
            return self.foreach().map(Some);
        }
        if !self.eat("for") {
            return Ok(None);
        }
        let targets = self.targets()?;
        self.expect("in")?;
        if self.is("execute") {
            self.at += 1;
            return Ok(Some(Over::Dynamic(targets, self.dynamic(&["loop"])?)));
        }
        let reverse = self.eat("reverse");
        let Some(from) = self.text_until_dots()? else {
            if self.starts_cursor_reference() {
                let variable = only_variable(targets, "cursor")?;
                return Ok(Some(Over::Cursor { variable, cursor: self.target()?, args: self.cursor_arguments()? }));
            }
            if reverse {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "cannot specify REVERSE in query FOR loop"));
            }
            return Ok(Some(Over::Rows(targets, self.text_until(&["loop"])?)));
        };
        let to = self.text_after_dots(&["by", "loop"])?;
        let by = if self.eat("by") { Some(self.text_until(&["loop"])?) } else { None };
        Ok(Some(Over::Numbers { variable: only_variable(targets, "integer")?, from, to, by, reverse }))
    }

    /// `targets [SLICE n] IN ARRAY expression`
    fn foreach(&mut self) -> Parsed<Over> {
        let (mut targets, mut slice) = (self.targets()?, 0);
        if self.eat("slice") {
            let TokenKind::Integer(digits) = self.kind() else { return Err(self.unexpected()) };
            slice = digits.parse().map_err(|_| self.unexpected())?;
            self.at += 1;
        }
        self.expect("in")?;
        self.expect("array")?;
        let array = self.text_until(&["loop"])?;
        Ok(match (targets.len(), slice) {
            (1, 0) => Over::Elements(targets.remove(0), array),
            _ => Over::Slices { targets, slice, array },
        })
    }

    fn leave(&mut self) -> Parsed<Step> {
        let again = self.is("continue");
        self.at += 1;
        let has_label = *self.kind() != TokenKind::Punct(';') && !self.is("when");
        let label = if has_label { Some(self.name()?) } else { None };
        let when = if self.eat("when") { Some(self.text_until(&[])?) } else { None };
        Ok(Step::Leave { label, when, again })
    }

    fn execute(&mut self) -> Parsed<Step> {
        self.at += 1;
        let (text, into) = self.sql(&["using"])?;
        let using = if self.eat("using") { Some(self.text_until(&["into"])?) } else { None };
        let into = match into {
            None if self.is("into") => {
                self.at += 1;
                let strict = self.eat("strict");
                Some(super::Into { targets: self.targets()?, strict })
            }
            into => into,
        };
        Ok(Step::Execute(Dynamic { text, using }, into))
    }

    pub(super) fn dynamic(&mut self, ends: &[&str]) -> Parsed<Dynamic> {
        let text = self.text_until(&[ends, &["using"]].concat())?;
        let using = if self.eat("using") { Some(self.text_until(ends)?) } else { None };
        Ok(Dynamic { text, using })
    }

    fn condition(&mut self) -> Parsed<Step> {
        let (mut arms, mut otherwise) = (Vec::new(), Vec::new());
        loop {
            self.at += 1;
            let condition = self.text_until(&["then"])?;
            self.expect("then")?;
            arms.push((condition, self.steps(&["elsif", "elseif", "else", "end"])?));
            if !self.is("elsif") && !self.is("elseif") {
                break;
            }
        }
        if self.eat("else") {
            otherwise = self.steps(&["end"])?;
        }
        self.expect("end")?;
        self.expect("if")?;
        self.expect_end()?;
        Ok(Step::If(arms, otherwise))
    }

    /// `CASE [value] WHEN ... THEN ... [ELSE ...] END CASE;`
    fn case(&mut self) -> Parsed<Step> {
        self.at += 1;
        let value = if self.is("when") { None } else { Some(self.text_until(&["when"])?) };
        let mut arms = Vec::new();
        while self.eat("when") {
            let condition = self.text_until(&["then"])?;
            self.expect("then")?;
            arms.push((condition, self.steps(&["when", "else", "end"])?));
        }
        let otherwise = if self.eat("else") { Some(self.steps(&["end"])?) } else { None };
        self.expect("end")?;
        self.expect("case")?;
        self.expect_end()?;
        Ok(Step::Case { value, arms, otherwise })
    }

    /// `GET [CURRENT | STACKED] DIAGNOSTICS target := item, ...`
    fn diagnose(&mut self) -> Parsed<Step> {
        self.at += 1;
        let stacked = !self.eat("current") && self.eat("stacked");
        self.expect("diagnostics")?;
        let mut items = Vec::new();
        loop {
            let target = self.target()?;
            if !self.eat_assignment() {
                return Err(self.unexpected());
            }
            let item = self.name()?;
            check_diagnostics_item(&item, stacked)?;
            items.push((target, item));
            if !self.eat_kind(&TokenKind::Punct(',')) {
                return Ok(Step::Diagnose(items));
            }
        }
    }

    /// `RAISE [level] ['format' [, values] | condition | SQLSTATE 'state'] [USING option = value, ...]`
    fn raise(&mut self) -> Parsed<Step> {
        self.at += 1;
        let levels = [
            ("exception", None),
            ("notice", Some("NOTICE")),
            ("warning", Some("WARNING")),
            ("info", Some("INFO")),
            ("log", Some("LOG")),
            ("debug", Some("DEBUG")),
        ];
        let level = levels.into_iter().find(|(word, _)| self.eat(word)).and_then(|(_, level)| level);
        let mut raise = Raise { level, format: None, args: None, state: None, options: Vec::new() };
        if let TokenKind::Text(format) = self.kind().clone() {
            self.at += 1;
            raise.format = Some(format.into());
            if self.eat_kind(&TokenKind::Punct(',')) {
                raise.args = Some(self.text_until(&["using"])?);
            }
        } else if self.eat("sqlstate") {
            raise.state = Some(self.state()?);
        } else if *self.kind() != TokenKind::Punct(';') && !self.is("using") {
            let name = self.name()?;
            raise.state = Some(condition(&name).ok_or_else(|| unknown(&name))?);
            raise.format = Some(name);
        }
        if self.eat("using") {
            loop {
                let name = self.name()?;
                if !RAISE_OPTIONS.contains(&name.as_str()) {
                    let message = format!("unrecognized RAISE statement option at or near \"{name}\"");
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
                }
                if !self.eat_assignment() {
                    return Err(self.unexpected());
                }
                raise.options.push((name, self.item_until(&[])?));
                if !self.eat_kind(&TokenKind::Punct(',')) {
                    break;
                }
            }
        }
        Ok(Step::Raise(Box::new(raise)))
    }
}

/// Returns the variable that an integer or cursor FOR loop declares.
fn only_variable(mut targets: Vec<Target>, kind: &str) -> Parsed<String> {
    match (targets.pop(), targets.is_empty()) {
        (Some(mut target), true) if target.len() == 1 => Ok(target.remove(0)),
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("{kind} FOR loop must have only one target variable"))),
    }
}

fn check_diagnostics_item(item: &str, stacked: bool) -> Parsed<()> {
    let message = match (CURRENT_ITEMS.contains(&item), STACKED_ITEMS.contains(&item)) {
        (false, false) => format!("unrecognized GET DIAGNOSTICS item at or near \"{item}\""),
        (_, is_stacked) if is_stacked == stacked || item == "pg_context" => return Ok(()),
        _ => {
            let area = if stacked { "STACKED" } else { "CURRENT" };
            format!("diagnostics item {} is not allowed in GET {area} DIAGNOSTICS", item.to_uppercase())
        }
    };
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
}

fn unknown(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""))
}
