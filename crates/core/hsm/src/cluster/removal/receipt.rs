//! A leaver's receipt: a statement, signed with its device key, that its secrets are destroyed. With it, the cluster's
//! key and certificate stay as they are; without it they are replaced.

use prost::Message as _;
use strongroom_pki::verify_message;
use strongroom_vault::Member;
use strongroom_wire::leaving::{RECEIPT_CONTEXT, ReceiptStatement, ZeroisationReceipt};

use crate::certificates::{CertificateError, P256Key};

/// Why a receipt is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the receipt {0}")]
pub(crate) struct ReceiptError(&'static str);

/// Signs a receipt.
///
/// # Errors
/// If the backend fails.
pub(crate) fn sign_receipt(
    statement: &ReceiptStatement,
    device_key: &P256Key,
) -> Result<Vec<u8>, CertificateError> {
    let statement = statement.encode_to_vec();
    let signature = device_key.sign_as("removal receipt", &signed(&statement))?;
    Ok(ZeroisationReceipt { statement, signature }.encode_to_vec())
}

/// Checks that a receipt is `member`'s, of this cluster.
///
/// # Errors
/// [`ReceiptError`].
pub(crate) fn check_receipt(
    receipt: &[u8],
    member: &Member,
    cluster_id: &str,
) -> Result<ReceiptStatement, ReceiptError> {
    let receipt = ZeroisationReceipt::parse(receipt).map_err(|_| ReceiptError("is malformed"))?;
    verify_message(&member.device_key, &signed(&receipt.statement), &receipt.signature)
        .map_err(|_| ReceiptError("is not signed by the device key of that HSM"))?;
    let statement = ReceiptStatement::decode(receipt.statement.as_slice())
        .map_err(|_| ReceiptError("is malformed"))?;
    if statement.hsm_id != member.hsm_id || statement.node != member.node.0 {
        return Err(ReceiptError("is from another HSM, or from an earlier membership of that HSM"));
    }
    if statement.cluster_id != cluster_id {
        return Err(ReceiptError("is for another cluster"));
    }
    Ok(statement)
}

fn signed(statement: &[u8]) -> Vec<u8> {
    [RECEIPT_CONTEXT, statement].concat()
}

#[cfg(test)]
mod tests {
    use strongroom_vault::NodeId;

    use super::*;

    const CLUSTER: &str = "cluster-abcdefghijk";

    fn leaver() -> (Member, P256Key, ReceiptStatement) {
        let key = P256Key::generate("device key of a test").unwrap();
        let member = Member {
            node: NodeId(3),
            hsm_id: "hsm-abcdefghijk".to_owned(),
            device_key: key.public_key(),
            ..Member::default()
        };
        let statement = ReceiptStatement {
            cluster_id: CLUSTER.to_owned(),
            hsm_id: member.hsm_id.clone(),
            node: 3,
            time_ms: 7,
        };
        (member, key, statement)
    }

    #[test]
    fn a_receipt_counts_for_the_member_that_signed_it() {
        let (member, key, statement) = leaver();
        let receipt = sign_receipt(&statement, &key).unwrap();
        assert_eq!(check_receipt(&receipt, &member, CLUSTER), Ok(statement));
    }

    #[test]
    fn a_receipt_of_another_key_member_or_cluster_does_not_count() {
        let (member, key, statement) = leaver();
        let receipt = sign_receipt(&statement, &key).unwrap();
        let other_life = Member { node: NodeId(4), ..member.clone() };
        let other_hsm = Member { hsm_id: "hsm-bbbbbbbbbbb".to_owned(), ..member.clone() };
        for other in [other_life, other_hsm] {
            assert!(check_receipt(&receipt, &other, CLUSTER).is_err());
        }
        assert!(check_receipt(&receipt, &member, "cluster-bbbbbbbbbbb").is_err());
        let forger = P256Key::generate("device key of a test").unwrap();
        assert!(
            check_receipt(&sign_receipt(&statement, &forger).unwrap(), &member, CLUSTER).is_err()
        );
    }

    #[test]
    fn no_bit_of_a_receipt_can_be_changed() {
        let (member, key, statement) = leaver();
        let receipt = sign_receipt(&statement, &key).unwrap();
        for bit in 0..receipt.len() * 8 {
            let mut changed = receipt.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(check_receipt(&changed, &member, CLUSTER).is_err(), "bit {bit}");
        }
        assert!(check_receipt(&[], &member, CLUSTER).is_err());
    }
}
