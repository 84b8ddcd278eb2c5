//! Deterministic simulation of whole clusters.

fn main() {}
