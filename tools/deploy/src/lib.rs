//! The commands for containers and Kubernetes.
//!
//! Each returns a boxed future, so that its code is compiled here and not in the binary.

pub mod kubernetes;
pub mod probe;
