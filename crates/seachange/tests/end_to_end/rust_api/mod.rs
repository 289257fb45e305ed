//! One program per release, written against that release's Rust API. The programs are frozen: if one stops compiling or
//! working, fix the API and not the program. See `docs/reference/compatibility.md`.
#![allow(deprecated, clippy::all)]

mod release_0_1_0;
mod release_0_2_0;
mod release_0_2_0_modules;
mod release_0_3_0;
mod release_0_4_0;

#[test]
fn program_for_0_1_0_still_works() {
    release_0_1_0::main().unwrap();
}

#[test]
fn program_for_0_2_0_still_works() {
    release_0_2_0::main().unwrap();
}

#[test]
fn modules_of_0_2_0_still_work() {
    release_0_2_0_modules::main().unwrap();
}

#[test]
fn program_for_0_3_0_still_works() {
    release_0_3_0::main().unwrap();
}

#[test]
fn program_for_0_4_0_still_works() {
    release_0_4_0::main().unwrap();
}
