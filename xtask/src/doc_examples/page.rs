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
    /// The contents of a file, in a block whose language is followed by the file's path.
    File { path: String, text: String },
    /// Edits of a file, in a `diff` block with the file's path. Lines with `@@` separate them.
    Diff { path: String, hunks: Vec<Hunk> },
}

/// The replacement of some lines.
#[derive(Debug, PartialEq, Eq)]
pub struct Hunk {
    pub old: String,
    pub new: String,
}

fn file_step(language: &str, path: &str, text: String) -> Step {
    let path = path.to_owned();
    if language != "diff" {
        return Step::File { path, text };
    }
    let hunk = |lines: &str| {
        let without = |marker: char| {
            let kept = lines.lines().filter(|line| !line.starts_with(marker));
            kept.map(|line| format!("{}\n", line.get(1..).unwrap_or_default()))
                .collect()
        };
        let (old, new) = (without('+'), without('-'));
        Hunk { old, new }
    };
    let hunks = text.split("@@\n").map(hunk).collect();
    Step::Diff { path, hunks }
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
        if let Some((language, path)) = language.split_once(' ') {
            let text = block.map(|(_, line)| format!("{line}\n")).collect();
            steps.push((start, file_step(language, path, text)));
            continue;
        }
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

    #[test]
    fn blocks_with_paths_become_files_and_edits() {
        let hunk = |old: &str, new: &str| Hunk {
            old: old.to_owned(),
            new: new.to_owned(),
        };
        let (path, text) = ("a.ts".to_owned(), "  b\n".to_owned());
        let hunks = vec![hunk("c\n\nd\n", "c\n\ne\n"), hunk("f\n", "")];
        assert_eq!(
            steps("```ts a.ts\n  b\n```\n```diff a.ts\n c\n\n-d\n+e\n@@\n-f\n```\n"),
            [
                (
                    1,
                    Step::File {
                        path: path.clone(),
                        text
                    }
                ),
                (4, Step::Diff { path, hunks })
            ]
        );
    }
}
