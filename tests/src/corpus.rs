//! Parser for the SQL corpus: files of statements, and files of PostgreSQL's recorded results.
//!
//! A statement ends with `;` at the end of a line. `COPY ... FROM STDIN` is followed by its data and a line `\.`.
//! Results are separated by empty lines. Lines that begin with `--` are comments, except for these directives:
//!
//! - `-- refused`: Cairn rejects the next statement with 0A000, whereas PostgreSQL accepts it.
//! - `-- in one place`: on sharded tables, the next statement may fail with 0A000.
//! - `-- scan order`: the next statement's result depends on the order in which rows are read, which sharding changes.
//!   Only its SQLSTATE, or its columns and command tag, are then compared.
//! - `-- any order`: on sharded tables, the next statement's rows may come in any order although it contains ORDER BY.

use std::path::{Path, PathBuf};
use std::process::Command;

/// One statement of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// Its text, without the semicolon.
    pub text: String,
    /// The input of COPY FROM STDIN.
    pub data: Option<String>,
    /// Whether Cairn rejects the statement as unsupported.
    pub refused: bool,
    /// Whether sharded tables may refuse it.
    pub in_one_place: bool,
}

impl Statement {
    /// Returns whether the row order is unspecified, as it is for RETURNING in both servers.
    pub fn any_order(&self) -> bool {
        let text = self.text.to_ascii_lowercase();
        text.contains("returning") && !text.contains("order by")
    }
}

/// Returns all corpus files sorted by name, or those listed in `CAIRN_CORPUS`, as in `joins,triggers`. Paths are
/// relative to the package directory, where tests run.
pub fn files() -> Vec<PathBuf> {
    if let Some(names) = listed_names() {
        return names.split(',').map(|name| PathBuf::from(format!("sql/{name}.sql"))).collect();
    }
    let mut files: Vec<_> = std::fs::read_dir("sql")
        .expect("the corpus")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "sql"))
        .collect();
    files.sort();
    assert!(!files.is_empty(), "the corpus is empty");
    files
}

/// Returns one of `CAIRN_CORPUS_PARTS` (6) parts of the corpus. Consecutive values of `nth` give different parts, and so
/// do consecutive commits. A list in `CAIRN_CORPUS` is not divided.
pub fn part(nth: u64) -> Vec<PathBuf> {
    let parts = if listed_names().is_some() { 1 } else { crate::number("CAIRN_CORPUS_PARTS", 6).max(1) };
    let rotation = crate::number("CAIRN_CORPUS_ROTATION", commit_count()) % parts;
    println!("CAIRN_CORPUS_ROTATION={rotation}");
    let first = (rotation + nth) % parts;
    files().into_iter().skip(first as usize).step_by(parts as usize).collect()
}

/// Returns the number of commits in the checkout's history, or 0 outside a repository.
fn commit_count() -> u64 {
    let output = Command::new("git").args(["rev-list", "--count", "HEAD"]).output();
    output.ok().and_then(|output| String::from_utf8_lossy(&output.stdout).trim().parse().ok()).unwrap_or(0)
}

/// Returns the files that `CAIRN_CORPUS` selects, if it is set.
pub(crate) fn listed_names() -> Option<String> {
    std::env::var("CAIRN_CORPUS").ok().filter(|names| !names.is_empty())
}

/// Reads the statements of a file.
pub fn statements(file: &Path) -> Vec<Statement> {
    parse(&std::fs::read_to_string(file).expect("a corpus file"))
}

fn parse(text: &str) -> Vec<Statement> {
    let (mut statements, mut current, mut refused) = (Vec::new(), String::new(), false);
    let mut in_one_place = false;
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if current.is_empty() && (line.starts_with("--") || line.trim().is_empty()) {
            refused |= line == "-- refused";
            in_one_place |= line.starts_with("-- in one place");
            continue;
        }
        let Some(last) = line.strip_suffix(';') else {
            current += &format!("{line}\n");
            continue;
        };
        let text = std::mem::take(&mut current) + last;
        let data = reads_stdin(&text).then(|| copy_data(&mut lines));
        let in_one_place = std::mem::take(&mut in_one_place);
        statements.push(Statement { text, data, refused: std::mem::take(&mut refused), in_one_place });
    }
    assert!(current.is_empty(), "a statement without its semicolon: {current}");
    statements
}

/// Returns the positions of a file's statements that have a directive, such as `scan order`.
pub fn marked_statements(file: &Path, directive: &str) -> Vec<usize> {
    let text = std::fs::read_to_string(file).expect("a corpus file");
    let line = format!("\n-- {directive}");
    text.match_indices(&line).map(|(at, _)| parse(&text[..at]).len()).collect()
}

fn reads_stdin(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    text.starts_with("copy ") && text.contains(" from stdin")
}

fn copy_data<'a>(lines: &mut impl Iterator<Item = &'a str>) -> String {
    lines.take_while(|line| *line != "\\.").map(|line| format!("{line}\n")).collect()
}

/// Splits a file of recorded results into one block per statement.
pub fn answers(text: &str) -> Vec<String> {
    text.split_terminator("\n\n").map(|block| format!("{}\n", block.trim_end_matches('\n'))).collect()
}

#[cfg(test)]
mod tests {
    use super::{answers, parse};

    #[test]
    fn statements_have_marks_and_data() {
        let found = parse("-- About.\nselect 1;\n\n-- refused\nselect\n  2;\ncopy t from stdin;\n1\n\\.\nselect 3;\n");
        let texts: Vec<_> = found.iter().map(|statement| statement.text.as_str()).collect();
        assert_eq!(texts, ["select 1", "select\n  2", "copy t from stdin", "select 3"]);
        let refused: Vec<_> = found.iter().map(|statement| statement.refused).collect();
        assert_eq!(refused, [false, true, false, false]);
        assert_eq!(found[2].data.as_deref(), Some("1\n"));
    }

    #[test]
    fn answers_end_with_empty_lines() {
        assert_eq!(answers("a:23\n1\nSELECT 1\n\nERROR 22012\n\n"), ["a:23\n1\nSELECT 1\n", "ERROR 22012\n"]);
    }
}
