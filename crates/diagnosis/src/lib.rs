//! The health of a Strongroom region: status, doctor and the console.

#![forbid(unsafe_code)]
