//! Runs HSMs for a control plane on another machine.

#![forbid(unsafe_code)]
