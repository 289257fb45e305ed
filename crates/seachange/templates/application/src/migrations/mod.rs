//! The code of the migrations. `seachange app migration` maintains this file.

pub const HISTORY: sdk::History = sdk::History::new(&[]);
