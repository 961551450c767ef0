//! Browser sharing: viewers follow the running lab and vote, and pairs report to the teacher's list. None of their input reaches the lab.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex};

use crate::cli::Common;
use crate::model::commands::Command;
use crate::model::{Lab, locked};
use crate::pg::secret::Secret;
use crate::recording::keyframes::Mark;
use crate::ui::View;
use crate::ui::class::Room;
use broadcast::Broadcast;
use pair::Reporter;
use server::Server;

mod audience;
mod broadcast;
mod events;
mod pair;
mod server;

/// The sharing state. Clones refer to the same classroom, so the address and access code persist across labs.
#[derive(Clone, Debug, Default)]
pub struct Classroom(Arc<Mutex<Roles>>);

#[derive(Debug, Default)]
struct Roles {
    /// Whether the command-line flags were applied.
    begun: bool,
    presenter: Option<(Server, Broadcast)>,
    /// Whether the address was asked for, and the screen hasn't shown it yet.
    invites: bool,
    pair: Option<Reporter>,
}

impl Classroom {
    /// Applies `--share` and `--join`, once. Returns a message for the user; the error says why an address doesn't work.
    pub async fn begin(&self, common: &Common) -> Result<Option<String>, String> {
        if locked(&self.0).begun {
            return Ok(None);
        }
        if let Some(address) = &common.join {
            let pair = Reporter::join(address).await?;
            locked(&self.0).pair = Some(pair);
        }
        let sentence = common.share.as_ref().map(|address| self.share(address)).transpose()?;
        locked(&self.0).begun = true;
        Ok(sentence)
    }

    /// Starts sharing at `address`, stops for `off`, or only reports the address if it is empty. Returns a message for the user.
    pub fn share(&self, address: &str) -> Result<String, String> {
        let mut roles = locked(&self.0);
        match (address, &roles.presenter) {
            ("off", _) => {
                roles.presenter = None;
                return Ok("the lab is no longer shared".to_owned());
            }
            ("", _) => {}
            (_, Some((server, _))) => return Err(format!("the lab is shared at {}: `share off` first", server.url())),
            (_, None) => roles.presenter = Some((Server::start(address)?, Broadcast::new())),
        }
        let unshared = || format!("the lab is not shared. Name an address of this machine: share {}", own_address());
        let sentence = roles.presenter.as_ref().ok_or_else(unshared)?.0.in_words();
        roles.invites = true;
        Ok(sentence)
    }

    /// Sends pending updates to viewers and to the teacher's list. `secrets` must never be sent.
    pub fn follow(&self, lab: &Lab, marks: &[Mark], secrets: &[&Secret]) {
        let mut roles = locked(&self.0);
        if let Some((server, broadcast)) = &mut roles.presenter {
            locked(&server.site.audience).follow(lab);
            broadcast.send(lab, marks, secrets, &server.site.events);
        }
        if let Some(pair) = &mut roles.pair {
            pair.follow(lab);
        }
    }

    /// Syncs the viewers' view with this screen, and shows the class status on it. Returns whether to display the address now.
    pub fn on_screen(&self, view: &mut View) -> bool {
        view.room = self.room();
        let mut roles = locked(&self.0);
        view.pair = roles.pair.as_ref().map(Reporter::status);
        if let Some((_, broadcast)) = &mut roles.presenter {
            broadcast.look_as(view);
        }
        std::mem::take(&mut roles.invites)
    }

    /// The class status for the presenter; None while nothing is shared.
    pub fn room(&self) -> Option<Room> {
        locked(&self.0).presenter.as_ref().map(|(server, _)| server.room())
    }

    /// Records a learner's command as part of their solution.
    pub fn note_command(&self, command: &Command) {
        if let Some(pair) = &mut locked(&self.0).pair {
            pair.note_command(command);
        }
    }

    /// Toggles this pair's "stuck" flag in the teacher's list.
    pub fn toggle_stuck(&self) {
        if let Some(pair) = &locked(&self.0).pair {
            pair.toggle_stuck();
        }
    }
}

/// This machine's address on its default route, to suggest. Connecting a UDP socket only asks the routing table, and sends nothing.
pub fn own_address() -> IpAddr {
    let routed = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect((Ipv4Addr::new(203, 0, 113, 1), 9))?;
        socket.local_addr()
    };
    routed().map_or(Ipv4Addr::LOCALHOST.into(), |at| at.ip())
}
