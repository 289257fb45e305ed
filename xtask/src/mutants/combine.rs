//! Merges mutants into one source tree, in which an environment variable selects one at run time (mutant schemata).
//!
//! Compiling a mutant takes much longer than finding it. Functions are recognized by the layout that rustfmt gives them.

/// The variable that names the active mutant.
pub(super) const VARIABLE: &str = "SEACHANGE_MUTANT";

/// A source file whose functions can have alternative bodies.
#[derive(Default)]
pub(super) struct Source {
    /// The text before each body, and after the last one.
    outline: Vec<String>,
    bodies: Vec<String>,
    /// The match arms of each body's mutants.
    arms: Vec<String>,
}

impl Source {
    pub fn parse(text: &str) -> Source {
        let (mut source, mut part) = (Source::default(), String::new());
        let (mut signature, mut end) = (None::<String>, None::<String>);
        for line in text.split_inclusive('\n') {
            if end.take_if(|end| end == line).is_some() {
                source.bodies.push(std::mem::take(&mut part));
                source.arms.push(String::new());
            }
            part.push_str(line);
            let closing = || format!("{}}}\n", &line[..line.len() - line.trim_start().len()]);
            let mut words = line.split_whitespace();
            // The second word of `pub(in path)` ends with a parenthesis.
            let is_qualifier = |word: &&str| word.starts_with("pub") || word.ends_with(')') || *word == "async";
            if end.is_none() && words.find(|it| !is_qualifier(it)) == Some("fn") {
                signature = Some(closing());
            }
            // The arms of a match cannot return different opaque types.
            if line.contains("-> impl ") || line.ends_with(";\n") || line.ends_with("}\n") {
                signature = None;
            } else if signature == Some(closing()) && line.ends_with("{\n") {
                end = signature.take();
                source.outline.push(std::mem::take(&mut part));
            }
        }
        source.outline.push(part);
        source
    }

    /// Returns whether `mutated` differs only within function bodies.
    pub fn admits(&self, mutated: &Source) -> bool {
        self.outline == mutated.outline
    }

    pub fn add(&mut self, name: &str, mutated: &Source) {
        for ((arms, original), body) in self.arms.iter_mut().zip(&self.bodies).zip(&mutated.bodies) {
            if original != body {
                arms.push_str(&format!("Ok({name:?}) => {{\n{body}}}\n"));
            }
        }
    }

    pub fn to_text(&self) -> String {
        let mut bodies = self.bodies.iter().zip(&self.arms).map(|(body, arms)| {
            if arms.is_empty() {
                return body.clone();
            }
            format!(
                "static MUTANT: std::sync::OnceLock<std::result::Result<String, std::env::VarError>> = std::sync::OnceLock::new();\n\
                 match MUTANT.get_or_init(|| std::env::var({VARIABLE:?})).as_deref() {{\n{arms}_ => {{\n{body}}}\n}}\n"
            )
        });
        self.outline
            .iter()
            .map(|part| part.clone() + &bodies.next().unwrap_or_default())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str =
        "const A: u8 = 1;\nfn b() -> impl T {\n    2\n}\nimpl C {\n    pub(in e) fn d(\n    ) {\n        3\n    }\n}\n";

    #[test]
    fn only_plain_bodies_are_combined() {
        let mut source = Source::parse(TEXT);
        assert_eq!(source.to_text(), TEXT);
        let mutants = ["1", "2", "3"].map(|it| Source::parse(&TEXT.replace(it, "9")));
        assert_eq!(mutants.each_ref().map(|it| source.admits(it)), [false, false, true]);
        source.add("nine", &mutants[2]);
        assert!(
            source
                .to_text()
                .contains("Ok(\"nine\") => {\n        9\n}\n_ => {\n        3\n}")
        );
    }
}
