//! Draws a lab without a terminal, and reads commands from a screen as a person would.

#![allow(dead_code, reason = "each test program uses another part")]

use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Buffer;
use replab_data::NodeName;
use replab_lab::Lab;
use replab_lesson::script::{ScriptFile, StepKind, StepProgress, StepResult};
use replab_ui::panels::terminal::{Placement, Program, RunState, TerminalRequest};
use replab_ui::view::{Panel, View};
use replab_ui::{ColourMode, Shade};

pub fn view() -> View {
    View::new(ColourMode::Full, Shade::Dark)
}

pub fn at_panel(panel: Panel) -> View {
    let mut view = view();
    view.focus_on(panel);
    view
}

/// Gives the keys to a terminal in which the program runs, fits it to the view's size, and lets it print this.
pub fn enter_terminal(view: &mut View, lab: &Lab, program: Program, node: &NodeName, output: &str) {
    let request = TerminalRequest {
        program,
        node: node.clone(),
        placement: Placement::Instead,
    };
    view.open_terminal(request, lab.group_at(view.group));
    print_in_terminal(view, lab, output);
}

/// Lets the program of the terminal that has the keys print this.
pub fn print_in_terminal(view: &mut View, lab: &Lab, output: &str) {
    for (id, size) in view.terminal_sizes(lab) {
        view.terminals.get_mut(id).unwrap().emulator.resize(size);
    }
    let id = view.focused_terminal().unwrap().id;
    let terminal = view.terminals.get_mut(id).unwrap();
    terminal.state = RunState::Running;
    terminal.emulator.process_output(output.as_bytes());
}

pub fn buffer(lab: &Lab, view: &View, (width, height): (u16, u16)) -> Buffer {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| replab_ui::render(frame, lab, view)).unwrap();
    terminal.backend().buffer().clone()
}

pub fn text(buffer: &Buffer) -> String {
    let rows = buffer.content.chunks(usize::from(buffer.area.width.max(1)));
    let lines: Vec<String> = rows
        .map(|row| {
            row.iter()
                .map(ratatui::buffer::Cell::symbol)
                .collect::<String>()
                .trim_end()
                .to_owned()
        })
        .collect();
    lines.join("\n")
}

pub fn picture(lab: &Lab, view: &View, size: (u16, u16)) -> String {
    text(&buffer(lab, view, size))
}

/// The frozen picture with this lesson, at one of its texts.
pub fn reads(script: &ScriptFile, at: usize) -> Lab {
    let mut model = super::models::frozen();
    // A task is read until its goal is reached.
    let goal = |from: usize| {
        from + script.steps[from..]
            .iter()
            .position(|step| step.kind_name() == "goal")
            .unwrap()
    };

    let at = if script.steps[at].kind_name() == "task" {
        goal(at)
    } else {
        at
    };
    let asks = matches!(script.steps[at].kind, StepKind::Ask(_));
    let progress = if asks {
        StepProgress::Asking(model.shared.now)
    } else {
        StepProgress::Reading(model.shared.now)
    };
    let text = "commits that wait: 4, after 1255 ms".to_owned();
    let result = StepResult {
        ok: true,
        ms: 1_255,
        detail: text.clone(),
        wording: text,
        log_line: None,
        after: 0,
    };

    let mut played = super::models::interactive(script.clone());
    played.playback.at = at;
    played.playback.progress = progress;
    played.playback.results = vec![result; at];
    for step in 0..at {
        // A wrong answer has the longer verdict.
        if let Some(question) = script.question_at_step(step) {
            played.set_answer(step, usize::from(question.answer == 0));
        }
    }
    model.set_lesson(Some(played));
    model
}

/// The number in "text 3 of 19", from the title of the lesson's panel.
pub fn text_number(screen: &str) -> Option<usize> {
    screen
        .lines()
        .find_map(|line| line.rsplit_once(" text ")?.1.split_once(" of ")?.0.parse().ok())
}

/// The lines of the lesson's panel, below its title.
pub fn lesson_lines(screen: &str) -> Vec<&str> {
    let lines = screen
        .lines()
        .skip_while(|line| text_number(line).is_none())
        .skip(1)
        .map(str::trim_end);
    lines
        .take_while(|line| line.is_empty() || line.starts_with("  "))
        .collect()
}

/// The shell commands in the lesson's panel, each with the node of its prompt. Their line breaks are kept.
pub fn shown_commands(screen: &str) -> Vec<(String, String)> {
    let mut commands: Vec<(String, String)> = Vec::new();
    for line in lesson_lines(screen) {
        if let Some((_, command)) = commands.last_mut().filter(|(_, command)| command.ends_with('\\')) {
            command.push('\n');
            command.push_str(line.trim_start());
        } else if let Some((node, command)) = line.trim_start().trim_start_matches("By hand ").split_once("$ ")
            && node.parse::<replab_data::NodeName>().is_ok()
        {
            commands.push((node.to_owned(), command.to_owned()));
        }
    }
    commands
}

/// The lab's clock in the first line, in seconds.
pub fn lab_seconds(screen: &str) -> Option<u32> {
    screen.lines().next()?.split_whitespace().find_map(|word| {
        let (minutes, seconds) = word.split_once(':')?;
        Some(minutes.parse::<u32>().ok()? * 60 + seconds.parse::<u32>().ok()?)
    })
}
