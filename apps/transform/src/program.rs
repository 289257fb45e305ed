//! Compilation of jq programs.
//!
//! A program can access only its document, and gives the same result on every node. No function reads a clock, a time
//! zone, the environment, other inputs or a random source, no function performs output, and no modules can be loaded.
//! Uses of unavailable functions are detected at compile time.

use jaq_core::compile::Undefined;
use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::{Compiler, Filter, data};
use sdk::Refusal;

use crate::place::{Place, shown};
use crate::value::Value;
use crate::{definitions, functions};

/// The data on which programs run: values only, with no other inputs.
pub(crate) type Data = data::JustLut<Value>;

/// Names that jq provides but a transform does not, because they are nondeterministic or perform I/O. They get a
/// specific error message.
const BANNED: &[&str] = &[
    "$ENV",
    "debug",
    "env",
    "get_search_list",
    "gmtime",
    "halt",
    "halt_error",
    "input",
    "input_filename",
    "input_line_number",
    "inputs",
    "localtime",
    "mktime",
    "now",
    "rand",
    "random",
    "stderr",
    "strflocaltime",
    "strftime",
    "strptime",
];

/// Compiles a program.
///
/// # Errors
/// Refuses an invalid program, with the first error and its position.
pub(crate) fn compile(program: &str) -> Result<Filter<Data>, Refusal> {
    let arena = Arena::default();
    let file = File {
        code: program,
        path: (),
    };
    let loader = Loader::new(definitions::used_by(program));
    let modules = loader
        .load(&arena, file)
        .map_err(|errors| unreadable(errors, program))?;
    // Reject any import of a data file.
    load::import(&modules, |_| Err(String::new())).map_err(|errors| unreadable(errors, program))?;
    let compiler = Compiler::default().with_funs(functions::all());
    compiler.compile(modules).map_err(|errors| {
        let error = errors.into_iter().flat_map(|(_, errors)| errors).next();
        error.map_or_else(
            || refusal("it does not compile"),
            |(name, kind)| undefined(name, &kind, program),
        )
    })
}

/// Returns the refusal for the first load or syntax error.
fn unreadable(errors: load::Errors<&str, ()>, program: &str) -> Refusal {
    let Some((_, error)) = errors.into_iter().next() else {
        return refusal("it does not parse");
    };
    let wrong = match error {
        load::Error::Io(files) => files.first().map(|(path, _)| {
            let place = Place::of(path, program);
            format!(
                "{place}: it loads {}, and a transform loads nothing: put it into the program itself",
                shown(path)
            )
        }),
        load::Error::Lex(errors) => errors
            .first()
            .map(|(expected, found)| unexpected(expected.as_str(), found, program)),
        load::Error::Parse(errors) => errors
            .first()
            .map(|(expected, found)| unexpected(expected.as_str(), found, program)),
    };
    refusal(&wrong.unwrap_or_else(|| "it does not parse".to_owned()))
}

fn unexpected(expected: &str, found: &str, program: &str) -> String {
    let expected = match expected {
        // jaq uses this word when it expects the end of the input.
        "nothing" => "the end of the program or an operator",
        expected => expected,
    };
    format!(
        "{}: {expected} is expected before {}",
        Place::of(found, program),
        shown(found)
    )
}

/// Returns the refusal for an undefined name.
fn undefined(name: &str, kind: &Undefined, program: &str) -> Refusal {
    let place = Place::of(name, program);
    let what = match kind {
        Undefined::Filter(arity) => format!("{name}/{arity}"),
        _ => format!("{} {name}", kind.as_str()),
    };
    let why = if BANNED.contains(&name) {
        "a transform has not, since it must give the same on every node and reach nothing but its document"
    } else {
        "is not there: correct the name or the number of arguments, or define it in the program"
    };
    refusal(&format!("{place}: it uses {what}, which {why}"))
}

fn refusal(wrong: &str) -> Refusal {
    Refusal::coded("bad_program", format!("the program cannot be compiled: {wrong}"))
}
