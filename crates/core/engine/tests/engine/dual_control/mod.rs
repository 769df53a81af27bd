//! Under enforced requests, no sequence of one person's operations gets around a quorum.

mod arguments;
mod cases;
mod search;
mod support;
mod world;
