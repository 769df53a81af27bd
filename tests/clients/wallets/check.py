"""Checks the output of the manual's wallet.py with the wallet libraries alone."""

import ctypes
import os
import sys

import PyKCS11 as p11
from embit import bip32, bip39, ec, script
from embit.transaction import Transaction
from eth_account import Account
from solders import keypair, transaction

PHRASE = "abandon " * 11 + "about"
SEED = bip39.mnemonic_to_seed(PHRASE)


def create_seed():
    """Lets the HSM compute the phrase's seed, as the manual describes."""
    library = p11.PyKCS11Lib().load(os.environ["STRONGROOM_PKCS11"])
    session = library.openSession(library.getSlotList()[0], p11.CKF_RW_SESSION)
    session.login(os.environ["CLOUDHSM_PIN"])
    salt, phrase = ctypes.create_string_buffer(b"mnemonic"), ctypes.create_string_buffer(PHRASE.encode())
    specified, hmac_sha512 = 1, 6
    fields = [specified, ctypes.addressof(salt), 8, 2048, hmac_sha512, 0, 0, ctypes.addressof(phrase), len(PHRASE)]
    pbkdf2 = p11.Mechanism(p11.CKM_PKCS5_PBKD2, bytes((ctypes.c_ulong * len(fields))(*fields)))
    session.generateKey([(p11.CKA_CLASS, p11.CKO_SECRET_KEY), (p11.CKA_KEY_TYPE, p11.CKK_GENERIC_SECRET), (p11.CKA_VALUE_LEN, 64),
                         (p11.CKA_TOKEN, True), (p11.CKA_DERIVE, True), (p11.CKA_EXTRACTABLE, False), (p11.CKA_LABEL, "seed")], pbkdf2)


def verified_addresses():
    lines = {chain: (address, bytes.fromhex(signed)) for chain, address, signed in map(str.split, sys.stdin)}

    address, signed = lines["bitcoin"]
    output, spend = script.address_to_scriptpubkey(address), Transaction.parse(signed)
    signature = ec.SchnorrSig.parse(spend.vin[0].witness.items[0])
    assert ec.PublicKey.from_xonly(output.data[2:]).schnorr_verify(signature, spend.sighash_taproot(0, [output], [100_000]))

    address, signed = lines["ethereum"]
    assert Account.recover_transaction(signed) == address

    address, signed = lines["solana"]
    transfer = transaction.Transaction.from_bytes(signed)
    transfer.verify()
    assert str(transfer.message.account_keys[0]) == address
    return {chain: address for chain, (address, _) in lines.items()}


match sys.argv[1:]:
    case ["--create-seed"]:
        create_seed()
    case ["--known-xpub", path]:
        assert input() == bip32.HDKey.from_seed(SEED).derive(path).to_public().to_base58()
    case ["--known-seed"]:
        Account.enable_unaudited_hdwallet_features()
        assert verified_addresses() == {
            "bitcoin": script.p2tr(bip32.HDKey.from_seed(SEED).derive("m/86h/0h/0h/0/0")).address(),
            "ethereum": Account.from_mnemonic(PHRASE).address,
            "solana": str(keypair.Keypair.from_seed_and_derivation_path(SEED, "m/44'/501'/0'/0'").pubkey()),
        }
    case _:
        verified_addresses()
