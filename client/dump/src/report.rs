//! Errors and notices as psql prints them.

use cairn_client::Diagnostic;

/// The most characters of a statement that a message shows on each side of the error.
const CONTEXT_CHARACTERS: usize = 60;

/// Formats an error or a notice about `sql`. `origin` is the script's name and the line on which the statement begins.
pub fn format_diagnostic(diagnostic: &Diagnostic, sql: &str, origin: Option<(&str, u64)>) -> String {
    let offset = |position: usize| sql.char_indices().nth(position.saturating_sub(1)).map_or(sql.len(), |(at, _)| at);
    let halves = diagnostic.position.map(|position| sql.split_at(offset(position)));
    let line = halves.map_or(0, |(before, _)| before.matches('\n').count()) as u64;
    let mut text = origin.map(|(name, first)| format!("{name}:{}: ", first + line)).unwrap_or_default();
    text += &format!("{}:  {}", diagnostic.severity, diagnostic.message);
    if let Some((before, after)) = halves {
        let before = before.rsplit('\n').next().unwrap_or_default();
        let start = before.char_indices().rev().nth(CONTEXT_CHARACTERS).map_or(0, |(at, _)| at);
        let left = format!("LINE {}: {}{}", line + 1, if start > 0 { "..." } else { "" }, &before[start..]);
        let right: String = after.lines().next().unwrap_or_default().chars().take(CONTEXT_CHARACTERS).collect();
        text += &format!("\n{left}{right}\n{}^", " ".repeat(left.chars().count())).replace('\t', " ");
    }
    let context = diagnostic.context.as_deref().filter(|_| diagnostic.severity == "ERROR");
    let hint = diagnostic.hint.as_deref().or_else(|| typography_hint(diagnostic, sql));
    for (label, value) in [("DETAIL", diagnostic.detail.as_deref()), ("HINT", hint), ("CONTEXT", context)] {
        text.extend(value.map(|value| format!("\n{label}:  {value}")));
    }
    text
}

/// Names a character from a word processor or a web page that may have caused an error.
fn typography_hint(diagnostic: &Diagnostic, sql: &str) -> Option<&'static str> {
    let mut suspects = sql.chars().filter(|_| diagnostic.code.starts_with("42"));
    suspects.find_map(|character| match character {
        '\u{a0}' | '\u{202f}' => Some("The statement contains a no-break space. SQL needs ordinary spaces."),
        '\u{200b}' | '\u{feff}' => Some("The statement contains an invisible zero-width character."),
        '\u{2018}'..='\u{201e}' => Some("The statement contains typographic quotes. SQL needs ' and \"."),
        _ => None,
    })
}
