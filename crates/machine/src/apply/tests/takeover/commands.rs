//! The commands that only the source of a takeover has accepted.

use super::*;
use crate::apply::tests::kafka_commands::{MIXED, MIXED_REPLIES, produce, reverted};
use crate::kafka::Code;

fn successor_of(blue: &mut Run, level: Level) -> Run {
    let mut green = Run::of(GREEN, level);
    green.switched(1, 1, &[]);
    assert_eq!(produce(&mut green, &MIXED), Err(Code::INVALID_RECORD));
    let change = green.takes_over(BLUE);
    let fence = blue.fence(change);
    green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    green.carry_from(blue, change).unwrap();
    green.opens(change, fence);
    green
}

#[test]
fn command_of_the_source_fails_alone() {
    let mut green = successor_of(&mut reverted(LEVEL_MAX), LEVEL_MAX);
    assert_eq!(produce(&mut green, &MIXED).unwrap(), MIXED_REPLIES);
    assert_eq!(produce(&mut green, &["put@3=a 5"]), Err(Code::INVALID_RECORD));
}

#[test]
fn level_4_stores_no_former_commands() {
    let green = successor_of(&mut reverted(LEVEL_MAX), Level(4));
    assert!(green.machine.catalog().former_commands.is_empty());
}
