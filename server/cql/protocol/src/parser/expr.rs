//! Expressions, relations and type names.

use super::{Parser, Token};
use crate::ast::{Expr, Literal, Operator, Relation, TypeName};
use crate::error::{Error, Result};
use crate::invalid;
use crate::types::Type;

const OPERATORS: [(&str, Operator); 9] = [
    ("=", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<", Operator::Less),
    ("<=", Operator::LessOrEqual),
    (">", Operator::Greater),
    (">=", Operator::GreaterOrEqual),
    ("IN", Operator::In),
    ("CONTAINS KEY", Operator::ContainsKey),
    ("CONTAINS", Operator::Contains),
];

impl Parser<'_> {
    pub(super) fn relations(&mut self) -> Result<Vec<Relation>> {
        self.separated("AND", |parser| {
            let left = parser.expr()?;
            parser.refuse("the operator ", &["LIKE", "IS NOT NULL"])?;
            let operator = OPERATORS.into_iter().find(|operator| parser.eat(operator.0));
            let (_, operator) = operator.ok_or_else(|| parser.expected("a comparison"))?;
            let is_list = operator == Operator::In && parser.eat("(");
            let right = if is_list { Expr::List(parser.until(")", Self::expr)?) } else { parser.expr()? };
            Ok(Relation { left, operator, right })
        })
    }

    pub(super) fn expr(&mut self) -> Result<Expr> {
        self.nested(|parser| parser.chain(&["+", "-"], |parser| parser.chain(&["*", "/", "%"], Self::postfix)))
    }

    fn chain(&mut self, operators: &[&'static str], operand: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        let mut left = operand(self)?;
        while let Some(operator) = self.eat_any(operators) {
            self.descend()?;
            left = Expr::Arithmetic(left.into(), operator.as_bytes()[0].into(), operand(self)?.into());
        }
        Ok(left)
    }

    fn postfix(&mut self) -> Result<Expr> {
        let mut expr = self.primary()?;
        while let Some(symbol) = self.eat_any(&[".", "["]) {
            self.descend()?;
            if symbol == "." {
                expr = Expr::Field(expr.into(), self.identifier()?);
            } else {
                self.refuse("a collection slice with ", &[".."])?;
                expr = Expr::Element(expr.into(), self.expr()?.into());
                self.refuse("a collection slice with ", &[".."])?;
                self.expect("]")?;
            }
        }
        Ok(expr)
    }

    fn primary(&mut self) -> Result<Expr> {
        if let Token::Literal(kind, text) = &mut self.tokens[self.position].0 {
            let literal = Expr::Literal(*kind, std::mem::take(text));
            self.position += 1;
            return Ok(literal);
        }
        let starts = ["?", ":", "-", "[", "{", "(", "NULL", "true", "false", "NaN", "Infinity", "CAST (", "TOKEN ("];
        Ok(match self.eat_any(&starts) {
            Some("?") => self.marker(None)?,
            Some(":") => self.identifier().and_then(|name| self.marker(Some(name)))?,
            Some("-") => match self.nested(Self::postfix)? {
                Expr::Literal(kind @ (Literal::Integer | Literal::Float | Literal::Duration), text) => {
                    Expr::Literal(kind, text.strip_prefix('-').map_or_else(|| format!("-{text}"), str::to_owned))
                }
                operand => Expr::Call("-".to_owned(), vec![operand]),
            },
            Some("[") => Expr::List(self.until("]", Self::expr)?),
            Some("{") => self.braces()?,
            Some("(") if self.starts_type_hint() => {
                let ty = self.type_name()?;
                self.expect(")")?;
                Expr::TypeHint(ty, self.nested(Self::primary)?.into())
            }
            Some("(") => Expr::Tuple(self.until(")", Self::expr)?),
            Some("NULL") => Expr::Null,
            Some("CAST (") => self.cast()?,
            Some("TOKEN (") => Expr::Call("token".to_owned(), self.until(")", Self::expr)?),
            Some(word @ ("true" | "false")) => Expr::Literal(Literal::Boolean, word.to_owned()),
            Some(word) => Expr::Literal(Literal::Float, word.to_owned()),
            None => self.column_or_call()?,
        })
    }

    fn marker(&mut self, name: Option<String>) -> Result<Expr> {
        if self.markers.len() == usize::from(u16::MAX) {
            invalid!("The statement has more than {} bind markers", u16::MAX);
        }
        self.markers.push(name);
        Ok(Expr::Marker(self.markers.len() - 1))
    }

    /// Distinguishes `(int) 1` from `(column)`, after the opening parenthesis.
    fn starts_type_hint(&self) -> bool {
        let Token::Word(word) = self.peek(0) else { return false };
        let is_operand = match self.peek(2) {
            Token::Symbol("-") => Type::native(&word.to_ascii_lowercase()).is_some(),
            Token::Symbol(symbol) => "?:[{(".contains(*symbol),
            Token::Word(_) => !["IN", "AS", "FROM", "AND", "WHERE", "IF"].iter().any(|next| self.is_ahead(2, next)),
            next => *next != Token::End,
        };
        self.is_ahead(1, "<") || self.is_ahead(1, ")") && is_operand
    }

    fn braces(&mut self) -> Result<Expr> {
        let items = self.until("}", |parser| Ok((parser.expr()?, parser.clause(":", Self::expr)?)))?;
        if items.iter().all(|item| item.1.is_none()) {
            return Ok(Expr::Set(items.into_iter().map(|item| item.0).collect()));
        }
        let entries: Option<Vec<_>> = items.into_iter().map(|(key, value)| Some((key, value?))).collect();
        entries.map(Expr::Map).ok_or_else(|| self.expected("a value for each key"))
    }

    fn cast(&mut self) -> Result<Expr> {
        let operand = self.expr()?;
        self.expect("AS")?;
        let TypeName::Native(ty) = self.type_name()? else { return Err(self.expected("a native type")) };
        self.expect(")").map(|()| Expr::Cast(operand.into(), ty))
    }

    fn column_or_call(&mut self) -> Result<Expr> {
        if self.is_ahead(1, ".") && self.is_ahead(3, "(") && !self.eat("system .") {
            return Err(Error::unsupported("a user-defined function"));
        }
        let name = self.identifier()?;
        if !self.eat("(") {
            return Ok(Expr::Column(name));
        }
        let mut arguments = if name == "count" && self.eat("* )") { Vec::new() } else { self.until(")", Self::expr)? };
        if name == "count" && matches!(arguments[..], [Expr::Literal(..)]) {
            arguments.clear();
        }
        Ok(Expr::Call(name, arguments))
    }

    pub(super) fn type_name(&mut self) -> Result<TypeName> {
        self.refuse("the type ", &["vector <"])?;
        let Some(start) = self.eat_any(&["list <", "set <", "map <", "tuple <", "frozen <"]) else {
            if matches!(self.peek(0), Token::Literal(Literal::String, _)) {
                return Err(Error::unsupported("a custom type"));
            }
            let name = self.name()?;
            return Ok(Type::native(&name.name).map_or(TypeName::User(name), TypeName::Native));
        };
        let mut parts = self.nested(|parser| parser.until(">", Self::type_name))?;
        Ok(match (start, parts.len()) {
            ("list <", 1) => TypeName::List(parts.remove(0).into()),
            ("set <", 1) => TypeName::Set(parts.remove(0).into()),
            ("frozen <", 1) => TypeName::Frozen(parts.remove(0).into()),
            ("map <", 2) => TypeName::Map(parts.remove(0).into(), parts.remove(0).into()),
            ("tuple <", 1..) => TypeName::Tuple(parts),
            _ => return Err(self.expected("another number of type parameters")),
        })
    }
}
