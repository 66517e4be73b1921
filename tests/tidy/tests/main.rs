//! The integration tests of the repository's rules.
//! They share one binary, because each binary takes time to build.

mod layers;
mod modules;
mod sources;
mod style;
mod words;
