"""A server for S3's API, with the bucket `site`. $S3 is the command that starts it."""

import atexit
import os
import socket
import subprocess

import boto3
from harness import wait_for

S3_HOST = f"{os.environ['NETWORK']}.255"
AWS = {"AWS_ACCESS_KEY_ID": "AKIABACKUPS000000000", "AWS_SECRET_ACCESS_KEY": "b" * 40, "AWS_REGION": "us-east-1",
       "AWS_ENDPOINT_URL_S3": f"http://{S3_HOST}:9000"}


def start_s3():
    server = subprocess.Popen([os.environ["S3"], "-H", S3_HOST, "-p", "9000"], stderr=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    atexit.register(server.kill)
    wait_for("S3 listens", lambda: socket.socket().connect_ex((S3_HOST, 9000)) == 0)
    client = boto3.client("s3", "us-east-1", endpoint_url=AWS["AWS_ENDPOINT_URL_S3"], aws_access_key_id="a", aws_secret_access_key="b")
    client.create_bucket(Bucket="site")
    return client
