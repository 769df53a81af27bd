//! One request message: its header, its batch items in order, and the response.

use crate::error::{Error, Result, bail};
use crate::operations::{MINOR_MAX, OperationSpec, version_item};
use crate::protocol::{Item, Value, tag, ttlv};

pub(crate) const REQUEST_BYTES_MAX: usize = 1024 * 1024;
const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
const BATCH_ITEMS_MAX: usize = 64;
const CONTINUE: u32 = 1;
const UNDO: u32 = 3;

/// One batch item, for whoever runs it.
pub(crate) struct OperationRequest<'a> {
    pub(crate) operation: &'static OperationSpec,
    pub(crate) payload: &'a Value,
    /// The message's version is 1.`minor`.
    pub(crate) minor: i32,
    pub(crate) placeholder: Option<&'a str>,
}

struct RequestHeader {
    minor: i32,
    response_bytes_max: usize,
    continues_after_failure: bool,
    /// Client Correlation Value, which the response repeats.
    correlation: Option<Item>,
}

impl RequestHeader {
    /// Credentials in the header are ignored: the certificate says who calls.
    fn parse(message: &Value) -> Result<Self> {
        let Some(header) = message.structure(tag::REQUEST_HEADER)? else {
            bail!(InvalidMessage, "the message has no header")
        };
        let Some(minor) = minor_version(message) else {
            bail!(
                InvalidMessage,
                "this server speaks KMIP 1.0 to 1.{MINOR_MAX}: set the client to one of them"
            )
        };
        let count = message.all(tag::BATCH_ITEM).count();
        if header.count(tag::BATCH_COUNT)? != Some(count) || !(1..=BATCH_ITEMS_MAX).contains(&count)
        {
            bail!(
                InvalidMessage,
                "a message must have 1 to {BATCH_ITEMS_MAX} batch items, and say how many in Batch Count"
            );
        }
        let on_failure = header.enumeration(tag::BATCH_ERROR_CONTINUATION_OPTION)?;
        if on_failure == Some(UNDO) && count > 1 {
            bail!(FeatureNotSupported, "a batch can't be undone: ask for Stop or Continue");
        }
        Ok(Self {
            minor,
            response_bytes_max: header
                .count(tag::MAXIMUM_RESPONSE_SIZE)?
                .filter(|bytes| *bytes > 0)
                .map_or(RESPONSE_BYTES_MAX, |bytes| bytes.min(RESPONSE_BYTES_MAX)),
            continues_after_failure: on_failure == Some(CONTINUE),
            correlation: header
                .text(tag::CLIENT_CORRELATION_VALUE)?
                .map(|text| tag::CLIENT_CORRELATION_VALUE.text(text)),
        })
    }
}

/// `None` unless it is a version that this gateway speaks.
fn minor_version(message: &Value) -> Option<i32> {
    let version =
        message.structure(tag::REQUEST_HEADER).ok()??.structure(tag::PROTOCOL_VERSION).ok()??;
    let [major, minor] = [tag::PROTOCOL_VERSION_MAJOR, tag::PROTOCOL_VERSION_MINOR]
        .map(|tag| version.integer(tag).ok()?);
    minor.filter(|minor| major == Some(1) && (0..=MINOR_MAX).contains(minor))
}

/// The response to a Request Message's content. `run` gets each item that is well-formed, and `report` each error.
pub(crate) fn answer(
    content: &[u8],
    report: impl Fn(&Error),
    mut run: impl FnMut(&OperationRequest<'_>) -> Result<Vec<Item>>,
) -> Vec<u8> {
    let message = match ttlv::decode(content).inspect_err(&report) {
        Ok(fields) => Value::Structure(fields),
        Err(error) => return refusal(&error),
    };
    let header = match RequestHeader::parse(&message).inspect_err(&report) {
        Ok(header) => header,
        Err(error) => {
            let only = message.field(tag::BATCH_ITEM).ok().flatten();
            return response(
                minor_version(&message).unwrap_or(0),
                None,
                vec![result_item(only, Err(&error))],
            );
        }
    };
    let (mut results, mut placeholder) = (Vec::new(), None::<String>);
    let mut bytes = response(header.minor, header.correlation.clone(), Vec::new()).len();
    for item in message.all(tag::BATCH_ITEM) {
        let result = parse_item(item).and_then(|(operation, payload)| {
            let fields = run(&OperationRequest {
                operation,
                payload,
                minor: header.minor,
                placeholder: placeholder.as_deref(),
            })?;
            if operation.sets_placeholder {
                placeholder = sole_identifier(&fields);
            }
            let result = result_item(Some(item), Ok(fields));
            if bytes + ttlv::encoded_length(&result) > header.response_bytes_max {
                bail!(
                    ResponseTooLarge,
                    "the response needs over {} bytes",
                    header.response_bytes_max
                );
            }
            Ok(result)
        });
        let has_failed = result.is_err();
        let result = result
            .inspect_err(&report)
            .unwrap_or_else(|error| result_item(Some(item), Err(&error)));
        bytes += ttlv::encoded_length(&result);
        results.push(result);
        if has_failed {
            // A later item must not act on an earlier item's object.
            placeholder = None;
            if !header.continues_after_failure {
                break;
            }
        }
    }
    response(header.minor, header.correlation, results)
}

/// The response to a message that could not be read, in the version that every client reads.
pub(crate) fn refusal(error: &Error) -> Vec<u8> {
    response(0, None, vec![result_item(None, Err(error))])
}

fn parse_item(item: &Value) -> Result<(&'static OperationSpec, &Value)> {
    let operation =
        OperationSpec::find(tag::OPERATION.require(item.enumeration(tag::OPERATION)?)?)?;
    for extension in item.all(tag::MESSAGE_EXTENSION) {
        if extension.boolean(tag::CRITICALITY_INDICATOR)? == Some(true) {
            bail!(
                FeatureNotSupported,
                "the item has a critical extension, and this server knows none"
            );
        }
    }
    Ok((operation, tag::REQUEST_PAYLOAD.require(item.structure(tag::REQUEST_PAYLOAD)?)?))
}

/// The next ID Placeholder. A search with several results leaves none.
fn sole_identifier(fields: &[Item]) -> Option<String> {
    let mut found = fields.iter().filter(|field| {
        [tag::UNIQUE_IDENTIFIER, tag::PRIVATE_KEY_UNIQUE_IDENTIFIER].contains(&field.tag)
    });
    match (&found.next()?.value, found.next()) {
        (Value::Text(id), None) => Some(id.clone()),
        _ => None,
    }
}

fn result_item(request: Option<&Value>, result: std::result::Result<Vec<Item>, &Error>) -> Item {
    let echoed = [tag::OPERATION, tag::UNIQUE_BATCH_ITEM_ID]
        .map(|tag| Some(tag.with(request?.all(tag).next()?.clone())));
    let outcome = match result {
        Ok(fields) => {
            vec![tag::RESULT_STATUS.enumeration(0), tag::RESPONSE_PAYLOAD.structure(fields)]
        }
        Err(Error { reason, message }) => vec![
            tag::RESULT_STATUS.enumeration(1),
            tag::RESULT_REASON.enumeration(*reason as u32),
            tag::RESULT_MESSAGE.text(message),
        ],
    };
    tag::BATCH_ITEM.structure(echoed.into_iter().flatten().chain(outcome))
}

fn response(minor: i32, correlation: Option<Item>, results: Vec<Item>) -> Vec<u8> {
    let header = [
        Some(version_item(minor)),
        Some(tag::TIME_STAMP.with(Value::DateTime(crate::now()))),
        correlation,
        Some(tag::BATCH_COUNT.integer(results.len() as i32)),
    ];
    let header = tag::RESPONSE_HEADER.structure(header.into_iter().flatten());
    ttlv::encode(&tag::RESPONSE_MESSAGE.structure([header].into_iter().chain(results)))
}

/// For the fuzzer: all that reads a client's bytes without a cluster.
pub mod fuzzing {
    use super::*;
    use crate::objects::attributes::{AttributeList, LENGTH, NAME, STATE};
    use crate::products::KmipDialect;

    /// Whether an item of this message content was well-formed.
    ///
    /// # Panics
    /// If decoding and encoding disagree.
    pub fn request(content: &[u8]) -> bool {
        if let Ok(items) = ttlv::decode(content) {
            let encoded: Vec<u8> = items.iter().flat_map(ttlv::encode).collect();
            assert!(
                encoded.len() == content.len()
                    && ttlv::decode(&encoded).is_ok_and(|again| again == items)
            );
        }
        let mut is_accepted = false;
        let response = answer(
            content,
            |_| (),
            |request| {
                let template = AttributeList::from_template(
                    request.payload.structure(tag::TEMPLATE_ATTRIBUTE)?,
                )?;
                is_accepted = true;
                Ok(template
                    .0
                    .iter()
                    .map(|attribute| attribute.to_item(KmipDialect::Standard))
                    .take(1)
                    .collect())
            },
        );
        assert!(response.len().is_multiple_of(8));
        is_accepted
    }

    /// A Create and a Get. The Create's attributes are valid, of a wrong type, or reserved for the server.
    pub fn seeds() -> Vec<Vec<u8>> {
        let attribute =
            |name, value| tag::ATTRIBUTE.structure([tag::ATTRIBUTE_NAME.text(name), value]);
        let name = tag::ATTRIBUTE_VALUE.structure([tag::NAME_VALUE.text("key")]);
        let length = || attribute(LENGTH, tag::ATTRIBUTE_VALUE.integer(256));
        let custom = attribute("x-owner", tag::ATTRIBUTE_VALUE.text("alice"));
        [
            vec![attribute(NAME, name), length(), length(), custom],
            vec![attribute(LENGTH, tag::ATTRIBUTE_VALUE.text("256"))],
            vec![attribute(STATE, tag::ATTRIBUTE_VALUE.enumeration(2))],
        ]
        .map(create_and_get)
        .into()
    }

    fn create_and_get(attributes: Vec<Item>) -> Vec<u8> {
        let template = tag::TEMPLATE_ATTRIBUTE.structure(attributes);
        let item = |number, field| {
            tag::BATCH_ITEM.structure([
                tag::OPERATION.enumeration(number),
                tag::UNIQUE_BATCH_ITEM_ID.bytes([1]),
                tag::REQUEST_PAYLOAD.structure([field]),
            ])
        };
        let header = tag::REQUEST_HEADER.structure([
            version_item(4),
            tag::MAXIMUM_RESPONSE_SIZE.integer(8192),
            tag::BATCH_COUNT.integer(2),
        ]);
        [header, item(1, template), item(0x0A, tag::KEY_FORMAT_TYPE.enumeration(1))]
            .iter()
            .flat_map(ttlv::encode)
            .collect()
    }
}
