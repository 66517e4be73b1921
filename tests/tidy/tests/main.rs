//! Checks the rules of CONTRIBUTING.md that a program can check.

mod alerts;
mod deletions;
mod layers;
mod libraries;
mod links;
mod modules;
mod releases;
mod sources;
mod style;
mod test_files;
mod type_size;
mod words;
