"""A KMS key and a KMIP key, and real clients that ask a gateway for them."""

import json
import logging
import os
import socket

import boto3
import botocore.config
from harness import strongroom
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient
from report import ENFORCED

logging.getLogger("kmip").setLevel(logging.CRITICAL)
TIMEOUT_SECONDS = 5


class GatewayClients:
    def __init__(self, host, kms_ca, *directory_options):
        """Makes the keys through the gateways on `host`."""
        self.kms_ca, self.kms_clients = kms_ca, {}
        # Only rule 4 needs them, and 0.3.0's commands for gateways fail without root.
        self.requests = {"KMS": self.ask_kms, "KMIP": self.ask_kmip} if "4" in ENFORCED else {}
        if not self.requests:
            return
        strongroom("kmip", "client", "add", "db", "--may-fetch", "--out", "db", *directory_options)
        create = ["kms", "access-key", "create", "--user", "app", "--rights", "full"]
        self.access = json.loads(strongroom(*create, *directory_options))
        key = self.kms(host).create_key()["KeyMetadata"]["KeyId"]
        self.ciphertext = self.kms(host).encrypt(KeyId=key, Plaintext=b"secret")["CiphertextBlob"]
        with self.kmip(host) as client:
            self.kmip_key = client.create(enums.CryptographicAlgorithm.AES, 256)
            self.kmip_value = client.get(self.kmip_key).value

    def aws_client(self, service, host, access):
        config = botocore.config.Config(retries={"total_max_attempts": 1}, connect_timeout=TIMEOUT_SECONDS, read_timeout=TIMEOUT_SECONDS)
        return boto3.client(service, "sr-central-1", endpoint_url=f"https://{host}:8552", verify=self.kms_ca, config=config,
                            aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"],
                            aws_session_token=access.get("SessionToken"))

    def kms(self, host):
        if host not in self.kms_clients:
            self.kms_clients[host] = self.aws_client("kms", host, self.access)
        return self.kms_clients[host]

    def kmip(self, host, files="db"):
        address = socket.getaddrinfo(host, None, socket.AF_INET)[0][4][0]
        client = ProxyKmipClient(address, 5696, f"{files}/client.crt", f"{files}/client.key", f"{files}/ca.crt", config_file=os.devnull)
        client.proxy.timeout = TIMEOUT_SECONDS
        return client

    def ask_kms(self, host):
        assert self.kms(host).decrypt(CiphertextBlob=self.ciphertext)["Plaintext"] == b"secret"

    def ask_kmip(self, host):
        with self.kmip(host) as client:
            assert client.get(self.kmip_key).value == self.kmip_value

    def failures(self, host):
        found = []
        for name, ask in self.requests.items():
            try:
                ask(host)
            except Exception as error:
                found.append(f"{name} on {host}: {error!r:.200}")
        return found
