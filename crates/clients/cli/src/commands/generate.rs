//! `key generate-symmetric …` and `key generate-asymmetric-pair …`

use std::io::IsTerminal as _;

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_wire::message::{Attribute, GenerateKey, GenerateKeyPair, PairReply, Template};

use super::Session;
use super::wrapping::plain;
use crate::attributes::{AttributeAssignment, KeyKind, attribute, rsa_parameters, template, ulong};
use crate::error::Result;
use crate::grammar::{PairCommand, SymmetricCommand};

pub(super) fn symmetric(session: &mut Session, command: &SymmetricCommand) -> Result<Value> {
    let (kind, mechanism, args) = match command {
        SymmetricCommand::Aes(args) => (KeyKind::Aes, CKM_AES_KEY_GEN, args),
        SymmetricCommand::GenericSecret(args) => {
            (KeyKind::Generic, CKM_GENERIC_SECRET_KEY_GEN, args)
        }
    };
    let mut attributes = template(kind, &args.label, args.session, &args.attributes);
    attributes.push(attribute(CKA_VALUE_LEN, ulong(args.key_length_bytes)));
    let warnings = default_warnings(kind, &attributes, &args.attributes);
    let handle = session.generate(mechanism, attributes)?;
    warnings.iter().for_each(|it| eprintln!("warning: {it}"));
    Ok(json!({ "key": session.show(handle)? }))
}

pub(super) fn pair(session: &mut Session, command: &PairCommand) -> Result<Value> {
    let (mechanism, args, specific) = match command {
        PairCommand::Rsa { pair, modulus_size_bits, public_exponent } => {
            // CloudHSM makes its RSA keys by X9.31, the generation that FIPS 186 asks for.
            (CKM_RSA_X9_31_KEY_PAIR_GEN, pair, rsa_parameters(*modulus_size_bits, *public_exponent))
        }
        PairCommand::Ec { pair, curve } => {
            (CKM_EC_KEY_PAIR_GEN, pair, vec![attribute(CKA_EC_PARAMS, curve.to_vec())])
        }
        PairCommand::MlDsa { pair, mldsa_algorithm } => {
            let specific = vec![attribute(CKA_PARAMETER_SET, ulong(*mldsa_algorithm))];
            (CKM_ML_DSA_KEY_PAIR_GEN, pair, specific)
        }
    };
    let mut public =
        template(KeyKind::Public, &args.public_label, args.session, &args.public_attributes);
    public.extend(specific);
    let private =
        template(KeyKind::Private, &args.private_label, args.session, &args.private_attributes);
    let warnings = default_warnings(KeyKind::Private, &private, &args.private_attributes);
    let pair = session.generate_pair(mechanism, public, private)?;
    warnings.iter().for_each(|it| eprintln!("warning: {it}"));
    Ok(json!({
        "public_key": session.show(pair.public_handle)?,
        "private_key": session.show(pair.private_handle)?
    }))
}

/// What CloudHSM's defaults make of a key, unless its maker has chosen that. A script's output stays as CloudHSM's.
fn default_warnings(
    kind: KeyKind,
    template: &[Attribute],
    given: &[AttributeAssignment],
) -> Vec<&'static str> {
    let is_set =
        |flags: &[u64]| template.iter().any(|it| flags.contains(&it.kind) && it.value == [1]);
    let is_given = |flags: &[u64]| given.iter().any(|it| flags.contains(&it.0.kind));
    let uses = [CKA_SIGN, CKA_ENCRYPT, CKA_DECRYPT, CKA_WRAP, CKA_UNWRAP, CKA_DERIVE];
    let warnings = [
        (
            matches!(kind, KeyKind::Private) && !is_set(&uses),
            "the private key can do nothing: it needs --private-attributes sign=true, or decrypt=true",
        ),
        (
            matches!(kind, KeyKind::Aes) && !is_given(&uses),
            "the key can't encrypt: it needs --attributes encrypt=true decrypt=true",
        ),
        (
            !is_given(&[CKA_EXTRACTABLE]),
            "its owner can export the key, unless it has extractable=false. `strongroom key create` has safe defaults",
        ),
    ];
    let is_for_person = std::io::stderr().is_terminal();
    warnings
        .into_iter()
        .filter_map(|(applies, text)| (applies && is_for_person).then_some(text))
        .collect()
}

impl Session {
    /// Generates a symmetric key.
    pub(crate) fn generate(&mut self, kind: u64, attributes: Vec<Attribute>) -> Result<u64> {
        let (mechanism, template) = (Some(plain(kind)), Some(Template { attributes }));
        self.generate_key(GenerateKey { mechanism, template })
    }

    /// Generates a key pair.
    pub(crate) fn generate_pair(
        &mut self,
        kind: u64,
        public: Vec<Attribute>,
        private: Vec<Attribute>,
    ) -> Result<PairReply> {
        self.generate_key_pair(GenerateKeyPair {
            mechanism: Some(plain(kind)),
            public_template: Some(Template { attributes: public }),
            private_template: Some(Template { attributes: private }),
        })
    }
}
