//! Decides when a server's role as the primary begins and ends.

use vsr_core::{EpochNumber, OpNumber, Status, StatusName, ViewNumber};

/// Which context a callback gets. Its work, timers and continuation belong to that context, and end with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Server,
    /// The current role as the primary.
    Role,
}

impl Owner {
    pub(super) const BOTH: [Self; 2] = [Self::Server, Self::Role];
}

/// A role belongs to one view. A replica that leads a later view too may have missed another primary in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    None,
    /// The replica leads the view, but has yet to apply the log that it had when it began to.
    Preparing {
        view: ViewNumber,
        until: OpNumber,
    },
    Primary {
        view: ViewNumber,
    },
}

impl Role {
    /// Moves the role into the next epoch, if the replica leads its first view. No other primary can have come in between.
    pub(super) fn follow_into_epoch(&mut self, status: &Status) {
        if let Self::Primary { view } = self {
            let next = ViewNumber::first_of(EpochNumber(view.epoch().0 + 1));
            *view = led_view(status).filter(|led| *led == next).unwrap_or(*view);
        }
    }

    /// Ends the role if the replica no longer leads its view. Returns whether the server had it.
    pub(super) fn end_if_lost(&mut self, status: &Status) -> bool {
        let (Self::Preparing { view, .. } | Self::Primary { view }) = *self else { return false };
        led_view(status) != Some(view)
            && matches!(std::mem::replace(self, Self::None), Self::Primary { .. })
    }

    /// Returns whether a role begins now.
    pub(super) fn begin_if_ready(&mut self, status: &Status) -> bool {
        if let (Self::None, Some(view)) = (*self, led_view(status)) {
            *self = Self::Preparing { view, until: status.op };
        }

        match *self {
            Self::Preparing { view, until } if status.applied >= until => {
                *self = Self::Primary { view };
                true
            }
            _ => false,
        }
    }
}

fn led_view(status: &Status) -> Option<ViewNumber> {
    (status.is_primary && status.status == StatusName::Normal).then_some(status.view)
}
