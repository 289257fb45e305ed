//! Interactive confirmation of commands that remove something.

use std::io::{self, BufRead, IsTerminal};

use super::output;

/// Asks a yes-or-no question on the terminal. Returns `true` without asking if there is no terminal, so that scripts do
/// not block.
pub fn prompt(question: &str) -> io::Result<bool> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(true);
    }
    output::progress(format!("{question} [y/N]"));
    is_yes(&mut io::stdin().lock())
}

fn is_yes(responses: &mut impl BufRead) -> io::Result<bool> {
    let mut response = String::new();
    responses.read_line(&mut response)?;
    Ok(["y", "yes"].contains(&response.trim().to_ascii_lowercase().as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_confirms() {
        let confirms = |response: &str| is_yes(&mut response.as_bytes()).unwrap();
        assert!(confirms("y\n") && confirms(" YES \n"));
        assert!(!confirms("\n") && !confirms("n\n") && !confirms("") && !confirms("yesterday\n"));
    }
}
