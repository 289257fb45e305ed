//! The Seachange binary. See `seachange --help`.

mod allocator;

use std::num::NonZero;
use std::process::ExitCode;

use seachange::cli::exit::{Exit, exit_of};
use seachange::cli::{log, output, style};
use seachange::commands::{self, OutputOptions};

fn main() -> ExitCode {
    allocator::tune();
    let words: Vec<_> = std::env::args_os().collect();
    let options = OutputOptions::from_args(&words);
    style::choose(options.color);
    let arguments = match commands::parse(&words, options) {
        Ok(arguments) => arguments,
        Err(exit) => return exit.into(),
    };
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => {
            output::error(&anyhow::Error::new(error).context("cannot start"), options.json);
            return Exit::Failed.into();
        }
    };
    let result = arguments.run_on(&runtime);
    // Workers may be blocked in a read that never returns, for example on standard input, so the shutdown does not wait
    // for them.
    runtime.shutdown_background();
    let exit = match result {
        Ok(()) => Exit::Done,
        Err(error) => {
            let exit = exit_of(&error);
            if exit != Exit::Done {
                output::error(&error, options.json);
            }
            exit
        }
    };
    log::flush();
    exit.into()
}

/// Builds the runtime, with half as many workers as there are processors. The applier, the log and the readers have
/// their own threads, and waking additional idle workers would take more CPU time from those threads than it saves.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads((processors / 2).max(1))
        .enable_all()
        .build()
}
