//! Untrusted input through the entry points of all crates, in one test program.

mod chains;
mod replay;
