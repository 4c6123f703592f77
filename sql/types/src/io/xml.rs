//! `xml` input: checks that text is a well-formed document or content fragment, without building a tree.

use std::borrow::Cow;

use crate::error::{SqlError, SqlState};
use crate::guard;
use crate::kernel::EvalContext;

/// Maximum nesting depth of elements.
const DEPTH_MAX: usize = 256;

/// A result whose error is the DETAIL text.
type Checked<T> = Result<T, String>;

/// Validates XML and returns the text to store, omitting a declaration that has only default values. Fails with 2200N
/// if it is not well-formed.
pub(crate) fn checked(text: &str) -> Result<Cow<'_, str>, SqlError> {
    let refuse = |detail: String| SqlError::new(SqlState::of(b"2200N"), "invalid XML content").detail(detail);
    let (kept, body) = declaration(text).map_err(refuse)?;
    let typed = has_document_type(body);
    Reader { rest: body, open: Vec::new(), typed }.content().map_err(refuse)?;
    if typed && !is_document(text) {
        return Err(refuse("Extra content at the end of the document".to_owned()));
    }
    Ok(match kept {
        Some(declaration) => Cow::Owned(declaration + body),
        None => Cow::Borrowed(body),
    })
}

/// Validates a document or content.
pub(crate) fn parsed(text: &str, document: bool) -> Result<String, SqlError> {
    let refuse = |error: SqlError| {
        let refused = SqlError::new(SqlState::of(b"2200M"), "invalid XML document");
        match &error.fields().detail {
            _ if !document => error,
            Some(detail) => refused.detail(detail.clone()),
            None => refused,
        }
    };
    let kept = checked(text).map_err(refuse)?;
    match document && !is_document(text) {
        true => Err(SqlError::new(SqlState::of(b"2200M"), "invalid XML document")),
        false => Ok(kept.into_owned()),
    }
}

/// Validates a value as `xmloption` demands.
pub(crate) fn input(context: &EvalContext<'_>, text: &str) -> Result<String, SqlError> {
    parsed(text, context.host.has_setting("xmloption", "document"))
}

/// Returns whether the text is a document: one root element, with no character data outside it.
pub(crate) fn is_document(text: &str) -> bool {
    let Ok((_, body)) = declaration(text) else { return false };
    let mut rest = body.trim_start();
    let mut elements = 0;
    while !rest.is_empty() {
        let mut reader = Reader { rest, open: Vec::new(), typed: elements == 0 };
        if !rest.starts_with('<') || reader.markup().is_err() {
            return false;
        }
        elements += usize::from(!rest.starts_with("<!") && !rest.starts_with("<?"));
        while !reader.open.is_empty() {
            let step = match reader.rest.starts_with('<') {
                true => reader.markup(),
                false => reader.text(),
            };
            if step.is_err() || reader.rest.is_empty() && !reader.open.is_empty() {
                return false;
            }
        }
        rest = reader.rest.trim_start();
    }
    elements == 1
}

/// Splits off the XML declaration. It is returned only if it has `standalone` or a version other than 1.0.
fn declaration(text: &str) -> Checked<(Option<String>, &str)> {
    let Some(rest) = text.strip_prefix("<?xml").filter(|rest| rest.starts_with(|c: char| c.is_ascii_whitespace()))
    else {
        return Ok((None, text));
    };
    let (inside, body) = rest.split_once("?>").ok_or("parsing XML declaration: '?>' expected")?;
    let value = |name: &str| {
        let after = inside.split_once(name)?.1.trim_start().strip_prefix('=')?.trim_start();
        let quote = after.chars().next().filter(|c| matches!(c, '"' | '\''))?;
        after[1..].split_once(quote).map(|(value, _)| value)
    };
    let version = value("version").ok_or("Malformed declaration: missing version.")?;
    let standalone = value("standalone");
    if standalone.is_some_and(|value| !matches!(value, "yes" | "no")) {
        return Err("standalone accepts only 'yes' or 'no'.".to_owned());
    }
    if version == "1.0" && standalone.is_none() {
        return Ok((None, body.strip_prefix('\n').unwrap_or(body)));
    }
    let standalone = standalone.map_or_else(String::new, |value| format!(" standalone=\"{value}\""));
    Ok((Some(format!("<?xml version=\"{version}\"{standalone}?>")), body))
}

struct Reader<'a> {
    rest: &'a str,
    /// The names of the unclosed elements.
    open: Vec<&'a str>,
    /// Whether a DOCTYPE is allowed.
    typed: bool,
}

/// Returns whether a DOCTYPE follows the leading comments and processing instructions. Such text must be a document.
fn has_document_type(text: &str) -> bool {
    let mut reader = Reader { rest: text.trim_start(), open: Vec::new(), typed: false };
    while let Some(Ok(_)) = reader.enclosed("<!--", "-->").or_else(|| reader.enclosed("<?", "?>")) {
        reader.rest = reader.rest.trim_start();
    }
    reader.rest.starts_with("<!DOCTYPE")
}

fn is_name_start(c: char) -> bool {
    c.is_alphabetic() || matches!(c, '_' | ':')
}

impl<'a> Reader<'a> {
    fn content(mut self) -> Checked<()> {
        while !self.rest.is_empty() {
            if self.rest.starts_with('<') { self.markup()? } else { self.text()? }
        }
        match self.open.last() {
            Some(name) => Err(format!("Premature end of data in tag {name}")),
            None => Ok(()),
        }
    }

    /// If the text begins with `start`, consumes it through `end` and returns the part in between.
    fn enclosed(&mut self, start: &str, end: &str) -> Option<Checked<&'a str>> {
        let inside = self.rest.strip_prefix(start)?;
        Some(match inside.split_once(end) {
            Some((inside, rest)) => {
                self.rest = rest;
                Ok(inside)
            }
            None => Err(format!("'{end}' expected")),
        })
    }

    fn markup(&mut self) -> Checked<()> {
        if let Some(comment) = self.enclosed("<!--", "-->") {
            return match comment?.contains("--") {
                true => Err("Double hyphen within comment".to_owned()),
                false => Ok(()),
            };
        }
        if let Some(data) = self.enclosed("<![CDATA[", "]]>").or_else(|| self.enclosed("<?", "?>")) {
            return data.map(drop);
        }
        if self.rest.starts_with("<!DOCTYPE") && self.open.is_empty() && self.typed {
            return self.document_type();
        }
        if let Some(rest) = self.rest.strip_prefix("</") {
            self.rest = rest;
            let name = self.name()?;
            self.skip_blanks();
            self.expect('>')?;
            return match self.open.pop() {
                Some(open) if open == name => Ok(()),
                Some(open) => Err(format!("Opening and ending tag mismatch: {open} and {name}")),
                None => Err("StartTag: invalid element name".to_owned()),
            };
        }
        self.expect('<')?;
        let name = self.name()?;
        self.attributes()?;
        if let Some(rest) = self.rest.strip_prefix("/>") {
            self.rest = rest;
            return Ok(());
        }
        self.expect('>')?;
        if self.open.len() == DEPTH_MAX {
            return Err(format!("Excessive depth in document: {DEPTH_MAX}"));
        }
        self.open.push(name);
        Ok(())
    }

    /// Skips a DOCTYPE, including any declarations in its internal subset.
    fn document_type(&mut self) -> Checked<()> {
        let (mut depth, mut quote) = (0usize, None);
        for (at, c) in self.rest.char_indices() {
            match (quote, c) {
                (Some(open), _) if c == open => quote = None,
                (Some(_), _) => {}
                (None, '"' | '\'') => quote = Some(c),
                (None, '<' | '[') => depth += 1,
                (None, ']') => depth = depth.saturating_sub(1),
                (None, '>') => depth = depth.saturating_sub(1),
                _ => {}
            }
            if depth == 0 && c == '>' {
                self.rest = &self.rest[at + 1..];
                return Ok(());
            }
        }
        Err("DOCTYPE improperly terminated".to_owned())
    }

    fn attributes(&mut self) -> Checked<()> {
        let mut seen = Vec::new();
        loop {
            let blank = self.skip_blanks();
            if self.rest.starts_with(['>', '/']) || self.rest.is_empty() {
                return Ok(());
            }
            if !blank {
                return Err("attributes construct error".to_owned());
            }
            let name = self.name()?;
            if seen.contains(&name) {
                return Err(format!("Attribute {name} redefined"));
            }
            seen.push(name);
            self.skip_blanks();
            self.expect('=')?;
            self.skip_blanks();
            let quote =
                self.rest.chars().next().filter(|c| matches!(c, '"' | '\'')).ok_or("AttValue: \" or ' expected")?;
            let (value, rest) = self.rest[1..].split_once(quote).ok_or("AttValue: ' expected")?;
            if value.contains('<') {
                return Err("Unescaped '<' not allowed in attributes values".to_owned());
            }
            references(value)?;
            self.rest = rest;
        }
    }

    fn text(&mut self) -> Checked<()> {
        let (text, rest) = self.rest.split_at(self.rest.find('<').unwrap_or(self.rest.len()));
        self.rest = rest;
        match text.contains("]]>") {
            true => Err("Sequence ']]>' not allowed in content".to_owned()),
            false => references(text),
        }
    }

    fn name(&mut self) -> Checked<&'a str> {
        guard::work(50);
        let end = self.rest.find(|c: char| !(is_name_start(c) || c.is_numeric() || matches!(c, '-' | '.')));
        let (name, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        if !name.starts_with(is_name_start) {
            return Err("StartTag: invalid element name".to_owned());
        }
        self.rest = rest;
        Ok(name)
    }

    fn skip_blanks(&mut self) -> bool {
        let before = self.rest.len();
        self.rest = self.rest.trim_start_matches(|c: char| c.is_ascii_whitespace());
        self.rest.len() < before
    }

    fn expect(&mut self, c: char) -> Checked<()> {
        self.rest = self.rest.strip_prefix(c).ok_or_else(|| format!("expected '{c}'"))?;
        Ok(())
    }
}

/// Validates entity and character references such as `&amp;`, `&#65;` and `&#x41;`.
fn references(text: &str) -> Checked<()> {
    for after in text.split('&').skip(1) {
        let (name, _) = after.split_once(';').ok_or("EntityRef: expecting ';'")?;
        let known = match name.strip_prefix('#') {
            None => matches!(name, "amp" | "lt" | "gt" | "quot" | "apos"),
            Some(code) => {
                let number = match code.strip_prefix('x') {
                    Some(hex) => u32::from_str_radix(hex, 16),
                    None => code.parse(),
                };
                number.ok().and_then(char::from_u32).is_some_and(|c| c != '\0')
            }
        };
        if !known {
            return Err(format!("Entity '{name}' not defined"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_well_formed_xml_only() {
        for text in
            ["", "a", "<a/>", "<a b='1' c=\"&lt;\">x<b/>&#65;</a>y", "<!-- c --><a><![CDATA[<&]]></a>", "<?x y?><a/>"]
        {
            assert_eq!(checked(text).unwrap(), text);
        }
        assert_eq!(checked("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<a/>").unwrap(), "<a/>");
        for text in
            ["<a>", "</a>", "<a></b>", "<a b=1/>", "<a b='1' b='2'/>", "&x;", "&amp", "<", "<a <b/>", "<1/>", "<!-- a"]
        {
            assert!(checked(text).is_err(), "{text}");
        }
        assert!(is_document(" <a><b/></a> ") && !is_document("a<b/>") && !is_document("<a/><b/>") && !is_document(""));
    }
}
