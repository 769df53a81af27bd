//! Clients and their groups, and what the owner does with the gateway's password.

use std::sync::Arc;

use prost::Message;
use strongroom_crypto::Hash;
use strongroom_files::{hex, pem};
use strongroom_gateway::{Record, RecordSource, RecordValue};
use strongroom_pki::{Certificate, CertificateRequest};
use strongroom_wire::message::RecordContent;
use zeroize::Zeroizing;

use crate::authority::{self, Authority, SubjectKey};
use crate::error::{Error, Result, ResultReason, bail, quoted};
use crate::{Attempt, Cluster};

pub(crate) const CLIENTS: &str = "client/";
const NAME_CHARS_MAX: usize = 64;

/// The record `client/NAME`, and its child `certificate/SHA256`.
#[derive(Clone, PartialEq, Message)]
pub struct ClientInfo {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The group whose objects it sees.
    #[prost(string, tag = "2")]
    pub group: String,
    /// The group's right, which never changes.
    #[prost(bool, tag = "3")]
    pub may_fetch: bool,
    /// SHA-256 of its certificate, in hexadecimal.
    #[prost(string, tag = "4")]
    pub fingerprint: String,
    /// When that expires, in seconds since 1970.
    #[prost(uint64, tag = "5")]
    pub expires: u64,
}

impl RecordValue for ClientInfo {
    type Derived = ();
}

impl ClientInfo {
    /// The client with this certificate. The attempt depends on its record, so a removal takes effect at once.
    pub(crate) fn authenticate(
        attempt: &Attempt<'_>,
        fingerprint: &str,
    ) -> Result<Arc<Record<Self>>> {
        match attempt.get::<Self>(&certificate_record(fingerprint))? {
            Some(client) if client.value.expires.cast_signed() >= crate::now() => Ok(client),
            _ => bail!(
                AuthenticationNotSuccessful,
                "this certificate has expired, or is no client's: see `strongroom kmip client list`"
            ),
        }
    }
}

pub(crate) fn fingerprint(certificate: &[u8]) -> String {
    hex(&Hash::Sha256.digest(certificate))
}

fn certificate_record(fingerprint: &str) -> String {
    ["certificate/", fingerprint].concat()
}

/// The record `group/NAME`. It stays when its clients go, as its objects do.
#[derive(Clone, PartialEq, Message)]
struct ClientGroup {
    #[prost(bool, tag = "1")]
    may_fetch: bool,
}

impl RecordValue for ClientGroup {
    type Derived = ();
}

/// A client to add.
pub struct NewClient<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its group, if not the one with its own name.
    pub group: Option<&'a str>,
    /// Whether the group's keys may leave the HSM.
    pub may_fetch: bool,
}

impl NewClient<'_> {
    fn group(&self) -> &str {
        self.group.unwrap_or(self.name)
    }

    /// Refuses a taken name, and a group that it should not join. Returns whether the group exists.
    fn check(&self, attempt: &Attempt<'_>) -> Result<bool> {
        let (name, group) = (self.name, self.group());
        for word in [name, group] {
            if !(1..=NAME_CHARS_MAX).contains(&word.len())
                || !word.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
            {
                bail!(
                    InvalidField,
                    "invalid name {}: use up to {NAME_CHARS_MAX} letters, digits and ._-",
                    quoted(word)
                );
            }
        }
        if attempt.get::<ClientInfo>(&[CLIENTS, name].concat())?.is_some() {
            bail!(
                InvalidField,
                "the client {name} exists. For a new certificate, add a client with another name and its --group, then remove this one"
            );
        }
        let Some(known) = attempt.get::<ClientGroup>(&["group/", group].concat())? else {
            return Ok(false);
        };
        if self.group.is_none() {
            bail!(
                InvalidField,
                "the group {group} exists, and may have keys: to give them to this client, add --group {group}; or choose another name"
            );
        }
        if known.value.may_fetch != self.may_fetch {
            let (right, cure) = if self.may_fetch {
                ("is use only", "leave out")
            } else {
                ("may fetch keys", "add")
            };
            bail!(
                InvalidField,
                "the group {group} {right}, and that never changes: {cure} --may-fetch, or choose another group"
            );
        }
        Ok(true)
    }
}

/// A client's certificate, PEM.
pub struct ClientCertificate {
    /// The certificate.
    pub certificate: String,
    /// Its private key, if it was made here.
    pub key: Option<Zeroizing<String>>,
}

/// A login as the gateway's crypto user. Each method fails with a message for that person.
pub struct KmipOwner(pub(crate) Cluster);

impl KmipOwner {
    /// Logs in.
    pub fn open(
        config: strongroom_client::Config,
        pin: Zeroizing<String>,
    ) -> std::result::Result<Self, strongroom_client::Error> {
        Cluster::open(config, pin).map(Self)
    }

    /// The certificate of the gateways' CA, PEM. The first call makes the CA.
    pub fn ca_certificate(&self) -> Result<String> {
        Ok(Authority::open(&self.0)?.pem())
    }

    /// Makes a new CA, which [`KmipOwner::ca_certificate`] lists beside the present one. Returns `false` if an earlier
    /// call with this id has done that.
    pub fn prepare_new_ca(&self, rotation_id: &str) -> Result<bool> {
        Authority::open(&self.0)?.prepare_successor(rotation_id)
    }

    /// Replaces the CA by that one. Gateways use it from their next start on, and clients keep their certificates.
    pub fn activate_new_ca(&self) -> Result<()> {
        Authority::open(&self.0)?.activate_successor()
    }

    /// Signs a certificate for a client that could be added: for the key of a signing request, PEM, or for a new one.
    pub fn issue(
        &self,
        client: &NewClient<'_>,
        request: Option<&str>,
        days: u32,
    ) -> Result<ClientCertificate> {
        self.0.run(RecordSource::Fresh, |attempt| client.check(attempt))?;
        let (authority, params) =
            (Authority::open(&self.0)?, authority::client_params(client.name, days));
        let (certificate, key) = match request {
            Some(request) => {
                let request = CertificateRequest::from_pem(request).map_err(Error::internal)?;
                (authority.sign(&params, &SubjectKey::from_info(&request.public_key)?)?, None)
            }
            None => {
                let key = authority::generate_key()?;
                (authority.sign(&params, &key)?, Some(Zeroizing::new(key.serialize_pem())))
            }
        };
        Ok(ClientCertificate { certificate: pem::encode("CERTIFICATE", &certificate), key })
    }

    /// Lets the holder of this certificate call. Any issuer will do: a client is known by its certificate's hash.
    pub fn add(&self, client: &NewClient<'_>, certificate: &[u8]) -> Result<ClientInfo> {
        let invalid = |e: &dyn std::fmt::Display| {
            Error::new(ResultReason::InvalidField, format!("invalid certificate: {e}"))
        };
        let der = pem::certificate(certificate).map_err(|e| invalid(&e))?;
        let certificate = Certificate::from_der(&der).map_err(|e| invalid(&e))?;
        certificate.check_key().map_err(|e| invalid(&e))?;
        if certificate.expires().cast_signed() < crate::now() {
            return Err(invalid(&"it has expired"));
        }
        let info = ClientInfo {
            name: client.name.to_owned(),
            group: client.group().to_owned(),
            may_fetch: client.may_fetch,
            fingerprint: fingerprint(&der),
            expires: certificate.expires(),
        };
        self.0.run(RecordSource::Fresh, |attempt| {
            let (has_group, name) = (client.check(attempt)?, certificate_record(&info.fingerprint));
            if let Some(other) = attempt.get::<ClientInfo>(&name)? {
                bail!(InvalidField, "the client {} has this certificate already", other.value.name);
            }
            let parent = [CLIENTS, client.name].concat();
            let mut puts = vec![
                info.put(&parent, RecordContent::default()),
                info.put(name, RecordContent { parent, ..RecordContent::default() }),
            ];
            puts.extend((!has_group).then(|| {
                ClientGroup { may_fetch: client.may_fetch }
                    .put(["group/", &info.group].concat(), RecordContent::default())
            }));
            attempt.write(puts, Vec::new())
        })?;
        Ok(info)
    }

    /// All clients, by name.
    pub fn clients(&self) -> Result<Vec<ClientInfo>> {
        self.0.run(RecordSource::Fresh, |attempt| {
            Ok(attempt.all(CLIENTS)?.into_iter().map(|record| record.value).collect())
        })
    }

    /// Removes a client. Its group's objects stay.
    pub fn remove(&self, name: &str) -> Result<ClientInfo> {
        self.0.run(RecordSource::Fresh, |attempt| {
            match attempt.get::<ClientInfo>(&[CLIENTS, name].concat())? {
                Some(client) => attempt.delete(&client.name).map(|()| client.value.clone()),
                None => bail!(
                    ItemNotFound,
                    "there is no client {}: see `strongroom kmip client list`",
                    quoted(name)
                ),
            }
        })
    }
}
