//! Asks a person for confirmation before a command changes the cluster.

use std::io::{self, BufRead, Write};

use super::Output;
use crate::exit::Error;

impl Output {
    /// Shows `plan` and asks for confirmation before something is deleted. Without a terminal, `--yes` is required.
    pub(crate) fn confirm(&mut self, plan: &str, yes: bool) -> Result<(), Error> {
        self.show_plan(plan);
        self.ask(
            "This cannot be undone. Continue?",
            yes,
            "this cannot be undone; add --yes to confirm",
        )
    }

    /// The same for a change that can be undone.
    pub(crate) fn confirm_reversible(&mut self, plan: &str, yes: bool) -> Result<(), Error> {
        self.show_plan(plan);
        self.ask("Continue?", yes, "add --yes to confirm")
    }

    /// Shows `plan` and asks for confirmation. Without a terminal it does not ask, because released versions made these
    /// changes without `--yes`.
    pub(crate) fn confirm_at_terminal(&mut self, plan: &str, yes: bool) -> Result<(), Error> {
        if yes || !self.is_attended() {
            return Ok(());
        }
        self.show_plan(plan);
        self.ask("Continue?", false, "")
    }

    fn show_plan(&mut self, plan: &str) {
        let text = self.paragraphs(plan, "  ");
        self.note_unescaped(&text);
    }

    /// Whether a person can answer a question.
    pub(crate) fn is_attended(&self) -> bool {
        self.in_is_terminal && self.err_terminal.is_some()
    }

    /// Succeeds if `yes` is set or a person at a terminal agrees. Without a terminal, it fails with the message
    /// `unasked`.
    pub(crate) fn ask(&mut self, question: &str, yes: bool, unasked: &str) -> Result<(), Error> {
        if yes {
            return Ok(());
        }
        if !self.is_attended() {
            return Err(Error::Usage(unasked.to_owned()));
        }
        match self.agrees(question)? {
            true => Ok(()),
            false => Err(Error::Failed {
                message: "not confirmed, nothing was done".to_owned(),
                hint: None,
            }),
        }
    }

    /// Asks a question, and returns whether the answer is yes.
    pub(crate) fn agrees(&mut self, question: &str) -> Result<bool, Error> {
        let _ = self.out.flush();
        let cluster = self.profile.as_ref().map(|name| format!("[{name}] "));
        let _ = write!(self.err, "{}{question} [y/N] ", cluster.unwrap_or_default());
        let _ = self.err.flush();
        let mut answer = String::new();
        let read = match &mut self.input {
            Some(input) => input.read_line(&mut answer),
            None => io::stdin().lock().read_line(&mut answer),
        };
        read.map_err(|source| Error::Input {
            what: "cannot read the answer".to_owned(),
            source,
        })?;
        Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
    }
}
