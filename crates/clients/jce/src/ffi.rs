//! The native methods of `strongroom.jce.Native`, in its order.
//!
//! Each copies its arguments out of the JVM, sends the request, and then makes Java objects. It holds no JVM reference
//! during a request.

// The macro that names them for the JVM wants them public.
#![allow(unreachable_pub)]

use jni::objects::{JByteArray, JClass, JLongArray, JObjectArray, JString};
use jni::sys::{jint, jlong};
use jni::{Env, EnvUnowned, jni_mangle};
use strongroom_client::{Call, Search};
use strongroom_crypto::bip32::DerivationPath;
use strongroom_wire::limits::DATA_BYTES_MAX;
use strongroom_wire::message::{
    CreateObject, DecapsulateKey, Decrypt, DeriveKey, DeriveKeyPair, DestroyObject, EncapsulateKey,
    Encrypt, GenerateKey, GenerateKeyPair, Known, Mechanism, Operation, Outcome, Personality,
    Random, Role, SetAttributes, Sign, Template, UnwrapKey, Verify, WrapKey,
};
use strongroom_wire::wipe::Wiped;
use zeroize::Zeroizing;

use crate::error::{NativeError, ThrowHsmException};
use crate::mechanism::{self, JavaParameter};
use crate::registry;

/// A byte array of byte arrays.
type ByteArrays<'a> = JObjectArray<'a, JByteArray<'a>>;

/// The session that session keys belong to: they live as long as the provider.
const SESSION: u64 = 1;

/// Runs a native method's body; an error or a panic is an exception.
fn enter<'a, T: Default>(
    mut env: EnvUnowned<'a>,
    body: impl FnOnce(&mut Env<'a>) -> Result<T, NativeError>,
) -> T {
    env.with_env(body).resolve::<ThrowHsmException>()
}

/// Runs operations in the provider's session with the cluster of this number.
#[derive(Clone, Copy)]
struct Hsm(jlong);

impl Call for Hsm {
    type Error = NativeError;

    fn call(self, operation: Operation) -> Result<Option<Outcome>, NativeError> {
        Ok(registry::find(self.0)?.call(SESSION, operation)?)
    }
}

fn array<'a>(env: &mut Env<'a>, bytes: &[u8]) -> Result<JByteArray<'a>, NativeError> {
    Ok(env.byte_array_from_slice(bytes)?)
}

/// A Java array's bytes; none if it is null.
fn bytes(env: &Env<'_>, array: &JByteArray<'_>) -> Result<Vec<u8>, NativeError> {
    if array.is_null() { Ok(Vec::new()) } else { Ok(env.convert_byte_array(array)?) }
}

fn arrays(env: &mut Env<'_>, given: &ByteArrays<'_>) -> Result<Vec<Vec<u8>>, NativeError> {
    if given.is_null() {
        return Ok(Vec::new());
    }
    (0..given.len(env)?)
        .map(|at| {
            let element = given.get_element(env, at)?;
            let read = bytes(env, &element);
            env.delete_local_ref(element);
            read
        })
        .collect()
}

fn numbers(env: &Env<'_>, given: &JLongArray<'_>) -> Result<Vec<u64>, NativeError> {
    if given.is_null() {
        return Ok(Vec::new());
    }
    let mut numbers = vec![0; given.len(env)?];
    given.get_region(env, 0, &mut numbers)?;
    Ok(numbers.into_iter().map(jlong::cast_unsigned).collect())
}

fn text(env: &Env<'_>, given: &JString<'_>) -> Result<Option<String>, NativeError> {
    if given.is_null() { Ok(None) } else { Ok(Some(given.try_to_string(env)?)) }
}

fn long_array<'a>(env: &mut Env<'a>, handles: &[u64]) -> Result<JLongArray<'a>, NativeError> {
    let signed: Vec<jlong> = handles.iter().map(|handle| handle.cast_signed()).collect();
    let array = env.new_long_array(signed.len())?;
    array.set_region(env, 0, &signed)?;
    Ok(array)
}

/// An array of arrays; null for a missing one.
fn byte_arrays<'a, 'b>(
    env: &mut Env<'a>,
    length: usize,
    values: impl Iterator<Item = Option<&'b [u8]>>,
) -> Result<ByteArrays<'a>, NativeError> {
    let all = ByteArrays::new(env, length, JByteArray::null())?;
    for (at, value) in values.enumerate() {
        if let Some(value) = value {
            let value = array(env, value)?;
            all.set_element(env, at, &value)?;
            env.delete_local_ref(value);
        }
    }
    Ok(all)
}

fn template(
    env: &mut Env<'_>,
    kinds: &JLongArray<'_>,
    values: &ByteArrays<'_>,
) -> Result<Template, NativeError> {
    mechanism::template(numbers(env, kinds)?, arrays(env, values)?)
}

/// A mechanism, as Java's three arguments say it.
struct MechanismArguments<'a>(jlong, JLongArray<'a>, ByteArrays<'a>);

impl MechanismArguments<'_> {
    fn read(&self, env: &mut Env<'_>) -> Result<Option<Mechanism>, NativeError> {
        let given = JavaParameter { numbers: numbers(env, &self.1)?, bytes: arrays(env, &self.2)? };
        mechanism::mechanism(self.0.cast_unsigned(), given).map(Some)
    }
}

#[jni_mangle("strongroom.jce.Native")]
pub fn open<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    described: JString<'a>,
    jar_dir: JString<'a>,
) -> jlong {
    enter(env, |env| registry::open(text(env, &described)?.as_deref(), text(env, &jar_dir)?))
}

#[jni_mangle("strongroom.jce.Native")]
pub fn looks_at_keys<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong) -> bool {
    enter(env, |_| Ok(registry::find(hsm)?.config().options.validate_key_at_init))
}

#[jni_mangle("strongroom.jce.Native")]
pub fn takes_keys_out<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong) -> bool {
    enter(env, |_| Ok(registry::find(hsm)?.config().options.clear_key_extraction))
}

#[jni_mangle("strongroom.jce.Native")]
pub fn waits_for_approvals<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong) -> bool {
    enter(env, |_| Ok(registry::find(hsm)?.config().approval_wait.is_some()))
}

#[jni_mangle("strongroom.jce.Native")]
pub fn close<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong) {
    enter(env, |_| {
        if let Some(client) = registry::close(hsm) {
            // If the HSM can't be told, session keys go with their client all the same.
            let _ = client.session(SESSION).close_session();
            let _ = client.logout();
        }
        Ok(())
    });
}

/// In personality `token` there is one user, whatever the name.
#[jni_mangle("strongroom.jce.Native")]
pub fn login<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    user: JByteArray<'a>,
    password: JByteArray<'a>,
) {
    enter(env, |env| {
        let password = Zeroizing::new(bytes(env, &password)?);
        let user = String::from_utf8(bytes(env, &user)?)
            .map_err(|_| NativeError::argument("the user name is not valid UTF-8"))?;
        let client = registry::find(hsm)?;
        let user = match client.info().personality {
            Personality::Token | Personality::SoftHsm2 => "user",
            Personality::CloudHsm => &user,
        };
        Ok(client.login(user, Role::CryptoUser, &password)?)
    });
}

#[jni_mangle("strongroom.jce.Native")]
pub fn has_workload_credential<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong) -> bool {
    enter(env, |_| Ok(registry::find(hsm)?.config().login.is_some()))
}

#[jni_mangle("strongroom.jce.Native")]
pub fn login_workload<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong) {
    enter(env, |_| Ok(registry::find(hsm)?.login_workload(Role::CryptoUser).map(drop)?));
}

#[jni_mangle("strongroom.jce.Native")]
pub fn resume_remembered_login<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong) -> bool {
    enter(env, |_| Ok(registry::find(hsm)?.resume_crypto_user()))
}

#[jni_mangle("strongroom.jce.Native")]
pub fn logout<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong) {
    enter(env, |_| Ok(registry::find(hsm)?.logout()?));
}

#[jni_mangle("strongroom.jce.Native")]
pub fn is_logged_in<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong) -> bool {
    enter(env, |_| Ok(registry::find(hsm)?.logged_in().is_some()))
}

#[jni_mangle("strongroom.jce.Native")]
pub fn generate_key<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    kind: jlong,
    kinds: JLongArray<'a>,
    values: ByteArrays<'a>,
) -> jlong {
    enter(env, |env| {
        let template = Some(template(env, &kinds, &values)?);
        let mechanism = Some(mechanism::mechanism(kind.cast_unsigned(), JavaParameter::default())?);
        Ok(Hsm(hsm).generate_key(GenerateKey { mechanism, template })?.cast_signed())
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn generate_key_pair<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    kind: jlong,
    public_kinds: JLongArray<'a>,
    public_values: ByteArrays<'a>,
    private_kinds: JLongArray<'a>,
    private_values: ByteArrays<'a>,
) -> JLongArray<'a> {
    enter(env, |env| {
        let request = GenerateKeyPair {
            mechanism: Some(mechanism::mechanism(kind.cast_unsigned(), JavaParameter::default())?),
            public_template: Some(template(env, &public_kinds, &public_values)?),
            private_template: Some(template(env, &private_kinds, &private_values)?),
        };
        let pair = Hsm(hsm).generate_key_pair(request)?;
        long_array(env, &[pair.public_handle, pair.private_handle])
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn create<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    kinds: JLongArray<'a>,
    values: ByteArrays<'a>,
) -> jlong {
    enter(env, |env| {
        let template = Some(template(env, &kinds, &values)?);
        Ok(Hsm(hsm).create_object(CreateObject { template })?.cast_signed())
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn destroy<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong, handle: jlong) {
    enter(env, |_| Hsm(hsm).destroy_object(DestroyObject { handle: handle.cast_unsigned() }));
}

/// Null for each attribute that is not there or not to be read.
#[jni_mangle("strongroom.jce.Native")]
pub fn read<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    handle: jlong,
    kinds: JLongArray<'a>,
) -> ByteArrays<'a> {
    enter(env, |env| {
        let attributes = Hsm(hsm).get_attributes(handle.cast_unsigned(), numbers(env, &kinds)?)?;
        let values = attributes.iter().map(|a| (a.status == 0).then_some(&*a.value));
        byte_arrays(env, attributes.len(), values)
    })
}

/// The value of an extractable key.
#[jni_mangle("strongroom.jce.Native")]
pub fn take_out<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    handle: jlong,
) -> JByteArray<'a> {
    enter(env, |env| {
        let value = registry::find(hsm)?.key_value(SESSION, handle.cast_unsigned())?;
        array(env, &value)
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn change<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    handle: jlong,
    kinds: JLongArray<'a>,
    values: ByteArrays<'a>,
) {
    enter(env, |env| {
        let (handle, template) = (handle.cast_unsigned(), Some(template(env, &kinds, &values)?));
        Hsm(hsm).set_attributes(SetAttributes { handle, template }).map(drop)
    });
}

#[jni_mangle("strongroom.jce.Native")]
pub fn find<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    kinds: JLongArray<'a>,
    values: ByteArrays<'a>,
) -> JLongArray<'a> {
    enter(env, |env| {
        let handles = Hsm(hsm).find_all(template(env, &kinds, &values)?)?;
        long_array(env, &handles)
    })
}

/// One attribute of each match that has it.
#[jni_mangle("strongroom.jce.Native")]
pub fn values<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    kinds: JLongArray<'a>,
    values: ByteArrays<'a>,
    kind: jlong,
) -> ByteArrays<'a> {
    enter(env, |env| {
        let mut found = Vec::new();
        let search = Search::new(template(env, &kinds, &values)?);
        for page in Hsm(hsm).search(search.with_attributes(vec![kind.cast_unsigned()])) {
            let page = page?;
            let known = page.objects.iter().map(|object| object.at(0));
            found.extend(known.filter_map(|known| match known {
                Known::Value(value) => Some(value.to_vec()),
                _ => None,
            }));
        }
        byte_arrays(env, found.len(), found.iter().map(|value| Some(value.as_slice())))
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn sign<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    key: jlong,
    kind: jlong,
    numbers: JLongArray<'a>,
    parts: ByteArrays<'a>,
    message: JByteArray<'a>,
    prehashed: bool,
) -> JByteArray<'a> {
    enter(env, |env| {
        let (handle, mechanism) =
            (key.cast_unsigned(), MechanismArguments(kind, numbers, parts).read(env)?);
        let message = bytes(env, &message)?;
        // A MAC may serve as a secret, so the bytes are wiped.
        let request = Operation::Sign(Sign { handle, mechanism, data: message, prehashed });
        array(env, &Hsm(hsm).call_as::<Wiped>(request)?)
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn verify<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    key: jlong,
    kind: jlong,
    numbers: JLongArray<'a>,
    parts: ByteArrays<'a>,
    message: JByteArray<'a>,
    prehashed: bool,
    signature: JByteArray<'a>,
) {
    enter(env, |env| {
        let request = Verify {
            handle: key.cast_unsigned(),
            mechanism: MechanismArguments(kind, numbers, parts).read(env)?,
            data: bytes(env, &message)?,
            prehashed,
            signature: bytes(env, &signature)?,
        };
        Hsm(hsm).verify(request)
    });
}

#[jni_mangle("strongroom.jce.Native")]
pub fn encrypt<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    key: jlong,
    kind: jlong,
    numbers: JLongArray<'a>,
    parts: ByteArrays<'a>,
    plaintext: JByteArray<'a>,
) -> JByteArray<'a> {
    enter(env, |env| {
        let mechanism = MechanismArguments(kind, numbers, parts).read(env)?;
        let (handle, data) = (key.cast_unsigned(), bytes(env, &plaintext)?);
        array(env, &Hsm(hsm).encrypt(Encrypt { handle, mechanism, data })?.data)
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn decrypt<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    key: jlong,
    kind: jlong,
    numbers: JLongArray<'a>,
    parts: ByteArrays<'a>,
    ciphertext: JByteArray<'a>,
) -> JByteArray<'a> {
    enter(env, |env| {
        let mechanism = MechanismArguments(kind, numbers, parts).read(env)?;
        let (handle, data) = (key.cast_unsigned(), bytes(env, &ciphertext)?);
        array(env, &Hsm(hsm).decrypt(Decrypt { handle, mechanism, data })?)
    })
}

/// A part of a longer encryption or decryption, in as many requests as it takes. Updates `chain` for the next part.
#[jni_mangle("strongroom.jce.Native")]
pub fn part<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    key: jlong,
    kind: jlong,
    chain: JByteArray<'a>,
    given: JByteArray<'a>,
    encrypts: bool,
) -> JByteArray<'a> {
    enter(env, |env| {
        let (handle, kind) = (key.cast_unsigned(), kind.cast_unsigned());
        let mut state = mechanism::chain(kind, bytes(env, &chain)?)?;
        let given = Zeroizing::new(bytes(env, &given)?);
        let mut result = Zeroizing::new(Vec::with_capacity(given.len()));
        for piece in given.chunks(DATA_BYTES_MAX) {
            let parameter = JavaParameter { numbers: Vec::new(), bytes: vec![state.iv().to_vec()] };
            let mechanism = Some(mechanism::mechanism(kind, parameter)?);
            state.count(piece.len()).ok_or(NativeError::argument(
                "the CTR counter would overflow: use a new IV or less data",
            ))?;
            let data = piece.to_vec();
            let before = result.len();
            if encrypts {
                result.extend_from_slice(
                    &Hsm(hsm).encrypt(Encrypt { handle, mechanism, data })?.data,
                );
            } else {
                result.extend_from_slice(&Hsm(hsm).decrypt(Decrypt { handle, mechanism, data })?);
            }
            state.follow(piece, &result[before..], encrypts);
        }
        let next: Vec<i8> = state.iv().iter().map(|byte| byte.cast_signed()).collect();
        chain.set_region(env, 0, &next)?;
        array(env, &result)
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn wrap<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    wrapping_key: jlong,
    kind: jlong,
    numbers: JLongArray<'a>,
    parts: ByteArrays<'a>,
    key: jlong,
) -> JByteArray<'a> {
    enter(env, |env| {
        let request = WrapKey {
            wrapping_handle: wrapping_key.cast_unsigned(),
            mechanism: MechanismArguments(kind, numbers, parts).read(env)?,
            handle: key.cast_unsigned(),
        };
        array(env, &Hsm(hsm).wrap_key(request)?.data)
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn unwrap<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    unwrapping_key: jlong,
    kind: jlong,
    numbers: JLongArray<'a>,
    parts: ByteArrays<'a>,
    wrapped: JByteArray<'a>,
    kinds: JLongArray<'a>,
    values: ByteArrays<'a>,
) -> jlong {
    enter(env, |env| {
        let request = UnwrapKey {
            wrapping_handle: unwrapping_key.cast_unsigned(),
            mechanism: MechanismArguments(kind, numbers, parts).read(env)?,
            wrapped: bytes(env, &wrapped)?,
            template: Some(template(env, &kinds, &values)?),
        };
        Ok(Hsm(hsm).unwrap_key(request)?.cast_signed())
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn derive<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    base_key: jlong,
    kind: jlong,
    numbers: JLongArray<'a>,
    parts: ByteArrays<'a>,
    kinds: JLongArray<'a>,
    values: ByteArrays<'a>,
) -> jlong {
    enter(env, |env| {
        let request = DeriveKey {
            handle: base_key.cast_unsigned(),
            mechanism: MechanismArguments(kind, numbers, parts).read(env)?,
            template: Some(template(env, &kinds, &values)?),
        };
        Ok(Hsm(hsm).derive_key(request)?.cast_signed())
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn derive_key_pair<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    base_key: jlong,
    kind: jlong,
    path: JByteArray<'a>,
    public_kinds: JLongArray<'a>,
    public_values: ByteArrays<'a>,
    private_kinds: JLongArray<'a>,
    private_values: ByteArrays<'a>,
) -> JLongArray<'a> {
    enter(env, |env| {
        let path = String::from_utf8_lossy(&bytes(env, &path)?).parse();
        let DerivationPath { is_absolute, steps } = path.map_err(|_| {
            NativeError::argument("invalid path: expected numbers below 2^31, with ' or h if hardened, as in m/44'/0'/0'/0/5")
        })?;
        let request = DeriveKeyPair {
            handle: base_key.cast_unsigned(),
            mechanism: kind.cast_unsigned(),
            path: steps,
            is_absolute,
            public_template: Some(template(env, &public_kinds, &public_values)?),
            private_template: Some(template(env, &private_kinds, &private_values)?),
        };
        let pair = Hsm(hsm).derive_key_pair(request)?;
        long_array(env, &[pair.public_handle, pair.private_handle])
    })
}

/// The new key's handle as a CK_ULONG in wire form, then the ciphertext.
#[jni_mangle("strongroom.jce.Native")]
pub fn encapsulate<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    public_key: jlong,
    kind: jlong,
    kinds: JLongArray<'a>,
    values: ByteArrays<'a>,
) -> ByteArrays<'a> {
    enter(env, |env| {
        let reply = Hsm(hsm).encapsulate_key(EncapsulateKey {
            handle: public_key.cast_unsigned(),
            mechanism: Some(mechanism::mechanism(kind.cast_unsigned(), JavaParameter::default())?),
            template: Some(template(env, &kinds, &values)?),
        })?;
        let parts: [&[u8]; 2] = [&reply.handle.to_le_bytes(), &reply.ciphertext];
        byte_arrays(env, parts.len(), parts.into_iter().map(Some))
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn decapsulate<'a>(
    env: EnvUnowned<'a>,
    _: JClass<'a>,
    hsm: jlong,
    private_key: jlong,
    kind: jlong,
    ciphertext: JByteArray<'a>,
    kinds: JLongArray<'a>,
    values: ByteArrays<'a>,
) -> jlong {
    enter(env, |env| {
        let request = DecapsulateKey {
            handle: private_key.cast_unsigned(),
            mechanism: Some(mechanism::mechanism(kind.cast_unsigned(), JavaParameter::default())?),
            ciphertext: bytes(env, &ciphertext)?,
            template: Some(template(env, &kinds, &values)?),
        };
        Ok(Hsm(hsm).decapsulate_key(request)?.cast_signed())
    })
}

#[jni_mangle("strongroom.jce.Native")]
pub fn random<'a>(env: EnvUnowned<'a>, _: JClass<'a>, hsm: jlong, length: jint) -> JByteArray<'a> {
    enter(env, |env| {
        let bytes = u32::try_from(length).map_err(|_| {
            NativeError::argument("the number of random bytes must not be negative")
        })?;
        array(env, &Hsm(hsm).random(Random { bytes })?)
    })
}
