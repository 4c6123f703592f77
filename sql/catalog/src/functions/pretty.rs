//! The pretty form of a stored expression, which lacks the parentheses that PostgreSQL's `isSimpleNode` finds needless.
//!
//! The stored text encloses every operator in parentheses. A pair is removed only if the words on both of its sides
//! show that it is needless, so a text with fewer parentheses, such as a subquery, keeps its meaning too.

use crate::check_text::token_length;

/// Words that stand between whole expressions.
const SEPARATORS: [&str; 7] = [",", "CASE", "WHEN", "THEN", "ELSE", "END", "VARIADIC"];
/// The operators whose result is `text`.
const TEXT_OPERATORS: [&str; 3] = ["->>", "#>>", "||"];

/// The outermost operator of a part of the text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Node {
    /// A column, constant, call or cast.
    Simple,
    /// `+` or `-` with two operands.
    Sum,
    /// `*`, `/` or `%`.
    Product,
    /// One of [`TEXT_OPERATORS`].
    Text,
    /// Another operator, or a test such as `IS NULL`.
    Operator,
    Not,
    And,
    Or,
    /// Something else that needs parentheses as an operand.
    Other,
    /// Its parentheses are syntax.
    Fixed,
}

/// A word, a symbol or a bracketed part, whose text is final apart from its own parentheses.
struct Piece {
    text: String,
    /// The contents, if it is in parentheses that belong to no call.
    node: Option<Node>,
    follows_space: bool,
}

/// Removes the needless parentheses of an expression, or of a list of them.
pub(crate) fn pretty(expression: &str) -> String {
    let (mut outer, mut pieces) = (Vec::<(Vec<Piece>, bool)>::new(), Vec::<Piece>::new());
    let (mut rest, mut space) = (expression.trim(), "");
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(piece_length(rest, first));
        let follows_space = !std::mem::take(&mut space).is_empty();
        match token {
            " " if !follows_space => space = token,
            "(" | "[" => outer.push((std::mem::take(&mut pieces), follows_space)),
            ")" | "]" if let Some((before, follows_space)) = outer.pop() => {
                let inside = std::mem::replace(&mut pieces, before);
                let is_own = token == ")" && (follows_space || pieces.is_empty());
                let follows_quantifier = pieces.last().is_some_and(|word| matches!(&*word.text, "ANY" | "ALL"));
                let text = match &inside[..] {
                    [array] if follows_quantifier => array.text.clone(),
                    _ => joined(&inside),
                };
                let text = if token == ")" { format!("({text})") } else { format!("[{text}]") };
                pieces.push(Piece { text, node: is_own.then(|| node_of(&inside)), follows_space });
            }
            _ => pieces.push(Piece { text: token.to_owned(), node: None, follows_space }),
        }
        rest = after;
    }
    if outer.is_empty() { joined(&pieces) } else { expression.to_owned() }
}

fn is_operator_character(character: char) -> bool {
    "+-*/<>=~!@#%^&|`?".contains(character)
}

/// Returns the length of the token, operator or comment at the start of a text.
fn piece_length(text: &str, first: char) -> usize {
    match () {
        () if text.starts_with("/*") => text.find("*/").map_or(text.len(), |end| end + 2),
        () if text.starts_with("::") => 2,
        () if is_operator_character(first) => text.find(|own| !is_operator_character(own)).unwrap_or(text.len()),
        () => token_length(text, first),
    }
}

fn arithmetic(symbol: &str) -> Option<Node> {
    match symbol {
        "+" | "-" => Some(Node::Sum),
        "*" | "/" | "%" => Some(Node::Product),
        _ => None,
    }
}

fn node_of(pieces: &[Piece]) -> Node {
    if let [Piece { node: Some(node), .. }] = pieces {
        return *node;
    }
    let has = |words: &[&str]| pieces.iter().any(|own| words.iter().any(|word| own.text.eq_ignore_ascii_case(word)));
    let is_operator = |text: &str| text.chars().all(is_operator_character) || text == "OPERATOR";
    let operators: Vec<usize> = (0..pieces.len()).filter(|at| is_operator(&pieces[*at].text)).collect();
    match operators[..] {
        _ if has(&["SELECT", "VALUES", "TABLE", "EXISTS", "IN", ","]) => Node::Fixed,
        [] if pieces.windows(2).any(|pair| pair[0].text == "AT" && pair[1].text == "TIME") => Node::Fixed,
        _ if has(&["OR"]) => Node::Or,
        _ if has(&["AND"]) => Node::And,
        _ if pieces.first().is_some_and(|first| first.text.eq_ignore_ascii_case("NOT")) => Node::Not,
        _ if has(&["ANY", "ALL", "COLLATE", "LIKE", "ILIKE", "SIMILAR"]) => Node::Other,
        _ if has(&["IS"]) => Node::Operator,
        [] => Node::Simple,
        [at] if at > 0 && TEXT_OPERATORS.contains(&&*pieces[at].text) => Node::Text,
        [at] if at > 0 => arithmetic(&pieces[at].text).unwrap_or(Node::Operator),
        _ => Node::Operator,
    }
}

/// Returns whether a node needs no parentheses beside a word. `is_left` says that the node comes first.
fn binds_tighter(node: Node, word: &str, is_left: bool) -> bool {
    let is_operator = matches!(node, Node::Sum | Node::Product | Node::Text | Node::Operator);
    match (word, arithmetic(word)) {
        _ if SEPARATORS.contains(&word) => true,
        ("OR", _) => is_operator || matches!(node, Node::Not | Node::And | Node::Or),
        ("AND", _) => is_operator || matches!(node, Node::Not | Node::And),
        ("NOT", _) => is_operator && !is_left,
        (_, Some(Node::Sum)) => node == Node::Product || node == Node::Sum && is_left,
        (_, Some(_)) => node == Node::Product && is_left,
        _ => false,
    }
}

/// Returns the name of the type to which the piece at `at` is cast.
fn cast_at(pieces: &[Piece], at: usize) -> Option<&str> {
    pieces.get(at + 1).filter(|next| next.text == "::").and(pieces.get(at + 2)).map(|name| &*name.text)
}

fn is_needless(pieces: &[Piece], at: usize, node: Node) -> bool {
    let (before, after) = (at.checked_sub(1).map(|at| &*pieces[at].text), pieces.get(at + 1).map(|own| &*own.text));
    // The operand of EXTRACT or TRIM is a whole expression.
    let before = before.filter(|word| *word != "FROM" || node_of(pieces) != Node::Simple);
    let follows_prefix_operator = at == 1 && before.and_then(arithmetic).is_some();
    match node {
        Node::Fixed => false,
        Node::Simple => after == Some("::"),
        _ => {
            !follows_prefix_operator
                && before.is_none_or(|word| binds_tighter(node, word, false))
                && after.is_none_or(|word| binds_tighter(node, word, true))
        }
    }
}

/// Returns whether the piece at `at` is an operator that is cast without a function, to or from a string. PostgreSQL
/// encloses such a cast when it is an operand.
fn is_open_cast(pieces: &[Piece], at: usize) -> bool {
    let Some(target) = cast_at(pieces, at) else { return false };
    let has_length = pieces[at + 2..].iter().take(3).any(|own| own.text.starts_with('(') && own.node.is_none());
    match pieces[at].node {
        Some(Node::Text) => !has_length,
        Some(Node::Sum | Node::Product | Node::Operator) => matches!(target, "text" | "character") && !has_length,
        _ => false,
    }
}

fn joined(pieces: &[Piece]) -> String {
    let ends_operand = |piece: &Piece| {
        let text = &*piece.text;
        piece.follows_space
            && text.starts_with(|first: char| first.is_ascii_uppercase() || is_operator_character(first))
            || text.starts_with("/*")
            || text == ","
    };
    let (mut out, mut cast_end) = (String::new(), None);
    for (at, piece) in pieces.iter().enumerate() {
        out.extend(piece.follows_space.then_some(' '));
        if is_open_cast(pieces, at) {
            let end = (at + 3..pieces.len()).find(|next| ends_operand(&pieces[*next])).unwrap_or(pieces.len());
            let mut neighbours = at.checked_sub(1).into_iter().chain([end]).filter_map(|other| pieces.get(other));
            cast_end = neighbours.any(|other| !SEPARATORS.contains(&&*other.text)).then_some(end);
            out.extend(cast_end.map(|_| '('));
        }
        match piece.node.is_some_and(|node| is_needless(pieces, at, node)) {
            true => out.push_str(&piece.text[1..piece.text.len() - 1]),
            false => out.push_str(&piece.text),
        }
        out.extend(cast_end.take_if(|end| *end == at + 1).map(|_| ')'));
    }
    out
}
