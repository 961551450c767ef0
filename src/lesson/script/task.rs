//! Tasks: a text that sets the goal, the lab's own solution, and the goal.

use std::ops::Range;

use replab_cluster::decisions::step_record::Solver;

use crate::script::{LEFT_TO_LEARNER, Script, ScriptFile, Step, StepKind};

impl ScriptFile {
    /// The hints of the task at this step, and the steps of the lab's solution.
    pub fn hints_and_solution(&self, task_step: usize) -> (&[String], &[Step]) {
        let goal = self.goal_step_of_task(task_step);
        (
            &self.steps[goal].hints,
            self.steps.get(task_step + 1..goal).unwrap_or_default(),
        )
    }

    /// The first step that prepares this task: the one after the goal before it. What the learner has done in a turn
    /// since is no secret, so then it is the lab's next command.
    fn first_setup_step(&self, task_step: usize) -> usize {
        let earlier = &self.steps[..task_step];
        match earlier.iter().rposition(|step| is_goal(step) || step.by_learner) {
            Some(turn) if earlier[turn].by_learner => {
                let has_commands = |at: &usize| !earlier[*at].commands().is_empty();
                (turn + 1..task_step).find(has_commands).unwrap_or(task_step)
            }
            Some(goal) => goal + 1,
            None => 0,
        }
    }

    /// The goal of the task that this step sets or solves.
    pub fn goal_step_of_task(&self, task_step: usize) -> usize {
        task_step + self.steps[task_step..].iter().position(is_goal).unwrap_or(0)
    }
}

impl Script {
    /// The first step of the lab's solution for the current goal, if it has one.
    pub(crate) fn first_solution_step(&self) -> Option<usize> {
        if !self.has_open_task() {
            return None;
        }

        let before = self.steps.get(..self.playback.at)?;
        let steps = before.iter().rev().take_while(|step| step.is_solution).count();
        (steps > 0).then(|| self.playback.at - steps)
    }

    /// A step's name in reports. In an interactive lesson, a step of a solution shows its name only if it ran, because
    /// that name is its command.
    pub fn reported_step_name(&self, step: usize) -> &str {
        let has_run = self
            .playback
            .results
            .get(step)
            .is_some_and(|result| result.detail != LEFT_TO_LEARNER);
        let step = &self.steps[step];
        if step.is_solution && self.interactive && !has_run {
            "a step of the lab's solution"
        } else {
            &step.name
        }
    }

    /// Whether the text on the screen is the first one after a task that the learner has solved.
    pub fn follows_solved_task(&self) -> bool {
        let earlier = &self.steps[..self.displayed_text_index().unwrap_or(0)];
        let previous_text = earlier.iter().rposition(Step::is_text);
        let Some(task) = previous_text.filter(|at| matches!(earlier[*at].kind, StepKind::Task(_))) else {
            return false;
        };
        let record = self.step_record(self.goal_step_of_task(task));
        record.is_some_and(|record| record.solved_by == Some(Solver::Learner))
    }

    /// Whether the current step has a hint that isn't shown yet.
    pub fn has_hints_left(&self) -> bool {
        self.current_step()
            .is_some_and(|step| step.hints.len() > self.playback.hints)
    }

    /// Whether the next hint is the lab's solution: all others were taken.
    pub fn can_show_solution(&self) -> bool {
        !self.playback.showing_solution
            && !self.is_testing_repair()
            && self.first_solution_step().is_some()
            && self
                .current_step()
                .is_some_and(|step| self.playback.hints >= step.hints.len())
    }

    /// Whether a presenter can continue without answering the open question, or without solving the open task.
    pub fn can_pass(&self) -> bool {
        let can_solve =
            !self.playback.showing_solution && !self.is_testing_repair() && self.first_solution_step().is_some();
        !self.is_homework() && (self.is_awaiting_answer() || can_solve)
    }

    /// Whether the learner can give up the open task: it has no further hint, and no solution to show.
    pub fn can_give_up(&self) -> bool {
        let has_help = self.has_hints_left() || self.first_solution_step().is_some();
        self.is_interactive() && self.has_open_task() && !has_help && !self.is_testing_repair()
    }

    /// The first journal entry that a learner may see. A task may hide what prepared it, until its goal is reached.
    pub fn first_visible_journal_entry(&self) -> usize {
        match self.task_that_hides_journal() {
            Some(task) => self
                .playback
                .results
                .get(task)
                .map_or(usize::MAX, |result| result.after),
            None => 0,
        }
    }

    /// The task that is being prepared or solved, if it hides the journal.
    pub(super) fn task_that_hides_journal(&self) -> Option<usize> {
        if !self.interactive {
            return None;
        }

        // In a drill, the question about the cause comes after the goal.
        let last_step = |task: usize| self.goal_step_of_task(task) + usize::from(self.drill.is_some());
        let is_open = |task: &usize| (self.first_setup_step(*task)..=last_step(*task)).contains(&self.playback.at);
        let mut hiding_tasks = (0..self.steps.len()).filter(|at| self.steps[*at].hides_journal);
        hiding_tasks.find(is_open)
    }

    /// The goal of the task for which causes are hidden: from the first step that prepares it, until it is reached.
    pub(super) fn goal_that_hides_causes(&self) -> Option<usize> {
        let preparations = self.task_setup_step_ranges();
        let task = preparations.iter().find(|steps| steps.start <= self.playback.at)?.end;
        let goal = self.goal_step_of_task(task);
        let has_asked = self.step_record(goal).is_some_and(|record| record.asked_why);
        (!self.steps[task].reveals_causes && !has_asked).then_some(goal)
    }

    /// The actions that prepare each task: until its goal is reached, they would give the cause away.
    fn task_setup_step_ranges(&self) -> Vec<Range<usize>> {
        if !self.interactive {
            return Vec::new();
        }

        let is_unsolved_task = |at: &usize| {
            matches!(self.steps[*at].kind, StepKind::Task(_)) && self.playback.at <= self.goal_step_of_task(*at)
        };
        let setup_start = |task: usize| match self.steps[..task].iter().rposition(Step::is_text) {
            // What earlier texts described is known, unless the task hides that, too.
            Some(text) if !self.steps[task].hides_journal => text,
            _ => self.first_setup_step(task),
        };

        (0..self.steps.len())
            .filter(is_unsolved_task)
            .map(|task| setup_start(task)..task)
            .collect()
    }

    /// The steps that a learner sees: not the lab's solution, unless it is shown, not the checks that are still to
    /// come, and not what prepares a task.
    pub fn steps_visible_to_learner(&self) -> impl Iterator<Item = (usize, &Step)> {
        let preparations = self.task_setup_step_ranges();
        let is_listed = move |at: usize, step: &Step| {
            let waits = matches!(step.kind, StepKind::Wait { .. } | StepKind::Expect { .. });
            let gives_away = !step.is_text() && preparations.iter().any(|steps| steps.contains(&at));
            if step.is_solution {
                self.playback.showing_solution && at <= self.playback.at
            } else {
                !gives_away && (!waits || at <= self.playback.at)
            }
        };

        self.steps
            .iter()
            .enumerate()
            .filter(move |(at, step)| is_listed(*at, step))
    }
}

fn is_goal(step: &Step) -> bool {
    matches!(step.kind, StepKind::Goal { .. })
}
