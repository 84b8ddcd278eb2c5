//! Empty: the programs are `main.rs` and `bin/scale.rs`.
//!
//! Only a package with a library can be its own dev-dependency, which turns on `simulation` in every build with tests.
