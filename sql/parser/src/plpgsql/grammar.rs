//! The PL/pgSQL grammar.

use cairn_sql_types::{SqlError, SqlState};

use super::reader::{Parsed, Reader};
use super::{Block, Declaration, Dynamic, Handler, Over, Raise, Step, VariableType, condition};
use crate::lexer::token::TokenKind;

/// Parses the body of DO or of a function.
pub fn parse_block(text: &str) -> Result<Block, SqlError> {
    let mut reader = Reader::new(text)?;
    let label = reader.label()?;
    let block = reader.block(label)?;
    reader.eat_end();
    match reader.kind() {
        TokenKind::End => Ok(block),
        _ => Err(reader.unexpected()),
    }
}

impl Reader<'_> {
    fn block(&mut self, label: Option<String>) -> Parsed<Block> {
        self.stack.check()?;
        let mut variables = Vec::new();
        if self.eat("declare") {
            while !self.is("begin") {
                variables.push(self.declaration()?);
            }
        }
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
        Ok(Block { tag: None, label, variables, steps, handlers })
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
        let name = self.name()?;
        if self.is("alias") || self.is("cursor") || self.is("refcursor") || self.is("scroll") {
            return Err(SqlError::unsupported("an alias or a cursor in PL/pgSQL"));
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
        Ok(Declaration { name, ty, constant, not_null, value })
    }

    fn eat_assignment(&mut self) -> bool {
        self.eat_kind(&TokenKind::ColonEquals) || self.eat_kind(&TokenKind::Operator("=".into()))
    }

    fn variable_type(&mut self) -> Parsed<VariableType> {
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
            matches!(reader.kind(), TokenKind::ColonEquals)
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
        state.as_bytes().try_into().map_err(|_| SqlError::new(SqlState::SYNTAX_ERROR, "invalid SQLSTATE code"))
    }

    fn steps(&mut self, ends: &[&str]) -> Parsed<Vec<Step>> {
        let mut steps = Vec::new();
        while !self.word().is_some_and(|word| ends.contains(&word)) {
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
            let target = self.target()?;
            if *self.kind() == TokenKind::Punct('[') {
                self.text_until(&[])?;
                return self.expect_end().map(|()| Some(Step::AssignPart));
            }
            self.at += 1;
            let value = self.text_until(&[])?;
            self.expect_end()?;
            return Ok(Some(Step::Assign(target, value)));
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
            "return" => {
                self.at += 1;
                match self.word() {
                    Some("next" | "query") => return Err(SqlError::unsupported("RETURN NEXT and RETURN QUERY")),
                    _ if *self.kind() == TokenKind::Punct(';') => Some(Step::Return(None)),
                    _ => Some(Step::Return(Some(self.text_until(&[])?))),
                }
            }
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
            "open" | "fetch" | "move" | "close" => return Err(SqlError::unsupported("a cursor in PL/pgSQL")),
            _ => {
                let (text, into) = self.sql(&[])?;
                Some(Step::Sql(text, into))
            }
        };
        self.expect_end()?;
        Ok(step)
    }

    /// Returns whether an assignment starts at the current token: `target :=`, `target =` or `target[`.
    fn assigns(&self) -> bool {
        let mut ahead = 0;
        loop {
            if !matches!(self.kind_ahead(ahead), TokenKind::Word(_) | TokenKind::Quoted(_)) {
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
            let target = self.target()?;
            if self.is("slice") {
                return Err(SqlError::unsupported("FOREACH with SLICE"));
            }
            self.expect("in")?;
            self.expect("array")?;
            return Ok(Some(Over::Elements(target, self.text_until(&["loop"])?)));
        }
        if !self.eat("for") {
            return Ok(None);
        }
        let mut targets = self.targets()?;
        self.expect("in")?;
        if self.is("execute") {
            self.at += 1;
            return Ok(Some(Over::Dynamic(targets, self.dynamic(&["loop"])?)));
        }
        let reverse = self.eat("reverse");
        let Some(from) = self.text_until_dots()? else {
            return Ok(Some(Over::Rows(targets, self.text_until(&["loop"])?)));
        };
        let to = self.text_after_dots(&["by", "loop"])?;
        let by = if self.eat("by") { Some(self.text_until(&["loop"])?) } else { None };
        match (targets.pop(), targets.is_empty()) {
            (Some(mut target), true) if target.len() == 1 => {
                let variable = target.remove(0);
                Ok(Some(Over::Numbers { variable, from, to, by, reverse }))
            }
            _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "integer FOR loop must have only one target variable")),
        }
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

    fn dynamic(&mut self, ends: &[&str]) -> Parsed<Dynamic> {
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
            let condition = match &value {
                Some(value) => format!("({value}) IN ({condition})"),
                None => condition,
            };
            arms.push((condition, self.steps(&["when", "else", "end"])?));
        }
        let otherwise = match self.eat("else") {
            true => self.steps(&["end"])?,
            false => vec![Step::Raise(Box::new(Raise {
                level: None,
                format: Some("case not found".to_owned()),
                args: None,
                state: Some(*b"20000"),
                options: vec![("hint".to_owned(), "'CASE statement is missing ELSE part.'".to_owned())],
            }))],
        };
        self.expect("end")?;
        self.expect("case")?;
        self.expect_end()?;
        Ok(Step::If(arms, otherwise))
    }

    /// `GET [CURRENT | STACKED] DIAGNOSTICS target := item, ...`
    fn diagnose(&mut self) -> Parsed<Step> {
        self.at += 1;
        if !self.eat("current") {
            self.eat("stacked");
        }
        self.expect("diagnostics")?;
        let mut items = Vec::new();
        loop {
            let target = self.target()?;
            if !self.eat_assignment() {
                return Err(self.unexpected());
            }
            items.push((target, self.name()?));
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

fn unknown(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""))
}
