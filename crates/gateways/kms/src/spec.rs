//! The one table of KMS's key specs and algorithms, and what each is in PKCS#11.

use cryptoki_sys::*;
use strongroom_crypto::{Curve, KeyKind, Scheme};
use strongroom_wire::message::{
    CreateObject, EddsaParameter, GenerateKey, GenerateKeyPair, Mechanism, OaepParameter,
    Operation, Parameter, PssParameter,
};

use crate::cluster::TemplateBuilder;

pub(crate) const SYMMETRIC_DEFAULT: &str = "SYMMETRIC_DEFAULT";

/// The origins that a key can have at AWS.
pub(crate) const ORIGINS: [&str; 4] = ["AWS_KMS", "EXTERNAL", "AWS_CLOUDHSM", "EXTERNAL_KEY_STORE"];

/// The key specs that AWS has and Strongroom lacks.
pub(crate) const UNSUPPORTED_SPECS: [&str; 1] = ["SM2"];

pub(crate) const SPECS: [(&str, KeySpec); 19] = [
    (SYMMETRIC_DEFAULT, KeySpec::Aes),
    ("RSA_2048", KeySpec::Rsa(2048)),
    ("RSA_3072", KeySpec::Rsa(3072)),
    ("RSA_4096", KeySpec::Rsa(4096)),
    ("ECC_NIST_P256", KeySpec::Ec(Curve::P256)),
    ("ECC_NIST_P384", KeySpec::Ec(Curve::P384)),
    ("ECC_NIST_P521", KeySpec::Ec(Curve::P521)),
    ("ECC_SECG_P256K1", KeySpec::Ec(Curve::Secp256k1)),
    ("ECC_NIST_EDWARDS25519", KeySpec::Ed25519),
    ("ML_DSA_44", KeySpec::MlDsa(CKP_ML_DSA_44)),
    ("ML_DSA_65", KeySpec::MlDsa(CKP_ML_DSA_65)),
    ("ML_DSA_87", KeySpec::MlDsa(CKP_ML_DSA_87)),
    ("ML_KEM_512", KeySpec::MlKem(CKP_ML_KEM_512)),
    ("ML_KEM_768", KeySpec::MlKem(CKP_ML_KEM_768)),
    ("ML_KEM_1024", KeySpec::MlKem(CKP_ML_KEM_1024)),
    ("HMAC_224", KeySpec::Hmac(28)),
    ("HMAC_256", KeySpec::Hmac(32)),
    ("HMAC_384", KeySpec::Hmac(48)),
    ("HMAC_512", KeySpec::Hmac(64)),
];

/// In the order of DescribeKey: cosign takes the first.
const ALGORITHMS: [Algorithm; 21] = {
    use KeyUsage::{Agree, Encapsulate, Encrypt, Mac, Sign};
    use ParameterForm::{Oaep, Plain, Prehash, Pss};
    const RSA: fn(KeySpec) -> bool = |spec| matches!(spec, KeySpec::Rsa(_));
    const fn row(
        name: &'static str,
        usage: KeyUsage,
        fits: fn(KeySpec) -> bool,
        kind: u64,
        form: ParameterForm,
    ) -> Algorithm {
        Algorithm { name, usage, fits, kind, form }
    }
    [
        row(SYMMETRIC_DEFAULT, Encrypt, |spec| spec == KeySpec::Aes, CKM_AES_GCM, Plain),
        row("RSAES_OAEP_SHA_1", Encrypt, RSA, CKM_RSA_PKCS_OAEP, Oaep(SHA_1)),
        row("RSAES_OAEP_SHA_256", Encrypt, RSA, CKM_RSA_PKCS_OAEP, Oaep(SHA_256)),
        row("RSASSA_PKCS1_V1_5_SHA_256", Sign, RSA, CKM_SHA256_RSA_PKCS, Plain),
        row("RSASSA_PKCS1_V1_5_SHA_384", Sign, RSA, CKM_SHA384_RSA_PKCS, Plain),
        row("RSASSA_PKCS1_V1_5_SHA_512", Sign, RSA, CKM_SHA512_RSA_PKCS, Plain),
        row("RSASSA_PSS_SHA_256", Sign, RSA, CKM_SHA256_RSA_PKCS_PSS, Pss(SHA_256)),
        row("RSASSA_PSS_SHA_384", Sign, RSA, CKM_SHA384_RSA_PKCS_PSS, Pss(SHA_384)),
        row("RSASSA_PSS_SHA_512", Sign, RSA, CKM_SHA512_RSA_PKCS_PSS, Pss(SHA_512)),
        row("ECDSA_SHA_256", Sign, |spec| spec.has_curve_of(256), CKM_ECDSA_SHA256, Plain),
        row("ECDSA_SHA_384", Sign, |spec| spec.has_curve_of(384), CKM_ECDSA_SHA384, Plain),
        row("ECDSA_SHA_512", Sign, |spec| spec.has_curve_of(521), CKM_ECDSA_SHA512, Plain),
        row("ED25519_SHA_512", Sign, |spec| spec == KeySpec::Ed25519, CKM_EDDSA, Plain),
        row("ED25519_PH_SHA_512", Sign, |spec| spec == KeySpec::Ed25519, CKM_EDDSA, Prehash),
        row("ML_DSA_SHAKE_256", Sign, |spec| matches!(spec, KeySpec::MlDsa(_)), CKM_ML_DSA, Plain),
        row("HMAC_SHA_224", Mac, |spec| spec == KeySpec::Hmac(28), CKM_SHA224_HMAC, Plain),
        row("HMAC_SHA_256", Mac, |spec| spec == KeySpec::Hmac(32), CKM_SHA256_HMAC, Plain),
        row("HMAC_SHA_384", Mac, |spec| spec == KeySpec::Hmac(48), CKM_SHA384_HMAC, Plain),
        row("HMAC_SHA_512", Mac, |spec| spec == KeySpec::Hmac(64), CKM_SHA512_HMAC, Plain),
        row("ML_KEM", Encapsulate, |spec| matches!(spec, KeySpec::MlKem(_)), CKM_ML_KEM, Plain),
        row(
            "ECDH",
            Agree,
            |spec| matches!(spec, KeySpec::Ec(curve) if curve != Curve::Secp256k1),
            CKM_ECDH1_DERIVE,
            Plain,
        ),
    ]
};

/// A key's type and size.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeySpec {
    Aes,
    /// The key's bytes.
    Hmac(u64),
    /// The modulus's bits.
    Rsa(u32),
    Ec(Curve),
    Ed25519,
    /// `CKP_ML_DSA_…`
    MlDsa(u64),
    /// `CKP_ML_KEM_…`
    MlKem(u64),
}

impl KeySpec {
    pub(crate) fn named(name: &str) -> Option<Self> {
        SPECS.iter().find(|(known, _)| *known == name).map(|(_, spec)| *spec)
    }

    /// The spec of a public key.
    pub(crate) fn of(key: &strongroom_crypto::Key) -> Option<Self> {
        match key.kind() {
            KeyKind::RsaPublic => Some(Self::Rsa(key.size_bits())),
            KeyKind::EcPublic(curve) => Some(Self::Ec(curve)),
            KeyKind::SchemePublic(Scheme::Ed25519) => Some(Self::Ed25519),
            KeyKind::SchemePublic(scheme) if scheme.key_type() == CKK_ML_DSA => {
                scheme.parameter_set().map(Self::MlDsa)
            }
            _ => None,
        }
    }

    pub(crate) fn algorithms(self, usage: KeyUsage) -> impl Iterator<Item = &'static Algorithm> {
        ALGORITHMS
            .iter()
            .filter(move |algorithm| algorithm.usage == usage && (algorithm.fits)(self))
    }

    /// The length of a secret key; `None` for a pair.
    pub(crate) fn secret_bytes(self) -> Option<u64> {
        match self {
            Self::Aes => Some(32),
            Self::Hmac(bytes) => Some(bytes),
            Self::Rsa(_) | Self::Ec(_) | Self::Ed25519 | Self::MlDsa(_) | Self::MlKem(_) => None,
        }
    }

    /// The template of the secret or private key.
    pub(crate) fn attributes(self, label: &str, uses: &[u64]) -> TemplateBuilder {
        let class = if self.secret_bytes().is_some() { CKO_SECRET_KEY } else { CKO_PRIVATE_KEY };
        TemplateBuilder::key(class, self.type_and_generator().0, label, uses)
    }

    /// The request that generates such a key or pair.
    pub(crate) fn generate(self, label: &str, uses: &[u64]) -> Operation {
        let Some(bytes) = self.secret_bytes() else {
            return Operation::GenerateKeyPair(self.generate_pair(label, uses));
        };
        Operation::GenerateKey(GenerateKey {
            mechanism: Some(plain(self.type_and_generator().1)),
            template: self.attributes(label, uses).number(CKA_VALUE_LEN, bytes).template(),
        })
    }

    pub(crate) fn generate_pair(self, label: &str, uses: &[u64]) -> GenerateKeyPair {
        let mut public = self.public_attributes(label, uses);
        if let Self::Rsa(bits) = self {
            public =
                public.number(CKA_MODULUS_BITS, bits.into()).bytes(CKA_PUBLIC_EXPONENT, [1, 0, 1]);
        }
        GenerateKeyPair {
            mechanism: Some(plain(self.type_and_generator().1)),
            public_template: public.template(),
            private_template: self.attributes(label, uses).template(),
        }
    }

    /// The request that makes an object of a public key; `None` if the key has another spec.
    pub(crate) fn create_public(
        self,
        key: &strongroom_crypto::Key,
        label: &str,
        uses: &[u64],
    ) -> Option<Operation> {
        let public = self.public_attributes(label, uses);
        let public = match Self::of(key).filter(|spec| *spec == self)? {
            Self::Rsa(_) => public
                .bytes(CKA_MODULUS, key.rsa_modulus()?)
                .bytes(CKA_PUBLIC_EXPONENT, key.rsa_public_exponent()?),
            Self::Ec(_) => public.bytes(CKA_EC_POINT, key.ec_point()?),
            Self::MlDsa(_) => public.bytes(CKA_VALUE, key.scheme_public()?),
            _ => public.bytes(CKA_EC_POINT, key.scheme_public()?),
        };
        Some(Operation::CreateObject(CreateObject { template: public.template() }))
    }

    fn public_attributes(self, label: &str, uses: &[u64]) -> TemplateBuilder {
        let public = TemplateBuilder::key(CKO_PUBLIC_KEY, self.type_and_generator().0, label, uses);
        match self {
            Self::Ec(curve) => public.bytes(CKA_EC_PARAMS, curve.params()),
            Self::Ed25519 => {
                public.bytes(CKA_EC_PARAMS, Scheme::Ed25519.params().unwrap_or_default())
            }
            Self::MlDsa(set) | Self::MlKem(set) => public.number(CKA_PARAMETER_SET, set),
            Self::Aes | Self::Hmac(_) | Self::Rsa(_) => public,
        }
    }

    fn type_and_generator(self) -> (u64, u64) {
        match self {
            Self::Aes => (CKK_AES, CKM_AES_KEY_GEN),
            Self::Hmac(_) => (CKK_GENERIC_SECRET, CKM_GENERIC_SECRET_KEY_GEN),
            Self::Rsa(_) => (CKK_RSA, CKM_RSA_PKCS_KEY_PAIR_GEN),
            Self::Ec(_) => (CKK_EC, CKM_EC_KEY_PAIR_GEN),
            Self::Ed25519 => (CKK_EC_EDWARDS, CKM_EC_EDWARDS_KEY_PAIR_GEN),
            Self::MlDsa(_) => (CKK_ML_DSA, CKM_ML_DSA_KEY_PAIR_GEN),
            Self::MlKem(_) => (CKK_ML_KEM, CKM_ML_KEM_KEY_PAIR_GEN),
        }
    }

    fn has_curve_of(self, bits: u32) -> bool {
        matches!(self, Self::Ec(curve) if curve.bits() == bits)
    }
}

/// KMS's `KeyUsage`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyUsage {
    Encrypt,
    Sign,
    Mac,
    Agree,
    Encapsulate,
}

impl KeyUsage {
    pub(crate) const ALL: [Self; 5] =
        [Self::Encrypt, Self::Sign, Self::Mac, Self::Agree, Self::Encapsulate];

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|usage| usage.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Encrypt => "ENCRYPT_DECRYPT",
            Self::Sign => "SIGN_VERIFY",
            Self::Mac => "GENERATE_VERIFY_MAC",
            Self::Agree => "KEY_AGREEMENT",
            Self::Encapsulate => "ENCAPSULATE_DECAPSULATE",
        }
    }

    /// The member of a request that names an algorithm of this usage.
    pub(crate) fn member(self) -> &'static str {
        match self {
            Self::Encrypt => "EncryptionAlgorithm",
            Self::Sign => "SigningAlgorithm",
            Self::Mac => "MacAlgorithm",
            Self::Agree => "KeyAgreementAlgorithm",
            Self::Encapsulate => "EncapsulationAlgorithm",
        }
    }

    /// The attributes that allow it.
    pub(crate) fn uses(self) -> &'static [u64] {
        match self {
            Self::Encrypt => &[CKA_ENCRYPT, CKA_DECRYPT],
            Self::Sign | Self::Mac => &[CKA_SIGN, CKA_VERIFY],
            Self::Agree => &[CKA_DERIVE],
            Self::Encapsulate => &[CKA_ENCAPSULATE, CKA_DECAPSULATE],
        }
    }

    pub(crate) fn algorithm_names(self) -> Vec<&'static str> {
        ALGORITHMS
            .iter()
            .filter(|algorithm| algorithm.usage == self)
            .map(|algorithm| algorithm.name)
            .collect()
    }
}

pub(crate) struct Algorithm {
    pub(crate) name: &'static str,
    usage: KeyUsage,
    fits: fn(KeySpec) -> bool,
    /// `CKM_…`
    kind: u64,
    pub(crate) form: ParameterForm,
}

impl Algorithm {
    pub(crate) fn mechanism(&self) -> Mechanism {
        let parameter = match self.form {
            ParameterForm::Plain => None,
            ParameterForm::Oaep(hash) => Some(Parameter::Oaep(hash.oaep())),
            ParameterForm::Pss(Hash { kind, mgf, bytes }) => {
                Some(Parameter::Pss(PssParameter { hash: kind, mgf, salt_length: bytes }))
            }
            ParameterForm::Prehash => {
                Some(Parameter::Eddsa(EddsaParameter { prehash: true, context: Vec::new() }))
            }
        };
        Mechanism { kind: self.kind, parameter }
    }
}

/// The parameter of an algorithm's mechanism.
#[derive(Clone, Copy)]
pub(crate) enum ParameterForm {
    Plain,
    Oaep(Hash),
    Pss(Hash),
    /// Ed25519ph.
    Prehash,
}

#[derive(Clone, Copy)]
pub(crate) struct Hash {
    kind: u64,
    mgf: u64,
    pub(crate) bytes: u64,
}

impl Hash {
    pub(crate) fn oaep(self) -> OaepParameter {
        OaepParameter { hash: self.kind, mgf: self.mgf, label: Vec::new() }
    }
}

pub(crate) const SHA_1: Hash = Hash { kind: CKM_SHA_1, mgf: CKG_MGF1_SHA1, bytes: 20 };
pub(crate) const SHA_256: Hash = Hash { kind: CKM_SHA256, mgf: CKG_MGF1_SHA256, bytes: 32 };
const SHA_384: Hash = Hash { kind: CKM_SHA384, mgf: CKG_MGF1_SHA384, bytes: 48 };
const SHA_512: Hash = Hash { kind: CKM_SHA512, mgf: CKG_MGF1_SHA512, bytes: 64 };

/// A mechanism without a parameter.
pub(crate) fn plain(kind: u64) -> Mechanism {
    Mechanism { kind, parameter: None }
}
