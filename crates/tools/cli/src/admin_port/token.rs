//! The token for requests to the admin HTTP servers of nodes.

use std::path::Path;

use crate::exit::Error;
use crate::text_file;

/// The variable that configures a node's token, so it is already set in its container.
const VARIABLE: &str = "STROM_ADMIN_TOKEN";

/// Reads the `file`, or the variable `STROM_ADMIN_TOKEN`. An error contains the reason and what to do.
pub fn admin_token(file: Option<&Path>) -> Result<Option<String>, String> {
    read(file).map_err(|error| match error.hint() {
        Some(hint) => format!("{error}; {hint}"),
        None => error.to_string(),
    })
}

pub(crate) fn read(file: Option<&Path>) -> Result<Option<String>, Error> {
    let advice =
        "set --admin-token-file to a readable file that contains only the strom.admin.token of the nodes";
    let Some(file) = file else {
        let token = std::env::var(VARIABLE).unwrap_or_default();
        let token = checked(&token).map_err(|problem| Error::Usage(format!("{VARIABLE} {problem}")))?;
        return Ok(Some(token).filter(|token| !token.is_empty()));
    };
    let text = text_file::read(file, "the admin token");
    let text = text.map_err(|error| Error::failed(error.to_string(), advice))?;
    let token = checked(&text).and_then(|token| match token.is_empty() {
        true => Err("is empty"),
        false => Ok(token),
    });
    let problem = |problem| {
        Error::failed(
            format!("the admin token file {} {problem}", file.display()),
            advice,
        )
    };
    token.map(Some).map_err(problem)
}

/// A line break would add another header to the request.
fn checked(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        token if token.contains(char::is_control) => Err("has more than one line"),
        token => Ok(token.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn errors_name_the_file_the_reason_and_what_to_do() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("token");
        let problem = || admin_token(Some(&file)).unwrap_err();
        let has = |problem: &str, reason: &str| {
            let parts = [&*file.to_string_lossy(), reason, "; set --admin-token-file to "];
            assert!(parts.iter().all(|part| problem.contains(part)), "{problem}");
        };
        has(&problem(), "No such file or directory");
        for (text, reason) in [
            ("", "is empty"),
            (" \n", "is empty"),
            ("a\nb\n", "more than one line"),
        ] {
            fs::write(&file, text).unwrap();
            has(&problem(), reason);
        }
        fs::write(&file, " secret\n").unwrap();
        assert_eq!(admin_token(Some(&file)), Ok(Some("secret".to_owned())));
        fs::remove_file(&file).unwrap();
        fs::create_dir(&file).unwrap();
        has(&problem(), "Is a directory");
    }
}
