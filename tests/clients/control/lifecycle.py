"""A cluster survives the control plane's death, an HSM's end, an HSM's loss, and having none."""

import shutil

from harness import finish, strongroom, wait_for
from region import *

write_region_file()
control = Control()
try:
    api = client()
    made = begin_cluster(api)
    make_key("one")
    for zone in ZONES[1:]:
        api.create_hsm(ClusterId=made, AvailabilityZone=zone)
    hsms = until_hsms(api, made, 3)
    assert sorted(hsm["AvailabilityZone"] for hsm in hsms) == ZONES

    # Without a control plane, the cluster works.
    control.kill()
    make_key("two")
    assert keys() == ["one", "two"]
    assert len(hsm_processes()) == 3
    control = Control(passphrase="correct horse")

    # An HSM whose process ends is started again, under its id.
    first = hsms[1]
    before = hsm_processes()[first["HsmId"]]
    os.kill(before, signal.SIGKILL)
    wait_for("its restart", lambda: hsm_processes().get(first["HsmId"], before) != before)
    until_hsms(api, made, 3)

    # They are upgraded in turn and switch to the configured seal. Only the control plane has the passphrase.
    before = set(hsm_processes().values())
    strongroom("upgrade", "--dir", os.path.join(DIR, "region"))
    assert len(before | set(hsm_processes().values())) == 6
    until_hsms(api, made, 3)
    cluster = json.loads(strongroom("status", "--json", "--dir", os.path.join(DIR, "region/control/clusters", made)))
    assert [hsm["seal"] for hsm in cluster["hsms"]] == ["passphrase"] * 3, cluster
    assert keys() == ["one", "two"]

    # One that has lost its data is replaced: another id, the same address and interface.
    folder = os.path.join(DIR, "region/control/clusters", made, "hsms", first["HsmId"])
    os.kill(hsm_processes()[first["HsmId"]], signal.SIGKILL)
    shutil.rmtree(folder)

    def replaced():
        now = describe(api, made)["Hsms"]
        same = [hsm for hsm in now if hsm["EniId"] == first["EniId"]]
        return same and same[0]["HsmId"] != first["HsmId"] and same[0]["State"] == "ACTIVE" and same[0]
    successor = wait_for("its successor", replaced)
    assert successor["EniIp"] == first["EniIp"] and successor["AvailabilityZone"] == first["AvailabilityZone"]
    assert keys() == ["one", "two"]

    # Shrink to no HSM, and grow again.
    for hsm in describe(api, made)["Hsms"]:
        api.delete_hsm(ClusterId=made, HsmId=hsm["HsmId"])
    wait_for("no HSM", lambda: describe(api, made)["Hsms"] == [])
    assert hsm_processes() == {}
    assert describe(api, made)["State"] == "ACTIVE"
    back = api.create_hsm(ClusterId=made, AvailabilityZone=ZONES[2])["Hsm"]
    until_hsms(api, made, 1)
    tool("configure-cli", "-a", back["EniIp"])
    assert keys() == ["one", "two"]
    make_key("three")

    api.delete_hsm(ClusterId=made, EniIp=back["EniIp"])
    wait_for("no HSM", lambda: describe(api, made)["Hsms"] == [])
    api.delete_cluster(ClusterId=made)
    wait_for("its end", lambda: describe(api, made) is None)
    assert not os.path.exists(os.path.join(DIR, "region/control/clusters", made))
    control.stop()
finally:
    control.kill()
    end_all()
finish("lifecycle")
