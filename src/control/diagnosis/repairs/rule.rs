//! Which of two histories to keep. The lab can't know what was intended, so it does what a DBA does: it keeps the primary
//! that the clients are using.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The lab's primary.
    Primary,
    Challenger,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct SideFacts {
    /// False if its data directory has been emptied or replaced.
    pub has_data: bool,
    /// Whether it is running as a primary.
    pub is_working: bool,
    /// Whether it is working, and the clients write to it.
    pub has_clients: bool,
    /// The changed rows that only it has, as far as they have been counted.
    pub own_rows: u64,
    pub may_have_more: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Facts {
    pub primary: SideFacts,
    pub challenger: SideFacts,
    /// Whether the primary was promoted without a failover, while the challenger was working.
    pub is_accidental: bool,
    /// False if the challenger can't take over.
    pub can_go_back: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The other side has lost its data, or can't take over.
    OnlyChoice,
    /// Going back loses nothing, and only undoes an accidental promotion.
    LosesNothing,
    HasClients,
    /// No working server has the clients, and this one has at least as much.
    Larger,
}

/// The side to keep first.
pub fn choose(facts: &Facts) -> (Side, Reason) {
    let Facts {
        primary, challenger, ..
    } = *facts;
    let has_nothing = |side: SideFacts| side.own_rows == 0 && !side.may_have_more;
    let size = |side: SideFacts| (side.own_rows, side.may_have_more, side.is_working);

    if !primary.has_data {
        (Side::Challenger, Reason::OnlyChoice)
    } else if !facts.can_go_back {
        (Side::Primary, Reason::OnlyChoice)
    } else if challenger.has_clients {
        (Side::Challenger, Reason::HasClients)
    } else if primary.has_clients && facts.is_accidental && has_nothing(primary) {
        (Side::Challenger, Reason::LosesNothing)
    } else if primary.has_clients {
        (Side::Primary, Reason::HasClients)
    } else if size(challenger) > size(primary) {
        (Side::Challenger, Reason::Larger)
    } else {
        (Side::Primary, Reason::Larger)
    }
}
