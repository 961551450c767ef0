//! The lab's side of the control socket.

use std::path::Path;

use color_eyre::eyre::Result;
use replab_cluster::LabStage;
use replab_cluster::command::{CommandOrigin, WhyCommand};
use replab_data::text::count_with_noun;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_scenario::SHIPPED;
use replab_ui::class::notes::Notes;
use replab_ui::input::keys::KeyInput;

use super::LabSession;
use super::endpoints::EnvRequest;
use crate::app::eject;
use crate::app::print;
use crate::app::socket::{CommandSocket, PendingRequest, Reply, SocketAction, consent, open_requested_shell};

impl LabSession {
    /// Opens the lab's control socket in this directory.
    pub fn open_control_socket(&mut self, dir: &Path) -> Result<()> {
        let description = match self.lab.lesson() {
            Some(script) if SHIPPED.iter().any(|(name, _)| *name == script.name) => {
                format!("lesson {}", &script.name[..2])
            }
            Some(script) => format!("lesson \"{}\"", script.title),
            None => {
                let nodes: usize = self.lab.iter().map(|group| group.nodes.len()).sum();
                format!("a sandbox of {}", count_with_noun(nodes as u64, "node"))
            }
        };

        self.socket = Some(CommandSocket::open(dir, &self.context.id, self.now(), description)?);
        Ok(())
    }

    pub(super) fn serve_socket_request(&mut self, request: PendingRequest) {
        if request.action.runs_shell() && self.needs_shell_consent() {
            return request.answer(Reply::failed(consent::refusal()));
        }

        let Some(socket) = &mut self.socket else { return };
        match request.action.clone() {
            SocketAction::AllowShell => {
                self.has_shell_consent = true;
                request.answer(Reply::empty_success());
            }
            SocketAction::Command(command) => {
                let number = socket.register_pending_command(command.clone(), request, &self.lab.shared);
                _ = self.submit(command, CommandOrigin::External(number));
            }
            SocketAction::Env | SocketAction::Shell(..) if self.lab.shared.stage == LabStage::Starting => {
                self.pending_env_requests.push(request);
            }
            SocketAction::Env => match socket.write_passfile(&self.context.application_passfile_text()) {
                Ok(path) => {
                    // Like a shell, a program with the servers' addresses may change the cluster unseen.
                    let lesson = self.lab.lesson();
                    if lesson.is_some_and(|script| script.allows_detour() && !script.playback.learner_acted) {
                        self.handle_message(Msg::ShellOpened);
                    }
                    let entries = self.lab.shared.journal.entries_since(0);
                    let journal = entries
                        .map(|entry| print::journal_line(entry).trim_end().to_owned())
                        .collect();
                    let passfile = path.to_string_lossy().into_owned();
                    self.update_endpoint_routing(Some(EnvRequest {
                        request,
                        passfile,
                        journal,
                    }));
                }
                Err(why) => request.answer(Reply::failed(format!("can't write the password file: {why}"))),
            },
            SocketAction::Shell(shell, opened) => {
                if open_requested_shell(&self.lab, &self.context, shell, opened, request) {
                    self.handle_message(Msg::ShellOpened);
                }
            }
            SocketAction::Status => {
                // During a task it counts as a hint. Otherwise it leaves no trace, so that a script may poll.
                if self.lab.shared.disclosure().hides_causes {
                    _ = self.submit(WhyCommand::Cluster.into(), CommandOrigin::User);
                }
                request.answer(Reply {
                    status: Some(self.lab.status()),
                    ..Reply::empty_success()
                });
            }
            SocketAction::Eject(dir) => request.answer(eject::eject_lab(&self.lab, &dir).into()),
            SocketAction::Share(address) => request.answer(self.classroom.set_sharing_address(&address).into()),
            SocketAction::Press(key) => match &mut self.projector {
                Some(projector) => {
                    projector.pressed = Some(key);
                    request.answer(Reply::empty_success());
                }
                None => request.answer(Reply::failed("this lab has no screen")),
            },
            SocketAction::Play(control) => request.answer(self.control_lesson(control)),
            SocketAction::Answer(index) => {
                let script = self.lab.script();
                let position = script.map_or(index, |script| script.shown_position_of_choice(index));
                request.answer(self.control_lesson(Playback::Answer(position)));
            }
        }
    }

    fn control_lesson(&mut self, control: Playback) -> Reply {
        let before = self.lab.script().cloned();
        self.handle_message(Msg::Play(control));
        if self.lab.script() == before.as_ref() {
            Reply::failed("no lesson accepts that now")
        } else {
            Reply::empty_success()
        }
    }

    /// Sends the presenter's notes to the programs that follow them.
    pub(super) fn send_presenter_notes(&self) {
        let Some(socket) = &self.socket else { return };
        let mut notes = Notes::for_running_lesson(&self.lab);
        if let Some(notes) = &mut notes
            && let Some(projector) = &self.projector
        {
            notes.class.clone_from(&projector.class);
            notes.overlay = projector.overlay.map(str::to_owned);
        }

        if let Some(class) = self.classroom.class_status()
            && let Some(notes) = &mut notes
        {
            let script = self.lab.script();
            let vote = script.and_then(|script| class.describe_votes(script));
            notes.audience = std::iter::once(class.attendance_summary())
                .chain(vote)
                .chain(class.teacher_overview_lines())
                .collect();
        }

        socket.send_presenter_notes(notes);
    }

    /// Records which overlay covers the cluster. Returns the key that another program pressed, once.
    pub(crate) fn sync_overlay_take_remote_key(&mut self, overlay: Option<&'static str>) -> Option<KeyInput> {
        let projector = self.projector.as_mut()?;
        let pressed = projector.pressed.take();
        if projector.overlay != overlay {
            projector.overlay = overlay;
            self.send_presenter_notes();
        }
        pressed
    }
}
