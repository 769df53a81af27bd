//! Finds a request's service, operation and protocol.

use strongroom_aws::document::Document;
use strongroom_aws::{cbor, json};

use super::service::AwsService;
use crate::api_error::{ApiError, ErrorCode};
use crate::query;

/// The type of a form.
pub(super) const FORM: &str = "application/x-www-form-urlencoded";

/// How a request and its reply are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// AWS JSON 1.1.
    Json,
    /// AWS JSON 1.0: the same, under another name.
    Json10,
    /// Smithy RPC v2 with CBOR.
    Cbor,
    /// A form, answered in XML: for STS, and CloudWatch's older clients.
    Query,
}

impl Protocol {
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/x-amz-json-1.1",
            Self::Json10 => "application/x-amz-json-1.0",
            Self::Cbor => "application/cbor",
            Self::Query => "text/xml",
        }
    }

    /// # Errors
    /// If the body is not of this protocol.
    pub(crate) fn decode(self, body: &[u8]) -> Result<Document, ApiError> {
        let decoded = match self {
            Self::Json | Self::Json10 => json::decode(body),
            Self::Cbor => cbor::decode(body),
            Self::Query => query::decode(body),
        };
        match decoded {
            Ok(document @ Document::Map(_)) => Ok(document),
            Ok(_) => Err(serialization("The request body must be a JSON object or a CBOR map.")),
            Err(problem) => {
                Err(serialization(&format!("The request's body is malformed: {problem}.")))
            }
        }
    }

    /// An operation's output, or an error.
    pub(crate) fn encode(self, operation: &str, document: &Document, request_id: &str) -> Vec<u8> {
        match self {
            Self::Json | Self::Json10 => json::encode(document),
            Self::Cbor => cbor::encode(document),
            Self::Query => query::encode(operation, document, request_id),
        }
    }
}

fn serialization(message: &str) -> ApiError {
    ApiError::new(ErrorCode::Serialization, message)
}

/// The relevant parts of a request's head.
#[derive(Clone, Copy)]
pub(crate) struct RequestHead<'a> {
    pub(crate) method: &'a str,
    pub(crate) path: &'a str,
    pub(crate) target: Option<&'a str>,
    pub(crate) content_type: Option<&'a str>,
    /// The header `smithy-protocol`.
    pub(crate) smithy: Option<&'a str>,
    /// A form's action.
    pub(crate) action: Option<&'a str>,
}

impl<'a> RequestHead<'a> {
    /// The protocol in which to answer, even if the request is a bad one.
    pub(crate) fn protocol(self) -> Protocol {
        if self.smithy.is_some() || self.path.starts_with("/service/") {
            Protocol::Cbor
        } else if self.is_of_type(FORM) {
            Protocol::Query
        } else if self.is_of_type(Protocol::Json10.content_type()) {
            Protocol::Json10
        } else {
            Protocol::Json
        }
    }

    /// The service, and the name of its operation.
    ///
    /// # Errors
    /// If it names none.
    pub(crate) fn operation(self) -> Result<(AwsService, &'a str), ApiError> {
        let unknown = || {
            ApiError::new(
                ErrorCode::UnknownOperation,
                "The request does not specify a known operation. Check its method, path and X-Amz-Target header.",
            )
        };
        if self.method != "POST" {
            return Err(unknown());
        }
        let protocol = self.protocol();
        let named = match protocol {
            Protocol::Json | Protocol::Json10 => {
                self.target.filter(|_| self.path == "/").and_then(|target| target.rsplit_once('.'))
            }
            Protocol::Cbor => {
                let rest = self.path.strip_prefix("/service/");
                rest.filter(|_| self.smithy == Some("rpc-v2-cbor"))
                    .and_then(|rest| rest.split_once("/operation/"))
            }
            Protocol::Query => None,
        };
        let named = named.and_then(|(service, name)| Some((AwsService::named(service)?, name)));
        let by_form = self.action.filter(|_| protocol == Protocol::Query && self.path == "/");
        let named = named.or(by_form.map(|action| (AwsService::of_action(action), action)));
        let (service, name) = named.ok_or_else(unknown)?;
        let type_fits = match protocol {
            Protocol::Query => true,
            Protocol::Cbor => self.content_type.is_none() || self.is_of_type("application/cbor"),
            json => json == service.json() && self.is_of_type(json.content_type()),
        };
        if type_fits {
            Ok((service, name))
        } else {
            Err(serialization("The request's Content-Type does not match the service's protocol."))
        }
    }

    fn is_of_type(self, wanted: &str) -> bool {
        let given = self.content_type.unwrap_or_default();
        given.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON: RequestHead<'static> = RequestHead {
        method: "POST",
        path: "/",
        target: Some("BaldrApiService.ListTags"),
        content_type: Some("application/x-amz-json-1.1"),
        smithy: None,
        action: None,
    };
    const CBOR: RequestHead<'static> = RequestHead {
        method: "POST",
        path: "/service/BaldrApiService/operation/ListTags",
        target: None,
        content_type: Some("application/cbor"),
        smithy: Some("rpc-v2-cbor"),
        action: None,
    };

    #[test]
    fn both_protocols_name_an_operation() {
        let tags = Ok((AwsService::CloudHsm, "ListTags"));
        assert_eq!(JSON.operation(), tags);
        assert_eq!(JSON.protocol(), Protocol::Json);
        assert_eq!(CBOR.operation(), tags);
        assert_eq!(CBOR.protocol(), Protocol::Cbor);
        let bare = RequestHead { content_type: None, ..CBOR };
        assert_eq!(bare.operation(), tags, "a request without a body has no type");
    }

    #[test]
    fn each_service_is_found_by_its_own_name() {
        let named = |target, version| {
            let content_type = format!("application/x-amz-json-{version}");
            let head =
                RequestHead { target: Some(target), content_type: Some(&content_type), ..JSON };
            head.operation().map(|(service, _)| service)
        };
        let trail = "com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101.LookupEvents";
        assert_eq!(named(trail, "1.1"), Ok(AwsService::CloudTrail));
        assert_eq!(named("CloudTrail_20131101.LookupEvents", "1.1"), Ok(AwsService::CloudTrail));
        assert_eq!(named("Logs_20140328.GetLogEvents", "1.1"), Ok(AwsService::Logs));
        let metrics = "GraniteServiceVersion20100801.ListMetrics";
        assert_eq!(named(metrics, "1.0"), Ok(AwsService::CloudWatch));
        assert!(named(metrics, "1.1").is_err());
        let form = RequestHead { content_type: Some(FORM), action: Some("ListMetrics"), ..JSON };
        assert_eq!(form.operation(), Ok((AwsService::CloudWatch, "ListMetrics")));
        assert!(RequestHead { action: None, target: None, ..form }.operation().is_err());
    }

    #[test]
    fn what_names_none_is_refused() {
        let heads = [
            RequestHead { method: "GET", ..JSON },
            RequestHead { path: "/x", ..JSON },
            RequestHead { target: None, ..JSON },
            RequestHead { target: Some("CloudHsmFrontendService.ListHsms"), ..JSON },
            RequestHead { content_type: Some("text/plain"), ..JSON },
            RequestHead { smithy: None, ..CBOR },
            RequestHead { path: "/service/Other/operation/ListTags", ..CBOR },
            RequestHead { content_type: Some("application/json"), ..CBOR },
        ];
        for head in heads {
            assert!(head.operation().is_err());
        }
    }

    #[test]
    fn a_body_is_a_structure() {
        for (protocol, body) in [(Protocol::Json, b"[]".as_slice()), (Protocol::Cbor, b"\x80")] {
            assert_eq!(protocol.decode(body).unwrap_err().code, ErrorCode::Serialization);
            assert_eq!(protocol.decode(b""), Ok(Document::Map(Vec::new())));
        }
    }
}
