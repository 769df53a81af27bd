//! As much of Java's serialisation as JCEKS needs: one object whose fields are strings, byte arrays and enum constants.
//! It reads only data, and does not recurse or follow references.

use super::cursor::ByteCursor;
use crate::{Error, Result};

const STREAM_HEADER: &[u8] = b"\xac\xed\x00\x05";
const NULL: u8 = 0x70;
const REFERENCE: u8 = 0x71;
const CLASS: u8 = 0x72;
const OBJECT: u8 = 0x73;
const STRING: u8 = 0x74;
const ARRAY: u8 = 0x75;
const END_OF_BLOCK: u8 = 0x78;
const ENUM: u8 = 0x7e;

/// The names and values of an object's strings and byte arrays.
pub(super) struct JavaObject<'a>(Vec<(&'a [u8], &'a [u8])>);

impl<'a> JavaObject<'a> {
    pub(super) fn is_one(bytes: &[u8]) -> bool {
        bytes.starts_with(STREAM_HEADER)
    }

    pub(super) fn read(stream: &mut ByteCursor<'a>) -> Result<Self> {
        if stream.take(STREAM_HEADER.len())? != STREAM_HEADER || stream.u8()? != OBJECT {
            return Err(unknown_form());
        }
        let mut fields = Vec::new();
        for name in field_names(stream)? {
            fields.extend(value(stream)?.map(|value| (name, value)));
        }
        Ok(Self(fields))
    }

    pub(super) fn field(&self, wanted: &str) -> Result<&'a [u8]> {
        let field = self.0.iter().find(|(name, _)| *name == wanted.as_bytes());
        field.map(|(_, value)| *value).ok_or_else(unknown_form)
    }
}

/// Reads a class and its superclasses. The values of a superclass come first, so its names do too.
fn field_names<'a>(stream: &mut ByteCursor<'a>) -> Result<Vec<&'a [u8]>> {
    let mut classes = Vec::new();
    loop {
        match stream.u8()? {
            CLASS => {}
            NULL => break,
            // Of the classes here, only `byte[]` occurs twice, and it has no fields.
            REFERENCE => {
                stream.u32()?;
                break;
            }
            _ => return Err(unknown_form()),
        }
        let (_name, _version_and_flags, count) =
            (stream.short_string()?, stream.take(9)?, stream.u16()?);
        classes.push((0..count).map(|_| field_name(stream)).collect::<Result<Vec<_>>>()?);
        if stream.u8()? != END_OF_BLOCK {
            return Err(unknown_form());
        }
    }
    Ok(classes.into_iter().rev().flatten().collect())
}

fn field_name<'a>(stream: &mut ByteCursor<'a>) -> Result<&'a [u8]> {
    if !b"L[".contains(&stream.u8()?) {
        return Err(unknown_form());
    }
    let (name, tag) = (stream.short_string()?, stream.u8()?);
    let _type = string(tag, stream)?;
    Ok(name)
}

fn value<'a>(stream: &mut ByteCursor<'a>) -> Result<Option<&'a [u8]>> {
    match stream.u8()? {
        ARRAY => {
            field_names(stream)?;
            stream.string().map(Some)
        }
        ENUM => {
            field_names(stream)?;
            string(stream.u8()?, stream)
        }
        tag => string(tag, stream),
    }
}

fn string<'a>(tag: u8, stream: &mut ByteCursor<'a>) -> Result<Option<&'a [u8]>> {
    match tag {
        STRING => stream.short_string().map(Some),
        REFERENCE => stream.u32().map(|_| None),
        NULL => Ok(None),
        _ => Err(unknown_form()),
    }
}

fn unknown_form() -> Error {
    Error::Protection("a secret key in a Java class that the importer does not know".into())
}
