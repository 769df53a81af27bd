"""Under join policy owner, a new HSM waits until the owner enrols its host, and says so."""

from harness import finish, wait_for
from region import *
import messages

path = write_region_file()
region = json.load(open(path))
del region["join_policy"]
json.dump(region, open(path, "w"))
control = Control()
try:
    api = client()
    made = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS)["Cluster"]["ClusterId"]
    until_state(api, made, "UNINITIALIZED")
    api.create_hsm(ClusterId=made, AvailabilityZone=ZONES[0])
    until_hsms(api, made, 1)
    try:
        api.create_hsm(ClusterId=made, AvailabilityZone=ZONES[1])
        raise AssertionError("another HSM before there is an owner")
    except api.exceptions.CloudHsmInvalidRequestException as error:
        assert "Initialize the cluster first" in str(error), error
    api.initialize_cluster(ClusterId=made, **owner_signs(describe(api, made)["Certificates"]["ClusterCsr"]))
    until_state(api, made, "INITIALIZED")

    second = api.create_hsm(ClusterId=made, AvailabilityZone=ZONES[1])["Hsm"]["HsmId"]

    def says():
        hsm = next(hsm for hsm in describe(api, made)["Hsms"] if hsm["HsmId"] == second)
        assert hsm["State"] == "CREATE_IN_PROGRESS", hsm
        return messages.ENROL_HOST in hsm.get("StateMessage", "")
    wait_for("a word on what it waits for", says)

    # The owner enrols the host, as the manual says; its CA's key is not on the host.
    folder = os.path.join(DIR, "region/control/clusters", made)
    assert not os.path.exists(os.path.join(folder, "customerCA.key"))
    for name, text in enrolled_host("customerCA").items():
        with open(os.open(os.path.join(folder, name), os.O_CREAT | os.O_WRONLY, 0o600), "w") as out:
            out.write(text)
    until_hsms(api, made, 2)
    control.stop()
finally:
    control.kill()
    end_all()
finish("owner")
