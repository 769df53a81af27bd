"""Three servers with a known mix of uses through PKCS#11, KMS and KMIP."""

import json
import os
import time

import boto3
import botocore.config
import PyKCS11
from harness import strongroom
from harness.servers import ADMIN_PIN, INIT, KIT, MODULE, USER_PIN, Server, cli, make_key, pkcs11_session
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient

AUDITOR = {"CLOUDHSM_ROLE": "auditor", "CLOUDHSM_PIN": "carol:auditor-password"}
HOSTILE_LABEL = '=1+1;"<b>x</b>\x1b[2J\u202e'


class UsedCluster:
    def __init__(self):
        self.servers = [Server("--backup-to", "backups") for _ in range(3)]
        strongroom("init", *self.servers, "--dir", "prod", *INIT, "--kms", "--kmip")
        cli("prod", ADMIN_PIN, "user", "create", "--username", "carol", "--role", "auditor", "--password", "auditor-password")
        cli("prod", ADMIN_PIN, "user", "create", "--username", "billing", "--role", "crypto-user", "--password", "billing-password")
        strongroom("kmip", "client", "add", "db", "--may-fetch", "--out", "db", "--dir", "prod", *KIT)
        self.access = json.loads(strongroom("kms", "access-key", "create", "--user", "shop", "--rights", "full", "--dir", "prod", *KIT))

        for label in ["payments", "forgotten", "retired"]:
            make_key("prod", label)
        cli("prod", USER_PIN, "key", "generate-asymmetric-pair", "ec", "--curve", "secp384r1", "--private-label", "tls",
            "--public-label", "tls", "--private-attributes", "sign=true", "extractable=false")
        for arguments in [["set-attribute", "--name", "encrypt", "--value", "true"], ["tag", "--tags", "team=pay"],
                          ["share", "--username", "billing", "--role", "crypto-user"], ["set-rotation", "--every", "90d"]]:
            cli("prod", USER_PIN, "key", arguments[0], "--filter", "attr.label=payments", *arguments[1:])
        cli("prod", USER_PIN, "key", "delete", "--filter", "attr.label=retired")

        os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
        self.session = pkcs11_session(MODULE, USER_PIN)
        del os.environ["STRONGROOM_CONFIG"]
        self.kms_key = self.kms(self.servers[0]).create_key()["KeyMetadata"]["KeyId"]
        self.kms(self.servers[0]).create_alias(AliasName="alias/orders", TargetKeyId=self.kms_key)
        with self.kmip(self.servers[0]) as client:
            self.kmip_key = client.create(enums.CryptographicAlgorithm.AES, 256)

    def kms(self, server, access=None):
        access = access or self.access
        return boto3.client("kms", "sr-central-1", endpoint_url=f"https://{server}:8552", verify="prod/kms-ca.crt",
                            aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"],
                            config=botocore.config.Config(retries={"total_max_attempts": 1}, proxies={}))

    @staticmethod
    def kmip(server):
        return ProxyKmipClient(str(server), 5696, "db/client.crt", "db/client.key", "db/ca.crt", config_file=os.devnull)

    def make_hostile_key(self):
        template = [(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, HOSTILE_LABEL), (PyKCS11.CKA_VALUE_LEN, 16)]
        self.session.generateKey(template, PyKCS11.Mechanism(PyKCS11.CKM_AES_KEY_GEN))

    def sign(self, times):
        [key] = self.session.findObjects([(PyKCS11.CKA_LABEL, "tls"), (PyKCS11.CKA_CLASS, PyKCS11.CKO_PRIVATE_KEY)])
        for _ in range(times):
            self.session.sign(key, bytes(48), PyKCS11.Mechanism(PyKCS11.CKM_ECDSA))

    def use_gateways(self, server):
        """Two KMS encryptions and one KMIP fetch. Returns the last KMS request's id."""
        with self.kmip(server) as client:
            client.get(self.kmip_key)
        kms = self.kms(server)
        kms.encrypt(KeyId="alias/orders", Plaintext=b"x")
        # Uses are ordered by their millisecond.
        time.sleep(0.002)
        return kms.generate_data_key(KeyId="alias/orders", NumberOfBytes=1)["ResponseMetadata"]["RequestId"]
