//! `key generate-symmetric …` and `key generate-asymmetric-pair …`

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_wire::message::{GenerateKey, GenerateKeyPair, Mechanism, Template};

use super::Session;
use crate::attributes::{KeyKind, attribute, template, ulong};
use crate::error::Error;
use crate::grammar::{PairCommand, SymmetricCommand};

pub(super) fn symmetric(session: &mut Session, command: &SymmetricCommand) -> Result<Value, Error> {
    let (kind, mechanism, args) = match command {
        SymmetricCommand::Aes(args) => (KeyKind::Aes, CKM_AES_KEY_GEN, args),
        SymmetricCommand::GenericSecret(args) => {
            (KeyKind::Generic, CKM_GENERIC_SECRET_KEY_GEN, args)
        }
    };
    let mut attributes = template(kind, &args.label, args.session, &args.attributes);
    attributes.push(attribute(CKA_VALUE_LEN, ulong(args.key_length_bytes)));
    let request = GenerateKey {
        mechanism: Some(Mechanism { kind: mechanism, parameter: None }),
        template: Some(Template { attributes }),
    };
    let handle = session.generate_key(request)?;
    Ok(json!({ "key": session.show(handle)? }))
}

pub(super) fn pair(session: &mut Session, command: &PairCommand) -> Result<Value, Error> {
    let (mechanism, args, specific) = match command {
        PairCommand::Rsa { pair, modulus_size_bits, public_exponent } => {
            let exponent = public_exponent.to_be_bytes();
            let leading = exponent.iter().take_while(|byte| **byte == 0).count();
            let specific = vec![
                attribute(CKA_MODULUS_BITS, ulong(*modulus_size_bits)),
                attribute(CKA_PUBLIC_EXPONENT, exponent[leading..].to_vec()),
            ];
            // CloudHSM makes its RSA keys by X9.31, the generation that FIPS 186 asks for.
            (CKM_RSA_X9_31_KEY_PAIR_GEN, pair, specific)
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
    let request = GenerateKeyPair {
        mechanism: Some(Mechanism { kind: mechanism, parameter: None }),
        public_template: Some(Template { attributes: public }),
        private_template: Some(Template { attributes: private }),
    };
    let pair = session.generate_key_pair(request)?;
    Ok(json!({
        "public_key": session.show(pair.public_handle)?,
        "private_key": session.show(pair.private_handle)?
    }))
}
