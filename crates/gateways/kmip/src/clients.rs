//! Clients and their groups, and what the owner does with the gateway's password.

use std::collections::BTreeSet;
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
use crate::products::{ClientProduct, KmipDialect};
use crate::{Attempt, Cluster};

pub(crate) const CLIENTS: &str = "client/";
const NAME_CHARS_MAX: usize = 64;
const CHAIN_MAX: usize = 8;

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
    /// The name of its [`ClientProduct`]; empty if it has none.
    #[prost(string, tag = "6")]
    pub product: String,
}

impl RecordValue for ClientInfo {
    type Derived = ();
}

impl ClientInfo {
    pub(crate) fn dialect(&self) -> KmipDialect {
        ClientProduct::find(&self.product).map_or(KmipDialect::Standard, |product| product.dialect)
    }

    /// The client with this certificate. The attempt depends on its record, so a removal takes effect at once.
    pub(crate) fn authenticate(
        attempt: &Attempt<'_>,
        fingerprint: &str,
    ) -> Result<Arc<Record<Self>>> {
        match attempt.get::<Self>(&certificate_record(fingerprint))? {
            Some(client) if client.value.expires.cast_signed() >= crate::now() => Ok(client),
            Some(client) => bail!(
                AuthenticationNotSuccessful,
                "the certificate of client {} has expired: add a new client with --group {}",
                client.value.name,
                client.value.group
            ),
            None => bail!(
                AuthenticationNotSuccessful,
                "this certificate is no client's: see `strongroom kmip client list`"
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
    /// The product of its first client. Later ones default to it.
    #[prost(string, tag = "2")]
    product: String,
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
    /// What it is, if not the product of its group's first client.
    pub product: Option<&'static ClientProduct>,
}

impl NewClient<'_> {
    fn group(&self) -> &str {
        self.group.unwrap_or(self.name)
    }

    /// Refuses a taken name, and a group that it should not join. Returns the group if it exists.
    fn check(&self, attempt: &Attempt<'_>) -> Result<Option<ClientGroup>> {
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
            return Ok(None);
        };
        if self.group.is_none() {
            bail!(
                InvalidField,
                "the group {group} exists, and may have keys: to give them to this client, add --group {group}; or choose another name"
            );
        }
        if let Some(product) = self.product.filter(|it| it.must_fetch && !known.value.may_fetch) {
            bail!(
                InvalidField,
                "the group {group} is use only, and {} must fetch its keys: choose another group",
                product.name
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
        Ok(Some(known.value.clone()))
    }
}

/// A client's certificate, PEM.
pub struct ClientCertificate {
    /// The certificate.
    pub certificate: String,
    /// Its private key, if it was made here.
    pub key: Option<Zeroizing<String>>,
}

/// A client's own certificate, from a file that may have its issuers too, in any order.
///
/// # Errors
/// The file has no such certificate or several, or it has expired or has a weak key.
pub fn read_client_certificate(file: &[u8]) -> Result<Certificate> {
    let invalid = |e: &dyn std::fmt::Display| {
        Error::new(ResultReason::InvalidField, format!("invalid certificate: {e}"))
    };
    let distinct =
        BTreeSet::from_iter(pem::certificates(file, CHAIN_MAX).map_err(|e| invalid(&e))?);
    let chain = distinct.iter().map(|der| Certificate::from_der(der).map_err(|e| invalid(&e)));
    let chain = chain.collect::<Result<Vec<_>>>()?;
    let mut leaves = chain.iter().filter(|it| {
        !chain.iter().any(|other| other.issuer == it.subject && other.der() != it.der())
    });
    let (Some(leaf), None) = (leaves.next(), leaves.next()) else {
        return Err(invalid(&"the file's certificates are not one chain: give only the client's"));
    };
    leaf.check_key().map_err(|e| invalid(&e))?;
    if leaf.expires().cast_signed() < crate::now() {
        return Err(invalid(&"it has expired"));
    }
    Ok(leaf.clone())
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

    /// Makes a new CA unless one is waiting, which clients may already trust.
    pub fn ensure_new_ca(&self) -> Result<()> {
        let authority = Authority::open(&self.0)?;
        if !authority.has_successor() {
            // Concurrent calls have the same id, and so make one CA.
            authority.prepare_successor(&fingerprint(authority.certificate()))?;
        }
        Ok(())
    }

    /// Whether a new CA is waiting.
    pub fn has_new_ca(&self) -> Result<bool> {
        Ok(Authority::open(&self.0)?.has_successor())
    }

    /// Replaces the CA by that one. Gateways use it from their next start on, and clients keep their certificates.
    pub fn activate_new_ca(&self) -> Result<()> {
        Authority::open(&self.0)?.activate_successor()
    }

    /// Fails unless this client could be added.
    pub fn check(&self, client: &NewClient<'_>) -> Result<()> {
        self.0.run(RecordSource::Fresh, |attempt| client.check(attempt).map(drop))
    }

    /// Signs a client's certificate: for the key and alternative names of a signing request, or for a new key.
    pub fn issue(
        &self,
        client: &NewClient<'_>,
        request: Option<&CertificateRequest>,
        days: u32,
    ) -> Result<ClientCertificate> {
        let (authority, params) =
            (Authority::open(&self.0)?, authority::client_params(client.name, request, days));
        let (certificate, key) = match request {
            Some(request) => {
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
    pub fn add(&self, client: &NewClient<'_>, certificate: &Certificate) -> Result<ClientInfo> {
        let mut info = ClientInfo {
            name: client.name.to_owned(),
            group: client.group().to_owned(),
            may_fetch: client.may_fetch,
            fingerprint: fingerprint(certificate.der()),
            product: String::new(),
            expires: certificate.expires(),
        };
        self.0.run(RecordSource::Fresh, |attempt| {
            let (group, name) = (client.check(attempt)?, certificate_record(&info.fingerprint));
            if let Some(other) = attempt.get::<ClientInfo>(&name)? {
                bail!(InvalidField, "the client {} has this certificate already", other.value.name);
            }
            let inherited = group.as_ref().map_or("", |group| &group.product);
            client.product.map_or(inherited, |product| product.name).clone_into(&mut info.product);
            let parent = [CLIENTS, client.name].concat();
            let mut puts = vec![
                info.put(&parent, RecordContent::default()),
                info.put(name, RecordContent { parent, ..RecordContent::default() }),
            ];
            puts.extend(group.is_none().then(|| {
                ClientGroup { may_fetch: client.may_fetch, product: info.product.clone() }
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
