//! A native method's errors, and their Java exceptions.

use std::any::Any;

use cryptoki_sys::{CKR_ARGUMENTS_BAD, CKR_FUNCTION_FAILED, CKR_GENERAL_ERROR};
use jni::errors::ErrorPolicy;
use jni::objects::{JString, JThrowable, JValue};
use jni::{Env, jni_sig, jni_str};

/// Why a native method has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NativeError {
    /// The HSM refuses, or there is no way to one.
    #[error(transparent)]
    Client(#[from] strongroom_client::Error),
    /// Java passed an invalid argument.
    #[error("{message}")]
    Caller {
        /// CKR_…
        status: u64,
        /// The problem.
        message: &'static str,
    },
    /// The JVM failed, usually for lack of memory.
    #[error("a JNI call failed: {0}")]
    Java(#[from] jni::errors::Error),
}

impl NativeError {
    /// An argument that can't be sent.
    pub(crate) fn argument(message: &'static str) -> Self {
        Self::Caller { status: CKR_ARGUMENTS_BAD, message }
    }

    fn status(&self) -> u64 {
        match self {
            Self::Client(error) => error.ckr(),
            Self::Caller { status, .. } => *status,
            Self::Java(_) => CKR_FUNCTION_FAILED,
        }
    }
}

impl From<strongroom_client::UnexpectedReply> for NativeError {
    fn from(error: strongroom_client::UnexpectedReply) -> Self {
        Self::Client(error.into())
    }
}

/// Throws an error as `strongroom.jce.HsmException`.
pub(crate) struct ThrowHsmException;

impl<T: Default> ErrorPolicy<T, NativeError> for ThrowHsmException {
    type Captures<'frame: 'native, 'native> = ();

    fn on_error<'frame: 'native, 'native>(
        env: &mut Env<'frame>,
        _: &mut (),
        error: NativeError,
    ) -> jni::errors::Result<T> {
        throw(env, error.status(), &error.to_string())
    }

    /// The panic's payload may hold data, so it is not shown.
    fn on_panic<'frame: 'native, 'native>(
        env: &mut Env<'frame>,
        _: &mut (),
        _: Box<dyn Any + Send + 'static>,
    ) -> jni::errors::Result<T> {
        throw(env, CKR_GENERAL_ERROR, "internal error in strongroom-jce: please report it")
    }
}

fn throw<T: Default>(env: &mut Env<'_>, status: u64, message: &str) -> jni::errors::Result<T> {
    if env.exception_check() {
        return Ok(T::default());
    }
    let message = JString::new(env, message)?;
    let arguments = [JValue::Long(status.cast_signed()), JValue::Object(&message)];
    let exception = env.new_object(
        jni_str!("strongroom/jce/HsmException"),
        jni_sig!("(JLjava/lang/String;)V"),
        &arguments,
    )?;
    let exception = env.cast_local::<JThrowable>(exception)?;
    match env.throw(exception) {
        // A successful throw returns this.
        Err(jni::errors::Error::JavaException) | Ok(()) => Ok(T::default()),
        Err(other) => Err(other),
    }
}
