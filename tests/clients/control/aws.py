"""AWS's CLI, run in this process, because starting it would take longer than its work."""

import contextlib
import io
import os
import shlex

from awscli.clidriver import create_clidriver

from region import KEYS, LISTEN, REGION

# Parsing the services' models takes two thirds of a call, so all calls share them.
MODELS = create_clidriver().session.get_component("data_loader")


def run_aws(line, user="admin", listen=LISTEN, region=REGION, s3=None):
    """Returns its exit code, output and error text."""
    key, secret, _, _ = KEYS[user]
    os.environ.update(
        AWS_ACCESS_KEY_ID=key, AWS_SECRET_ACCESS_KEY=secret, AWS_DEFAULT_REGION=region, AWS_MAX_ATTEMPTS="1",
        AWS_ENDPOINT_URL_CLOUDHSM_V2=f"http://{listen}", AWS_ENDPOINT_URL_CLOUDTRAIL=f"http://{listen}")
    if s3:
        os.environ["AWS_ENDPOINT_URL_S3"] = s3
    output, words = io.StringIO(), io.StringIO()
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(words):
        driver = create_clidriver()
        driver.session.register_component("data_loader", MODELS)
        status = driver.main(shlex.split(line))
    return status, output.getvalue(), words.getvalue()
