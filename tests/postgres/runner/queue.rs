//! Decides when each test may start.

use std::sync::mpsc::{self, Receiver, Sender};

use super::demand::{Demand, Networks, USUAL_SERVERS, WHOLE_MACHINE};

/// Servers mostly wait, so several share a core.
const SERVERS_PER_CORE: usize = 9;
/// A Docker engine has only about 30 networks, and each lab needs one.
const MAX_SERVERS: usize = 36;

pub struct Queue {
    max_servers: usize,
    max_tests: usize,
    waiting: Vec<(Demand, Sender<()>)>,
    running: Vec<Demand>,
}

impl Queue {
    /// `max_tests` is the value of `--test-threads`. Without it, the number of cores sets the limit.
    pub fn new(max_tests: Option<usize>) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let max_servers = match max_tests {
            Some(tests) => tests * USUAL_SERVERS,
            None => (cores * SERVERS_PER_CORE).min(MAX_SERVERS),
        };
        Self {
            max_servers,
            max_tests: max_tests.unwrap_or(usize::MAX),
            waiting: Vec::new(),
            running: Vec::new(),
        }
    }

    /// Adds a test. It may start when the receiver gets a message, and must then call [`Self::finish`].
    pub fn push(&mut self, demand: Demand) -> Receiver<()> {
        let (start, started) = mpsc::channel();
        self.waiting.push((demand, start));
        self.admit();
        started
    }

    pub fn finish(&mut self, demand: Demand) {
        let index = self.running.iter().position(|other| *other == demand).unwrap();
        self.running.remove(index);
        self.admit();
    }

    /// A test that only waits for capacity is never overtaken, or a large one would never start.
    fn admit(&mut self) {
        while let Some(index) = self.waiting.iter().position(|(demand, _)| !self.has_conflict(*demand))
            && self.has_capacity(self.waiting[index].0)
        {
            let (demand, start) = self.waiting.remove(index);
            self.running.push(demand);
            start.send(()).unwrap();
        }
    }

    fn has_conflict(&self, demand: Demand) -> bool {
        self.running.iter().any(|other| other.conflicts_with(demand))
    }

    fn has_capacity(&self, demand: Demand) -> bool {
        let servers: usize = self.running.iter().map(|other| other.servers).sum();
        let fits = servers + demand.servers <= self.max_servers && self.running.len() < self.max_tests;
        fits || self.running.is_empty()
    }
}

/// The indexes of the tests that run together, if all of them take equally long. At most nine servers may run.
fn rounds(tests: &[(usize, Networks)]) -> Vec<Vec<usize>> {
    let mut queue = Queue::new(Some(3));
    let demands: Vec<_> = tests
        .iter()
        .map(|&(servers, networks)| Demand { servers, networks })
        .collect();
    let starts: Vec<_> = demands.iter().map(|demand| queue.push(*demand)).collect();

    let mut rounds = Vec::new();
    while !queue.running.is_empty() {
        let started: Vec<_> = (0..tests.len())
            .filter(|&index| starts[index].try_recv().is_ok())
            .collect();
        for &index in &started {
            queue.finish(demands[index]);
        }
        rounds.push(started);
    }
    rounds
}

#[lab_test]
fn tests_are_admitted_by_their_servers() {
    let tests = [3, 3, 6, 2, WHOLE_MACHINE, 2, 2, 2, 2].map(|servers| (servers, Networks::MayChange));
    assert_eq!(
        rounds(&tests),
        [vec![0, 1], vec![2, 3], vec![4], vec![5, 6, 7], vec![8]]
    );
}

#[lab_test]
fn a_browser_runs_only_beside_tests_without_docker() {
    use Networks::{Exclusive, MayChange, Untouched};
    let tests = [Exclusive, Exclusive, MayChange, MayChange, Untouched].map(|networks| (3, networks));
    assert_eq!(rounds(&tests), [vec![0, 4], vec![1], vec![2, 3]]);
}
