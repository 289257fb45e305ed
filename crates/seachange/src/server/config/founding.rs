//! Settings that decide how an empty node founds or joins a cluster.

use super::setting::{self, settings, value};
use super::{Error, file, kind};

settings! {
    /// The settings of [`Founding`] as flags.
    flags FoundingFlags;
    /// How an empty node founds or joins a cluster.
    config Founding;
    settings {
        /// Found a cluster if every address in --join belongs to an empty node
        bootstrap: Switch.default_value("false") => bootstrap: bool = value;
    }
}
