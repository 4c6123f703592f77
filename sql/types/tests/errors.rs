//! The fields of errors.

use cairn_sql_types::error::SqlError;

#[test]
fn the_context_of_a_deep_recursion_is_not_copied_for_each_line() {
    let lines = Vec::from_iter((0..10_000).map(|depth| format!("function f({depth})")));
    let address = |error: &SqlError| error.fields().context.as_ref().map(|text| text.as_ptr());
    let (mut error, mut moves) = (SqlError::internal("failed"), 0);
    for line in &lines {
        let before = address(&error);
        error = error.within(|| line.clone());
        moves += usize::from(address(&error) != before);
    }
    assert_eq!(error.fields().context, Some(lines.join("\n")));
    assert!(moves < 100, "the text moved {moves} times");
}
