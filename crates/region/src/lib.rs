//! A whole Strongroom region on one machine.

#![forbid(unsafe_code)]
