//! What the visitor has selected in the picture, and the popover beside it.

use coracle_lab::protocol::{Flight, NodeNumber};

use crate::classroom::tour::{Tour, needs_repair};
use crate::state::classroom::View;
use crate::state::workspace::Details;
use crate::state::{State, presets};

#[derive(Clone, Debug, PartialEq)]
pub enum Selection {
    Node(NodeNumber),
    /// A client in the picture, except the terminal.
    Client(NodeNumber),
    /// The smaller number is first.
    Link(NodeNumber, NodeNumber),
    /// A command in the terminal, by its number.
    Command(u64),
    /// The whole message, because it may arrive while the visitor reads it.
    Message(Flight),
}

/// How much the popover beside the selected element shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Popover {
    #[default]
    Closed,
    Actions,
    /// Also the state and the rare actions of a node.
    Details,
}

impl State {
    pub(crate) fn select(&mut self, selection: Option<Selection>) {
        self.is_greeted |= matches!(selection, Some(Selection::Node(_)));
        // Links and messages have their actions on the ring, and so do the moves of a challenge.
        let is_for_side_panel = self.is_laboratory()
            && match selection {
                Some(Selection::Node(_) | Selection::Client(_)) => !self.classroom.takes_moves(),
                Some(Selection::Command(_)) | None => true,
                Some(Selection::Link(..) | Selection::Message(_)) => false,
            };
        if is_for_side_panel {
            self.workspace.details = selection.clone().map(Details::Of);
        }
        let has_popover = selection.is_some() && !is_for_side_panel;
        self.popover = if has_popover { Popover::Actions } else { Popover::Closed };
        (self.selection, self.is_keyed) = (selection, false);
    }

    /// The leader, if the page asks the visitor to click it.
    pub(crate) fn invited(&self) -> Option<NodeNumber> {
        match (&self.classroom.view, &self.classroom.tour) {
            _ if self.is_read_only() => None,
            (View::Tour, Tour::Written { leader, .. }) if !needs_repair(self) => Some(*leader),
            (View::Closed, _) if !self.is_greeted && self.guide.is_none() && self.actions == 0 => {
                presets::leader(&self.lab)
            }
            _ => None,
        }
    }
}
