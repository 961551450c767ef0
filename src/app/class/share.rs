//! Browser sharing: viewers follow the running lab and vote, and pairs report to the teacher's list. None of their
//! input reaches the lab.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex};

use audience::Audience;
use broadcast::Broadcast;
use pair::PairReporter;
use replab_cluster::command::Command;
use replab_data::{escape_control_chars, lock_ignoring_poison};
use replab_lab::Lab;
use replab_lesson::script::{Revision, Script, ScriptFile};
use replab_pg::secret::Secret;
use replab_recording::keyframes::Mark;
use replab_scenario::course::Course;
use replab_ui::View;
use replab_ui::class::ClassStatus;
use replab_ui::next_lesson::NextLesson;
use server::ShareServer;

use crate::app::text_screens::TextScreens;
use crate::cli::GlobalOptions;
pub(crate) use pair::JoinedClass;

mod audience;
mod broadcast;
mod events;
mod identity;
mod pair;
pub(crate) mod seat;
mod server;

/// The sharing state. Clones refer to the same classroom, so the address and access code persist across labs.
#[derive(Clone, Debug, Default)]
pub struct Classroom(Arc<Mutex<ClassroomState>>);

#[derive(Debug, Default)]
struct ClassroomState {
    /// Whether the command-line flags were applied.
    started: bool,
    presenter: Option<(ShareServer, Broadcast)>,
    /// It outlasts `share off`, for the summary at the end.
    audience: Arc<Mutex<Audience>>,
    /// Whether the address was asked for, and the screen hasn't shown it yet.
    show_invite: bool,
    pair: Option<PairReporter>,
}

impl Classroom {
    /// Applies `--share` and `--join`, once. Returns a message for the user; the error says why an address doesn't
    /// work.
    pub(crate) async fn apply_share_and_join_options(&self, common: &GlobalOptions) -> Result<Option<String>, String> {
        if lock_ignoring_poison(&self.0).started {
            return Ok(None);
        }

        self.join_class(common).await?;
        let message = match &common.share {
            Some(address) => Some(self.set_sharing_address(address)?),
            None => None,
        };
        lock_ignoring_poison(&self.0).started = true;
        Ok(message)
    }

    /// Applies `--join`, unless the class has been joined already. The error says why it can't be reached.
    pub(crate) async fn join_class(&self, common: &GlobalOptions) -> Result<(), String> {
        let has_joined = lock_ignoring_poison(&self.0).pair.is_some();
        if let Some(address) = &common.join
            && !has_joined
        {
            let pair = PairReporter::join(address).await?;
            lock_ignoring_poison(&self.0).pair = Some(pair);
        }
        Ok(())
    }

    /// What the teacher last said about the class. None unless one has been joined.
    pub(crate) fn joined_class(&self, course: &Course) -> Option<JoinedClass> {
        Some(lock_ignoring_poison(&self.0).pair.as_ref()?.joined_class(course))
    }

    /// Starts sharing at `address`, stops for `off`, or only reports the address if it is empty. Returns a message for
    /// the user.
    pub(crate) fn set_sharing_address(&self, address: &str) -> Result<String, String> {
        let mut state = lock_ignoring_poison(&self.0);
        match (address, &state.presenter) {
            ("off", _) => {
                state.presenter = None;
                return Ok("the lab is no longer shared".to_owned());
            }
            ("", _) => {}
            (_, Some((server, _))) => return Err(format!("the lab is shared at {}: `share off` first", server.url())),
            (_, None) => {
                let server = ShareServer::start(address, Arc::clone(&state.audience))?;
                state.presenter = Some((server, Broadcast::new()));
            }
        }

        let Some((server, _)) = &state.presenter else {
            return Err(format!(
                "the lab is not shared. Give one of this machine's addresses: share {}",
                default_route_ip()
            ));
        };
        let message = server.describe();
        state.show_invite = true;
        Ok(message)
    }

    /// Sends pending updates to viewers and to the teacher's list. `secrets` must never be sent.
    pub(crate) fn publish_lab_updates(&self, lab: &Lab, screens: &TextScreens, marks: &[Mark], secrets: &[&Secret]) {
        self.sync_pair(lab);

        let state = &mut *lock_ignoring_poison(&self.0);
        if let Some((server, broadcast)) = &mut state.presenter {
            lock_ignoring_poison(&state.audience).sync_with_lab(lab);
            broadcast.send_event_if_due(lab, screens, marks, secrets, server);
        }
    }

    /// Keeps the votes with their questions. `script` is the lesson after the revision.
    pub(crate) fn follow_revision(&self, revision: &Revision, script: &ScriptFile) {
        let state = lock_ignoring_poison(&self.0);
        lock_ignoring_poison(&state.audience).follow_revision(revision, script);
    }

    /// Reports this pair's progress in the lesson to the teacher's list, if it has changed.
    pub(crate) fn sync_pair(&self, lab: &Lab) {
        if let Some(pair) = &mut lock_ignoring_poison(&self.0).pair {
            pair.sync_lesson_progress(lab);
        }
    }

    /// Syncs the viewers' view with this screen, and shows the class status on it. Returns whether to display the
    /// address now.
    pub(crate) fn sync_view(&self, view: &mut View) -> bool {
        view.audience = self.class_status().map(ClassStatus::anonymous);
        let mut state = lock_ignoring_poison(&self.0);
        view.pair = state.pair.as_ref().map(PairReporter::status_text);
        if let Some((_, broadcast)) = &mut state.presenter {
            broadcast.mirror_presenter_focus(view);
        }
        std::mem::take(&mut state.show_invite)
    }

    pub(crate) fn is_sharing(&self) -> bool {
        lock_ignoring_poison(&self.0).presenter.is_some()
    }

    /// The class status for the presenter; None while nothing is shared.
    pub(crate) fn class_status(&self) -> Option<ClassStatus> {
        lock_ignoring_poison(&self.0)
            .presenter
            .as_ref()
            .map(|(server, _)| server.class_status())
    }

    /// Sets the lessons of the class, by their file names without directory and extension. Pairs follow them.
    pub(crate) fn set_plan(&self, lessons: Vec<String>) {
        let state = lock_ignoring_poison(&self.0);
        lock_ignoring_poison(&state.audience).plan = lessons;
    }

    /// The lesson that the teacher's plan has next for this pair. None unless it has joined a class with a plan.
    pub(crate) fn planned_lesson_after(&self, script: &Script, course: &Course) -> Option<NextLesson> {
        lock_ignoring_poison(&self.0)
            .pair
            .as_ref()?
            .planned_lesson_after(script, course)
    }

    /// The votes and the list of pairs, safe to print. Empty if nobody took part.
    pub(crate) fn summary(&self) -> String {
        let state = lock_ignoring_poison(&self.0);
        let lines = lock_ignoring_poison(&state.audience).summary_lines();
        lines.iter().map(|line| escape_control_chars(line) + "\n").collect()
    }

    /// Records a learner's command as part of their solution.
    pub(crate) fn record_command(&self, command: &Command) {
        if let Some(pair) = &mut lock_ignoring_poison(&self.0).pair {
            pair.record_command(command);
        }
    }

    /// Toggles this pair's "stuck" flag in the teacher's list.
    pub(crate) fn toggle_stuck_flag(&self) {
        if let Some(pair) = &lock_ignoring_poison(&self.0).pair {
            pair.toggle_stuck_flag();
        }
    }
}

/// This machine's address on its default route, to suggest. Connecting a UDP socket only asks the routing table, and
/// sends nothing.
pub(crate) fn default_route_ip() -> IpAddr {
    let routed = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect((Ipv4Addr::new(203, 0, 113, 1), 9))?;
        socket.local_addr()
    };
    routed().map_or(Ipv4Addr::LOCALHOST.into(), |at| at.ip())
}
