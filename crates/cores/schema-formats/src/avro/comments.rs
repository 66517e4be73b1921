//! Removes the comments that Java's parser allows in Avro schemas.

/// Replaces `// …` and `/* … */` with spaces, so that errors still have the right line and column.
pub fn without_comments(schema: &str) -> String {
    let mut json = String::with_capacity(schema.len());
    let (mut rest, mut is_quoted) = (schema, false);
    while let Some(letter) = rest.chars().next() {
        let comment = if is_quoted { None } else { comment_len(rest) };
        let is_escape = rest.starts_with(r"\\") || rest.starts_with("\\\"");
        let len = comment.unwrap_or(if is_escape { 2 } else { letter.len_utf8() });
        let (piece, after) = rest.split_at_checked(len).unwrap_or((rest, ""));
        match comment {
            Some(_) => json.extend(piece.bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' })),
            None => json.push_str(piece),
        }
        is_quoted ^= letter == '"';
        rest = after;
    }
    json
}

/// The length of the comment at the start of a text.
fn comment_len(text: &str) -> Option<usize> {
    if text.starts_with("//") {
        return Some(text.find(['\n', '\r']).unwrap_or(text.len()));
    }
    let inner = text.strip_prefix("/*")?;
    Some(inner.find("*/").map_or(text.len(), |len| len + "/**/".len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_become_spaces_and_strings_stay() {
        assert_eq!(
            without_comments("/*\"\n*/[1, // a\n2]//"),
            "   \n  [1,     \n2]  "
        );
        let strings = r#"["http://a", "\"/* ü */", "\\", "//"]"#;
        assert_eq!(without_comments(strings), strings);
    }
}
