//! Extracts the steps that a reader follows from the code blocks of a Markdown page.

/// One thing that the reader types.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// A line of an `sh` block, or a `$` line of a `console` block. Only the latter has `expected` output.
    Command {
        text: String,
        expected: Option<Vec<String>>,
    },
    /// A block in another language.
    Source { language: String, text: String },
}

/// Returns the steps of a page, each with its line number.
pub fn steps(page: &str) -> Vec<(usize, Step)> {
    let mut steps = Vec::new();
    let mut lines = (1..).zip(page.lines());
    while let Some((start, line)) = lines.next() {
        let Some(language) = line.trim_start().strip_prefix("```") else {
            continue;
        };
        let block = lines.by_ref().take_while(|(_, line)| line.trim() != "```");
        let command = |text: &str, expected| Step::Command {
            text: text.to_owned(),
            expected,
        };
        match language {
            "sh" => steps.extend(block.map(|(number, line)| (number, command(line.trim(), None)))),
            "console" => {
                for (number, line) in block {
                    if let Some(text) = line.strip_prefix("$ ") {
                        steps.push((number, command(text, Some(Vec::new()))));
                    } else if let Some((_, Step::Command { expected, .. })) = steps.last_mut() {
                        expected.get_or_insert_default().push(line.to_owned());
                    }
                }
            }
            _ => {
                let text = block.map(|(_, line)| format!("{}\n", line.trim())).collect();
                let language = language.to_owned();
                steps.push((start, Step::Source { language, text }));
            }
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_become_steps() {
        let command = |text: &str, expected| Step::Command {
            text: text.to_owned(),
            expected,
        };
        let source = Step::Source {
            language: "toml".to_owned(),
            text: "k = 1\n".to_owned(),
        };
        assert_eq!(
            steps("Text\n```sh\n  a\n```\n```console\n$ b\nout\n$ c\n```\n  ```toml\n  k = 1\n  ```\n"),
            [
                (3, command("a", None)),
                (6, command("b", Some(vec!["out".to_owned()]))),
                (8, command("c", Some(Vec::new()))),
                (10, source),
            ]
        );
    }
}
