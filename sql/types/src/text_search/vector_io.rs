//! The text and binary formats of `tsvector`.

use std::fmt::Write;

use super::LEXEME_BYTES_MAX;
use super::parser::Ctype;
use super::scanner::{Scanner, take_bytes, take_lexeme, write_lexeme};
use super::vector::{POSITION_MAX, POSITIONS_MAX, Position, Vector, WEIGHT_LABELS, from_lexemes, weight_of};
use crate::error::{SqlError, SqlState};

/// Fails with 54000 if a lexeme is too long.
pub(crate) fn check_length(lexeme: &str) -> Result<(), SqlError> {
    if lexeme.len() <= LEXEME_BYTES_MAX {
        return Ok(());
    }
    let message = format!("word is too long ({} bytes, max {LEXEME_BYTES_MAX} bytes)", lexeme.len());
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

/// Parses text such as `'fat':2,4A cat`.
pub(crate) fn parse(text: &str, ctype: Ctype) -> Result<Vec<u8>, SqlError> {
    super::check_memory(text)?;
    let (mut scanner, mut lexemes) = (Scanner::new(text, ctype, "tsvector"), Vec::new());
    while scanner.skip_space().is_some() {
        let lexeme = scanner.lexeme("")?;
        let positions = if scanner.eat(':') { parse_positions(&mut scanner)? } else { Vec::new() };
        check_length(&lexeme)?;
        lexemes.push((lexeme, positions));
    }
    from_lexemes(lexemes)
}

fn parse_positions(scanner: &mut Scanner<'_>) -> Result<Vec<Position>, SqlError> {
    let (mut positions, ctype) = (Vec::new(), scanner.ctype);
    loop {
        let mut position = match scanner.take_while(|c| c.is_ascii_digit()) {
            "" => return Err(scanner.syntax_error()),
            digits => Position::new(digits.parse().unwrap_or(usize::MAX), 0),
        };
        if position.at == 0 {
            return Err(scanner.error("wrong position info"));
        }
        for label in scanner.take_while(|c| c != ',' && !ctype.is_space(c)).chars().filter(|c| !c.is_ascii_digit()) {
            let weight = weight_of(if label == '*' { 'A' } else { label }).filter(|_| position.weight == 0);
            position.weight = weight.ok_or_else(|| scanner.syntax_error())?;
        }
        positions.push(position);
        if !scanner.eat(',') {
            return Ok(positions);
        }
    }
}

pub(crate) fn show(vector: Vector<'_>) -> String {
    let mut out = String::new();
    for entry in vector.entries() {
        if !out.is_empty() {
            out.push(' ');
        }
        write_lexeme(entry.text(), &mut out);
        for (index, position) in entry.positions().enumerate() {
            let _ = write!(out, "{}{}", if index == 0 { ':' } else { ',' }, position.at);
            out.extend((position.weight > 0).then_some(WEIGHT_LABELS[usize::from(position.weight)]));
        }
    }
    out
}

pub(crate) fn send(vector: Vector<'_>, out: &mut Vec<u8>) {
    out.extend((vector.len() as u32).to_be_bytes());
    for entry in vector.entries() {
        out.extend_from_slice(entry.bytes);
        out.push(0);
        out.extend((entry.positions().len() as u16).to_be_bytes());
        out.extend(entry.positions().flat_map(|own| ((u16::from(own.weight) << 14) | own.at).to_be_bytes()));
    }
}

/// Decodes the binary format. Returns `None` if it is invalid.
pub(crate) fn receive(mut bytes: &[u8]) -> Option<Result<Vec<u8>, SqlError>> {
    let (bytes, mut lexemes) = (&mut bytes, Vec::new());
    for _ in 0..u32::from_be_bytes(take_bytes(bytes)?) {
        let lexeme = take_lexeme(bytes).filter(|lexeme| (1..=LEXEME_BYTES_MAX).contains(&lexeme.len()))?;
        let mut positions = Vec::new();
        for _ in 0..u16::from_be_bytes(take_bytes(bytes)?) {
            let bits = u16::from_be_bytes(take_bytes(bytes)?);
            positions.push(Position { at: bits & POSITION_MAX, weight: (bits >> 14) as u8 });
        }
        let is_ascending = positions.iter().try_fold(0, |last, next| (next.at > last).then_some(next.at)).is_some();
        if positions.len() > POSITIONS_MAX || !is_ascending {
            return None;
        }
        lexemes.push((lexeme, positions));
    }
    bytes.is_empty().then(|| from_lexemes(lexemes))
}
