//! The native half of the JCE provider: `libstrongroom_jce.so`, which `strongroom-jce.jar` carries.
//!
//! In: calls of the Java class `strongroom.jce.Native`, from any thread. Out: requests to the HSM, whose answers are
//! Java arrays and numbers, or a `HsmException` with the CKR_ value and what to do. The Java side (`clients/java`)
//! handles algorithm names, key objects and logins, and the client crate reaches the HSM. It must never panic into the
//! JVM, keep a pointer of the JVM's beyond a call, start a thread, or put a value into a message.
//!
//! - `ffi`: the native methods.
//! - `error`: errors as exceptions.
//! - `registry`: the clusters that are open, by number.
//! - `mechanism`: mechanisms and templates, from Java's numbers and arrays to the wire's.

mod error;
mod ffi;
mod mechanism;
mod registry;
