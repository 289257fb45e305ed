//! The names of release 0.2.0.

#[doc(hidden)]
#[deprecated(note = "use the new name of this type")]
pub use crate::wire::v1::{
    ChunkParameters as PieceParameters, ClientStateParameters as CarriedParameters,
    ConversionControlled as ConversionSteered, MemberUpdated as MemberNoted, MembersDryRun as MembersOutlook,
    MigrationControlled as MigrationSteered, TokenCreated as TokenMade,
};
