//! Evens out the preferred leaders, of each topic and then overall, by reordering replicas. That copies nothing.
//!
//! A leadership can pass only to a broker that has the partition. So where no single change helps, it is passed along a chain.

use std::collections::VecDeque;
use std::ops::Range;

use crate::layout::{Counts, Layout};
use crate::{Goal, Scope};

pub(crate) fn run(layout: &mut Layout<'_>) {
    let mut counts: Vec<Counts> = layout.topics.iter().map(|_| Counts::default()).collect();
    for part in &layout.parts {
        part.nodes.first().into_iter().for_each(|leader| counts[part.topic].add(*leader, 1));
    }
    let mut leaders = Leaders { layout, counts };
    loop {
        let mut changes =
            (0..leaders.layout.parts.len()).filter(|part| leaders.improve(*part)).count();
        if changes == 0 {
            let topics = (0..leaders.counts.len()).map(Some);
            changes = topics.chain([None]).map(|topic| leaders.chains(topic)).sum();
        }
        if changes == 0 {
            return;
        }
        leaders.layout.improved.get_or_insert(Goal::Leaders);
    }
}

struct Leaders<'a, 'b> {
    layout: &'a mut Layout<'b>,
    /// By topic.
    counts: Vec<Counts>,
}

impl Leaders<'_, '_> {
    /// The brokers that may become a partition's preferred leader instead of the current one.
    fn rivals(&self, part: usize) -> impl Iterator<Item = usize> {
        let (layout, of) = (&*self.layout, &self.layout.parts[part]);
        let is_free = match layout.scope {
            Scope::Required => of.home.is_empty(),
            Scope::Onto(_) | Scope::Everything => of.is_filled || !of.given.is_pinned,
        };
        let is_free = is_free && of.nodes.first().is_some_and(|it| layout.nodes[*it].is_active());
        let others = of.nodes.iter().skip(1).copied();
        others.filter(move |node| is_free && layout.nodes[*node].is_active())
    }

    fn count(&self, topic: Option<usize>, node: usize) -> usize {
        topic.map_or(self.layout.nodes[node].load.leaders, |topic| self.counts[topic].get(node))
    }

    fn pass(&mut self, part: usize, to: usize) {
        let of = &self.layout.parts[part];
        self.counts[of.topic].remove_one(of.nodes[0]);
        self.counts[of.topic].add(to, 1);
        let mut order = of.nodes.clone();
        order.sort_by_key(|node| *node != to);
        self.layout.reorder(part, order);
    }

    /// Passes one partition's leadership on, if that improves its topic, or the cluster at no cost to the topic.
    fn improve(&mut self, part: usize) -> bool {
        let topic = Some(self.layout.parts[part].topic);
        let load = |node: usize| (self.count(topic, node), self.count(None, node));
        let Some(best) = self.rivals(part).min_by_key(|node| load(*node)) else { return false };
        let (of_topic, overall) = load(best);
        let is_better = (of_topic + 1, overall + 1) < load(self.layout.parts[part].nodes[0]);
        if is_better {
            self.pass(part, best);
        }
        is_better
    }

    /// Passes leaderships along chains, within one topic or overall. Returns the number of chains.
    fn chains(&mut self, topic: Option<usize>) -> usize {
        if topic.is_some_and(|topic| self.counts[topic].max() < 2) {
            return 0;
        }
        let parts = self.layout.parts_of(topic);
        let mut sources = self.layout.active.clone();
        sources.sort_by_key(|node| std::cmp::Reverse(self.count(topic, *node)));
        let least = sources.last().map_or(0, |node| self.count(topic, *node));
        // What a fuller broker could not leave, an emptier one cannot either.
        let mut seen = vec![false; self.layout.nodes.len()];
        let mut made = 0;
        for source in sources {
            while !seen[source] && self.count(topic, source) > least + 1 {
                let mut visited = seen.clone();
                let Some(chain) = self.find(topic, &parts, source, &mut visited) else {
                    seen = visited;
                    break;
                };
                chain.into_iter().for_each(|(part, to)| self.pass(part, to));
                made += 1;
            }
        }
        made
    }

    /// The shortest chain from `source` to a broker with at least two leaderships fewer. Overall, it makes no topic less even.
    fn find(
        &self,
        topic: Option<usize>,
        parts: &Range<usize>,
        source: usize,
        visited: &mut [bool],
    ) -> Option<Vec<(usize, usize)>> {
        let mut reached_by = vec![None; visited.len()];
        let mut queue = VecDeque::from([source]);
        visited[source] = true;
        while let Some(node) = queue.pop_front() {
            let held = self.layout.nodes[node].parts.range(parts.clone()).copied();
            for part in held.filter(|part| self.layout.parts[*part].nodes[0] == node) {
                let of = Some(self.layout.parts[part].topic);
                for next in self.rivals(part) {
                    if visited[next]
                        || (topic.is_none() && self.count(of, node) <= self.count(of, next))
                    {
                        continue;
                    }
                    visited[next] = true;
                    reached_by[next] = Some((part, node));
                    if self.count(topic, next) + 1 < self.count(topic, source) {
                        let link = |to: usize| reached_by[to].map(|(part, from)| (part, from, to));
                        let links = std::iter::successors(link(next), |(_, from, _)| link(*from));
                        return Some(links.map(|(part, _, to)| (part, to)).collect());
                    }
                    queue.push_back(next);
                }
            }
        }
        None
    }
}
