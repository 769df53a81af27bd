//! Operations without an object: Query, Discover Versions, RNG Retrieve and Hash.

use strongroom_client::Call as _;
use strongroom_wire::limits::RANDOM_BYTES_MAX;
use strongroom_wire::message::Random;

use super::parameters::CryptographicParameters;
use super::{OPERATIONS, OperationContext};
use crate::error::{Result, bail};
use crate::protocol::enums::ObjectType;
use crate::protocol::{Item, Value, tag};

/// The newest version is 1.4.
pub(crate) const MINOR_MAX: i32 = 4;

pub(crate) fn version_item(minor: i32) -> Item {
    tag::PROTOCOL_VERSION.structure([
        tag::PROTOCOL_VERSION_MAJOR.integer(1),
        tag::PROTOCOL_VERSION_MINOR.integer(minor),
    ])
}

/// The other functions ask for lists that are empty here.
pub(super) fn query(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let [operations, objects, server] = [1, 2, 3].map(|function| {
        context.payload.all(tag::QUERY_FUNCTION).any(|asked| *asked == Value::Enumeration(function))
    });
    let operations =
        OPERATIONS.iter().filter(|operation| operations && operation.since <= context.minor);
    let mut answer: Vec<Item> =
        operations.map(|operation| tag::OPERATION.enumeration(operation.number)).collect();
    answer.extend(
        ObjectType::ALL
            .iter()
            .filter(|_| objects)
            .map(|kind| tag::OBJECT_TYPE.enumeration(*kind as u32)),
    );
    answer.extend(server.then(|| {
        tag::VENDOR_IDENTIFICATION.text(concat!("Strongroom ", env!("CARGO_PKG_VERSION")))
    }));
    Ok(answer)
}

/// The versions that both know, newest first.
pub(super) fn discover_versions(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let offered = context.payload.fields();
    Ok((0..=MINOR_MAX)
        .rev()
        .map(version_item)
        .filter(|version| offered.is_empty() || offered.contains(version))
        .collect())
}

pub(super) fn random(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let bytes = tag::DATA_LENGTH.require(context.payload.count(tag::DATA_LENGTH)?)?;
    if !(1..=RANDOM_BYTES_MAX).contains(&bytes) {
        bail!(InvalidField, "ask for 1 to {RANDOM_BYTES_MAX} bytes");
    }
    Ok(vec![
        tag::DATA
            .bytes(context.store.attempt.hsm().random(Random { bytes: bytes as u32 })?.to_vec()),
    ])
}

pub(super) fn hash(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let hash = CryptographicParameters::of(context.payload, None)?.hash(tag::HASHING_ALGORITHM)?;
    Ok(vec![tag::DATA.bytes(tag::HASHING_ALGORITHM.require(hash)?.digest(context.data()?))])
}
