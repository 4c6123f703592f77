//! Parser for identifier lists in settings, such as `"$user", public`.

/// Parses a list. Removes the quotes of quoted names and folds the others to lower case. Returns `None` for invalid
/// syntax.
pub fn names(text: &str) -> Option<Vec<String>> {
    let mut rest = text.trim_start();
    let mut names = Vec::new();
    if rest.is_empty() {
        return Some(names);
    }
    loop {
        let (name, after) = match rest.strip_prefix('"') {
            Some(quoted) => quoted_name(quoted)?,
            None => {
                let end = rest.find(|c: char| c == ',' || c.is_ascii_whitespace()).unwrap_or(rest.len());
                (rest[..end].to_lowercase(), &rest[end..])
            }
        };
        if name.is_empty() && !rest.starts_with('"') {
            return None;
        }
        names.push(name);
        rest = after.trim_start();
        if rest.is_empty() {
            return Some(names);
        }
        rest = rest.strip_prefix(',')?.trim_start();
    }
}

/// Parses a quoted name after its opening quote. Returns it and the text after its closing quote.
fn quoted_name(text: &str) -> Option<(String, &str)> {
    let (mut name, mut rest) = (String::new(), text);
    loop {
        let end = rest.find('"')?;
        name.push_str(&rest[..end]);
        rest = &rest[end + 1..];
        match rest.strip_prefix('"') {
            Some(more) => rest = more,
            None => return Some((name, rest)),
        }
        name.push('"');
    }
}

#[cfg(test)]
mod tests {
    use super::names;

    #[test]
    fn quotes_keep_letters_and_commas() {
        assert_eq!(names(r#" "$user" ,Public,"a,""B""""#).unwrap(), ["$user", "public", "a,\"B\""]);
        assert_eq!(names(r#""""#).unwrap(), [""]);
        assert_eq!(names(" ").unwrap(), [""; 0]);
    }

    #[test]
    fn invalid_lists_are_rejected() {
        for text in ["a,", ",a", "a,,b", "a b", "\"a", "\"a\"b"] {
            assert_eq!(names(text), None, "{text}");
        }
    }
}
