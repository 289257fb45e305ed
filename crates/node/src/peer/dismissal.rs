//! The handshake's rejection of a node that is no longer a member.

use std::io;

use machine::log::codec::{Codec, Reader};
use machine::standby::{Era, Supersession};

use super::frames::{Frame, Kind, invalid};

/// The error for a handshake that the peer rejected because this node was removed from the cluster.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{reason}")]
pub struct Dismissed {
    pub reason: String,
    /// The era of the peer. It is the frame's id, which released nodes ignore.
    pub era: Era,
    /// The notice, if a promotion removed this node.
    pub supersession: Option<Supersession>,
}

impl Dismissed {
    pub fn superseded(notice: Supersession) -> Dismissed {
        Dismissed {
            reason: notice.reason(),
            era: notice.era,
            supersession: Some(notice),
        }
    }

    /// Returns the dismissal that `error` wraps, if any.
    pub fn of(error: &io::Error) -> Option<Dismissed> {
        error.get_ref()?.downcast_ref::<Dismissed>().cloned()
    }

    /// Returns whether a node in the era `own` must obey. The voters that it has replaced cannot dismiss it.
    pub fn binds(&self, own: Era) -> bool {
        if self.supersession.is_some() {
            self.era > own
        } else {
            self.era >= own
        }
    }

    pub fn to_frame(&self) -> Frame {
        match &self.supersession {
            Some(notice) => Frame::new(Kind::Superseded, 0, notice.to_bytes()),
            None => Frame::new(Kind::Dismissal, self.era.number, self.reason.clone()),
        }
    }

    /// Converts a frame of the kind `Dismissal` or `Superseded` to an error.
    pub(super) fn error_of(frame: &Frame) -> io::Error {
        let dismissed = if frame.kind == Kind::Superseded {
            match Supersession::decode(&mut Reader::new(&frame.body)) {
                Ok(notice) => Dismissed::superseded(notice),
                Err(error) => return invalid(error.to_string()),
            }
        } else {
            Dismissed {
                reason: String::from_utf8_lossy(&frame.body).into_owned(),
                era: Era { number: frame.id },
                supersession: None,
            }
        };
        io::Error::new(io::ErrorKind::PermissionDenied, dismissed)
    }
}
