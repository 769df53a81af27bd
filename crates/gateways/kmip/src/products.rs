//! The products that `kmip client add --for` knows: what each needs from the gateway, and its settings.

use std::path::Path;

/// How the gateway's answers differ for a product.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KmipDialect {
    Standard,
    /// A Name that another object of the group has is refused.
    UniqueNames,
    /// Get labels a SubjectPublicKeyInfo as Raw, unless the request names a format. A Pre-Active public key can be
    /// revoked: Cascade never activates one, and destroys it only after a Revoke.
    Cascade,
    /// Locate lists the newest first, Attribute Index 0 is sent, and objects have an Operation Policy Name.
    PyKmipServer,
}

/// A database, appliance or library that is a KMIP client.
pub struct ClientProduct {
    /// Its name in commands and records.
    pub name: &'static str,
    /// Other names that commands accept.
    pub aliases: &'static [&'static str],
    /// Whether it can't work without the values of its keys.
    pub must_fetch: bool,
    /// What its operator must know. May be empty.
    pub note: &'static str,
    pub(crate) dialect: KmipDialect,
    /// Its settings, with `<host>`, `<port>`, `<address>`, and `<FILE>` for the client's files.
    template: &'static str,
    quoting: SettingsQuoting,
}

/// How a client reaches a gateway.
pub struct ConnectionSettings<'a> {
    /// A DNS name or an IP address, without brackets.
    pub host: &'a str,
    /// The port.
    pub port: u16,
    /// The directory of the client's files.
    pub dir: &'a Path,
}

impl ClientProduct {
    /// The product with this name or alias.
    pub fn find(name: &str) -> Option<&'static Self> {
        PRODUCTS.iter().find(|it| it.name == name || it.aliases.contains(&name))
    }

    /// Whether its settings name this file.
    pub fn needs_file(&self, name: &str) -> bool {
        self.template.contains(&format!("<{name}>"))
    }

    /// Its settings, in its own syntax.
    pub fn settings(
        &self,
        ConnectionSettings { host, port, dir }: &ConnectionSettings<'_>,
    ) -> String {
        let value = |placeholder| match placeholder {
            "port" => port.to_string(),
            "host" => self.quoting.quote(host),
            "address" if host.contains(':') => self.quoting.quote(&format!("[{host}]:{port}")),
            "address" => self.quoting.quote(&format!("{host}:{port}")),
            file => self.quoting.quote(&dir.join(file).to_string_lossy()),
        };
        let mut parts = self.template.split('<');
        let start = parts.next().unwrap_or_default().to_owned();
        parts
            .filter_map(|part| part.split_once('>'))
            .fold(start, |text, (placeholder, rest)| text + &value(placeholder) + rest)
    }
}

#[derive(Clone, Copy)]
enum SettingsQuoting {
    None,
    /// YAML, TOML, HCL and Python read such a string too.
    Json,
    Sql,
    Shell,
}

impl SettingsQuoting {
    fn quote(self, text: &str) -> String {
        match self {
            Self::None => text.to_owned(),
            Self::Json => serde_json::Value::from(text).to_string(),
            Self::Sql => format!("'{}'", text.replace('\'', "''")),
            Self::Shell => format!("'{}'", text.replace('\'', r"'\''")),
        }
    }
}

const DEFAULTS: ClientProduct = ClientProduct {
    name: "",
    aliases: &[],
    must_fetch: false,
    note: "",
    dialect: KmipDialect::Standard,
    template: "",
    quoting: SettingsQuoting::Json,
};

/// For appliances with a web form.
const UPLOAD_TEMPLATE: &str = "Address: <host>
Port: <port>
CA certificate: <ca.crt>
Client certificate: <client.crt>
Private key: <client.key>";

/// All products, by name.
pub static PRODUCTS: &[ClientProduct] = &[
    ClientProduct {
        name: "barbican",
        must_fetch: true,
        quoting: SettingsQuoting::None,
        template: "[kmip_plugin]
host = <host>
port = <port>
ca_certs = <ca.crt>
certfile = <client.crt>
keyfile = <client.key>",
        note: "Barbican needs client.key to have the mode 0400.",
        ..DEFAULTS
    },
    ClientProduct {
        name: "cascade",
        dialect: KmipDialect::Cascade,
        quoting: SettingsQuoting::Shell,
        template: "cascade hsm add strongroom <host> --port <port> --client-cert <client.crt> --client-key <client.key> --ca-cert <ca.der>",
        note: "The daemon of Cascade 0.1.0-beta7-dev ignores these three files, and so can't connect. Its library uses them.",
        ..DEFAULTS
    },
    ClientProduct {
        name: "ceph",
        aliases: &["ceph-rgw"],
        must_fetch: true,
        dialect: KmipDialect::UniqueNames,
        quoting: SettingsQuoting::None,
        template: "rgw_crypt_s3_kms_backend = kmip
rgw_crypt_kmip_addr = <address>
rgw_crypt_kmip_ca_path = <ca.crt>
rgw_crypt_kmip_client_cert = <client.crt>
rgw_crypt_kmip_client_key = <client.key>
rgw_crypt_kmip_kms_key_template = $keyid",
        note: "An S3 object's key id is the Name of a key that you make with this client.",
    },
    ClientProduct {
        name: "ceph-csi",
        template: r#"{"KMS_PROVIDER": "kmip", "KMIP_ENDPOINT": <address>, "TLS_SERVER_NAME": <host>, "KMIP_SECRET_NAME": "ceph-csi-kmip-credentials"}"#,
        note: "That Secret needs CA_CERT, CLIENT_CERT, CLIENT_KEY, and the UNIQUE_IDENTIFIER of a key that you make with this client.",
        ..DEFAULTS
    },
    ClientProduct {
        name: "krill",
        template: r#"[[signers]]
type = "KMIP"
name = "strongroom"
host = <host>
port = <port>
server_ca_cert_path = <ca.crt>
client_cert_path = <client.crt>
client_cert_private_key_path = <client.key>"#,
        ..DEFAULTS
    },
    ClientProduct {
        name: "mongodb",
        aliases: &["percona-mongodb"],
        must_fetch: true,
        template: "security:
  enableEncryption: true
  kmip:
    serverName: <host>
    port: <port>
    serverCAFile: <ca.crt>
    clientCertificateFile: <client.pem>",
        ..DEFAULTS
    },
    ClientProduct {
        name: "openbao",
        template: r#"seal "kmip" {
  endpoint = <address>
  ca_cert = <ca.crt>
  client_cert = <client.crt>
  client_key = <client.key>
  encrypt_alg = "AES_GCM"
  kms_key_id = "KEY_ID"
}"#,
        note: "Replace KEY_ID with the identifier of a key that you make with this client. FIPS mode needs an RSA key and RSA_OAEP_SHA256.",
        ..DEFAULTS
    },
    ClientProduct {
        name: "percona-mysql",
        aliases: &["mysql"],
        must_fetch: true,
        template: r#"{
  "server_addr": <host>,
  "server_port": "<port>",
  "client_ca": <client.crt>,
  "client_key": <client.key>,
  "server_ca": <ca.crt>,
  "tls_peer_verification": true,
  "tls_hostname_verification": true
}"#,
        note: "This is component_keyring_kmip.cnf. A version without the two tls_ settings does not verify the gateway: use a trusted network or a tunnel.",
        ..DEFAULTS
    },
    ClientProduct {
        name: "pg-tde",
        aliases: &["pg_tde"],
        must_fetch: true,
        dialect: KmipDialect::UniqueNames,
        quoting: SettingsQuoting::Sql,
        template: "SELECT pg_tde_add_global_key_provider_kmip('strongroom', kmip_host => <host>, kmip_port => <port>,
    kmip_cert_path => <client.crt>, kmip_key_path => <client.key>, kmip_ca_path => <ca.crt>);",
        note: "pg_tde 2.1 and 2.2 do not verify the gateway, and send new keys to whoever answers: use a trusted network or a tunnel.",
    },
    ClientProduct {
        name: "pykmip",
        dialect: KmipDialect::PyKmipServer,
        quoting: SettingsQuoting::None,
        template: "[client]
host = <host>
port = <port>
certfile = <client.crt>
keyfile = <client.key>
ca_certs = <ca.crt>",
        note: "This is ~/.pykmip/pykmip.conf. Only a client with --may-fetch can get a secret.",
        ..DEFAULTS
    },
    ClientProduct {
        name: "pymongo",
        template: r#"kms_providers = {"kmip": {"endpoint": <address>}}
kms_tls_options = {"kmip": {"tlsCAFile": <ca.crt>, "tlsCertificateKeyFile": <client.pem>}}"#,
        note: "Without --may-fetch, master keys must be delegated.",
        ..DEFAULTS
    },
    ClientProduct {
        name: "scylladb",
        must_fetch: true,
        template: "kmip_hosts:
  strongroom:
    hosts: <address>
    certificate: <client.crt>
    keyfile: <client.key>
    truststore: <ca.crt>",
        ..DEFAULTS
    },
    ClientProduct {
        name: "synology",
        must_fetch: true,
        quoting: SettingsQuoting::None,
        template: UPLOAD_TEMPLATE,
        ..DEFAULTS
    },
    ClientProduct {
        name: "truenas",
        must_fetch: true,
        quoting: SettingsQuoting::None,
        template: UPLOAD_TEMPLATE,
        ..DEFAULTS
    },
    ClientProduct {
        name: "vsphere",
        aliases: &["vcenter"],
        must_fetch: true,
        quoting: SettingsQuoting::None,
        template: UPLOAD_TEMPLATE,
        note: "Add a standard key provider, and upload ca.crt as the KMS certificate: it is valid for every gateway.",
        ..DEFAULTS
    },
];
