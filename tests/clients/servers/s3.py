"""A server for S3's API, with the bucket `site`. $S3 is moto's command, and $WEED is SeaweedFS's."""

import atexit
import os
import socket
import subprocess

from harness import wait_for

S3_HOST = f"{os.environ['NETWORK']}.255"
AWS = {"AWS_ACCESS_KEY_ID": "AKIABACKUPS000000000", "AWS_SECRET_ACCESS_KEY": "b" * 40, "AWS_REGION": "us-east-1",
       "AWS_ENDPOINT_URL_S3": f"http://{S3_HOST}:9000"}


def start_s3():
    return start([os.environ["S3"], "-H", S3_HOST, "-p", "9000"])


def start_seaweedfs():
    """It takes its access key from the variables, and checks each signature."""
    os.mkdir("weed")
    return start([os.environ["WEED"], "server", "-dir=weed", f"-ip={S3_HOST}", f"-ip.bind={S3_HOST}", "-s3", "-s3.port=9000",
                  "-master.volumeSizeLimitMB=200", "-volume.max=100", "-master.telemetry=false"])


def start(command):
    # Only here: it loads slowly, and some scenarios need no bucket in their short form.
    import boto3

    server = subprocess.Popen(command, stderr=subprocess.DEVNULL, stdout=subprocess.DEVNULL, env={**os.environ, **AWS})
    atexit.register(server.kill)
    wait_for("S3 listens", lambda: socket.socket().connect_ex((S3_HOST, 9000)) == 0)
    client = boto3.client("s3", "us-east-1", endpoint_url=AWS["AWS_ENDPOINT_URL_S3"], aws_access_key_id=AWS["AWS_ACCESS_KEY_ID"],
                          aws_secret_access_key=AWS["AWS_SECRET_ACCESS_KEY"])
    client.create_bucket(Bucket="site")
    return client
