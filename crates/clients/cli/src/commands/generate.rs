//! `key generate-symmetric …` and `key generate-asymmetric-pair …`

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_wire::message::{Attribute, GenerateKey, GenerateKeyPair, PairReply, Template};

use super::Session;
use super::wrapping::plain;
use crate::attributes::{KeyKind, attribute, rsa_parameters, template, ulong};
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
    let handle = session.generate(mechanism, attributes)?;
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
    let pair = session.generate_pair(mechanism, public, private)?;
    Ok(json!({
        "public_key": session.show(pair.public_handle)?,
        "private_key": session.show(pair.private_handle)?
    }))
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
