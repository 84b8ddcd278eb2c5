//! `make sim`: the command line of the cluster simulation.

fn main() -> std::process::ExitCode {
    jangbu_simulation::run(std::env::args()).into()
}
